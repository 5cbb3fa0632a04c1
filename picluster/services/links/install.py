"""Installs the links of a node's containers. They are in no unit and no version, so a change of them restarts nothing.

The runtime applies them. `picluster.runtime.rules.links` describes their file.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.remote.steps.system import Run
from picluster.provision.resources import Resource, TextFile
from picluster.provision.restarts import Effect
from picluster.runtime.places import GATEWAY, LINKS
from picluster.services.containers.name_server import HOST, has_name_server
from picluster.services.links.machine_ports import GATEWAY_NAME
from picluster.services.links.packet_rules import list_service_rules, select_redirected_ports
from picluster.services.links.peers import (
    MovedPort,
    find_held_address,
    get_network,
    list_moved_ports,
    list_peers,
)

PART = "services"
SCRIPT_NAME = "picluster-links"
SCRIPT = f"/usr/local/libexec/{SCRIPT_NAME}"


@frozen_dataclass
class LinkFile(TextFile):
    """A file that is compared by its digest. A node that never had links does not get it."""

    is_needed: bool = True

    @property
    def question(self) -> FactsQuery:
        """The fact to fetch from the node: only the file's digest, as for a secret."""
        return FactsQuery(secrets=(self.path,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that writes the file, without a diff, if it differs and is needed or already on the node."""
        if self.is_needed or self.path in facts.files:
            yield from (replace(change, diff="") for change in TextFile.plan_changes(self, facts))


def list_link_resources(context: NodeContext, services: Sequence[Service]) -> Iterator[Resource]:
    """Yield the script and the file for links between apps, and the step that applies changes, if there is a container."""
    if not any(service.container for service in services):
        return
    text = format_links(context.inventory, services)
    links = LinkFile(PART, LINKS, text.encode(), is_needed=bool(text))
    yield LinkFile(PART, SCRIPT, context.material.units[SCRIPT_NAME].encode(), 0o755, is_needed=bool(text))
    yield links
    yield Effect(PART, "links between apps", "have changed", "links", (links,), (Run(SCRIPT, "update"),))


def list_link_modules(inventory: Inventory, services: Sequence[Service]) -> tuple[str, ...]:
    """Return the kernel modules that the links of these services need: `vxlan` if one uses a tunnel."""
    has_tunnels = any(peer.tunnel_end for service in services for peer in list_peers(inventory, service))
    return ("vxlan",) if has_tunnels else ()


def format_links(inventory: Inventory, services: Sequence[Service]) -> str:
    """Return the text of the links file for a node with these services. A line that several of them share is written
    once."""
    moved_ports = list_moved_ports(inventory)
    services_by_line: dict[str, list[str]] = {}
    for service in services:
        links = (
            [*_format_peers(inventory, service), *_format_ports(inventory, service, moved_ports)]
            if has_name_server(service)
            else []
        )
        has_rules = any(list_service_rules(inventory, service, moved_ports))
        for line in [*links, "on-node"] if has_rules else links:
            services_by_line.setdefault(line, []).append(service.name)
    return "".join(f",{','.join(names)}, {line}\n" for line, names in services_by_line.items())


def _format_peers(inventory: Inventory, service: Service) -> Iterator[str]:
    """Yield the lines of the links file by which the service reaches other apps' containers by name."""
    peers = [peer for peer in list_peers(inventory, service) if peer.address]
    if any(peer.tunnel_end for peer in peers):
        yield f"tunnel {get_network(service).address} {find_held_address(inventory, service)}"
    for peer in peers:
        names = (name for name in peer.names if HOST.fullmatch(f"{name}:{peer.address}"))
        yield " ".join(("peer", peer.address, peer.tunnel_end or "-", *names))
        # A published port needs no tunnel, so it also works where a kernel or a firewall allows none.
        for port in peer.service.ports if peer.tunnel_end and not get_network(service).is_internal else ():
            if port.number == port.inside:
                yield f"port {peer.address} {peer.tunnel_end} {port.protocol} dport {port.number}"


def _format_ports(inventory: Inventory, service: Service, moved_ports: Sequence[MovedPort]) -> Iterator[str]:
    """Yield the lines of the links file that redirect the service's calls from old Docker addresses to the new ones."""
    redirected = list(select_redirected_ports(inventory, service, moved_ports))
    has_name = any(host.name == GATEWAY_NAME for host in get_network(service).all_hosts)
    if not has_name and any(GATEWAY in old_addresses for _, old_addresses in redirected):
        yield f"peer {GATEWAY} - {GATEWAY_NAME}"
    for port, old_addresses in redirected:
        yield f"port {','.join(old_addresses)} {port.new_address} {port.protocol} dport {port.format_numbers()}"
