"""What a new floating address means for an update. No undo or rollback takes it back: all voters have agreed on it, names
and sites lead there, and the earlier one may be in use or in another subnet. Every version runs at the present address
(`picluster.core.model.present_addresses`)."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace

from picluster.core.model.services import RunMode, Service
from picluster.inventory.stored import read_installed
from picluster.services.links.peers import find_held_address


def move_to_present_address(services: Iterable[Service], inventory_text: str) -> list[Service]:
    """Return services of any version with their ports and checks at the addresses that their apps have in this inventory."""
    inventory = read_installed(inventory_text)

    def move(service: Service) -> Service:
        parts = (part for part in (inventory.services if inventory else ()) if part.app_name == service.app_name)
        present = next((part for part in parts if part.run is service.run is RunMode.ONCE), None)
        if not (inventory and present and (address := find_held_address(inventory, present))):
            return service
        ports = tuple(replace(port, at=port.at and address) for port in service.ports)
        check = service.check and replace(service.check, at=service.check.at and address)
        return replace(service, address=present.address, ports=ports, check=check)

    return list(map(move, services))


def describe_new_address(names: Collection[str], earlier_text: str, present_text: str) -> str:
    """Return a note for the owner if these services had another address in the earlier inventory, or an empty string."""
    earlier, present = (_find_address(names, text) for text in (earlier_text, present_text))
    if not earlier or not present or earlier == present:
        return ""
    return f"it keeps its new address {present}. To go back to {earlier}, set that in the inventory and run picluster up"


def _find_address(names: Collection[str], inventory_text: str) -> str:
    inventory = read_installed(inventory_text)
    if inventory is None:
        return ""
    return next((find_held_address(inventory, service) for service in inventory.services if service.name in names), "")
