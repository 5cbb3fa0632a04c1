"""Gives the containers of all apps their `Links`, whenever the inventory is read."""

from __future__ import annotations

import ipaddress
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ServiceDraft
from picluster.apps.compose.network import add_docker_names, add_peers
from picluster.apps.links.mentions import find_mentions, guess_ports, list_port_owner_words
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Container, Links
from picluster.inventory.value_reader import Table, quote_value
from picluster.runtime.places import GATEWAY
from picluster.services.links.machine_ports import GATEWAY_NAME, LOOPBACK_NAMES
from picluster.services.links.peers import DOCKER_GATEWAY, can_be_called

CALL = re.compile(r"\w[\w.-]*(?::[1-9]\d{0,4})?", re.ASCII)
PortOwners = dict[int, frozenset[str]]


@frozen_dataclass
class LinkKeys:
    """The keys of an app that are about its links."""

    old_address: str
    old_ports: tuple[int, ...]
    calls: tuple[str, ...]


@frozen_dataclass
class LinkedApp:
    """An app with all that is needed to link its containers to those of other apps."""

    name: str
    imported: ConvertedProject
    address: str
    """The name of its floating address."""
    ip_address: str
    keys: LinkKeys
    containers: Mapping[str, Container]
    """The container of each service, with the options and variables that the inventory adds."""

    @property
    def hosts(self) -> dict[tuple[str, str], str]:
        """The addresses of the app's containers, by network and host name, including the names that Compose generates."""
        return {**self.imported.hosts, **self.imported.docker_names}


def read_link_keys(table: Table) -> LinkKeys:
    """Read an app's keys `old_address`, `old_ports` and `calls`, and record their mistakes in `table`."""
    old_address = table.read_string("old_address", '"192.168.1.20"') or ""
    try:
        ipaddress.IPv4Address(old_address or 0)
    except ValueError:
        table.add(
            "old_address", f"{quote_value(old_address)} is not an IPv4 address", 'Use an address such as "192.168.1.20"'
        )
    old_ports = table.read_names("old_ports", '["8123"]') or ()
    if not all(re.fullmatch(r"[1-9][0-9]{0,4}", port) and int(port) < 65_536 for port in old_ports):
        table.add("old_ports", "these must be port numbers", 'Use a list such as ["8123"], or delete the line')
        old_ports = ()
    if old_ports and not old_address:
        table.warn("old_ports", "they have no effect without old_address", "Delete the line")
    calls = table.read_names("calls", '["mosquitto:1883"]') or ()
    for call in (call for call in calls if not CALL.fullmatch(call)):
        table.add("calls", f"{quote_value(call)} is not a host", 'Use the same form as the app, such as "mosquitto:1883"')
    return LinkKeys(old_address, tuple(map(int, old_ports)), tuple(calls))


def link_apps(apps: Sequence[LinkedApp]) -> None:
    """Record in each service's draft its names in shared networks, and the hosts of other apps that its settings mention.

    Two files with the same project name do not share its default network.
    """
    app_counts = Counter(network for app in apps for network in {network for network, _ in app.imported.hosts})
    shared_networks = {network for app in apps for network in app.imported.networks if app_counts[network] > 1}
    if not shared_networks and not any(app.keys.old_address or app.keys.calls for app in apps):
        return
    for app in apps:
        other_apps = [other for other in apps if other is not app]
        other_hosts = [host for other in other_apps for host in other.hosts if host[0] in shared_networks]
        old_ports = _collect_old_ports(other_apps)
        services = {service.name: service for service in app.imported.services}
        first_on_node = next((service for service in services.values() if service.host_network), None)
        for service in services.values():
            owner = services.get(service.network.owner, service)
            reachable_names = {alias for network, alias in other_hosts if network in owner.networks} - owner.peers.keys()
            machines = _add_machine_names(old_ports, owner, app.keys.old_address)
            text = "\n".join(_list_settings(app, service)) if reachable_names or machines else ""
            names = (host for host, address in app.hosts.items() if address == service.network.address)
            links = Links(
                tuple(host for host in names if host[0] in shared_networks),
                tuple(dict.fromkeys((*_find_calls(text, reachable_names, machines), *_list_machine_calls(app, service)))),
                app.keys.old_address,
                app.keys.old_ports if service is first_on_node else (),
            )
            service.network = replace(service.network, links=links)
            _add_fixed_hosts(app, service, other_apps)


def _collect_old_ports(apps: Sequence[LinkedApp]) -> dict[str, PortOwners]:
    """Return the ports that the apps had at each old address, each with the words that name its app and program."""
    machines: dict[str, PortOwners] = {}
    for app in (app for app in apps if app.keys.old_address):
        for service in app.imported.services:
            owner_words = list_port_owner_words(app.name, service.image)
            for number in (*_list_port_numbers(service), *app.keys.old_ports):
                machines.setdefault(app.keys.old_address, {}).setdefault(number, owner_words)
    return machines


def _list_port_numbers(service: ServiceDraft) -> Iterator[int]:
    """Yield each port at which other apps can call the service, whether it is published alone or in a wide range."""
    yield from (port.number for port in service.ports)
    for ports in service.network.unmanaged_ports:
        if can_be_called(ports):
            yield from range(ports.number, ports.number + ports.count)


def _add_machine_names(
    old_ports: Mapping[str, PortOwners], service: ServiceDraft, old_address: str
) -> dict[str, PortOwners]:
    """Return `old_ports` with entries for the container's other names of an old machine: its gateway and `extra_hosts`.

    `old_address` is the machine on which the container ran. The gateway's names get its ports, if `old_ports` has them. The
    argument is not changed.
    """
    machines = dict(old_ports)
    if old_address in old_ports:
        machines |= dict.fromkeys((GATEWAY, DOCKER_GATEWAY), old_ports[old_address])
    return machines | {host.name: machines[host.address] for host in service.network.hosts if host.address in machines}


def _list_settings(app: LinkedApp, service: ServiceDraft) -> Iterator[str]:
    """Yield the texts in which a service may name other hosts: its variables, command, files, secrets and the key `calls`.

    Mounted folders can be large, so only `services add` searches them. It writes what it finds into the key `calls`.
    """
    variables = service.environment | service.passwords | dict(app.containers[service.name].environment)
    yield from (f"{name}={value}" for name, value in variables.items())
    yield " ".join(service.plain_command)
    yield from (app.imported.file_texts.get(source, "") for source in service.files.values())
    yield from (app.imported.secrets.get(name, "") for name in service.secrets.values())
    yield from app.keys.calls


def _find_calls(
    text: str, container_names: Collection[str], machines: Mapping[str, PortOwners]
) -> tuple[tuple[str, int], ...]:
    """Return the sorted hosts and ports of the containers and old machines that the text mentions. Port 0 means unknown.

    Only the host names in `container_names` and the keys of `machines` are looked for. A machine's port is guessed if the
    text gives none.
    """
    calls: set[tuple[str, int]] = set()
    for mention in find_mentions(text, {*container_names, *machines}):
        ports = guess_ports(mention, text, machines[mention.host]) if mention.host in machines else [mention.port]
        calls.update((mention.host, port) for port in ports)
    return tuple(sorted(calls - {(host, 0) for host, port in calls if port}))


def _list_machine_calls(app: LinkedApp, service: ServiceDraft) -> Iterator[tuple[str, int]]:
    """Yield the entries of the key `calls` for `localhost`, Docker's gateway and addresses, such as a floating one."""
    loopback = LOOPBACK_NAMES if app.containers[service.name].uses_host_network else ()
    for host, _, port in (call.partition(":") for call in app.keys.calls):
        if host in loopback or (port and (host == GATEWAY_NAME or re.fullmatch(r"[0-9.]+", host))):
            yield host, int(port or 0)


def _add_fixed_hosts(app: LinkedApp, service: ServiceDraft, other_apps: Sequence[LinkedApp]) -> None:
    """Add the hosts of other apps to the /etc/hosts of a container that has no name server.

    Such a container gets no tunnel either, so only the hosts that it reaches without one are added.
    """
    container = app.containers[service.name]
    if container.has_prepared_network and "none" not in container.network.dns_servers:
        return
    for other in sorted(other_apps, key=lambda other: other.address != app.address):
        if not other.imported.networks & app.imported.networks:
            continue
        if other.address == app.address:
            add_peers(service, other.imported.hosts)
            add_docker_names(service, other.imported.docker_names)
        elif ":" not in other.ip_address:
            add_peers(service, dict.fromkeys(other.imported.published_hosts, other.ip_address))
