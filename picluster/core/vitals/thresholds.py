"""A rated reading, and the scales of readings that get worse as they grow: their levels for a warning and for bad.

Levels without a source were chosen so that a healthy Pi at work stays below them.
"""

from __future__ import annotations

import enum
from collections.abc import Iterable, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.vitals import Vitals


class Rating(enum.Enum):
    GOOD = "good"
    WARNING = "warning"
    """The part works, but the owner should look at it soon."""
    BAD = "bad"
    """The part fails already, or is about to."""
    UNKNOWN = "unknown"
    """The sensor is missing or does not answer."""


_RANKS = (Rating.BAD, Rating.WARNING, Rating.GOOD, Rating.UNKNOWN)


@frozen_dataclass
class Reading:
    """The value of one sensor, and its verdict."""

    name: str
    """A name that never changes, such as `temperature`; docs/help/doctor.md has them all."""
    value: str
    """The value as text, such as `81.5 °C`."""
    verdict: Rating = Rating.GOOD
    reason: str = ""
    """Why it is not good; empty if it is good or unknown."""
    mend: str = ""
    """What to do next; empty if the reason is."""

    def __str__(self) -> str:
        return f"{self.name}: {self.value}"


def worst(readings: Iterable[Reading]) -> Rating:
    """Return the worst verdict of the readings. It is UNKNOWN only if all are."""
    return min((reading.verdict for reading in readings), key=_RANKS.index, default=Rating.UNKNOWN)


def troubles(readings: Iterable[Reading]) -> Sequence[Reading]:
    """Return the readings that are a warning or bad, the bad ones first."""
    unhealthy = [reading for reading in readings if reading.verdict in (Rating.BAD, Rating.WARNING)]
    return sorted(unhealthy, key=lambda reading: _RANKS.index(reading.verdict))


@frozen_dataclass
class Level:
    """The value from which a verdict applies, and its reason."""

    value: float
    reason: str


NEVER = Level(float("inf"), "")


@frozen_dataclass
class Scale:
    """How to judge one number of `Vitals`."""

    name: str
    field: str
    words: str
    """The value as text: a template for `str.format`."""
    warning: Level
    bad: Level
    fix: str

    def judge(self, vitals: Vitals) -> Reading:
        """Compare this scale's sensor value with its thresholds, and return a reading that is good, a warning, bad or
        unknown."""
        value: float | None = getattr(vitals, self.field)
        if value is None:
            return Reading(self.name, "unknown", Rating.UNKNOWN)
        text = self.words.format(value)
        for verdict, level in ((Rating.BAD, self.bad), (Rating.WARNING, self.warning)):
            if value >= level.value:
                return Reading(self.name, text, verdict, level.reason, self.fix)
        return Reading(self.name, text)


# Raspberry Pi's documentation, "Frequency management and thermal control": the processor is slowed down step by step from
# 80 °C on, and at 85 °C, the limit of all models, the graphics processor with it.
TEMPERATURE = Scale(
    "temperature",
    "temperature_c",
    "{:.1f} °C",
    Level(80, "a Pi throttles at 80 °C and above"),
    Level(85, "85 °C is the maximum for any Pi"),
    "cool it: add a fan or heat sink, open its case, or move it away from the others",
)
LOAD = Scale(
    "load",
    "load_percent",
    "{} % of its cores",
    Level(200, "above 100 %, programs have to take turns"),
    NEVER,
    "see what is running: top",
)
MEMORY = Scale(
    "memory",
    "memory_percent",
    "{} % taken",
    Level(90, "memory is low, so files are repeatedly read from the card"),
    Level(97, "the kernel is about to kill programs"),
    "see which programs use it: ps aux --sort -rss | head",
)
SWAP = Scale(
    "swap",
    "swap_percent",
    "{} % taken",
    Level(80, "when it is full, the kernel kills programs"),
    NEVER,
    "see which programs use the memory: ps aux --sort -rss | head",
)
PROCESSOR_PRESSURE = Scale(
    "processor pressure",
    "processor_pressure_percent",
    "{} % of the time stalled",
    Level(60, "programs spend more time waiting for a CPU than running"),
    NEVER,
    "see what is running: top",
)
# systemd-oomd ends programs at 60 % by itself (man 5 oomd.conf, DefaultMemoryPressureLimit).
MEMORY_PRESSURE = Scale(
    "memory pressure",
    "memory_pressure_percent",
    "{} % of the time stalled",
    Level(10, "programs are waiting for the kernel to free memory"),
    Level(60, "the kernel spends most of the time freeing memory"),
    "stop a service, or move it to a board with more memory",
)
DISK_PRESSURE = Scale(
    "disk pressure",
    "disk_pressure_percent",
    "{} % of the time stalled",
    Level(60, "programs spend more time waiting for the card or disk than running"),
    NEVER,
    "see which programs are writing: iotop -ao; move heavy writers to an SSD",
)
DISK = Scale(
    "disk",
    "disk_percent",
    "{} % full",
    Level(90, "little space is left"),
    Level(98, "writes fail, or soon will"),
    "see what uses the space, and how to free it: picluster doctor",
)
# JESD84-B51, DEVICE_LIFE_TIME_EST: the device's own estimate, in steps of a tenth.
WEAR = Scale(
    "wear",
    "disk_wear_percent",
    "{} % of its life used",
    Level(80, "the card or eMMC reports that it is nearly worn out"),
    Level(100, "the card or eMMC reports that it is worn out"),
    "replace it while it can still be read: picluster image flash, picluster node replace",
)
