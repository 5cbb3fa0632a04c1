"""Turns a file or a folder into a stream of tar. It looks up no user's name, so it also works within a container's root."""

from __future__ import annotations

import os
import stat
import tarfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from picluster.core.portable.host import WINDOWS
from picluster.errors import PiclusterError

PIECE_BYTES = 45 * 1024
"""The size of a chunk. In Base64, it fits into the longest line that is read from a node."""
TYPES = {stat.S_IFREG: tarfile.REGTYPE, stat.S_IFDIR: tarfile.DIRTYPE, stat.S_IFLNK: tarfile.SYMTYPE}


@dataclass
class Tree:
    entries: list[tuple[Path, tarfile.TarInfo]] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    """The paths of sockets, pipes and devices, which have no content."""

    @property
    def size_bytes(self) -> int:
        return sum(entry.size for _, entry in self.entries)

    def describe_left_out(self) -> str:
        """Return a warning about skipped sockets, pipes and devices, or an empty string if there are none."""
        more = f" and {len(self.left_out) - 1} more" if len(self.left_out) > 1 else ""
        return f"! sockets, pipes and devices are skipped: {self.left_out[0]}{more}" if self.left_out else ""


def list_tree(
    source: str, *, follow_link: bool, holds_back: Callable[[str, os.stat_result], bool] = lambda _path, _status: False
) -> Tree:
    """List the file or folder `source` and all below it, with tar headers.

    The first entry has the name of `source`, which is `.` for `folder/.`. `follow_link` applies only to `source` itself.
    Special files such as sockets go to `left_out`. Raises OSError, or PiclusterError if `source` is such a file.
    `holds_back` gets each path within `source`.
    """
    os.lstat(source)  # Path would drop a last slash, and so accept `file/`
    name = source.replace(os.sep, "/").rstrip("/").rpartition("/")[2]
    top = Path(source)
    if follow_link or name == "." or not source.endswith(name):
        top = top.resolve(strict=True)
    tree = Tree()
    unvisited = [(top, "." if name in ("", "..") else name)]
    while unvisited:
        path, name = unvisited.pop()
        status = path.lstat()
        if path != top and holds_back(name.partition("/")[2], status):
            continue
        if stat.S_IFMT(status.st_mode) not in TYPES:
            tree.left_out.append(str(path))
            continue
        tree.entries.append((path, _build_tar_header(path, name, status)))
        if stat.S_ISDIR(status.st_mode):
            unvisited += [(child, f"{name}/{child.name}") for child in sorted(path.iterdir(), reverse=True)]
    if not tree.entries:
        raise PiclusterError(f"{source} is neither a file nor a folder")
    return tree


def pack_tree(tree: Tree) -> Iterator[bytes]:
    """Yield a tar file of the tree in chunks. A file that grows meanwhile, such as a log, is copied as far as it was
    listed."""
    for path, entry in tree.entries:
        yield entry.tobuf(tarfile.PAX_FORMAT, "utf-8")
        if entry.size:
            yield from _read_file(path, entry.size)
            yield bytes(-entry.size % tarfile.BLOCKSIZE)
    yield bytes(2 * tarfile.BLOCKSIZE)


def _build_tar_header(path: Path, name: str, status: os.stat_result) -> tarfile.TarInfo:
    entry = tarfile.TarInfo(name)
    entry.type = TYPES[stat.S_IFMT(status.st_mode)]
    entry.mode = stat.S_IMODE(status.st_mode)
    if WINDOWS:  # it calls every file writable for everybody
        entry.mode = 0o755
    entry.uid = status.st_uid
    entry.gid = status.st_gid
    entry.mtime = int(status.st_mtime)
    entry.size = status.st_size if entry.isreg() else 0
    entry.linkname = path.readlink().as_posix() if entry.issym() else ""
    return entry


def _read_file(path: Path, remaining_bytes: int) -> Iterator[bytes]:
    """Yield the first `remaining_bytes` of the file in chunks. Raises PiclusterError if it has become shorter."""
    with path.open("rb") as file:
        while remaining_bytes:
            piece = file.read(min(PIECE_BYTES, remaining_bytes))
            if not piece:
                raise PiclusterError(f"{path} shrank while it was being read. Try again when it is not in use")
            remaining_bytes -= len(piece)
            yield piece
