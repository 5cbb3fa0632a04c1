"""Says what floating an old address means, and what the owner has to change where it does not float."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.apps import services_named
from picluster.inventory.toml.editor import TomlEditor, format_toml_key
from picluster.services.links.peers import find_held_address, get_links
from picluster.services.old_addresses.ports import (
    PassedPorts,
    find_floating,
    find_owner,
    list_awaited_apps,
    list_passed_ports,
)
from picluster.services.old_addresses.section import KEY, WEB_PORTS
from picluster.services.sections.resolution import DNS_PORT

MOST_FILES = 12


@frozen_dataclass
class OwnFile:
    """A file of settings beside the inventory."""

    app: str
    path: str
    """The path as the owner would type it."""
    addresses: frozenset[str]
    """The IPv4 addresses in its text."""


def find_addresses(text: str) -> frozenset[str]:
    return frozenset(re.findall(r"(?<![\d.])\d{1,3}(?:\.\d{1,3}){3}(?!\.?\d)", text))


def write_new_address(text: str, node: str, old: str, new: str = "") -> str:
    """Return the inventory's text in which the node has the address `old`, and is to get `new` if that is given."""
    editor = TomlEditor(text)
    editor.set(("nodes", node, "address"), json.dumps(old))
    if new:
        editor.set(("nodes", node, "new_address"), json.dumps(new))
    return editor.text


def describe_floating(node: str, old: str, new: str) -> tuple[str, str]:
    return (
        f"{node}'s address {old} can float, so the apps respond there even while {node} is off. "
        f"SSH and other ports still go to {node}.",
        f"If it floats, {node} gets {new}, and open connections to {node} drop. Your router must not assign either "
        "address to another device.",
    )


def describe_closed_ports(inventory: Inventory, old: str) -> list[str]:
    """Return a line if the old address forwards ports for nobody, as after a migration without answers."""
    closed = (ports for ports in list_passed_ports(inventory) if ports.old_address == old and ports.senders == ())
    keys = dict.fromkeys(ports.format_key() for ports in closed)
    section = format_toml_key((KEY, old, "ports"))
    return [f"! No device can use {name_ports(keys)} at {old} until you list sources in [{section}]"] if keys else []


def describe_tasks_after_move(inventory: Inventory, files: Sequence[OwnFile]) -> dict[str, list[str]]:
    """Return the lines for each old address that does not float, and is not about to."""
    moved = [service for service in inventory.services if not service.is_held]
    tasks = {}
    for old in dict.fromkeys(get_links(service).old_address for service in moved):
        owner = find_owner(inventory, old)
        if not old or find_floating(inventory, old) or (owner and owner.new_address and list_awaited_apps(inventory, old)):
            continue
        if changes := list(_describe_changes(inventory, old, files)):
            problem = f"{old} responds only while {owner.name} runs" if owner else f"{old} does not fail over"
            fix = "let it float" if owner else "turn off its machine (unless it is a node) and run"
            tasks[old] = [
                f"! {problem}. To keep using it on your devices, {fix}: picluster float {old}",
                "  Or replace it:",
                *changes,
                *describe_closed_ports(inventory, old),
            ]
    return tasks


def list_dns_files(inventory: Inventory, old: str, files: Sequence[OwnFile]) -> list[OwnFile]:
    """Return the files of DNS servers that have the old address, which they probably give out for the names of sites."""
    servers = {ports.app for ports in list_passed_ports(inventory) if DNS_PORT in ports.numbers}
    return [file for file in files if file.app in servers and old in file.addresses]


def _describe_changes(inventory: Inventory, old: str, files: Sequence[OwnFile]) -> Iterator[str]:
    passed = [ports for ports in list_passed_ports(inventory) if ports.old_address == old and not ports.is_awaited]
    reverse_proxies = [service.answers_at for service in inventory.services if service.answers_at]
    has_sites = any(service.sites and get_links(service).old_address == old for service in inventory.services)
    proxies = [ports.new_address for ports in passed if any(number in ports.numbers for number in WEB_PORTS)]
    web = "".join((reverse_proxies if has_sites else proxies)[:1])
    for server in dict.fromkeys(ports.new_address for ports in passed if DNS_PORT in ports.numbers):
        yield f"    with {server} as the DNS server in your router"
    if web:
        places = join_with_and([file.path for file in list_dns_files(inventory, old, files)] or ["your DNS"])
        yield f"    with {web} for the names of your sites, in {places}"
    for (app, new), numbers in _group_by_app(passed).items():
        yield f"    with {new} in devices, bookmarks and port forwards, for {name_ports(numbers)} of {app}"
    others = [
        file for file in files if old in file.addresses and not (web and file in list_dns_files(inventory, old, files))
    ]
    for file in others[:MOST_FILES] if passed or web else ():
        yield f"    with the app's own address in {file.path}, if clients get it from there (a base URL, for example)"


def _group_by_app(passed: Sequence[PassedPorts]) -> Mapping[tuple[str, str], Collection[str]]:
    numbers: dict[tuple[str, str], dict[str, None]] = {}
    for ports in passed:
        numbers.setdefault((ports.app, ports.new_address), {})[ports.format_numbers()] = None
    return numbers


def name_ports(numbers: Collection[str]) -> str:
    return f"port{'s' if len(numbers) > 1 else ''} {join_with_and(numbers)}"


def describe_tasks_after_export(
    inventory: Inventory, apps: Collection[str], machine_address: str, files: Sequence[OwnFile]
) -> Iterator[str]:
    """Yield where the floating addresses of exported apps have to be replaced."""
    apps_by_address: dict[str, dict[str, None]] = {}
    for app in apps:
        for service in services_named(inventory, app):
            address = find_held_address(inventory, service)
            if address and _is_open_to_the_house(service):
                apps_by_address.setdefault(address, {})[app] = None
    if not apps_by_address or not machine_address:
        return
    yield f"! If you have entered these addresses in devices or in your router, replace them with {machine_address}:"
    for address, names in apps_by_address.items():
        places = [
            f"{file.path}{' on the Docker machine' if file.app in apps else ''}"
            for file in files
            if address in file.addresses
        ]
        yield f"    {address} of {join_with_and(names)}{f', which is also in {join_with_and(places)}' if places else ''}"


def _is_open_to_the_house(service: Service) -> bool:
    container = service.container
    return container is not None and (
        container.uses_host_network or any(port.number not in container.door_ports for port in service.ports)
    )
