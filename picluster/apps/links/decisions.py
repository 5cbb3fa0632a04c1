"""What a move makes of each port of a machine with Docker, and of each link between its containers."""

from __future__ import annotations

import enum
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.apps.compose.mounts import SYSTEM_PATH
from picluster.apps.links.mentions import find_mentions, guess_ports, list_port_owner_words
from picluster.apps.links.old_machine import OldMachine, PlacedContainer
from picluster.apps.moves.projects import OldContainer
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port, is_within
from picluster.core.texts.amounts import join_first_few
from picluster.services.links.calls import Link
from picluster.services.links.peers import DOCKER_GATEWAY


class LinkOutcome(enum.Enum):
    """The ways in which a move affects a port or a link."""

    MOVES = "moves"
    """A port gets a new address, or a link works between apps on the Pis."""
    STAYS = "stays"
    """A port stays as it is, or a link leads to a container that stays with Docker."""
    OPENS = "opens"
    """A port of the loopback becomes open to the house."""
    BREAKS = "breaks"


@frozen_dataclass
class LinkDecision:
    """The effect of a move on one port or link."""

    apps: tuple[str, ...]
    """The apps that it concerns."""
    old: str
    """The host and the port under Docker."""
    new: str
    """The host and the port after the move; empty if there are none."""
    outcome: LinkOutcome
    text: str
    doubt: str = ""
    """What will not work as before; empty if everything does."""

    @property
    def needs_attention(self) -> bool:
        return self.outcome in (LinkOutcome.OPENS, LinkOutcome.BREAKS) or bool(self.doubt)

    def describe(self) -> str:
        """Return the line for the plan, marked with `!` if the port or link breaks, or becomes open to the house."""
        return f"{'!' if self.outcome in (LinkOutcome.OPENS, LinkOutcome.BREAKS) else ' '} {self.text}"

    def as_json(self) -> dict[str, str]:
        return {"old": self.old, "new": self.new, "fate": self.outcome.value, "text": self.text}


WEB_PORTS = ("80", "443")


def is_loopback(port: Port) -> bool:
    return port.at.startswith("127.") or port.at == "::1"


def _find_new_port_number(container: PlacedContainer, port: Port) -> int:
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
        number = _find_new_port_number(container, port)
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
        previous_number = _find_new_port_number(container, previous) if previous else 0
        expected_number = previous_number + 1 if previous_number else 0
        if previous and not container.is_proxy and _find_new_port_number(container, port) == expected_number:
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


@frozen_dataclass
class OldLink:
    """A connection from one container to another under Docker, as the caller's settings show it."""

    caller: PlacedContainer
    callee: PlacedContainer
    host: str
    number: int
    """The port in the caller's settings, or 0."""
    machine_port: Port | None
    """The port of the machine by which it goes. It is None within a network of Docker."""
    places: tuple[str, ...]
    """The variables and files that mention the host."""
    is_certain: bool = True
    """Whether the settings tell which port of the machine they mean."""

    @property
    def target(self) -> str:
        """The `HOST:PORT` that the caller uses, or only the host if the port is unknown."""
        return f"{self.host}:{self.number}" if self.number else self.host


def collect_settings(container: OldContainer, machine: OldMachine) -> dict[str, str]:
    """Return the texts that the container gets, by the name of a variable or the path of a file."""
    sources = [mount.source for mount in container.mounts if not SYSTEM_PATH.fullmatch(mount.source)]
    return {
        **{name: f"{name}={value}" for name, value in container.variables.items()},
        "its command": " ".join(container.arguments),
        **{path: text for path, text in machine.lines.items() if any(is_within(path, source) for source in sources)},
    }


def find_old_links(machine: OldMachine, containers: Sequence[PlacedContainer]) -> list[OldLink]:
    """Return the connections between containers that their settings show, one for each caller, callee and target.

    Links within one app, and between containers that both stay with Docker, are left out.
    """
    links: dict[tuple[str, str, str], OldLink] = {}
    for caller in (container for container in containers if not container.is_proxy):
        for link in _find_calls(caller, machine, containers):
            key = (caller.old.id, link.callee.old.id, link.target)
            if link.callee.app != caller.app:
                first_link = links.get(key, link)
                links[key] = replace(first_link, places=tuple(dict.fromkeys((*first_link.places, *link.places))))
    with_port = {(link.caller.old.id, link.callee.old.id, link.host) for link in links.values() if link.number}
    return [link for key, link in links.items() if key not in with_port]


def _find_calls(caller: PlacedContainer, machine: OldMachine, containers: Sequence[PlacedContainer]) -> Iterator[OldLink]:
    """Yield a link for each mention in the caller's settings of another container, or of a port of the machine."""
    owner = next(
        (other.old for other in containers if caller.old.network_owner in (other.old.id, other.old.name)), caller.old
    )
    joined_networks = {network.name for network in owner.networks}
    neighbours = {
        host: other
        for other in sorted(containers, key=lambda other: other.project == caller.project)  # those of its own project win
        for network in other.old.networks
        for host in (*network.aliases, network.address)
        if network.name in joined_networks
    }
    loopback = {"localhost", "127.0.0.1"} if owner.host_network else set()
    gateways = {DOCKER_GATEWAY, "host.docker.internal", *(network.gateway for network in owner.networks)}
    hosts = {machine.address, *neighbours, *loopback, *gateways} - {""}
    settings = collect_settings(caller.old, machine)
    whole_text = "\n".join(settings.values())
    for place, text in settings.items():
        for mention in find_mentions(text, hosts):
            if mention.host in neighbours:
                if mention.is_host or not place.startswith("/"):
                    yield OldLink(caller, neighbours[mention.host], mention.host, mention.port, None, (place,))
                continue
            ports = _collect_ports(containers, with_loopback=mention.host in loopback)
            owners = {number: list_port_owner_words(other.project, other.old.image) for number, (other, _) in ports.items()}
            numbers = guess_ports(mention, whole_text, owners, may_be_any=mention.host not in loopback)
            is_certain = len({ports[number][0].old.id for number in numbers}) == 1
            for callee, port in (ports[number] for number in numbers):
                if is_certain or not callee.is_proxy:
                    yield OldLink(caller, callee, mention.host, port.number, port, (place,), is_certain)


def _collect_ports(
    containers: Sequence[PlacedContainer], *, with_loopback: bool
) -> Mapping[int, tuple[PlacedContainer, Port]]:
    """Map each published port number of the machine to its container and port. Loopback ports count only on request.

    `with_loopback` includes the ports that are published only at a loopback address.
    """
    ports = ((container, port) for container in containers for port in container.ports if port.number)
    return {port.number: (container, port) for container, port in ports if with_loopback or not is_loopback(port)}


def is_link_preserved(old_link: OldLink, new_links: Sequence[Link]) -> bool:
    """Tell whether the same host and port lead to the same container on the Pis."""
    ends = [container.service.name for container in (old_link.caller, old_link.callee) if container.service]
    same_ends = (link for link in new_links if link.works and [link.caller.name, link.callee.name] == ends)
    return any(link.host == old_link.host and old_link.number in (0, link.port) for link in same_ends)


def decide_link_decision(link: OldLink, new_links: Sequence[Link], machine: OldMachine) -> LinkDecision:
    """Decide whether a link keeps working after the move, depends on the old machine, or breaks, and word that for the
    plan."""
    caller = link.caller
    callee = link.callee
    apps = (caller.app, callee.app)
    verb = "calls" if link.is_certain else "may call"
    call = f"{caller.name} {verb} {callee.name} at {link.target} (in {join_first_few(link.places)})"
    if is_link_preserved(link, new_links):
        is_at_new_address = link.machine_port and _find_new_port_number(callee, link.machine_port)
        explanation = f" because the Pis translate it to {callee.new_address}:{link.number}" if is_at_new_address else ""
        return LinkDecision(
            apps, link.target, link.target, LinkOutcome.MOVES, f"{call}. That will keep working{explanation}"
        )
    if not callee.service and link.host == machine.address:
        text = f"{call}. That will work only while {machine.name} is running"
        return LinkDecision(
            apps,
            link.target,
            link.target,
            LinkOutcome.STAYS,
            text,
            f"it needs {callee.name} on {machine.name}" if link.is_certain else "",
        )
    new_target, advice = _find_replacement_target(link, machine)
    if staying_container := next((container.name for container in (caller, callee) if not container.service), ""):
        text = f"{call}. That will break because {staying_container} stays with Docker. {advice}, or migrate both"
    else:
        text = f"{call}. That will break because {link.host} does not point to {callee.name} on the Pis. {advice}"
    return LinkDecision(
        apps, link.target, new_target, LinkOutcome.BREAKS, text, f"{caller.name} no longer reaches {link.target}"
    )


def _find_replacement_target(link: OldLink, machine: OldMachine) -> tuple[str, str]:
    """Return the `HOST:PORT` at which a broken link's callee will be reachable, or "", and the advice for the owner."""
    callee = link.callee
    address = callee.new_address or machine.address or machine.name
    ports = [link.machine_port] if link.machine_port else [port for port in callee.ports if link.number in (0, port.inside)]
    for port in ports:
        reachable_number = 0 if is_loopback(port) else port.number
        number = _find_new_port_number(callee, port) if callee.service else reachable_number
        if number:
            return f"{address}:{number}", f"Change it to {address}:{number}"
    return "", f"Publish that port of {callee.name} and call it at {address}"
