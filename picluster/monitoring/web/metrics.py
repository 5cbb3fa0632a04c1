"""A cluster as metrics for Prometheus: holders, services, links between nodes, sensor readings.

Every node reports the whole cluster. So one target is enough, best a floating address, which its holder answers. If all
nodes are targets, each series comes several times, and `max by (cluster, node)` merges them.

Values are in the base units that Prometheus recommends (prometheus.io/docs/practices/naming), and the text is in its
exposition format 0.0.4 (prometheus.io/docs/instrumenting/exposition_formats).
"""

from __future__ import annotations

import enum
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial

from picluster.core.conditions.cluster import list_conditions
from picluster.core.conditions.link_faults import PathState, judge_paths
from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.workloads import list_workloads
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.services import Exit
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, Health, NodeState, NodeView, QuorumView, ServiceView
from picluster.core.model.vitals import Vitals
from picluster.core.vitals import Rating, judge
from picluster.monitoring.web.counters import MoveCounters

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
Labels = tuple[tuple[str, str], ...]
"""The names and values of a sample's labels."""
NODES: Mapping[str, tuple[str, Callable[[NodeView], float | None]]] = {
    "heartbeat_age_seconds": ("Time since the last datagram from this node.", lambda node: node.heard_s),
    "round_trip_seconds": ("Round trip to this node.", lambda node: _scale(node.round_trip_ms, MILLI)),
    "jitter_seconds": ("The jitter of its heartbeats.", lambda node: _scale(node.jitter_ms, MILLI)),
    "maintenance_seconds": ("How long this node has been in maintenance.", lambda node: node.maintenance_s),
    "agent_uptime_seconds": ("How long this node's agent has been running.", lambda node: node.uptime_s),
}
"""The help text and the value function of each node metric, by the suffix of its name."""
ADDRESSES: Mapping[str, tuple[str, Callable[[FloatingView], float | None]]] = {
    "held": ("Whether this floating address has a holder.", lambda floating: float(floating.holder is not None)),
    "held_seconds": ("How long its holder has had it.", lambda floating: floating.held_for_s),
    "lease_seconds": ("How long a lease on it lasts.", lambda floating: floating.lease_ms * MILLI or None),
    "last_outage_seconds": (
        "Time the address had no holder during its last move.",
        lambda floating: _scale(floating.last_move.outage_ms, MILLI) if floating.last_move else None,
    ),
}


QUORUM: Mapping[str, tuple[str, Callable[[QuorumView], float]]] = {
    "voters": ("How many nodes vote.", lambda quorum: len(quorum.voters)),
    "voters_alive": ("How many voters are reachable.", lambda quorum: len(quorum.alive)),
    "voters_needed": ("How many votes are a majority.", lambda quorum: quorum.needed),
    "voters_may_fail": ("How many more voters can fail without losing the majority.", lambda quorum: quorum.spare_votes),
    "quorum": ("Whether a majority of the voters is reachable.", lambda quorum: quorum.is_held),
}
EXITS: Mapping[str, tuple[str, Callable[[Exit], float | None]]] = {
    "code": ("The code of this service's last exit on this node.", lambda ending: ending.code),
    "signal": ("The signal that has caused that exit.", lambda ending: ending.signal),
    "out_of_memory": ("Whether a lack of memory has caused that exit.", lambda ending: ending.is_out_of_memory),
    "age_seconds": ("Time since that exit.", lambda ending: ending.ago_s),
}
PERCENT = 0.01
MEGA = 1e6
MEGABIT = 125_000
"""The number of bytes in a megabit."""
MILLI = 1e-3
VERDICTS = {Rating.GOOD: 0, Rating.WARNING: 1, Rating.BAD: 2}


class Kind(enum.Enum):
    GAUGE = "gauge"
    """A value that goes up and down."""
    COUNTER = "counter"
    """A value that only grows, and restarts at 0 with its process."""


@frozen_dataclass
class Family:
    """All series of one name, with their help text."""

    name: str
    kind: Kind
    help: str
    samples: tuple[tuple[Labels, float], ...]


def format_metrics(families: Iterable[Family]) -> str:
    """Return the metrics in the text format of Prometheus.

    A family without samples is left out: a missing measurement is never reported as 0.
    """
    return "".join(_format_family(family) for family in families if family.samples)


def _format_family(family: Family) -> str:
    lines = [f"# HELP {family.name} {_escape(family.help)}", f"# TYPE {family.name} {family.kind.value}"]
    lines += [f"{family.name}{_format_labels(labels)} {value:.15g}" for labels, value in family.samples]
    return "\n".join(lines) + "\n"


def _format_labels(labels: Labels) -> str:
    pairs = ",".join('{}="{}"'.format(name, _escape(value).replace('"', r"\"")) for name, value in labels)
    return f"{{{pairs}}}" if pairs else ""


def _escape(text: str) -> str:
    return text.replace("\\", r"\\").replace("\n", r"\n")


def build_cluster_metrics(snapshot: ClusterSnapshot, counters: MoveCounters) -> Iterator[Family]:
    make_labels = partial(_make_labels, snapshot.cluster)
    cluster_labels = make_labels()
    yield _make_gauge(
        "healthy", "Whether the cluster is fully healthy.", [(cluster_labels, snapshot.health is Health.HEALTHY)]
    )
    condition_samples = {
        make_labels(kind=condition.kind.value, subject=condition.subject, severity=condition.severity.value): 1
        for condition in list_conditions(snapshot)
    }
    yield _make_gauge("condition", "Current problems.", condition_samples.items())
    for suffix, (help_text, read_value) in QUORUM.items():
        yield _make_gauge(suffix, help_text, [(cluster_labels, read_value(snapshot.quorum))])
    yield from _build_address_metrics(snapshot, counters, make_labels)
    yield from _build_service_metrics(snapshot.services, counters, make_labels)
    yield from _build_container_metrics(snapshot.services, make_labels)
    yield from _build_takeover_metrics(snapshot, make_labels)
    yield from _build_node_metrics(snapshot.nodes, make_labels)
    links_by_node = zip(snapshot.nodes, judge_paths(snapshot), strict=True)
    unheard = [
        (make_labels(node=node.name), _count_unheard_peers(row))
        for node, row in links_by_node
        if PathState.UNKNOWN not in row
    ]
    yield _make_gauge("node_unheard", "How many running nodes this one receives nothing from.", unheard)
    yield from _build_board_metrics(snapshot.nodes, snapshot.slack_ms, make_labels)


def _build_address_metrics(
    snapshot: ClusterSnapshot, counters: MoveCounters, make_labels: Callable[..., Labels]
) -> Iterator[Family]:
    addresses = snapshot.addresses
    information = [(make_labels(address=floating.name, ip=floating.address), 1) for floating in addresses]
    yield _make_gauge("address_info", "The names and IP addresses of the floating addresses.", information)
    for suffix, (help_text, read_value) in ADDRESSES.items():
        yield _make_gauge(
            f"address_{suffix}",
            help_text,
            [(make_labels(address=floating.name), read_value(floating)) for floating in addresses],
        )
    holders = [
        (make_labels(address=floating.name, node=candidate), candidate == floating.holder)
        for floating in addresses
        for candidate in floating.candidates
    ]
    yield _make_gauge("address_holder", "Whether this candidate holds this address.", holders)
    for suffix, help_text, counts in (
        ("moves_total", "Number of times this address has moved since counting began.", counters.moves),
        ("outage_seconds_total", "How long this address had no holder, over all moves.", counters.outage_s),
    ):
        samples = tuple((make_labels(address=name), float(count)) for name, count in counts.items())
        yield Family(f"picluster_address_{suffix}", Kind.COUNTER, help_text, samples)


def _build_service_metrics(
    services: Sequence[ServiceView], counters: MoveCounters, make_labels: Callable[..., Labels]
) -> Iterator[Family]:
    up = [
        (make_labels(service=service.name, node=node.node), node.node in service.runs_on)
        for service in services
        for node in service.nodes
    ]
    yield _make_gauge("service_up", "Whether this service runs on this node, and is healthy there.", up)
    copies = [(make_labels(service=service.name), len(service.runs_on)) for service in services]
    yield _make_gauge("service_copies", "How many nodes run this service.", copies)
    stopped = [(make_labels(service=service.name), service.stopped) for service in services]
    yield _make_gauge("service_stopped", "Whether this service was stopped by hand.", stopped)
    moves = tuple((make_labels(service=name), float(count)) for name, count in counters.service_moves.items())
    yield Family(
        "picluster_service_moves_total",
        Kind.COUNTER,
        "Number of times this service has moved to another node since counting began.",
        moves,
    )


def _build_container_metrics(services: Sequence[ServiceView], make_labels: Callable[..., Labels]) -> Iterator[Family]:
    reports = {
        make_labels(app=service.app_name, service=service.name, node=report.node): report
        for service in services
        for report in service.nodes
    }
    cores = [(labels, _scale(report.cpu_percent, PERCENT)) for labels, report in reports.items()]
    yield _make_gauge("service_cpu_cores", "How many cores this service has used in the last seconds.", cores)
    memory = [(labels, _scale(report.memory_mb, MEGABYTE)) for labels, report in reports.items()]
    yield _make_gauge("service_memory_bytes", "The memory that this service uses, without cached files.", memory)
    restarts = tuple((labels, float(report.restarts)) for labels, report in reports.items())
    yield Family("picluster_service_restarts_total", Kind.COUNTER, "Restarts after this service has exited.", restarts)
    for suffix, (help_text, read_value) in EXITS.items():
        values = [(labels, read_value(report.last_exit)) for labels, report in reports.items() if report.last_exit]
        yield _make_gauge(f"service_last_exit_{suffix}", help_text, values)


def _build_takeover_metrics(snapshot: ClusterSnapshot, make_labels: Callable[..., Labels]) -> Iterator[Family]:
    verdicts = {
        workload.name: workload.succession.verdict for workload in list_workloads(snapshot) if workload.succession.verdict
    }
    proofs = [
        (make_labels(app=name, proof=proof.value), verdict.proof is proof)
        for name, verdict in verdicts.items()
        for proof in Proof
    ]
    yield _make_gauge("takeover_proof", "Whether this app's rehearsal has the result given in the proof label.", proofs)
    rehearsals = {
        make_labels(app=name): verdict.rehearsal
        for name, verdict in verdicts.items()
        if verdict.proof is Proof.TRIED and verdict.rehearsal
    }
    ages = [(labels, rehearsal.age_s) for labels, rehearsal in rehearsals.items()]
    yield _make_gauge("takeover_tried_seconds", "How long ago the successor started this app in a rehearsal.", ages)
    times = [(labels, _scale(rehearsal.ready_ms, MILLI)) for labels, rehearsal in rehearsals.items()]
    yield _make_gauge("takeover_start_seconds", "How long the app took to respond in that rehearsal.", times)


def _build_node_metrics(nodes: tuple[NodeView, ...], make_labels: Callable[..., Labels]) -> Iterator[Family]:
    information = [
        (make_labels(node=node.name, role=node.role.value, voter=str(node.voter).lower(), version=node.version), 1)
        for node in nodes
    ]
    yield _make_gauge("node_info", "Nodes: their roles, and the versions of their agents.", information)
    # One series for each state, so that a new state changes values and not the set of series.
    states = [(make_labels(node=node.name, state=state.value), node.state is state) for node in nodes for state in NodeState]
    yield _make_gauge("node_state", "Whether this node is in this state.", states)
    for suffix, (help_text, read_value) in NODES.items():
        yield _make_gauge(f"node_{suffix}", help_text, [(make_labels(node=node.name), read_value(node)) for node in nodes])
    losses = [
        (make_labels(node=node.name, direction=direction), _scale(percent, PERCENT))
        for node in nodes
        for direction, percent in (("to", node.loss_to_percent), ("from", node.loss_from_percent))
    ]
    yield _make_gauge("node_loss_ratio", "Share of the datagrams lost to or from this node, on its worst link.", losses)


def _count_unheard_peers(links: Sequence[PathState]) -> int:
    """Count the peers from which a node receives nothing, given the state of its link to each."""
    return links.count(PathState.ONE_WAY) + links.count(PathState.BROKEN)


def _make_labels(cluster: str, **labels: str) -> Labels:
    return (("cluster", cluster), *labels.items())


def _make_gauge(suffix: str, help_text: str, values: Iterable[tuple[Labels, float | None]]) -> Family:
    """Return a gauge named `picluster_SUFFIX` with these samples, leaving out those whose value is None."""
    samples = tuple((labels, float(value)) for labels, value in values if value is not None)
    return Family(f"picluster_{suffix}", Kind.GAUGE, help_text, samples)


def _scale(value: float | None, unit: float) -> float | None:
    """Round to 9 decimals, since 55 hundredths would otherwise be 0.55000000000000004."""
    return None if value is None else round(value * unit, 9)


@frozen_dataclass
class Measure:
    """One metric, and which field of the vitals it is made of."""

    name: str
    """The metric's name, without the prefix that all board metrics share."""
    field: str
    help: str
    unit: float = 1
    """The factor from the field's unit to the metric's."""
    kind: Kind = Kind.GAUGE
    bit: int | None = None
    """The mask of the one bit of the field that counts; None if the whole field does."""

    def read_value(self, vitals: Vitals) -> float | None:
        value = getattr(vitals, self.field)
        if value is None:
            return None
        # Rounded: 55 hundredths would otherwise be 0.55000000000000004.
        return float(bool(value & self.bit)) if self.bit is not None else round(value * self.unit, 9)


MEASURES = (
    Measure("temperature_celsius", "temperature_c", "CPU temperature."),
    Measure("undervoltage", "throttled", "Whether the supply voltage is too low right now.", bit=0x1),
    Measure("frequency_capped", "throttled", "Whether the firmware caps the CPU frequency right now.", bit=0x2),
    Measure("throttled", "throttled", "Whether the firmware throttles the CPU right now.", bit=0x4),
    Measure("soft_temperature_limit", "throttled", "Whether the soft temperature limit is reached.", bit=0x8),
    Measure("undervoltage_since_boot", "throttled", "Whether undervoltage has occurred since boot.", bit=0x10000),
    Measure("throttled_since_boot", "throttled", "Whether the CPU has been throttled since boot.", bit=0x40000),
    Measure("clock_hertz", "clock_mhz", "CPU clock speed.", MEGA),
    Measure("clock_limit_hertz", "clock_limit_mhz", "The CPU's maximum frequency.", MEGA),
    Measure("load_ratio", "load_percent", "One-minute load average per core; 1 is full load.", PERCENT),
    Measure("memory_used_ratio", "memory_percent", "Share of the memory that is not available to programs.", PERCENT),
    Measure("swap_used_ratio", "swap_percent", "Share of the swap space that is in use.", PERCENT),
    Measure(
        "processor_waiting_ratio",
        "processor_pressure_percent",
        "Share of the last ten seconds in which some task waited for a CPU.",
        PERCENT,
    ),
    Measure(
        "memory_waiting_ratio",
        "memory_pressure_percent",
        "Share of the last ten seconds in which some task waited for memory.",
        PERCENT,
    ),
    Measure(
        "disk_waiting_ratio",
        "disk_pressure_percent",
        "Share of the last ten seconds in which some task waited for a disk.",
        PERCENT,
    ),
    Measure("disk_used_ratio", "disk_percent", "Share of the root file system that is in use.", PERCENT),
    Measure("disk_read_only", "disk_read_only", "Whether the root file system has become read-only."),
    Measure("disk_errors_total", "disk_errors", "Errors on the root file system.", kind=Kind.COUNTER),
    Measure("disk_wear_ratio", "disk_wear_percent", "Share of its life that the card or eMMC has used.", PERCENT),
    Measure("link_bytes_per_second", "link_mbps", "Speed of the network interface.", MEGABIT),
    Measure("link_limit_bytes_per_second", "link_limit_mbps", "The highest speed of the network interface.", MEGABIT),
    Measure("link_full_duplex", "link_full_duplex", "Whether the network interface is in full duplex."),
    Measure("link_errors_total", "link_errors", "Frames with an error, received or sent.", kind=Kind.COUNTER),
    Measure("received_bytes_per_second", "received_bytes_per_s", "Recent receive rate of the network interface."),
    Measure("sent_bytes_per_second", "sent_bytes_per_s", "Recent transmit rate of the network interface."),
    Measure("job_pieces", "job_pieces", "How many spread tasks and Slurm jobs are running."),
    Measure("security_updates", "security_updates", "How many packages have a security update waiting."),
    Measure("nightly_age_seconds", "nightly_age_s", "The time since the last nightly run of this node."),
    Measure("nightly_result", "nightly_result", "How that run ended: 0 complete, 1 held back, 2 failed."),
    Measure("clock_synchronised", "clock_synchronised", "Whether the clock is synchronised with a time server."),
    Measure("uptime_seconds", "uptime_s", "How long the board has been up."),
    Measure("fan_rpm", "fan_rpm", "Fan speed in revolutions per minute."),
    Measure("supply_amperes", "supply_ma", "The current that the power supply advertises.", MILLI),
    Measure("agent_lateness_seconds", "lateness_ms", "The agent's worst wake-up delay in the last minute.", MILLI),
)


def _build_board_metrics(nodes: Sequence[NodeView], slack_ms: float, make_labels: Callable[..., Labels]) -> Iterator[Family]:
    """Yield the Prometheus metrics for the nodes' sensor readings and their verdicts. `make_labels` turns keywords into a
    sample's labels, and adds the cluster's name."""
    verdicts = tuple(
        (make_labels(node=node.name, reading=reading.name), float(VERDICTS[reading.verdict]))
        for node in nodes
        for reading in judge(node.vitals, slack_ms)
        if reading.verdict in VERDICTS
    )
    help_text = "The state of a board reading: 0 good, 1 warning, 2 bad."
    yield Family("picluster_board_verdict", Kind.GAUGE, help_text, verdicts)
    boards = [(make_labels(node=node.name), node.vitals) for node in nodes if node.vitals is not None]
    for measure in MEASURES:
        values = ((labels, measure.read_value(vitals)) for labels, vitals in boards)
        samples = tuple((labels, value) for labels, value in values if value is not None)
        yield Family(f"picluster_board_{measure.name}", measure.kind, measure.help, samples)
