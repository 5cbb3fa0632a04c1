"""Lists the ports that an old address forwards after a migration, with the firewall rules that have guarded each."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence

from picluster.apps.links.old_machine import OldMachine
from picluster.apps.moves.old_firewall import Target
from picluster.apps.moves.projects import OldProject
from picluster.core.model.containers import Port
from picluster.core.model.inventory import Inventory
from picluster.inventory.site_paths import EVERYONE
from picluster.inventory.toml.editor import TomlEditor
from picluster.services.old_addresses.ports import PassedPorts, list_candidate_ports
from picluster.services.old_addresses.section import KEY, WEB_PORTS, get_old_addresses


def list_new_ports(
    inventory: Inventory, machine: OldMachine, apps: Collection[str], *, has_sites: bool
) -> dict[str, Target]:
    """Return the unlisted ports that these apps and their sites have on the machine, by their keys."""
    published = _list_published(machine.projects)
    candidates = [ports for ports in _list_unlisted(inventory, machine.address) if ports.app in apps]
    used = {port.number for port in published if port.protocol == "tcp"}.union(*machine.listening.values())
    web_ports = [
        PassedPorts(machine.address, "", "tcp", range(number, number + 1)) for number in WEB_PORTS if number in used
    ]
    candidates += [ports for ports in web_ports if has_sites and not _is_listed(inventory, ports)]
    return map_targets(candidates, machine.projects)


def _list_published(projects: Sequence[OldProject]) -> list[Port]:
    return [port for project in projects for container in project.containers for port in container.ports]


def map_targets(passed: Sequence[PassedPorts], projects: Sequence[OldProject]) -> dict[str, Target]:
    """Return how the firewall of the machine with these projects sees each port, by the port's key."""
    published = _list_published(projects)
    targets: dict[str, Target] = {}
    for ports in _drop_overlaps(passed):
        inside = [port.inside for port in published if port.protocol == ports.protocol and port.number in ports.numbers]
        targets[ports.format_key()] = Target(ports.protocol, {*ports.numbers, *inside}, bool(inside))
    return targets


def list_earlier_ports(inventory: Inventory, address: str, apps: Collection[str]) -> list[str]:
    """Return the keys of the ports that the address has forwarded without a section, before these apps were added."""
    if address in get_old_addresses(inventory).addresses:
        return []
    return [ports.format_key() for ports in _drop_overlaps(_list_unlisted(inventory, address)) if ports.app not in apps]


def _list_unlisted(inventory: Inventory, address: str) -> list[PassedPorts]:
    candidates = (ports for ports in list_candidate_ports(inventory) if ports.old_address == address)
    return [ports for ports in candidates if not _is_listed(inventory, ports)]


def _is_listed(inventory: Inventory, ports: PassedPorts) -> bool:
    return any(ports.find_overlap(listed) for listed in get_old_addresses(inventory).ports)


def _drop_overlaps(candidates: Sequence[PassedPorts]) -> Iterator[PassedPorts]:
    taken: set[tuple[str, int]] = set()
    for ports in candidates:
        places = {(ports.protocol, number) for number in ports.numbers}
        if taken.isdisjoint(places):
            taken |= places
            yield ports


def write_ports(text: str, address: str, senders_by_key: Mapping[str, Sequence[str] | None]) -> str:
    """Return the inventory's text with these ports in the address's section. None stands for every sender."""
    editor = TomlEditor(text)
    for key, senders in senders_by_key.items():
        editor.set((KEY, address, "ports", key), json.dumps([EVERYONE] if senders is None else list(senders)))
    return editor.text
