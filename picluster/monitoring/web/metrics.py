"""A cluster as metrics for Prometheus: holders, services, links between nodes, sensor readings.

Every node reports the whole cluster. So one target is enough, best a floating address, which its holder answers. If all
nodes are targets, each series comes several times, and `max by (cluster, node)` merges them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial

from picluster.core.conditions.cluster import conditions
from picluster.core.conditions.rehearsals import Proof
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, Health, NodeState, NodeView, QuorumView, ServiceView
from picluster.core.texts.links import Way, ways
from picluster.core.texts.workloads import workloads
from picluster.monitoring.web.board_metrics import board_families
from picluster.monitoring.web.counters import MoveCounters
from picluster.monitoring.web.exposition import Family, Kind, Labels

PERCENT = 0.01
MILLI = 1e-3

NODES: Mapping[str, tuple[str, Callable[[NodeView], float | None]]] = {
    "heartbeat_age_seconds": ("Time since the last datagram from this node.", lambda node: node.heard_s),
    "round_trip_seconds": ("Round trip to this node.", lambda node: _scaled(node.round_trip_ms, MILLI)),
    "jitter_seconds": ("By how much its heartbeats come early or late.", lambda node: _scaled(node.jitter_ms, MILLI)),
    "maintenance_seconds": ("How long this node has been in maintenance.", lambda node: node.maintenance_s),
    "agent_uptime_seconds": ("How long this node's agent has been running.", lambda node: node.uptime_s),
}
"""By the end of the metric's name: its help text, and its value for a node."""
ADDRESSES: Mapping[str, tuple[str, Callable[[FloatingView], float | None]]] = {
    "held": ("Whether this floating address has a holder.", lambda floating: float(floating.holder is not None)),
    "held_seconds": ("How long its holder has had it.", lambda floating: floating.held_for_s),
    "lease_seconds": ("How long a lease on it lasts.", lambda floating: floating.lease_ms * MILLI or None),
    "last_outage_seconds": (
        "How long it had no holder when it last moved.",
        lambda floating: _scaled(floating.last_move.outage_ms, MILLI) if floating.last_move else None,
    ),
}
QUORUM: Mapping[str, tuple[str, Callable[[QuorumView], float]]] = {
    "voters": ("How many nodes vote.", lambda quorum: len(quorum.voters)),
    "voters_alive": ("From how many voters datagrams arrive.", lambda quorum: len(quorum.alive)),
    "voters_needed": ("How many votes are a majority.", lambda quorum: quorum.needed),
    "voters_may_fail": ("How many more voters may fail until no address answers.", lambda quorum: quorum.may_fail),
    "quorum": ("Whether datagrams arrive from a majority of the voters.", lambda quorum: quorum.held),
}


def families(snapshot: ClusterSnapshot, tally: MoveCounters) -> Iterator[Family]:
    """Everything that `/metrics` has."""
    named = partial(_labels, snapshot.cluster)
    whole = named()
    yield _gauge("healthy", "Whether nothing is missing.", [(whole, snapshot.health is Health.HEALTHY)])
    wrong = {
        named(kind=found.kind.value, subject=found.subject, severity=found.severity.value): 1
        for found in conditions(snapshot)
    }
    yield _gauge("condition", "What is wrong now.", wrong.items())
    for end, (help_text, of_quorum) in QUORUM.items():
        yield _gauge(end, help_text, [(whole, of_quorum(snapshot.quorum))])
    yield from _address_families(snapshot, tally, named)
    yield from _service_families(snapshot.services, tally, named)
    yield from _takeover_families(snapshot, named)
    yield from _node_families(snapshot.nodes, named)
    heard = zip(snapshot.nodes, ways(snapshot), strict=True)
    unheard = [(named(node=node.name), _unheard(row)) for node, row in heard if Way.UNKNOWN not in row]
    yield _gauge("node_unheard", "From how many running nodes this one receives nothing.", unheard)
    yield from board_families(snapshot.nodes, snapshot.slack_ms, named)


def _address_families(snapshot: ClusterSnapshot, tally: MoveCounters, named: Callable[..., Labels]) -> Iterator[Family]:
    addresses = snapshot.addresses
    information = [(named(address=floating.name, ip=floating.address), 1) for floating in addresses]
    yield _gauge("address_info", "Floating addresses: their names, and their IP addresses.", information)
    for end, (help_text, of_address) in ADDRESSES.items():
        yield _gauge(
            f"address_{end}", help_text, [(named(address=floating.name), of_address(floating)) for floating in addresses]
        )
    holders = [
        (named(address=floating.name, node=candidate), candidate == floating.holder)
        for floating in addresses
        for candidate in floating.candidates
    ]
    yield _gauge("address_holder", "Whether this candidate holds this address.", holders)
    for end, help_text, counted in (
        ("moves_total", "How often this address has moved since counting began.", tally.moves),
        ("outage_seconds_total", "How long this address had no holder, all moves together.", tally.outage_s),
    ):
        samples = tuple((named(address=name), float(count)) for name, count in counted.items())
        yield Family(f"picluster_address_{end}", Kind.COUNTER, help_text, samples)


def _service_families(
    services: Sequence[ServiceView], tally: MoveCounters, named: Callable[..., Labels]
) -> Iterator[Family]:
    up = [
        (named(service=service.name, node=node.node), node.node in service.runs_on)
        for service in services
        for node in service.nodes
    ]
    yield _gauge("service_up", "Whether this service runs on this node, and is healthy there.", up)
    copies = [(named(service=service.name), len(service.runs_on)) for service in services]
    yield _gauge("service_copies", "On how many nodes this service runs.", copies)
    stopped = [(named(service=service.name), service.stopped) for service in services]
    yield _gauge("service_stopped", "Whether this service was stopped by hand.", stopped)
    moves = tuple((named(service=name), float(count)) for name, count in tally.service_moves.items())
    yield Family(
        "picluster_service_moves_total",
        Kind.COUNTER,
        "How often this service has moved to another node since counting began.",
        moves,
    )


def _takeover_families(snapshot: ClusterSnapshot, named: Callable[..., Labels]) -> Iterator[Family]:
    verdicts = {one.name: one.succession.verdict for one in workloads(snapshot) if one.succession.verdict}
    proofs = [(named(app=name, proof=proof.value), one.proof is proof) for name, one in verdicts.items() for proof in Proof]
    yield _gauge("takeover_proof", "Whether the successor's rehearsal of this app has this result.", proofs)
    tried = {named(app=name): one.rehearsal for name, one in verdicts.items() if one.proof is Proof.TRIED and one.rehearsal}
    ages = [(labels, last.age_s) for labels, last in tried.items()]
    yield _gauge("takeover_tried_seconds", "How long ago the successor has started this app in a rehearsal.", ages)
    times = [(labels, _scaled(last.ready_ms, MILLI)) for labels, last in tried.items()]
    yield _gauge("takeover_start_seconds", "How long the app took to answer in that rehearsal.", times)


def _node_families(nodes: tuple[NodeView, ...], named: Callable[..., Labels]) -> Iterator[Family]:
    information = [
        (named(node=node.name, role=node.role.value, voter=str(node.voter).lower(), version=node.version), 1)
        for node in nodes
    ]
    yield _gauge("node_info", "Nodes: their roles, and the versions of their agents.", information)
    # One series for each state, so that a new state changes values and not the set of series.
    states = [(named(node=node.name, state=state.value), node.state is state) for node in nodes for state in NodeState]
    yield _gauge("node_state", "Whether this node is in this state.", states)
    for end, (help_text, of_node) in NODES.items():
        yield _gauge(f"node_{end}", help_text, [(named(node=node.name), of_node(node)) for node in nodes])
    losses = [
        (named(node=node.name, direction=direction), _scaled(percent, PERCENT))
        for node in nodes
        for direction, percent in (("to", node.loss_to_percent), ("from", node.loss_from_percent))
    ]
    yield _gauge("node_loss_ratio", "Share of the datagrams that get lost to or from this node, on its worst link.", losses)


def _unheard(row: Sequence[Way]) -> int:
    return row.count(Way.ONE_WAY) + row.count(Way.BROKEN)


def _labels(cluster: str, **words: str) -> Labels:
    return (("cluster", cluster), *words.items())


def _gauge(end: str, help_text: str, values: Iterable[tuple[Labels, float | None]]) -> Family:
    """Samples without a value are left out."""
    samples = tuple((labels, float(value)) for labels, value in values if value is not None)
    return Family(f"picluster_{end}", Kind.GAUGE, help_text, samples)


def _scaled(value: float | None, unit: float) -> float | None:
    """Rounded to 9 decimals: 55 hundredths would otherwise be 0.55000000000000004."""
    return None if value is None else round(value * unit, 9)
