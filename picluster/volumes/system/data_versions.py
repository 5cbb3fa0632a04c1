"""Each copied volume names the version of the services that wrote it, so that a node which has missed an update knows it."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.containers import Volume
from picluster.core.system.programs import run
from picluster.errors import DataElsewhereError
from picluster.provision import versions
from picluster.provision.versions import OFFERED, Version, stamp_name
from picluster.volumes.system.kept_data import BEFORE_UPDATE

MARK = "trusted.picluster.update"
"""An extended attribute of the top folder, which only root can see (man 7 xattr). It is copied with the data."""
STAMPS = Path(versions.STAMPS)
_parsed = lru_cache(maxsize=128)(Version.read)


def mark_of(place: Path) -> str:
    try:
        return os.getxattr(place, MARK).decode(errors="replace")
    except OSError:
        return ""


def installed_version(service: str, stamps: Path = STAMPS) -> Version:
    """Without a digest if it has none."""
    with suppress(FileNotFoundError):
        return _parsed((stamps / stamp_name(service)).read_text(encoding="utf-8"))
    return Version()


def check_version(top: Path, volume: Volume, *, is_open: bool, stamps: Path = STAMPS) -> None:
    """Raises DataElsewhereError if this node has no version for the data. Data in use gets the mark of a later version that
    was installed without a trial. `top` has the volume's snapshots."""
    installed, offered = _versions(volume, stamps)
    for place in [Path(volume.path)] if is_open else [top / "live", *(done.with_suffix("") for done in top.glob("*.done"))]:
        data = Version.of_mark(mark_of(place))
        if not installed.can_use(data) and offered.digest != data.digest:
            raise DataElsewhereError(Reason(Code.OUTDATED))
        if is_open and installed.digest not in ("", data.digest) and installed.number > offered.number:
            with suppress(OSError):  # a full volume must not stop its service; the next look tries again
                os.setxattr(place, MARK, installed.mark.encode())


def keep_before_update(top: Path, volume: Volume, earlier: str, later: str, stamps: Path = STAMPS) -> None:
    """If the later snapshot is the first of an update that this node took part in, keep the earlier one for a rollback.
    The data from before other updates is of no use then. Raises VolumeError."""
    before, after = (Version.of_mark(mark_of(top / name)) for name in (earlier, later))
    kept = top / "kept" / f"{BEFORE_UPDATE}{after.update}"
    if before.digest != after.digest and (before.digest or after.update) and not kept.exists():
        for older in kept.parent.glob(f"{BEFORE_UPDATE}*"):
            run("btrfs", "subvolume", "delete", str(older))
        if after.update and after.update in [version.update for version in _versions(volume, stamps)]:
            run("btrfs", "subvolume", "snapshot", str(top / earlier), str(kept))


def _versions(volume: Volume, stamps: Path) -> Iterator[Version]:
    """The installed version of its services, and that of an open update. A removed service leaves its stamp behind."""
    names = [file.name.removeprefix(stamp_name("")) for file in stamps.glob(stamp_name("*"))]
    for is_offered in (False, True):
        found = (installed_version(name, stamps) for name in names if name.endswith(OFFERED) is is_offered)
        own = (version for version in found if volume.name in version.volumes)
        yield max(own, key=lambda version: version.number, default=Version())
