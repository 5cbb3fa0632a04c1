"""Tells what a move makes of each port of a machine with Docker."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.apps.links.decisions import LinkDecision, LinkOutcome
from picluster.apps.links.old_machine import PlacedContainer
from picluster.core.model.containers import Port

WEB_PORTS = ("80", "443")


def is_loopback(port: Port) -> bool:
    """Return whether the port is published only at a loopback address."""
    return port.at.startswith("127.") or port.at == "::1"


def find_new_port_number(container: PlacedContainer, port: Port) -> int:
    """Return the number under which the house reaches this port at the floating address, or 0."""
    service = container.service
    if service is None or service.container is None:
        return 0
    if service.container.uses_host_network:
        return port.number
    numbers = [
        new_port.number for new_port in service.ports if (new_port.inside, new_port.protocol) == (port.inside, port.protocol)
    ]
    numbers = [number for number in numbers if number not in service.container.door_ports]
    for ports in service.container.network.unmanaged_ports:
        if not ports.at and ports.protocol == port.protocol and 0 <= port.inside - ports.inside < ports.count:
            numbers.append(ports.number + port.inside - ports.inside)
    if port.number in numbers:
        return port.number
    return 0 if is_loopback(port) else min(numbers, default=0)


def list_port_decisions(container: PlacedContainer, old_address: str, sites_address: str) -> Iterator[LinkDecision]:
    """Yield for each port or port range of the container whether it moves, stays, opens to the house or closes.

    `sites_address` is the address of the reverse proxy, or empty if there are no sites. `old_address` is that of the Docker
    host, at which the ports are reached before the move.
    """
    apps = (container.app,)
    for port, count in _join_ranges(container):
        old_endpoint = _format_ports(
            port.at if is_loopback(port) or _stays_private(container, port) else old_address,
            port.number,
            count,
            port.protocol,
        )
        number = find_new_port_number(container, port)
        new_endpoint = _format_ports(container.new_address, number, count, port.protocol)
        if container.is_proxy and sites_address and str(port) in WEB_PORTS:
            new_endpoint = f"{sites_address}:{port}"
            yield LinkDecision(
                apps, old_endpoint, new_endpoint, LinkOutcome.MOVES, f"{old_endpoint} becomes {new_endpoint}, for the sites"
            )
        elif not container.service:
            yield LinkDecision(
                apps,
                old_endpoint,
                old_endpoint,
                LinkOutcome.STAYS,
                f"{old_endpoint} stays with Docker, as long as {container.name} runs there",
            )
        elif number and is_loopback(port):
            text = f"{old_endpoint} becomes {new_endpoint} and opens to your network, to serve the site of {container.name}"
            yield LinkDecision(
                apps,
                old_endpoint,
                new_endpoint,
                LinkOutcome.OPENS,
                f"{text}. To keep it closed, delete it from ports in the Compose file",
            )
        elif number:
            yield LinkDecision(
                apps,
                old_endpoint,
                new_endpoint,
                LinkOutcome.MOVES,
                f"{old_endpoint} becomes {new_endpoint}, for {container.name}",
            )
        elif is_loopback(port) or _stays_private(container, port):
            yield LinkDecision(
                apps,
                old_endpoint,
                old_endpoint,
                LinkOutcome.STAYS,
                f"{old_endpoint} stays closed to your network, on the Pi that runs {container.name}",
            )
        else:
            text = f"{old_endpoint} is closed because {container.name} does not publish it on the Pis"
            yield LinkDecision(apps, old_endpoint, "", LinkOutcome.BREAKS, text, f"{old_endpoint} is closed")


def _stays_private(container: PlacedContainer, port: Port) -> bool:
    """Tell whether a port that Docker has bound to one address is open to containers or to the reverse proxy only."""
    new = container.service.container if container.service else None
    if new is None or not port.at:
        return False
    return port.number in new.door_ports or any(
        ports.at and ports.number == port.number for ports in new.network.unmanaged_ports
    )


def _join_ranges(container: PlacedContainer) -> list[tuple[Port, int]]:
    """Return the first port and the length of each run of ports that have the same decision."""
    ranges: list[tuple[Port, int]] = []
    ports = {(port.protocol, is_loopback(port), port.number): port for port in container.ports if port.number}
    for (protocol, is_local, number), port in sorted(ports.items()):
        previous = ports.get((protocol, is_local, number - 1))
        previous_number = find_new_port_number(container, previous) if previous else 0
        expected_number = previous_number + 1 if previous_number else 0
        if previous and not container.is_proxy and find_new_port_number(container, port) == expected_number:
            ranges[-1] = (ranges[-1][0], ranges[-1][1] + 1)
        else:
            ranges.append((port, 1))
    return ranges


def _format_ports(address: str, first: int, count: int, protocol: str) -> str:
    """Return a port or range as `ADDRESS:FIRST-LAST`, followed by the protocol unless that is TCP.

    `count` is the number of ports from `first` on. A single one has no `-LAST`.
    """
    host = f"[{address}]" if ":" in address else address
    numbers = str(first) if count == 1 else f"{first}-{first + count - 1}"
    return f"{host}:{numbers}" if protocol == "tcp" else f"{host}:{numbers}/{protocol}"
