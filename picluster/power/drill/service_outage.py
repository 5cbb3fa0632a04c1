"""How long a service did not answer in a drill, and where that time went. Pure.

A client opens a new connection to the service's own port at its floating address, many times a second. Only an accepted one
counts, at the time at which it is accepted: so it makes no difference whether the holder refuses connections during a start,
drops them, or keeps them waiting. If only the reverse proxy can reach that port, the client has the proxy open the
connections.

The client gives the beginning and the end of the outage, and the new holder the moments between (`service_start`). Steps may
overlap, as when a program answers before its unit is active. No time counts twice, and time for which there is no fact is
`UNKNOWN`. So the parts add up to the whole.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from urllib.parse import urlsplit

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.probe import Probe
from picluster.core.model.services import CheckKind, RunMode, Service
from picluster.core.model.snapshot import MoveView
from picluster.errors import ProvisionError
from picluster.power.drill.outage import OutageVerdict, find_longest_outage
from picluster.power.drill.service_start import ServiceStartTimes

DEFAULT_PORTS = {"http": 80, "https": 443}
DNS_PORT = 53
START_SLACK_NS = 250 * NS_PER_MS
"""A unit that begins to start within this time after its turn has come did not wait for anything else."""
RESOLUTION_NS = 30 * NS_PER_MS
"""Moments that are closer than this cannot be told apart, given the probes' intervals and the error between the clocks."""


class OutagePhase(enum.Enum):
    """What a client waited for. The values are names in the JSON and the history."""

    ADDRESS = "address"
    """The lease runs out, or the node is switched off (`fence`), and another node takes the address."""
    OTHERS = "other_services"
    """The services start that this one comes `after`."""
    VOLUME = "volume"
    UNIT = "unit"
    """systemd runs the commands before the unit's main one, except those that open volumes."""
    CONTAINER = "container"
    """systemd runs the commands before the unit's main one, and Podman starts the container."""
    PROGRAM = "program"
    """The program has started, but accepts no connection yet."""
    NETWORK = "network"
    """The service runs, but the address does not answer this machine yet."""
    UNKNOWN = "unknown"


@frozen_dataclass
class Span:
    """A stretch of an outage that belongs to one phase, in milliseconds since the first request without an answer."""

    part: OutagePhase
    from_ms: float
    until_ms: float


@frozen_dataclass
class ServiceOutage:
    """The outage of a service and its phases. A duration is None if it did not end or is unknown."""

    away_ms: float | None
    """The length of the whole outage."""
    waiting_ms: float | None = None
    """The time until the service's address answered."""
    starting_ms: float | None = None
    """The duration of the start, by systemd."""
    answering_ms: float | None = None
    """The rest of the outage, after the move of the address and the start."""
    spans: tuple[Span, ...] = ()
    """The whole outage, in order. A phase may have several spans."""
    reached: bool = True
    """Whether the service answered this machine before the cut."""

    @property
    def parts_ms(self) -> dict[OutagePhase, float]:
        """The total duration of each phase of the outage, in the order in which the phases began."""
        parts_ms: dict[OutagePhase, float] = {}
        for span in self.spans:
            parts_ms[span.part] = parts_ms.get(span.part, 0.0) + span.until_ms - span.from_ms
        return parts_ms

    @property
    def longest_phase(self) -> OutagePhase | None:
        """The phase that took the most time, or None if the outage has no phases."""
        parts_ms = self.parts_ms
        return max(parts_ms, key=parts_ms.__getitem__, default=None)


def is_behind_proxy(service: Service) -> bool:
    """Tell whether only the reverse proxy can reach the service."""
    return service.container is not None and service.tcp_port in service.container.door_ports


def find_client_port(service: Service) -> int:
    """Return the port at which clients reach a service, from its ports or its check. Raises ProvisionError if unknown."""
    check = service.check
    if service.tcp_port and is_behind_proxy(service):
        return service.tcp_port
    if service.app and service.tcp_port and (check is None or check.kind is CheckKind.COMMAND):
        return service.tcp_port
    if check is None or check.kind is CheckKind.COMMAND:
        fix = 'give it a tcp, http or dns check in the inventory, such as check = { http = "http://localhost/" }'
        raise ProvisionError(f"the port of {service.name} is unknown: {fix}")
    if check.kind is CheckKind.DNS:
        return DNS_PORT
    if check.kind is CheckKind.TCP:
        return int(check.target[0])
    url = urlsplit(check.target[0])
    return url.port or DEFAULT_PORTS[url.scheme]


def adjust_verdict_for_port(
    port: int, services: Iterable[Service], verdict: OutageVerdict, move: MoveView | None
) -> OutageVerdict:
    """Turn a failed verdict into an unclear one if the address moved in time, but the probed port is a service's.

    Connections to the port of a service may wait during its start, so a late answer there says nothing about the address.
    Any other verdict is returned unchanged.
    """
    service = next(
        (service for service in services if service.run is RunMode.ONCE and port in _list_tcp_ports(service)), None
    )
    if service is None or verdict.met is not False or move is None or move.outage_ms > verdict.longest_ms:
        return verdict
    explanation = f"connections to port {port} may wait until {service.name} has started"
    return replace(verdict, met=None, reason=f"{move.holder} took over in time, but {explanation}; try another --port")


def _list_tcp_ports(service: Service) -> Iterator[int]:
    """Yield the TCP ports that a service declares, and the port of its health check."""
    yield from (port.number for port in service.ports if port.protocol == "tcp")
    if service.check is not None and service.check.kind is not CheckKind.COMMAND:
        yield find_client_port(service)


def longest_start_s(service: Service, services: Sequence[Service]) -> int:
    """Return how long a service may take to start, including the services that it starts after."""
    dependency_times_s = (longest_start_s(other, services) for other in services if other.name in service.after)
    return service.start_s + max(dependency_times_s, default=0)


def needs_newer_start_times(service: Service, start: ServiceStartTimes) -> bool:
    """Return whether the node has to be asked again, because it did not yet know when the container began to run.

    Only answers after that moment are the program's.
    """
    has_answered = start.offset_ns is not None
    return _has_ports_reserved_by_podman(service) and has_answered and _running_since_ns(start) is None


def discard_podman_answers(
    service: Service, probes: Sequence[Probe], since_ns: int, start: ServiceStartTimes
) -> Sequence[Probe]:
    """Return the probes, with those marked as unanswered that were accepted before the container ran. This concerns the
    longest outage since `since_ns`. Nothing is marked if there is none, Podman reserves no ports for the service, or the
    start is unknown or came later.

    While Podman starts a container, it listens at the published ports itself, to reserve them. For a moment, connections are
    accepted that no program will read.
    """
    outage = find_longest_outage(probes, since_ns)
    running_ns = _running_since_ns(start)
    if not _has_ports_reserved_by_podman(service) or outage is None or running_ns is None or start.offset_ns is None:
        return probes
    if outage.ended_ns is not None and start.began_ns is not None and start.began_ns + start.offset_ns > outage.ended_ns:
        return probes  # a later start
    until_ns = running_ns + start.offset_ns
    return [
        replace(probe, answered_ns=None) if outage.began_ns < (probe.answered_ns or 0) < until_ns else probe
        for probe in probes
    ]


def _has_ports_reserved_by_podman(service: Service) -> bool:
    """Return whether the service is a container with its own network that Podman starts after a takeover."""
    return service.run is RunMode.ONCE and service.container is not None and not service.container.uses_host_network


def _running_since_ns(start: ServiceStartTimes) -> int | None:
    """Return the node's time at which the program began to run, or else the unit became active; None if neither is
    known."""
    return start.active_ns if start.program_ns is None else start.program_ns


def analyze_service_outage(
    service: Service,
    address_probes: Sequence[Probe],
    service_probes: Sequence[Probe],
    since_ns: int,
    start: ServiceStartTimes,
) -> ServiceOutage:
    """Measure a service's outage after the cut at `since_ns`, and divide it into phases.

    The phases follow from the probes of the address and of the service, and from the new holder's start times. The length is
    0 without an outage. It is None if the service is still away, or did not answer before the cut; in the latter case
    `reached` is false.
    """
    if not any(probe.answered_ns is not None and probe.sent_ns < since_ns for probe in service_probes):
        return ServiceOutage(None, reached=False)
    outage = find_longest_outage(discard_podman_answers(service, service_probes, since_ns, start), since_ns)
    if outage is None:
        return ServiceOutage(0.0)
    if outage.ended_ns is None:
        return ServiceOutage(None)
    address_outage = find_longest_outage(address_probes, since_ns)
    moved_ns = (
        None
        if address_outage is None or address_outage.ended_ns is None
        else max(outage.began_ns, min(address_outage.ended_ns, outage.ended_ns))
    )
    away_ms = (outage.ended_ns - outage.began_ns) / NS_PER_MS
    waiting_ms = 0.0 if moved_ns is None else (moved_ns - outage.began_ns) / NS_PER_MS
    starting_ms = None if start.started_ms is None else min(start.started_ms, away_ms - waiting_ms)
    spans = _build_spans(
        _list_phase_ends(service, start, outage.began_ns, moved_ns, outage.ended_ns), outage.began_ns, outage.ended_ns
    )
    return ServiceOutage(away_ms, waiting_ms, starting_ms, away_ms - waiting_ms - (starting_ms or 0.0), spans)


def _list_phase_ends(
    service: Service, start: ServiceStartTimes, began_ns: int, moved_ns: int | None, ended_ns: int
) -> Iterator[tuple[OutagePhase, int]]:
    """Yield each phase of an outage with its end on the drill's clock. `moved_ns` is the first answer of the address.
    Nothing is yielded if the time of the takeover is unknown."""
    offset_ns = _refine_clock_offset_ns(start, began_ns, moved_ns)
    took_ns = None if offset_ns is None or start.took_ns is None else start.took_ns + offset_ns
    if took_ns is None or not began_ns < took_ns <= ended_ns:
        took_ns = moved_ns
    if took_ns is None:
        return
    yield OutagePhase.ADDRESS, took_ns
    is_late = moved_ns is not None and moved_ns > took_ns + RESOLUTION_NS and moved_ns > ended_ns - RESOLUTION_NS
    if offset_ns is not None and start.began_ns is not None and began_ns < start.began_ns + offset_ns < ended_ns:
        yield from (
            (phase, at_ns + offset_ns) for phase, at_ns in _list_start_phase_ends(service, start, took_ns - offset_ns)
        )
        if start.program_ns is not None and not is_late:
            yield OutagePhase.PROGRAM, ended_ns
    if is_late:
        # The address answered no sooner than the service, so a program that had to start may have been ready long before.
        yield OutagePhase.NETWORK if service.run is RunMode.EVERYWHERE else OutagePhase.UNKNOWN, ended_ns


def _refine_clock_offset_ns(start: ServiceStartTimes, began_ns: int, moved_ns: int | None) -> int | None:
    """Return the best estimate of the offset from the node's clock to the drill's, or None if none was measured. `began_ns`
    is the outage's start, and `moved_ns` the first answer of the address, if any. A takeover between them gives a second
    estimate.

    The measured offset is never too small, and the address did not answer before it was taken, so the smaller of the two
    estimates is better.
    """
    if start.offset_ns is None or start.took_ns is None or moved_ns is None:
        return start.offset_ns
    is_same_move = began_ns < start.took_ns + start.offset_ns < moved_ns + START_SLACK_NS
    return min(start.offset_ns, moved_ns - start.took_ns) if is_same_move else start.offset_ns


def _list_start_phase_ends(service: Service, start: ServiceStartTimes, took_ns: int) -> Iterator[tuple[OutagePhase, int]]:
    """Yield each phase between the takeover and the program's start, with its end on the node's clock. `took_ns` is the
    takeover on that clock; a long unexplained wait after it becomes an unknown phase."""
    assert start.began_ns is not None, "the caller has checked it"
    if start.others_ns is not None:
        yield OutagePhase.OTHERS, start.others_ns
    if start.began_ns > max(took_ns, start.others_ns or 0) + START_SLACK_NS:
        yield OutagePhase.UNKNOWN, start.began_ns  # such as an attempt that failed, or another unit that it depends on
    if any(volume.is_copied for volume in service.volumes) and not start.volumes:
        preparation = OutagePhase.UNKNOWN  # this phase includes the unknown time of the volume
    else:
        preparation = OutagePhase.UNIT if service.container is None else OutagePhase.CONTAINER
    for opening_ns, open_ns in start.volumes:
        yield from ((preparation, opening_ns), (OutagePhase.VOLUME, open_ns))
    if start.program_ns is not None:
        yield preparation, start.program_ns


def _build_spans(ends: Iterable[tuple[OutagePhase, int]], began_ns: int, ended_ns: int) -> tuple[Span, ...]:
    """Turn the ends of phases into consecutive spans that cover the time from `began_ns` until `ended_ns`.

    A remainder that is too short to measure goes to the last phase.
    """
    spans: list[Span] = []
    last_ns = began_ns
    for phase, at_ns in (*ends, (OutagePhase.UNKNOWN, ended_ns)):
        end_ns = min(at_ns, ended_ns)
        if end_ns <= last_ns:
            continue
        span = Span(phase, (last_ns - began_ns) / NS_PER_MS, (end_ns - began_ns) / NS_PER_MS)
        if spans and (phase is spans[-1].part or (phase is OutagePhase.UNKNOWN and end_ns - last_ns < RESOLUTION_NS)):
            spans[-1] = replace(spans[-1], until_ms=span.until_ms)
        else:
            spans.append(span)
        last_ns = end_ns
    return tuple(spans)
