"""Gives the verbs that switch power the outlets of the inventory, with their passwords."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.power import Commands, Plug
from picluster.power.outlets import Outlet, read_secret
from picluster.power.system.devices import create_outlet
from picluster.provision.secrets import locate_secrets

BOOT_ID = Path("/proc/sys/kernel/random/boot_id")


def load_node_outlet(path: Path, node: Node) -> Outlet | None:
    """Return the switchable outlet of a node, or None if the inventory at `path` names none.

    Raises PiclusterError if the outlet's secret cannot be read.
    """
    if node.power is None:
        return None
    secret_name = None if isinstance(node.power, Commands) else node.power.secret
    return create_outlet(node.power, read_secret(locate_secrets(path), secret_name) if secret_name else "")


def read_plug_secrets(path: Path, inventory: Inventory) -> dict[str, str]:
    """Return, by name, the secrets of the plugs that nodes switch for fencing. Raises PiclusterError if one is missing."""
    fenced_nodes = {node for other in inventory.nodes for node in inventory.list_fencing_targets(other.name)}
    names = {node.power.secret for node in fenced_nodes if isinstance(node.power, Plug) and node.power.secret}
    return {name: read_secret(locate_secrets(path), name).strip() for name in sorted(names)}


def list_nodes_without_outlet(nodes: Iterable[Node]) -> list[str]:
    return [node.name for node in nodes if node.power is None]


def read_local_boot_id() -> str:
    """Return the boot id of this machine, which may be a node, or an empty string if it has none."""
    return BOOT_ID.read_text(encoding="ascii").strip() if BOOT_ID.exists() else ""


def warn(text: str) -> None:
    """Print a message, and ignore errors: a closed terminal must not prevent that a node gets its power back."""
    with suppress(OSError):
        show_message(text)
