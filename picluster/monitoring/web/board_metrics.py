"""Sensor readings of boards as metrics: each field of `Vitals` in the base unit that Prometheus recommends
(prometheus.io/docs/practices/naming): seconds, hertz, bytes, amperes, and ratios from 0 to 1.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import NodeView
from picluster.core.model.vitals import Vitals
from picluster.core.vitals import Rating, judge
from picluster.monitoring.web.exposition import Family, Kind, Labels

PERCENT = 0.01
MEGA = 1e6
MEGABIT = 125_000
"""The number of bytes in a megabit."""
MILLI = 1e-3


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
    Measure("clock_synchronised", "clock_synchronised", "Whether the clock is synchronised with a time server."),
    Measure("uptime_seconds", "uptime_s", "How long the board has been up."),
    Measure("fan_rpm", "fan_rpm", "Fan speed in revolutions per minute."),
    Measure("supply_amperes", "supply_ma", "The current that the power supply advertises.", MILLI),
    Measure("agent_lateness_seconds", "lateness_ms", "The agent's worst wake-up delay in the last minute.", MILLI),
)


VERDICTS = {Rating.GOOD: 0, Rating.WARNING: 1, Rating.BAD: 2}


def build_board_metrics(nodes: Sequence[NodeView], slack_ms: float, make_labels: Callable[..., Labels]) -> Iterator[Family]:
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
