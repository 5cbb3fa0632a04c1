"""The versions in a repository, and what is known of each service's backups and rehearsals.

A Pi has no clock of its own, so a date may be wrong in either direction. So each version has a number, which gives the
order; its date is believed where it agrees with that order.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any
from urllib.parse import quote, unquote

from picluster.backup.migrations import place_unnumbered_versions
from picluster.backup.places import CLUSTER_FILES
from picluster.backup.repository import TAG, UNDO_DAYS
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import BackupError


@frozen_dataclass
class VolumeContent:
    """The size and stamp that a volume had when a version was made."""

    path: str
    files: int = 0
    bytes: int = 0
    identity: str = ""
    """The identity of the data, which changes when the volume is started empty. An empty string means unknown."""
    smaller: bool = False
    """Whether the volume has much less data than in the versions before."""
    begun_anew: bool = False
    """Whether the versions before have data of another identity."""
    position: str = ""
    """The position, as in `picluster.volumes.rules.admission.Stamp`. This field and the next two are empty if unknown."""
    images: tuple[str, ...] = ()
    """The container images of the service's version that wrote the data."""
    earlier_images: tuple[str, ...] = ()


@frozen_dataclass
class Version:
    """One backup of a service, which is a snapshot of restic."""

    id: str
    service: str
    time_s: float
    """The time of the backup, in seconds since 1970."""
    paths: tuple[str, ...]
    before_restore: bool = False
    """Whether this version has the data that a restore replaced."""
    number: int = 0
    """Counts the versions of the service; 0 if it has no number."""
    wrong_date: bool = False
    contents: tuple[VolumeContent, ...] = ()
    """One entry for each volume, or none if they were not counted."""
    incomplete: bool = False
    """Whether it lacks files that could not be read."""
    damaged: bool = False
    """Whether the repository has lost some of it."""

    @property
    def short_id(self) -> str:
        """The first eight characters of the ID, as restic shows it."""
        return self.id[:8]

    @property
    def data_paths(self) -> tuple[str, ...]:
        """The paths of the volumes in this version, without the encrypted cluster files."""
        return tuple(path for path in self.paths if not path.startswith(CLUSTER_FILES))

    @property
    def doubts(self) -> tuple[str, ...]:
        """The reasons why this version may not be the data that its owner wants back, as phrases for people."""
        conditions = {
            "damaged": self.damaged,
            "incomplete": self.incomplete,
            "much smaller than before": any(content.smaller for content in self.contents),
            "after an empty start": any(content.begun_anew for content in self.contents),
        }
        return tuple(reason for reason, applies in conditions.items() if applies)

    @property
    def marks(self) -> tuple[str, ...]:
        """The phrases that lists show beside this version: "before a restore" if that applies, and its doubts."""
        return (*(["before a restore"] if self.before_restore else []), *self.doubts)


@frozen_dataclass
class PlaceRecord:
    """A node's record of a place where it has seen a repository. A time of 0 means never."""

    checked_s: float = 0.0
    share: int = 0
    """The number of shares of the repository's data that were checked so far."""
    damage: str = ""
    """A sentence that says what is wrong with the repository and how to fix it, or an empty string."""


@frozen_dataclass
class Record:
    """A node's record of a service's last backup and rehearsal. A time of 0 means never."""

    backed_up_s: float = 0.0
    failed_s: float = 0.0
    """The time of the last attempt, if that failed."""
    failure: str = ""
    rehearsed_s: float = 0.0
    rehearsal: str = ""
    """What came of the last rehearsal, as a sentence."""
    rehearsed_well: bool = False
    doubts: tuple[str, ...] = ()
    """The reasons why the last version may lack data."""
    mounts: tuple[str, ...] = ()
    """Where the file systems of its uncopied volumes were mounted at the last backup."""
    retry_s: float = 0.0
    """Nightly runs leave the service out until then, since its last backup wrote much and did not fit."""


ALSO_SUFFIX = "+also"
"""The suffix after a service's name in the key of its record for the second repository."""
REPOSITORY_MISSING = "is missing, along with all its versions"
"""The part of a stored failure that says that the repository had vanished."""
BEFORE_RESTORE = "before-restore"
INCOMPLETE = "picluster:incomplete"
DAMAGED = "picluster:damaged"
"""This tag and `INCOMPLETE` are added to a version afterwards. No service's name has a colon."""
CONTENTS_PREFIX = "/.picluster-contents-"
"""The start of a pattern that is stored like `NUMBER_PREFIX`, with the JSON of a volume's content after it."""
COMPARED_S = 14 * 86_400
"""A loss of data is marked for this long, since it may take a holiday until somebody notices it."""
LEAST_LOSS_BYTES = 1_000_000
NUMBER_PREFIX = "/.picluster-version-"
"""The start of a pattern that ends with the version's number. restic is told to exclude it, and so stores it with the
snapshot. A tag would put each version into a group of its own, from which nothing is ever deleted."""
REVOKED_PREFIX = "/.picluster-revoked-"
"""Likewise, with the digest of a removed VPN device or site user. The archive of the secrets may still have that entry."""
NIGHTLY_PREFIX = "/.picluster-nightly-"
"""Likewise, with an image of the nightly run and those before it, one of which the archive may still pin."""
CLOCK_TOLERANCE_S = 3_600.0
"""How far clocks may differ before a date counts as being in the future."""
UNDO_S = UNDO_DAYS * 86_400.0


def read_service_tag(snapshot: Mapping[str, Any]) -> str:
    """Return the name of the service that a snapshot of restic belongs to, from its tags, or an empty string."""
    return next((tag for tag in snapshot.get("tags") or () if tag not in (TAG, BEFORE_RESTORE) and ":" not in tag), "")


def read_versions(snapshots: Iterable[Mapping[str, Any]], now_s: float) -> tuple[Version, ...]:
    """Turn the entries of `restic snapshots --json` for one service and host into versions, the oldest first.

    Entries without a service's tag are left out. Dates that are out of order or well after `now_s` are marked as wrong.
    """
    versions = []
    for snapshot in filter(read_service_tag, snapshots):
        tags = snapshot["tags"]
        patterns = snapshot.get("excludes") or ()
        numbers = [int(pattern.removeprefix(NUMBER_PREFIX)) for pattern in patterns if pattern.startswith(NUMBER_PREFIX)]
        stored_contents = [
            json.loads(unquote(pattern.removeprefix(CONTENTS_PREFIX)))
            for pattern in patterns
            if pattern.startswith(CONTENTS_PREFIX)
        ]
        version = Version(
            snapshot["id"],
            read_service_tag(snapshot),
            datetime.fromisoformat(snapshot["time"]).timestamp(),
            tuple(snapshot["paths"]),
            BEFORE_RESTORE in tags,
            max(numbers, default=0),
            contents=tuple(from_plain(VolumeContent, fields) for fields in stored_contents),
            incomplete=INCOMPLETE in tags,
            damaged=DAMAGED in tags,
        )
        versions.append(version)
    return order_versions(versions, now_s)


def encode_content_pattern(content: VolumeContent) -> str:
    """Encode a volume's size and stamp as an exclude pattern that matches no file, which restic stores with the
    snapshot."""
    return CONTENTS_PREFIX + quote(json.dumps(to_plain(content), separators=(",", ":")), safe=":,")


def flag_possible_loss(content: VolumeContent, earlier_versions: Sequence[Version], now_s: float) -> VolumeContent:
    """Return `content` with `smaller` and `begun_anew` set if the volume has shrunk a lot, or has another identity.

    It is compared with the recent ones of the ordered `earlier_versions`, back to the last restore.
    """
    restore_index = max((index for index, version in enumerate(earlier_versions) if version.before_restore), default=-1)
    since_restore = earlier_versions[restore_index + 1 :]
    recent_versions = [version for version in since_restore if version.time_s > now_s - COMPARED_S]
    recent_versions += [version for version in since_restore[-1:] if not version.doubts]
    earlier_contents = [other for version in recent_versions for other in version.contents if other.path == content.path]
    return replace(
        content,
        smaller=any(
            (other.files and not content.files) or other.bytes - content.bytes > max(content.bytes, LEAST_LOSS_BYTES)
            for other in earlier_contents
        ),
        begun_anew=any(other.identity not in ("", content.identity) for other in earlier_contents if content.identity),
    )


def order_versions(versions: Iterable[Version], now_s: float) -> tuple[Version, ...]:
    """Return the versions of one service in the order in which they were made, with their wrong dates marked."""
    by_number = sorted(versions, key=lambda version: (version.number, version.time_s))
    numbered = [version for version in by_number if version.number]
    # The longest run of rising dates is believed. Of two such runs the one that is not in the future, then the earlier one.
    runs: list[tuple[int, int, tuple[Version, ...]]] = [(0, 0, ())]
    for version in numbered:
        extendable_runs = (run for run in runs if not run[2] or run[2][-1].time_s <= version.time_s)
        count, past_count, run = max(extendable_runs, key=lambda run: run[:2])
        runs.append((count + 1, past_count + (version.time_s <= now_s + CLOCK_TOLERANCE_S), (*run, version)))
    believed_ids = {version.id for version in max(runs, key=lambda run: run[:2])[2]}
    wrong_ids = {version.id for version in numbered} - believed_ids
    wrong_ids |= {version.id for version in by_number if version.time_s > now_s + CLOCK_TOLERANCE_S}
    placed = place_unnumbered_versions([(version, version.id in wrong_ids) for version in by_number])
    return tuple(replace(version, wrong_date=has_wrong_date) for version, has_wrong_date in placed)


def count_postdated_versions(versions: Sequence[Version]) -> int:
    """Return how many of these ordered versions may push a wanted one out of retention, through a date that is too late.

    The node that has just made the last version cannot know that its date is wrong, so a leap in time counts too.
    """
    has_leap = len(versions) > 1 and versions[-1].time_s - versions[-2].time_s > UNDO_S
    believed_s = max((version.time_s for version in versions if not version.wrong_date), default=0.0)
    return has_leap + sum(version.time_s > believed_s for version in versions)


def find_protected_ids(versions: Sequence[Version], days: int) -> set[str]:
    """Return the IDs of those ordered versions that must not be deleted, whatever their dates say.

    These are the last one, the last unmarked one, recent ones with a wrong date, and those just before a leap in time.
    Recent means among the last `max(days, UNDO_DAYS)` versions. So are all that were made before a restore, since no other
    version has the changes that it replaced.
    """
    recent_versions = [version for version in versions[-max(days, UNDO_DAYS) :] if version.wrong_date]
    believed_versions = [version for version in versions if not version.wrong_date]
    if len(believed_versions) > 1 and believed_versions[-1].time_s - believed_versions[-2].time_s > UNDO_S:
        recent_versions += [
            version for version in believed_versions if version.time_s >= believed_versions[-2].time_s - UNDO_S
        ]
    unmarked_versions = [version for version in versions if not version.marks]
    replaced_versions = [version for version in versions if version.before_restore]
    return {version.id for version in (*recent_versions, *replaced_versions, *versions[-1:], *unmarked_versions[-1:])}


def find_version(versions: Iterable[Version], service: str, until_s: float | None = None, id_start: str = "") -> Version:
    """Return the service's only version whose ID begins with `id_start`. Without `id_start`, return the newest up to
    `until_s`, where believable dates are preferred; without either, the newest.

    The versions must be ordered. Raises BackupError if none fits.
    """
    service_versions = [version for version in versions if version.service == service]
    if id_start and service_versions:
        if len(exact_matches := [version for version in service_versions if version.id.startswith(id_start)]) == 1:
            return exact_matches[0]
        if exact_matches:
            problem = f"several versions of {service} have the ID {id_start}"
        else:
            problem = f"no version of {service} has the ID {id_start}"
        raise BackupError(f"{problem}. See picluster backup {service} --list")
    candidates = service_versions
    if until_s is not None:
        earlier_versions = [version for version in service_versions if version.time_s <= until_s]
        candidates = [version for version in earlier_versions if not version.wrong_date] or earlier_versions
    if candidates:
        return candidates[-1]
    if not service_versions:
        raise BackupError(f"there is no backup of {service} yet. Create one: picluster backup {service}")
    oldest = datetime.fromtimestamp(service_versions[0].time_s).astimezone()
    raise BackupError(f"there is no version of {service} from that time; the oldest is from {oldest:%Y-%m-%d %H:%M}")


def read_records(content: bytes) -> tuple[dict[str, Record], dict[str, PlaceRecord]]:
    """Parse a node's records file into the records by service and those by repository, whose keys begin with `@` there.

    Both are empty if the content is not valid.
    """
    try:
        entries = json.loads(content).items()
        services = {name: from_plain(Record, fields) for name, fields in entries if not name.startswith("@")}
        return services, {name[1:]: from_plain(PlaceRecord, fields) for name, fields in entries if name.startswith("@")}
    except (ValueError, TypeError, AttributeError):
        return {}, {}


def merge_backup_records(records: Mapping[str, Record], now_s: float, holders: Collection[str] = ()) -> Record:
    """Merge the nodes' records of one service, which may have moved, into one with its last backup, failure and rehearsal.

    A date in the future counts for nothing, and no date hides a failure on one of the `holders`, which have the data now.
    """

    def zero_if_future(time_s: float) -> float:
        return time_s if time_s <= now_s + CLOCK_TOLERANCE_S else 0.0

    all_records = [*records.values()] or [Record()]
    backed_up_s = max(zero_if_future(record.backed_up_s) for record in all_records)
    failed_records = [
        record for node, record in records.items() if record.failure and (node in holders or record.failed_s >= backed_up_s)
    ]
    last_failure = max(failed_records, key=lambda record: zero_if_future(record.failed_s), default=Record())
    last_rehearsal = max(all_records, key=lambda record: (zero_if_future(record.rehearsed_s), record.rehearsed_s))
    backed_up_s = backed_up_s or max(record.backed_up_s for record in all_records)
    doubts = max(all_records, key=lambda record: zero_if_future(record.backed_up_s)).doubts
    return replace(
        last_rehearsal, backed_up_s=backed_up_s, failed_s=last_failure.failed_s, failure=last_failure.failure, doubts=doubts
    )
