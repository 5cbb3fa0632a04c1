"""The question of `services add --from` whether the address of an old Pi is to float."""

from __future__ import annotations

from picluster.apps.links.tasks import describe_floating, write_new_address
from picluster.apps.moves.commands.survey import Proposal
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.dialogue import confirm, show_lines
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.services.old_addresses.ports import can_do_without, find_floating, list_passed_ports

FIND_MANAGER = "systemctl is-active --quiet NetworkManager.service systemd-networkd.service && echo found || :"


def offer_floating(proposal: Proposal, host: DockerHost, old: str, *, asks: bool) -> str:
    """Return the inventory's text with the owner's answer. Only a typed yes agrees.

    A node whose ports are forwarded gets `old` as its `address` in any case, since the house relies on that.
    """
    inventory = proposal.inventory
    node = inventory.node(host.node)
    has_clients = proposal.has_sites or any(ports.old_address == old for ports in list_passed_ports(inventory))
    if node is None or not old or not has_clients or find_floating(inventory, old) or node.new_address:
        return proposal.text
    if node.address is not None and str(node.address) != old:
        return proposal.text
    is_offered = asks and can_do_without(inventory, node) and host.run_script(FIND_MANAGER)
    new = find_free_floating_address(inventory) if is_offered else ""
    if new:
        show_lines(*describe_floating(node.name, old, new))
    is_agreed = new and confirm(f"Let {old} float after the migration?", yes=False)
    return write_new_address(proposal.text, node.name, old, new if is_agreed else "")
