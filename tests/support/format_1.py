"""The nodes' inventory as releases before 0.10.0 have stored it."""

from picluster.inventory.stored import StoredInventory
from picluster.services.migrations import spell_containers


def convert_to_format_1(content: bytes) -> bytes:
    return spell_containers(StoredInventory.read(content.decode())).to_text().encode()
