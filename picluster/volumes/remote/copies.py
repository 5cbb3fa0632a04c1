"""Reads this node's copy of a volume that is copied by snapshots. Every reader of a copy goes through this module.

A copy is its applied snapshots, and at most one more in its spool: the file `NAME.spool` beside the volume's image. The
spool has records, each of which begins at a new block:

    32 bytes    SHA-256 of the rest of the record
    16 bytes    UUID of the base: the applied snapshot to which the stream is the difference
    40 bytes    name of the snapshot, padded with zeros
     8 bytes    when it arrived, in seconds since 1970, as a float; all numbers are little-endian
     4 bytes    length of the next field
                the stream of `btrfs send`, compressed by zlib

Only the last sound record counts whose base is the newest applied snapshot. So applying a record empties the spool without a
write, and a record that a power cut has torn, which was never confirmed, is passed over. If a confirmed record cannot be
applied, the file `unapplied` in the volume gets its name, so that nobody takes the base for the newest data.
"""

from __future__ import annotations

import errno
import hashlib
import os
import re
import struct
import subprocess
import zlib
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

BLOCK_BYTES = 4_096
DIGEST_BYTES = 32
HEAD = struct.Struct("<16s40sdI")
GET_SUBVOL_INFO = 0x81F8_943C
SNAPSHOT_NAME = re.compile(r"([1-9]\d{0,17})-([1-9]\d{0,17})")


class SpoolRecord(NamedTuple):
    name: str
    time_s: float
    packed: bytes
    end: int
    """The offset at which the next record begins."""


class NewestData(NamedTuple):
    """The data that the replicator would open."""

    folder: Path
    position: str
    """The data's place in the volume's history, as `TURN-NUMBER`. It is empty if this node has no data."""
    time_s: float
    """When it arrived; or when its last snapshot was taken, if it was written here."""


def find_newest_data(top: Path, spool: Path | None = None, *, applies: bool = True) -> NewestData:
    """Return the folder, position and time of this node's newest data of a volume, after applying a snapshot that waits in
    the spool.

    `top` is where the volume's file system is mounted, by default beside its `spool`. Without `applies` nothing is written,
    and the folder may not exist yet. Raises OSError.
    """
    spool = spool or locate_spool(top)
    turn = _read_turn(top)
    record = read_spool(top, spool)
    if record is not None and _parse_snapshot_name(record.name)[0] > turn:
        if not applies:
            return NewestData(top / record.name, record.name, record.time_s)
        apply_spool(top, spool)
    if applies and read_unapplied(top):
        raise OSError(errno.EIO, "its newest copy is damaged; see picluster services", str(spool))
    name = "".join(list_applied(top)[-1:])
    last_turn, number = _parse_snapshot_name(name)
    time_s = 0.0
    for mark in (top / "turn", top / f"{name}.done"):
        with suppress(FileNotFoundError):
            time_s = max(time_s, mark.stat().st_mtime)
    if last_turn > turn:
        return NewestData(top / name, name, time_s)
    position = f"{turn}-{number + 1 if last_turn == turn else 1}" if turn else ""
    return NewestData(top / "live", position, time_s)


def find_marked_folder(top: Path) -> Path:
    """Return a folder that has the version mark of the newest data. This needs no look into the spool, since a snapshot with
    a new mark is never spooled. Raises OSError. The result is the newest snapshot or `live`, in the volume's top folder
    `top`."""
    name = "".join(list_applied(top)[-1:])
    return top / (name if _parse_snapshot_name(name)[0] > _read_turn(top) else "live")


def read_attribute(path: Path, name: str) -> bytes:
    """Return an extended attribute, which is empty if the path has none. Raises OSError if that cannot be found out."""
    try:
        return os.getxattr(path, name)
    except OSError as error:
        if error.errno in (errno.ENODATA, errno.ENOTSUP, errno.ENOENT, errno.ENOTDIR, errno.EACCES):
            return b""
        raise


def list_applied(top: Path) -> list[str]:
    """Return the names of a volume's complete snapshots, the oldest first. Raises OSError. `top` is the volume's top folder;
    if it is missing, the list is empty."""
    try:
        names = set(os.listdir(top))  # noqa: PTH208  the replicator asks often, and paths cost several times as much
    except FileNotFoundError:
        return []
    return sorted(
        (name for name in names if f"{name}.done" in names and SNAPSHOT_NAME.fullmatch(name)), key=_parse_snapshot_name
    )


def is_newest_data_received(top: Path, applied: list[str]) -> bool:
    """Return whether the volume's newest data is a snapshot from another node. Otherwise a service has gone on here, and the
    spool means nothing. `top` is the volume's top folder, and `applied` its snapshots from `list_applied`; without any, the
    result is False."""
    return bool(applied) and _parse_snapshot_name(applied[-1])[0] > _read_turn(top)


def read_unapplied(top: Path) -> str:
    """Return the name of a confirmed snapshot that could not be applied and is still missing, or an empty one. `top` is the
    volume's top folder. The name is also empty if the newest data is this node's own."""
    applied = list_applied(top)
    with suppress(FileNotFoundError):
        name = (top / "unapplied").read_text(encoding="ascii")
        if is_newest_data_received(top, applied) and _parse_snapshot_name(name) > _parse_snapshot_name(applied[-1]):
            return name
    return ""


def locate_spool(top: Path) -> Path:
    """Return the path of the spool file of the volume that is mounted at `top`."""
    return top.with_name(f"{top.name}.spool")


def read_spool(top: Path, spool: Path) -> SpoolRecord | None:
    """Return the snapshot record that waits in the spool to be applied, or None if there is none. Raises OSError. Only the
    last intact record that builds on the newest snapshot in `top`, the volume's top folder, counts, and none if the newest
    data is this node's own."""
    applied = list_applied(top)
    try:
        if not is_newest_data_received(top, applied) or not spool.exists():
            return None
        base_uuid = _read_uuid(top / applied[-1])
        content = spool.read_bytes()
    except FileNotFoundError:  # a newer snapshot has just replaced the base
        return None
    for offset in reversed(range(0, len(content) - BLOCK_BYTES + 1, BLOCK_BYTES)):
        start = offset + DIGEST_BYTES
        uuid, name, time_s, length = HEAD.unpack_from(content, start)
        end = start + HEAD.size + length
        if uuid == base_uuid and hashlib.sha256(content[start:end]).digest() == content[offset:start]:
            packed = content[start + HEAD.size : end]
            return SpoolRecord(name.rstrip(b"\0").decode(), time_s, packed, end + -end % BLOCK_BYTES)
    return None


def encode_record(base: Path, name: str, time_s: float, packed: bytes) -> bytes:
    """Return the bytes of a spool record, with its checksum and padded to whole blocks. `packed` is the snapshot's
    compressed difference to `base`. Raises OSError. `name` and `time_s` are the snapshot's name and time, for the record's
    head."""
    body = HEAD.pack(_read_uuid(base), name.encode(), time_s, len(packed)) + packed
    record = hashlib.sha256(body).digest() + body
    return record + bytes(-len(record) % BLOCK_BYTES)


def apply_spool(top: Path, spool: Path) -> None:
    """Make a subvolume below `top` of the snapshot that waits in the spool, if there is one, and mark it as complete.

    An incomplete subvolume of that name and the volume's file `spare` are deleted first. It may be repeated after a power
    cut. Raises OSError.
    """
    with lock_spool(top):
        record = read_spool(top, spool)
        if record is None:
            return
        snapshot = top / record.name
        if snapshot.exists():
            _run_btrfs("subvolume", "delete", str(snapshot))
        for spare in top.glob("spare*"):
            spare.unlink(missing_ok=True)
        _run_btrfs("receive", "--quiet", "--chroot", str(top), stream=zlib.decompress(record.packed))
        _run_btrfs("filesystem", "sync", str(top))
        with open_descriptor(top / f"{record.name}.done", os.O_WRONLY | os.O_CREAT) as mark:
            os.utime(mark, (record.time_s, record.time_s))
            os.fsync(mark)


@contextmanager
def lock_spool(top: Path) -> Iterator[None]:
    """Keep other threads and programs from applying or writing the spool. Raises OSError. This waits for a lock on `top`,
    the volume's top folder, and holds it during the block."""
    with open_descriptor(top) as folder:
        import fcntl  # noqa: PLC0415  Windows lacks it

        fcntl.flock(folder, fcntl.LOCK_EX)
        yield


@contextmanager
def open_descriptor(path: Path, flags: int = os.O_RDONLY) -> Iterator[int]:
    """Provide a file descriptor for the path, and close it after the block. `flags` are those of `os.open`; a file that they
    create gets mode 0600."""
    descriptor = os.open(path, flags, 0o600)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def _read_uuid(subvolume: Path) -> bytes:
    """Return the UUID of a btrfs subvolume, from struct btrfs_ioctl_get_subvol_info_args (linux/btrfs.h)."""
    with open_descriptor(subvolume) as folder:
        import fcntl  # noqa: PLC0415  Windows lacks it

        return fcntl.ioctl(folder, GET_SUBVOL_INFO, bytes(504))[296:312]


def _read_turn(top: Path) -> int:
    """Return the number of the last turn in which this node had the volume open for writing, or 0 if none is recorded. `top`
    is the volume's top folder."""
    with suppress(FileNotFoundError, ValueError):
        return int((top / "turn").read_bytes())
    return 0


def _parse_snapshot_name(name: str) -> tuple[int, int]:
    """Return the turn and the number in a snapshot's name, by which snapshots sort, or (0, 0) for any other name."""
    match = SNAPSHOT_NAME.fullmatch(name)
    return (int(match[1]), int(match[2])) if match else (0, 0)


def _run_btrfs(*arguments: str, stream: bytes = b"") -> None:
    """Run `btrfs` with `stream` as its input. Raises OSError if it fails."""
    process = subprocess.run(["btrfs", *arguments], input=stream, capture_output=True, check=False)
    if process.returncode != 0:
        cause = process.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise OSError(errno.EIO, f"its newest copy cannot be unpacked: {cause}", arguments[-1])
