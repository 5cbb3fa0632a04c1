"""The questions of `services add --from` about an old machine's address: whether it floats, and who may use its ports."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.apps.links.old_machine import OldMachine
from picluster.apps.links.tasks import describe_floating, name_ports, write_new_address
from picluster.apps.moves.commands.survey import Proposal
from picluster.apps.moves.old_firewall import (
    LIST_RULES,
    OldFirewall,
    Target,
    list_earlier_ports,
    list_new_ports,
    write_ports,
)
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.dialogue import ask_at_terminal, confirm, show_lines, show_message
from picluster.discovery.system.free_address import find_free_floating_address
from picluster.errors import PiclusterError
from picluster.inventory.site_paths import EVERYONE
from picluster.inventory.toml.editor import format_toml_key
from picluster.services.old_addresses.ports import can_do_without, find_floating, list_passed_ports
from picluster.services.old_addresses.section import KEY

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


MOST_RULES = 12


def list_forwarded_ports(proposal: Proposal, host: DockerHost, machine: OldMachine, *, asks: bool) -> str:
    """Return the inventory's text with the ports that the machine's address forwards. Only a typed answer opens a port
    that its firewall may have guarded."""
    inventory = proposal.inventory
    apps = [app.name for app in proposal.apps]
    targets = list_new_ports(inventory, machine, apps, has_sites=proposal.has_sites) if machine.address else {}
    if not targets:
        return proposal.text
    senders: dict[str, Sequence[str] | None] = dict.fromkeys(
        (*list_earlier_ports(inventory, machine.address, apps), *targets)
    )
    guarded, explanation = _find_guarded_ports(host, targets)
    if guarded:
        show_message(
            "\n".join((*explanation, "  That firewall does not apply on the Pis. A list of sources takes its place."))
        )
        home = str(inventory.subnet) if inventory.subnet and inventory.subnet.version == 4 else ""
        answer = _ask_for_senders(machine.address, name_ports(guarded), home) if asks else []
        senders |= dict.fromkeys(guarded, answer)
        if answer == []:
            section = format_toml_key((KEY, machine.address, "ports"))
            show_message(f"  No device can therefore use {name_ports(guarded)} until you list sources in [{section}].")
    return write_ports(proposal.text, machine.address, senders)


def _find_guarded_ports(host: DockerHost, targets: Mapping[str, Target]) -> tuple[list[str], list[str]]:
    """Return the keys of the ports that some senders may not reach, and the lines that say why."""
    try:
        firewall = OldFirewall(host.run_script(LIST_RULES))
    except PiclusterError:
        return list(targets), [f"! The firewall of {host.name} could not be read. Reading it requires root or sudo."]
    limits = {key: lines for key, target in targets.items() if (lines := firewall.list_limits(target))}
    rules = list(dict.fromkeys(line for lines in limits.values() for line in lines))
    if len(rules) > MOST_RULES:
        rules[MOST_RULES - 1 :] = [f"and {len(rules) - MOST_RULES + 1} more. To see all, run there: sudo nft list ruleset"]
    heading = f"! The firewall of {host.name} restricts access to {name_ports(list(limits))}:" if limits else ""
    return list(limits), [heading, *(f"    {rule}" for rule in rules)]


def _ask_for_senders(address: str, ports: str, home: str) -> list[str] | None:
    answers: dict[str, list[str] | None] = {**({"home": [home]} if home else {}), EVERYONE: None, "nobody": []}
    default = "home" if home else "nobody"
    options = ", ".join(f"{name} ({home})" if name == "home" else name for name in answers)
    while True:
        answer = ask_at_terminal(
            f"Who may use {ports}, at {address} and at the new address? {options} [{default}]: ", secret=False
        ).lower()
        if (answer or default) in answers:
            return answers[answer or default]
        show_message(f"type one of {', '.join(answers)}. You can list individual sources in the inventory afterwards")
