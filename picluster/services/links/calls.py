"""Finds which apps call each other, and which of them therefore move together."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and
from picluster.runtime.places import GATEWAY
from picluster.services.containers.name_server import has_name_server
from picluster.services.links.machine_ports import GATEWAY_NAME, LOOPBACK_NAMES, list_gateway_ports, list_localhost_ports
from picluster.services.links.name_servers import may_span_move
from picluster.services.links.peers import (
    DOCKER_GATEWAY,
    MovedPort,
    can_translate,
    find_network_owner,
    get_links,
    get_network,
    list_moved_ports,
    list_peers,
)


@frozen_dataclass
class Link:
    """A call from a container to one of another app, which the caller's settings name."""

    caller: Service
    callee: Service
    host: str
    """The name or address in the caller's settings. It is the same under Docker and on the Pis."""
    port: int
    """The called port, or 0 if the settings have a name without a port."""
    protocol: str = "tcp"
    works: bool = True
    """Whether the call reaches its target on the Pis."""
    may_span_move: bool = False
    """Whether its ends may leave Docker one after the other."""

    @property
    def target(self) -> str:
        """The called `host:port`, or only the host if no port is known."""
        return f"{self.host}:{self.port}" if self.port else self.host


def list_links(inventory: Inventory) -> list[Link]:
    """Return all calls between containers of different apps in the inventory."""
    moved_ports = list_moved_ports(inventory)
    callers = (service for service in inventory.services if get_links(service).calls)
    return [link for caller in callers for link in _find_links(inventory, caller, moved_ports)]


def _find_links(inventory: Inventory, caller: Service, moved_ports: Sequence[MovedPort]) -> Iterator[Link]:
    """Yield a link for each host and port in the caller's settings that leads to a container of another app."""
    owner = find_network_owner(inventory, caller)
    peers = {name: peer for peer in list_peers(inventory, owner) for name in peer.names}
    addresses = {GATEWAY_NAME: GATEWAY} if has_name_server(owner) else {}
    addresses |= {host.name: host.address for host in get_network(owner).hosts}
    for host, number in get_links(caller).calls:
        if peer := peers.get(host):
            has_all_ports = peer.address == get_network(peer.service).address
            has_port = not number or any(port.number == port.inside == number for port in peer.service.ports)
            yield Link(caller, peer.service, host, number, works=bool(peer.address) and (has_all_ports or has_port))
        address = addresses.get(host, host)
        if address in LOOPBACK_NAMES:
            ports = list_localhost_ports(inventory, owner)
        elif address in (GATEWAY, DOCKER_GATEWAY):
            ports = list_gateway_ports(inventory, owner)
        else:
            ports = [port for port in moved_ports if port.old_address == address]
        for port in ports:
            if number in port.numbers and port.service.app != caller.app:
                works = can_translate(owner) and port.is_open_to(caller)
                may_span = address == port.old_address and may_span_move(inventory, caller, port)
                yield Link(caller, port.service, host, number, port.protocol, works, may_span)


def form_groups(
    inventory: Inventory, apps: Sequence[str], together: Iterable[Collection[str]] = ()
) -> list[tuple[str, ...]]:
    """Sort the apps into groups that have to move together: by links, by common volumes, and by the sets in `together`.

    In a group, an app comes after those that it calls, unless they call each other.
    """
    links = list_links(inventory)
    calls = {(link.caller.app, link.callee.app) for link in links}
    binding_calls = {(link.caller.app, link.callee.app) for link in links if not link.may_span_move}
    volume_users: dict[str, set[str]] = {}
    for service in inventory.services:
        for volume in service.volumes:
            volume_users.setdefault(volume.name, set()).add(service.app)
    groups = {app: frozenset([app]) for app in apps}
    for related in (*binding_calls, *volume_users.values(), *together):
        merged = frozenset(member for app in related for member in groups.get(app, ()))
        groups.update(dict.fromkeys(merged, merged))
    return [_sort_by_calls([app for app in groups if app in group], calls) for group in dict.fromkeys(groups.values())]


def _sort_by_calls(apps: Sequence[str], calls: Collection[tuple[str, str]]) -> tuple[str, ...]:
    """Return the apps so that each comes after those that it calls. `calls` has pairs of caller and callee."""
    visited: set[str] = set()

    def visit(app: str) -> Iterator[str]:
        """Yield the apps that this app calls, depth first, and then the app itself. Visited apps are skipped."""
        if app not in visited:
            visited.add(app)
            for callee in (other for other in apps if (app, other) in calls):
                yield from visit(callee)
            yield app

    return tuple(member for app in apps for member in visit(app))


def describe_cut_links(
    inventory: Inventory, leaving: Collection[str], with_docker: Collection[str] = (), machine_address: str = ""
) -> list[str]:
    """Return a sentence for each link that breaks if only these apps leave the Pis, for the machine at this address.

    `leaving` has the names of the apps. A link breaks if exactly one of its two ends is among them, and the other is
    not `with_docker` already. A call of the machine's own address finds the app there again.
    """
    sentences = []
    for link in (link for link in list_links(inventory) if (link.caller.app in leaving) != (link.callee.app in leaving)):
        is_found_again = link.callee.app in leaving and link.host == machine_address == get_links(link.callee).old_address
        if not (is_found_again or link.caller.app in with_docker or link.callee.app in with_docker):
            call = f"{link.caller.app} calls {link.callee.app} at {link.target}"
            sentences.append(f"{call}, which fails while only one of them is on the Pis")
    return list(dict.fromkeys(sentences))


def describe_links(inventory: Inventory, app: str) -> list[str]:
    """Return a sentence for each link from or to this app that works. The inventory warns of the others."""
    links = (link for link in list_links(inventory) if link.works and app in (link.caller.app, link.callee.app))
    return list(dict.fromkeys(f"{link.caller.app} reaches {link.callee.app} at {link.target}, on any Pi." for link in links))


def list_distant_partners(inventory: Inventory, app: str) -> list[Service]:
    """Return the containers at other floating addresses that call this app, or that it calls. Those with a port that the
    house does not reach, such as a database, come first."""
    links = [link for link in list_links(inventory) if link.caller.address != link.callee.address]
    links.sort(key=lambda link: bool(link.callee.open_tcp_ports))
    ends = ((link.caller, link.callee) for link in links if app in (link.caller.app, link.callee.app))
    return list(dict.fromkeys(callee if caller.app == app else caller for caller, callee in ends))


def warn_of_open_links(inventory: Inventory, app: str) -> list[str]:
    """Return the lines which say that calls leave the Pi, which they did not under Docker, and how to prevent that."""
    partners = list_distant_partners(inventory, app)
    if not partners:
        return []
    names = join_with_and(list(dict.fromkeys(partner.app for partner in partners)))
    return [
        f"! Traffic between {app} and {names} crosses your network unencrypted while they run on different Pis.",
        f'  To keep them on one Pi, set address = "{partners[0].address}" in [apps.{app}] of the inventory',
    ]
