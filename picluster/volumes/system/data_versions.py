"""Each volume names the version of the services that wrote it, so that a node which has missed an update knows it."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.measures import NS_PER_S
from picluster.core.model.containers import Volume
from picluster.core.system.programs import run
from picluster.errors import DataElsewhereError
from picluster.provision import versions
from picluster.provision.versions import CONSENT, OFFERED_SUFFIX, Version, stamp_name
from picluster.volumes.remote.copies import find_marked_folder, read_attribute
from picluster.volumes.rules.admission import Program, Source, StartVerdict, admit
from picluster.volumes.rules.data_marks import DataStamp
from picluster.volumes.rules.kept_names import BEFORE_UPDATE

MARK = "trusted.picluster.update"
"""An extended attribute of the top folder, which only root can see (man 7 xattr). It is copied with the data."""
STAMPS = Path(versions.STAMPS)
_parse_version = lru_cache(maxsize=128)(Version.from_stamp_text)


def read_version_mark(folder: Path) -> str:
    """Return the mark that names the version which wrote a folder's data, or an empty string if it has none.

    Raises OSError if that cannot be found out, since any version may use data without a mark.
    """
    return read_attribute(folder, MARK).decode(errors="replace")


def installed_version(service: str, stamps: Path = STAMPS) -> Version:
    """Return the version of a service that is installed on this node, or one without a digest if there is none.

    `stamps` is the folder in which this node records the versions of its services.
    """
    with suppress(FileNotFoundError):
        return _parse_version((stamps / stamp_name(service)).read_text(encoding="utf-8"))
    return Version()


def check_version(top: Path, volume: Volume, *, is_open: bool, stamps: Path = STAMPS) -> None:
    """Raise DataElsewhereError if this node has no version of the services that may use a copied volume's data.

    The volume's snapshots are in `top`. An open volume may get the mark of the installed version. With `is_open`, the data
    that is mounted at the volume's path is judged instead of that in `top`.
    """
    folder = Path(volume.path) if is_open else find_marked_folder(top)
    if code := find_version_refusal(folder, volume.name, _read_volume_versions(volume, stamps), stamps, marks=is_open):
        raise DataElsewhereError(Reason(code))


def find_version_refusal(
    folder: Path, volume: str, versions: tuple[Version, Version], stamps: Path, *, marks: bool
) -> Code | None:
    """Return why neither the installed nor the offered version may use the data in a folder, or None if one may.

    `versions` are those two, in that order. The code is `OUTDATED` if a later version wrote the data, and `UNTRIED` if a
    trial or the owner's consent is needed. With `marks`, the data gets the mark of a version that was installed without a
    trial, and the file of that consent in `stamps` is deleted.
    """
    installed, offered = versions
    data_version = Version.from_mark(read_version_mark(folder))
    if data_version.digest == installed.digest or (data_version.digest and data_version.digest == offered.digest):
        return None
    consent_file = stamps / CONSENT.format(volume)
    source = Source(volume, DataStamp(writer=data_version.digest, installed=data_version.number))
    is_agreed = consent_file.exists() and consent_file.read_text(encoding="ascii") == installed.digest
    is_agreed = is_agreed and installed.number > data_version.number
    verdict = admit(build_admission_program(installed, stamps), None, [source], volume if is_agreed else "").verdict
    if verdict is not StartVerdict.START:
        return Code.OUTDATED if verdict is StartVerdict.LATER else Code.UNTRIED
    if marks and installed.digest and installed.number > offered.number:
        with suppress(OSError):  # a full volume must not stop its service; the next poll tries again
            os.setxattr(folder, MARK, installed.mark.encode())
            consent_file.unlink(missing_ok=True)
    return None


def build_admission_program(installed: Version, stamps: Path = STAMPS) -> Program:
    """Describe an installed version for `admit`. It replaces all versions that this card had before, since a service that
    was renamed has left its stamp behind."""
    earlier_digests = (
        digest
        for version in _read_stamps(stamps, is_offered=False)
        for digest in (version.digest, *(version.replaces or ()))
    )
    return Program(
        installed.digest,
        installed.number,
        installed.images,
        None if installed.replaces is None else frozenset(earlier_digests),
    )


def keep_before_update(top: Path, volume: Volume, earlier: str, later: str, stamps: Path = STAMPS) -> None:
    """Keep the snapshot `earlier` for a rollback, if `later` is the first of an update that this node took part in. The data
    from before other updates is of no use then, and is deleted. Raises VolumeError.

    `top` is the mount point of the volume's btrfs file system.
    """
    old_version, new_version = (Version.from_mark(read_version_mark(top / name)) for name in (earlier, later))
    kept_path = top / "kept" / f"{BEFORE_UPDATE}{new_version.update}"
    if old_version.digest != new_version.digest and (old_version.digest or new_version.update) and not kept_path.exists():
        for older in kept_path.parent.glob(f"{BEFORE_UPDATE}*"):
            run("btrfs", "subvolume", "delete", str(older))
        if new_version.update and new_version.update in [
            version.update for version in _read_volume_versions(volume, stamps)
        ]:
            run("btrfs", "subvolume", "snapshot", str(top / earlier), str(kept_path))


def find_newest_versions(matches: Callable[[Version], bool], stamps: Path = STAMPS) -> tuple[Version, Version]:
    """Return the newest installed version that matches, and the newest one that an open update offers. Each is empty if
    there is none. Several may match, since a removed service leaves its stamp behind."""
    installed, offered = (
        max(
            filter(matches, _read_stamps(stamps, is_offered=is_offered)),
            key=lambda version: version.number,
            default=Version(),
        )
        for is_offered in (False, True)
    )
    return installed, offered


def _read_volume_versions(volume: Volume, stamps: Path) -> tuple[Version, Version]:
    """Return the installed and the offered version of a volume's services, from a cache if possible.

    Each volume asks every few seconds. Stamps are replaced by renaming, so their folder's time tells of any change.
    """
    with suppress(FileNotFoundError):
        changed_ns = stamps.stat().st_ctime_ns
        if changed_ns < time.time_ns() - NS_PER_S:
            return _find_versions(volume.name, stamps, changed_ns)
    return _find_versions.__wrapped__(volume.name, stamps, 0)


@lru_cache(maxsize=256)
def _find_versions(volume: str, stamps: Path, _changed_ns: int) -> tuple[Version, Version]:
    """Return the installed and the offered version of a volume's services. `_changed_ns` is only the key of the cache."""
    return find_newest_versions(lambda version: volume in version.volumes, stamps)


def _read_stamps(stamps: Path, *, is_offered: bool) -> Iterator[Version]:
    """Yield the offered or the installed versions in the folder `stamps`. A stamp is read again if it has changed, or is too
    new for its time to tell.

    A missing folder yields nothing.
    """
    prefix = stamp_name("")
    settled_ns = time.time_ns() - NS_PER_S
    with suppress(FileNotFoundError), os.scandir(stamps) as entries:
        for entry in (
            candidate
            for candidate in entries
            if candidate.name.startswith(prefix) and candidate.name.endswith(OFFERED_SUFFIX) is is_offered
        ):
            with suppress(FileNotFoundError):
                status = entry.stat()
                read = _read_stamp_cached if status.st_ctime_ns < settled_ns else _read_stamp_cached.__wrapped__
                yield read(entry.path, status.st_ino, status.st_ctime_ns)


@lru_cache(maxsize=256)
def _read_stamp_cached(path: str, *_cache_key: int) -> Version:
    """Return the version in a stamp file. The file is read once for each cache key."""
    return _parse_version(Path(path).read_text(encoding="utf-8"))
