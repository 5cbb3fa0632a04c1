"""Decides on which data a program may start. Each start asks `admit`; so do `up`, `restore` and `recover` when they plan.

    1. Only a volume that never had data begins empty. Data of another identity never starts.
    2. The highest position wins, of folders, copies, disks and backups alike.
    3. A place that was not seen may be ahead, unless a majority knows who has all data.
    4. The version that wrote the data starts, and so does one that `up` has put in its place. Any other one needs a trial,
       and an earlier one needs the owner.
    5. The owner's consent names one source.

`picluster.volumes.rules.lineage` has the first three for the copies of one volume, between replicators.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

from picluster.volumes.rules.snapshots import is_before


@dataclass(frozen=True, slots=True)
class Stamp:
    """What data says of itself. Earlier releases have left some of it empty."""

    identity: str = ""
    """Made when a volume begins, and when the owner gives its data up. An empty one equals any other."""
    position: str = ""
    """Grows while it is written; in the form of a snapshot's name."""
    time_s: float = 0.0
    """Of its last change, since 1970. Only for people, and for data without a position."""
    replaced: tuple[str, ...] = ()
    """The identities that the owner has given up for this one."""
    writer: str = ""
    """The digest of the version that wrote it."""
    installed: int = 0
    """The number of that version."""
    earlier_images: tuple[str, ...] = ()
    """Those from which it was updated."""


@dataclass(frozen=True, slots=True)
class Unknown:
    why: str


@dataclass(frozen=True, slots=True)
class Source:
    name: str
    """Of a node, or the ID of a backup."""
    seen: Stamp | Unknown | None
    """None: it was seen to be empty."""


@dataclass(frozen=True, slots=True)
class Need:
    """What is known of a volume that has had data."""

    identity: str = ""
    current: tuple[str, ...] = ()
    """The sources that have all of it. Only a majority can know that."""
    floor: str = ""
    """A position that it has had."""


@dataclass(frozen=True, slots=True)
class Program:
    """A version, as `picluster.provision.versions.Version` describes it."""

    digest: str = ""
    number: int = 0
    images: tuple[str, ...] = ()
    replaces: frozenset[str] | None = frozenset()
    """The digests of the versions in whose place it was installed. None: any earlier one, since 0.4.0 did not note them."""


class Verdict(Enum):
    START = auto()
    TRIAL = auto()
    """The data is right, and has never been used by this version."""
    LATER = auto()
    """The data is right, and a later version has written it."""
    WAIT = auto()
    """For a place that was not seen."""
    ASK = auto()
    """Only the owner knows which data is right."""
    LOST = auto()


@dataclass(frozen=True, slots=True)
class Answer:
    verdict: Verdict
    source: Source | None = None
    """The best one; None if the volume begins empty, or none has its data."""
    others: tuple[Source, ...] = ()
    """Those with data that it passes over."""
    unseen: tuple[Source, ...] = ()
    """Those that may have newer data."""


def admit(program: Program | None, need: Need | None, sources: Sequence[Source], consent: str = "") -> Answer:
    """`need` is None for a new volume. Without a `program`, only the data is chosen. Of equal sources the first one wins."""
    found = {source: source.seen for source in sources if isinstance(source.seen, Stamp)}
    if named := next((source for source in sources if consent and source.name == consent), None):
        return Answer(Verdict.START, named, tuple(other for other in found if other != named))
    own = [source for source, stamp in found.items() if need is None or _is_of(stamp, need.identity)]
    best = next((one for one in own if not any(is_ahead(found[other], found[one]) for other in own)), next(iter(own), None))
    others = tuple(source for source in found if source != best)
    is_whole = need is not None and best is not None and best.name in need.current
    unseen = () if is_whole else tuple(source for source in sources if isinstance(source.seen, Unknown))
    answer = Answer(Verdict.START, best, others, unseen)
    if unseen:
        return replace(answer, verdict=Verdict.WAIT)
    if best is None:
        return replace(answer, verdict=Verdict.ASK if others else Verdict.LOST if need else Verdict.START)
    if need and found[best].identity == need.identity and is_before(found[best].position, need.floor):
        return replace(answer, verdict=Verdict.ASK)
    if (
        need
        and not is_whole
        and any(other.name in need.current or _is_rival(found[other], found[best], need) for other in others)
    ):
        return replace(answer, verdict=Verdict.ASK)
    return replace(answer, verdict=_for_program(program, found[best])) if program else answer


def is_ahead(stamp: Stamp, other: Stamp) -> bool:
    """Whether it is known to have newer data. Positions only count within one identity."""
    if stamp.position and other.position and _is_of(stamp, other.identity):
        return is_before(other.position, stamp.position)
    return stamp.time_s > other.time_s > 0


def _is_of(stamp: Stamp, identity: str) -> bool:
    return not identity or not stamp.identity or identity in (stamp.identity, *stamp.replaced)


def _is_rival(stamp: Stamp, best: Stamp, need: Need) -> bool:
    """Whether nothing shows that the best source is the better one."""
    if not _is_of(best, stamp.identity):
        return not need.identity or not 0 < stamp.time_s < best.time_s
    return not (stamp.position and best.position) and not (stamp.time_s and best.time_s)


def _for_program(program: Program, stamp: Stamp) -> Verdict:
    is_installed_later = program.number > stamp.installed
    has_replaced = is_installed_later and (program.replaces is None or stamp.writer in program.replaces)
    if stamp.writer and (stamp.writer == program.digest or has_replaced):
        return Verdict.START
    if {*program.images} & {*stamp.earlier_images} or (stamp.writer and not is_installed_later):
        return Verdict.LATER
    return Verdict.TRIAL if stamp.writer else Verdict.START
