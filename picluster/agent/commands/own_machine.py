"""Protects this machine if it is a node itself: verbs reboot, cut or reset it only after a separate confirmation.

It is recognised locally: by its agent's configuration, its board's serial number, or its addresses. The confirmation is the
node's name, typed or given with `--own-machine`; `--yes` is not enough.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from picluster.agent.configuration import read_node_settings
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.console.options import Options, option
from picluster.core.model.inventory import Inventory
from picluster.errors import AccessError, InventoryError, PiclusterError

AGENT_CONFIGURATION = Path("/etc/picluster/agent.toml")
SERIAL_FILE = Path("/proc/device-tree/serial-number")


class OwnMachineOption(Options):
    own_machine: str | None = option(
        "--own-machine", metavar="NODE", help="let the command affect the node you run it on; not implied by --yes"
    )


def find_own_node(inventory: Inventory, agent: Path = AGENT_CONFIGURATION, serial_file: Path = SERIAL_FILE) -> str:
    """Return the name of the node that this machine is, or an empty string if it is not recognised as one.

    The agent's configuration file `agent` decides if it names a node of this cluster. Failing that, the node is found by the
    board's serial number or by an IP address of this machine. The serial number is read from `serial_file`.
    """
    from picluster.core.system.network.own_addresses import list_own_interfaces  # noqa: PLC0415  a verb's help does not need it

    try:
        settings = read_node_settings(agent)
    except InventoryError:
        pass  # no agent here, or this user may not read its files
    else:
        if settings.inventory.cluster == inventory.cluster and inventory.node(settings.node.name) is not None:
            return settings.node.name
    serial = _read_serial_number(serial_file)
    floating_ips = [floating.address for floating in inventory.configuration.addresses]
    try:
        addresses = {address for interface in list_own_interfaces((), floating_ips) for address in interface.addresses}
    except OSError:
        addresses = set()
    for node in inventory.nodes:
        if (serial and node.serial and node.serial.lstrip("0") == serial) or node.address in addresses:
            return node.name
    return ""


def _read_serial_number(file: Path) -> str:
    """Return the board's serial number in lower case without leading zeros; empty if the file cannot be read."""
    try:
        return file.read_text(encoding="ascii", errors="replace").strip("\0\n ").lstrip("0").lower()
    except OSError:
        return ""


def confirm_own_machine(inventory: Inventory, nodes: Iterable[str], own_machine: str | None, action: str) -> bool:
    """Ask the user to type this machine's node name if the action, such as `reboot`, would affect it.

    Returns True if this machine is none of the nodes, or its name is typed or given as `own_machine`. Raises PiclusterError
    if there is no terminal to ask on.
    """
    local_node = find_own_node(inventory)
    if not local_node or local_node not in nodes or own_machine == local_node:
        return True
    warning = f"{local_node} is this machine."
    action = action.replace("shutdown", "shut down")
    try:
        agreed = ask_at_terminal(f"{warning} Type {local_node} to {action} it too: ", secret=False) == local_node
    except AccessError as error:
        raise PiclusterError(f"{warning} Omit it, or add --own-machine {local_node} to {action} it too") from error
    if not agreed:
        show_message(f"{local_node} was not confirmed")
    return agreed
