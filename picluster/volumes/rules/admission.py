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
from dataclasses import replace
from enum import Enum, auto

from picluster.core.frozen import frozen_dataclass
from picluster.volumes.rules.data_marks import DataStamp
from picluster.volumes.rules.snapshots import is_before


@frozen_dataclass
class Unknown:
    """The content of a source that could not be inspected, with the reason."""

    why: str


@frozen_dataclass
class Source:
    """A place that may have a volume's data."""

    name: str
    """The name of a node, or the ID of a backup."""
    seen: DataStamp | Unknown | None
    """What was found at the source, or None if it was seen to be empty."""


@frozen_dataclass
class Need:
    """What is known of a volume that has had data."""

    identity: str = ""
    current: tuple[str, ...] = ()
    """The sources that have all of the data. Only a majority can know that."""
    floor: str = ""
    """A position that the data is known to have reached."""


@frozen_dataclass
class Program:
    """A version, as `picluster.provision.versions.Version` describes it."""

    digest: str = ""
    number: int = 0
    images: tuple[str, ...] = ()
    replaces: frozenset[str] | None = frozenset()
    """The digests of the versions in whose place it was installed. None: any earlier one."""


class StartVerdict(Enum):
    START = auto()
    TRIAL = auto()
    """The data is right, and has never been used by this version."""
    LATER = auto()
    """The data is right, and a later version has written it."""
    WAIT = auto()
    """A source that could not be inspected may have newer data."""
    ASK = auto()
    """Only the owner knows which data is right."""
    LOST = auto()


@frozen_dataclass
class Admission:
    """The decision of `admit`."""

    verdict: StartVerdict
    source: Source | None = None
    """The best source; None if the volume begins empty, or no source has its data."""
    others: tuple[Source, ...] = ()
    """The sources with data that were passed over."""
    unseen: tuple[Source, ...] = ()
    """The sources that could not be inspected, and may have newer data."""


def admit(program: Program | None, need: Need | None, sources: Sequence[Source], consent: str = "") -> Admission:
    """Choose the source with the best data of a volume, and decide whether the program may start on it.

    The verdict is `WAIT` if an unseen source may have better data, `ASK` if the data is foreign, too old or has a rival, and
    `LOST` if needed data is nowhere. In the other cases the program's version decides between `START`, `TRIAL` and `LATER`.

    `need` is None for a new volume. Without a `program`, only the data is chosen. `consent` names a source that the owner
    has chosen, which gets `START` without any check. Of equal sources the first one wins.
    """
    stamps = {source: source.seen for source in sources if isinstance(source.seen, DataStamp)}
    if consented_source := next((source for source in sources if consent and source.name == consent), None):
        return Admission(StartVerdict.START, consented_source, tuple(other for other in stamps if other != consented_source))
    candidates = [source for source, stamp in stamps.items() if need is None or _matches_identity(stamp, need.identity)]
    best = next(
        (source for source in candidates if not any(is_ahead(stamps[other], stamps[source]) for other in candidates)),
        next(iter(candidates), None),
    )
    others = tuple(source for source in stamps if source != best)
    has_all_data = need is not None and best is not None and best.name in need.current
    unseen = () if has_all_data else tuple(source for source in sources if isinstance(source.seen, Unknown))
    answer = Admission(StartVerdict.START, best, others, unseen)
    if unseen:
        return replace(answer, verdict=StartVerdict.WAIT)
    if best is None:
        if others:
            return replace(answer, verdict=StartVerdict.ASK)
        return replace(answer, verdict=StartVerdict.LOST if need else StartVerdict.START)
    if need and stamps[best].identity == need.identity and is_before(stamps[best].position, need.floor):
        return replace(answer, verdict=StartVerdict.ASK)
    if (
        need
        and not has_all_data
        and any(other.name in need.current or _is_rival(stamps[other], stamps[best], need) for other in others)
    ):
        return replace(answer, verdict=StartVerdict.ASK)
    return replace(answer, verdict=_judge_version(program, stamps[best])) if program else answer


def is_ahead(stamp: DataStamp, other: DataStamp) -> bool:
    """Return whether `stamp` is known to belong to newer data than `other`. Positions only count within one identity."""
    if stamp.position and other.position and _matches_identity(stamp, other.identity):
        return is_before(other.position, stamp.position)
    return stamp.time_s > other.time_s > 0


def _matches_identity(stamp: DataStamp, identity: str) -> bool:
    """Return whether the stamp has this identity, or has replaced it. An empty identity matches any other."""
    return not identity or not stamp.identity or identity in (stamp.identity, *stamp.replaced)


def _is_rival(stamp: DataStamp, best: DataStamp, need: Need) -> bool:
    """Return whether the data with `stamp` could be the right one too, since nothing shows that `best` is better."""
    if not _matches_identity(best, stamp.identity):
        return not need.identity or not 0 < stamp.time_s < best.time_s
    return not (stamp.position and best.position) and not (stamp.time_s and best.time_s)


def _judge_version(program: Program, stamp: DataStamp) -> StartVerdict:
    """Return whether this version may start on the data, needs a trial, or is older than the version that wrote it."""
    is_installed_later = program.number > stamp.installed
    has_replaced = is_installed_later and (program.replaces is None or stamp.writer in program.replaces)
    if stamp.writer and (stamp.writer == program.digest or has_replaced):
        return StartVerdict.START
    if {*program.images} & {*stamp.earlier_images} or (stamp.writer and not is_installed_later):
        return StartVerdict.LATER
    return StartVerdict.TRIAL if stamp.writer else StartVerdict.START
