"""Packs the owner's files with which folders of volumes begin. `picluster.runtime.system.mounts.seeds` unpacks them."""

from __future__ import annotations

import gzip
import io
import stat
import sys
import tarfile
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.measures import MEGABYTE
from picluster.core.portable.node_files import is_executable
from picluster.errors import PiclusterError
from picluster.runtime.places import READ_ONLY_SEED
from picluster.services.outgoing.folder_filter import FolderFilter
from picluster.services.outgoing.private_files import PrivateFiles

# A folder above these limits is taken for data. Each version of an app has its seeds, also in the record of its update.
MOST_FILES = 2_000
MOST_BYTES = 8 * MEGABYTE
MOST_PACKED_BYTES = 2 * MEGABYTE
NOT_BROUGHT = "NOT-BROUGHT-TO-THE-PIS.txt"
"""A folder with this file has only a part of what the app has there, so it is no seed."""
NOT_BROUGHT_TEXT = b"""\
This folder has only a part of the app's files, so picluster up does not bring it to the Pis.
Files that the Compose file mounts by themselves are still brought. To change another one, use picluster edit.
If you delete this file, this folder replaces that of the Pis. Make it complete first.
"""
FIRST_USER = 1_000
"""The ID of a Pi's first user, who gets the files that come from a system other than Linux."""


def pack_seed_archive(source: Path, *, read_only: bool, private: PrivateFiles | None = None) -> bytes:
    """Return a reproducible tar.gz of the file or folder under the name `seed`, or no bytes if it is missing, an empty
    folder, or has the file `NOT_BROUGHT`. `read_only` is noted in the archive's header, and changes no file's mode.

    Raises PiclusterError if it is too large, cannot be read, or belongs to a cluster.
    """
    buffer = io.BytesIO()
    size = 0
    try:
        if not source.exists() or (source.is_dir() and not any(source.iterdir())) or is_marked_as_data(source):
            return b""
        headers = {READ_ONLY_SEED: "yes"} if read_only else {}
        with tarfile.open(fileobj=buffer, mode="w", pax_headers=headers) as archive:
            folder = FolderFilter(source, private or PrivateFiles())
            for number, file in enumerate(folder.walk()):
                if number > MOST_FILES or (size := size + file.lstat().st_size) > MOST_BYTES:
                    raise PiclusterError(f"it exceeds {MOST_FILES:,} files or {MOST_BYTES // MEGABYTE} MB")
                _add_to_archive(archive, file, Path("seed", file.relative_to(folder.top)).as_posix())
    except OSError as error:
        raise PiclusterError(f"{error.filename} cannot be read ({error.strerror})") from error
    packed = gzip.compress(buffer.getvalue(), 6, mtime=0)
    if len(packed) > MOST_PACKED_BYTES:
        raise PiclusterError(f"it exceeds {MOST_PACKED_BYTES // MEGABYTE} MB when packed")
    return packed[:9] + b"\xff" + packed[10:]  # that byte names the system (RFC 1952)


def is_marked_as_data(folder: Path) -> bool:
    with suppress(OSError):
        return (folder / NOT_BROUGHT).exists()
    return False


def has_other_files(folder: Path, known_files: Collection[Path]) -> bool:
    """What cannot be read counts as such a file. A missing folder has none."""
    try:
        return folder.exists() and any(not file.is_dir() and file not in known_files for file in _walk_tree(folder))
    except OSError:
        return True


def _walk_tree(path: Path) -> Iterator[Path]:
    """Yield the path and all below it in sorted order, without following links."""
    yield path
    for child in sorted(path.iterdir()) if path.is_dir() and not path.is_symlink() else ():
        yield from _walk_tree(child)


def _add_to_archive(archive: tarfile.TarFile, file: Path, name: str) -> None:
    """Add one file, folder or link to the archive under `name`. Sockets and devices are left out."""
    status = file.lstat()
    entry = tarfile.TarInfo(name)
    content = file.read_bytes() if stat.S_ISREG(status.st_mode) else b""
    entry.size = len(content)
    entry.mode = status.st_mode & 0o777
    entry.uid = status.st_uid if sys.platform == "linux" else FIRST_USER
    entry.gid = status.st_gid if sys.platform == "linux" else FIRST_USER
    if sys.platform == "win32":
        entry.mode = 0o755 if file.is_dir() or is_executable(content, status.st_mode) else 0o644
    if stat.S_ISLNK(status.st_mode):
        entry.type = tarfile.SYMTYPE
        entry.linkname = file.readlink().as_posix()
    elif stat.S_ISDIR(status.st_mode):
        entry.type = tarfile.DIRTYPE
    elif not stat.S_ISREG(status.st_mode):
        return
    archive.addfile(entry, io.BytesIO(content))
