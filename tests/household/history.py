"""What happened in a soak, as seen from outside the cluster. The judge reads nothing else.

Times are seconds since the soak began, all from one monotonic clock.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field


@dataclass(frozen=True)
class Write:
    """A numbered record that a service confirmed to its client."""

    service: str
    number: int
    confirmed_s: float


@dataclass(frozen=True)
class Run:
    """A service's program was alive on a node. A Pi that is frozen runs nothing."""

    service: str
    node: str
    start_s: float
    end_s: float


@dataclass(frozen=True)
class Overlap:
    """A service's program was alive on these nodes at one instant, and paused on none of them."""

    service: str
    nodes: tuple[str, ...]
    at_s: float


@dataclass(frozen=True)
class Fault:
    """A fault or a planned step that was played."""

    kind: str
    nodes: tuple[str, ...]
    start_s: float
    end_s: float
    abrupt: bool = False
    """Whether it may end services on these nodes without notice."""
    service: str = ""
    """Set if it harms only this service."""


@dataclass(frozen=True)
class Outage:
    """A client got no answer, although it asked again, during a step that promises to keep the service available."""

    service: str
    step: str
    at_s: float


@dataclass(frozen=True)
class Report:
    """What `picluster services` said of one service."""

    service: str
    start_s: float
    end_s: float
    runs_on: tuple[str, ...]


@dataclass(frozen=True)
class Handover:
    """picluster said that a service would run on another node: by naming a successor before a cut, or by `move`."""

    service: str
    promise: str
    at_s: float
    to: str
    waited_s: float
    """Until when the soak left things alone."""


@dataclass(frozen=True)
class Backup:
    """A backup that picluster called successful, and the records in its restored copy. None: the restore failed."""

    service: str
    start_s: float
    restored: frozenset[int] | None


@dataclass(frozen=True)
class BrokenUpdate:
    """An `up` with a version that fails, while nothing else was wrong."""

    service: str
    start_s: float
    end_s: float
    exit_code: int
    showed_error: bool
    """Whether it printed the program's own words."""
    was_rehearsed: bool
    """Whether it said that the rehearsal had caught the failure."""


@dataclass(frozen=True)
class Recovery:
    """The state after a round, when the cluster was healthy again or the patience had run out."""

    at_s: float
    silent: tuple[str, ...] = ()
    """Services that do not answer."""
    without_successor: tuple[str, ...] = ()


@dataclass(frozen=True)
class Space:
    """A volume on a node at the end."""

    service: str
    node: str
    used_mb: int
    data_mb: int
    """The size of the service's files, and of those that the node keeps for the owner after a takeover."""


@dataclass
class History:
    may_lose_s: Mapping[str, float]
    """By service with data: its volume's `keep`, plus the time for which the program keeps a confirmed write in memory."""
    writes: list[Write] = field(default_factory=list)
    stored: dict[str, frozenset[int]] = field(default_factory=dict)
    """By service, the records that it had at the end. A service that could not be read is missing."""
    runs: list[Run] = field(default_factory=list)
    overlaps: list[Overlap] = field(default_factory=list)
    faults: list[Fault] = field(default_factory=list)
    outages: list[Outage] = field(default_factory=list)
    reports: list[Report] = field(default_factory=list)
    handovers: list[Handover] = field(default_factory=list)
    backups: list[Backup] = field(default_factory=list)
    broken_updates: list[BrokenUpdate] = field(default_factory=list)
    damaged_copies: list[tuple[float, str, str]] = field(default_factory=list)
    """When a copy still had a block that was made to rot, after picluster had had its time; its service and node."""
    failures: list[tuple[float, str, str]] = field(default_factory=list)
    """What a step has seen go wrong by itself: when, the broken promise, and a sentence."""
    recoveries: list[Recovery] = field(default_factory=list)
    spaces: list[Space] = field(default_factory=list)
    amounts: dict[tuple[str, str, str], list[int]] = field(default_factory=dict)
    """By node, daemon or folder, and unit: what it held after each round."""
    notes: list[tuple[float, str]] = field(default_factory=list)
    """For the timeline only."""
