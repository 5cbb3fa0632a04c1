"""Reads a mounted folder from this computer's disk. `picluster.runtime.rules.seed_listing` describes its archive."""

from __future__ import annotations

import gzip
import hashlib
import io
import os
import stat
import sys
import tarfile
from collections import deque
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from picluster.core.measures import MEGABYTE
from picluster.core.portable.node_files import is_executable
from picluster.errors import PiclusterError
from picluster.runtime.rules.seed_listing import (
    FOLDER,
    HEAD_BYTES,
    LINK,
    TOP,
    Entry,
    Listing,
    format_headers,
    is_database_file,
)
from picluster.services.mounted_folders.layout import SeedLayout
from picluster.services.mounted_folders.local_folders import (
    MOST_BYTES,
    MOST_FILES,
    MOST_PACKED_BYTES,
    OUTSIDE_FOLDER,
    has_seed_files,
    is_marked_as_data,
)
from picluster.services.outgoing.folder_filter import FolderFilter
from picluster.services.outgoing.private_files import PrivateFiles
from picluster.services.outgoing.system.file_facts import FileFacts

PIECE_BYTES = 1 << 20
ANNOUNCED_BYTES = 500 * MEGABYTE
KINDS = (stat.S_IFREG, stat.S_IFDIR, stat.S_IFLNK)
FIRST_USER = 1_000
"""The ID of a Pi's first user, who gets the files that come from a system other than Linux."""


class SeedSource:
    """A file or folder that an app mounts, without what no app may get. Methods raise PiclusterError."""

    def __init__(
        self, path: Path, *, read_only: bool, private: PrivateFiles | None = None, layout: SeedLayout | None = None
    ) -> None:
        layout = layout or SeedLayout()
        self.top = Path(os.path.realpath(path))
        self._private = private or PrivateFiles()
        covered = (inner for inner in (*layout.covered, OUTSIDE_FOLDER) if os.path.lexists(self.top / inner))
        own_mounts = {*layout.inner_mounts, *covered}
        self._empty = Listing({}, read_only, layout.is_inner, tuple(sorted(own_mounts)))

    def pack(self, announce: Callable[[str], None] = lambda _text: None) -> bytes:
        """Return the archive, which depends on nothing but the files; no bytes if there are none to bring."""
        # An empty folder within another mount still brings its owner.
        is_wanted_empty = self._empty.is_inner and os.path.isdir(self.top) and not is_marked_as_data(self.top)  # noqa: PTH112
        if not (has_seed_files(self.top) or is_wanted_empty):
            return b""
        return self._pack_small() or _pack_name(self.list_files(announce))

    def _walk(self, unreadable: list[str]) -> Iterator[tuple[str, os.stat_result]]:
        """Sockets and devices are left out."""
        statuses = FolderFilter(self.top, self._private).walk_statuses(self._empty.own_mounts, unreadable.append)
        return ((path, status) for path, status in statuses if stat.S_IFMT(status.st_mode) in KINDS)

    def describe_held_back(self) -> list[str]:
        folder = FolderFilter(self.top, self._private)
        deque(folder.walk_statuses(self._empty.own_mounts, lambda _path: None), maxlen=0)
        return folder.describe()

    def _pack_small(self) -> bytes:
        """Return no bytes if the folder has to be streamed."""
        members = []
        unreadable: list[str] = []
        size = 0
        for number, (path, status) in enumerate(self._walk(unreadable)):
            if number > MOST_FILES or (size := size + status.st_size) > MOST_BYTES:
                return b""
            try:
                content = (self.top / path).read_bytes() if stat.S_ISREG(status.st_mode) else b""
                entry = self._describe(path, status, is_program=is_executable(content, status.st_mode))
                members.append((f"{TOP}/{path}".rstrip("/"), entry, content))
            except OSError:
                return b""
        packed = b"" if unreadable else _pack(self._empty, members)
        return packed if len(packed) <= MOST_PACKED_BYTES else b""

    def list_files(self, announce: Callable[[str], None] = lambda _text: None) -> Listing:
        """Return the listing of a streamed folder. Only the files that have changed since the last time are read."""
        unreadable: list[str] = []
        statuses = list(self._walk(unreadable))
        cache = self._open_cache()
        entries = {}
        read_bytes = 0

        def read_facts(path: str, status: os.stat_result) -> list[str]:
            nonlocal read_bytes
            if read_bytes <= ANNOUNCED_BYTES < (read_bytes := read_bytes + status.st_size):
                announce(f"reading the new files in {self.top}")
            return _read_facts(self.top / path)

        for path, status in statuses:
            try:
                if stat.S_ISREG(status.st_mode):
                    size, digest, kind = cache.look_up(path, status, partial(read_facts, path, status))
                    entry = self._describe(path, status, is_program=kind == "program")
                    entries[path] = entry._replace(content=digest, size=int(size), is_database=kind == "database")
                else:
                    entries[path] = self._describe(path, status, is_program=False)
            except FileNotFoundError:
                continue
            except OSError:
                unreadable.append(path)
        cache.save()
        entries.setdefault("", Entry(FOLDER))  # a listing without entries stands for a folder that never had any
        return self._empty._replace(entries=entries, unreadable=tuple(sorted(unreadable)), is_streamed=True)

    def _open_cache(self) -> FileFacts:
        return FileFacts("mounted-folders", str(self.top), 3)

    def _describe(self, path: str, status: os.stat_result, *, is_program: bool) -> Entry:
        """A file gets no content yet."""
        is_folder = stat.S_ISDIR(status.st_mode)
        mode = status.st_mode & 0o777
        if sys.platform == "win32":
            mode = 0o755 if is_folder or is_program else 0o644
        owner = (status.st_uid, status.st_gid) if sys.platform == "linux" else (FIRST_USER, FIRST_USER)
        if stat.S_ISLNK(status.st_mode):
            return Entry(LINK + (self.top / path).readlink().as_posix(), 0, mode, *owner)
        return Entry(FOLDER if is_folder else "", 0, mode, *owner)

    def read_modified_time(self, path: str) -> float:
        try:
            return (self.top / path).stat().st_mtime
        except OSError as error:
            raise _explain_unreadable(error) from error

    def read_file(self, path: str, entry: Entry) -> Iterator[bytes]:
        """Yield the content that the entry names. A log that has grown still has that, but a database in use has not."""
        digest = hashlib.sha256()
        left_bytes = entry.size
        try:
            with (self.top / path).open("rb") as file:
                while left_bytes and (piece := file.read(min(left_bytes, PIECE_BYTES))):
                    left_bytes -= len(piece)
                    digest.update(piece)
                    yield piece
        except OSError as error:
            raise _explain_unreadable(error) from error
        if digest.hexdigest() != entry.content:
            self._open_cache().discard()  # in case that it was wrong
            raise PiclusterError(f"{self.top / path} has changed meanwhile. Stop what writes to it, and run picluster up")


def _explain_unreadable(error: OSError) -> PiclusterError:
    return PiclusterError(f"{error.filename} cannot be read ({error.strerror})")


def _read_facts(path: Path) -> list[str]:
    """Return the size, the SHA-256, and what kind of file it is."""
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
        file.seek(0)
        digest = hashlib.file_digest(file, "sha256").hexdigest()
        is_program = is_executable(head, 0, from_windows=True)
        kind = "database" if is_database_file(path.name, head) else "program" if is_program else "data"
        return [str(file.tell()), digest, kind]


def _pack_name(listing: Listing) -> bytes:
    """The member lets copies of the inventory tell whether they have the same files."""
    return _pack(listing, [("digest", Entry("", mode=0o600), listing.compute_portable_id().encode())])


def _pack(listing: Listing, members: list[tuple[str, Entry, bytes]]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", pax_headers=format_headers(listing)) as archive:
        for name, entry, content in members:
            member = tarfile.TarInfo(name)
            member.size = len(content)
            member.mode = entry.mode
            member.uid = entry.user
            member.gid = entry.group
            if entry.content == FOLDER:
                member.type = tarfile.DIRTYPE
            elif entry.content.startswith(LINK):
                member.type = tarfile.SYMTYPE
                member.linkname = entry.content.removeprefix(LINK)
            archive.addfile(member, io.BytesIO(content))
    packed = gzip.compress(buffer.getvalue(), 6, mtime=0)
    return packed[:9] + b"\xff" + packed[10:]  # that byte names the system (RFC 1952)
