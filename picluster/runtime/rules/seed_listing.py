"""What one version of a mounted folder has on the owner's computer, and which of that is data.

The archive of a seed is a part of its container's version. It is a tar.gz with a small folder under the name `seed`. That
of a large folder only names a listing.
"""

from __future__ import annotations

import hashlib
import io
import json
import re
import tarfile
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from picluster.runtime.places import READ_ONLY_SEED

FOLDER = "folder"
LINK = "link "
DIGEST = re.compile(r"[0-9a-f]{64}")
HEAD_BYTES = 1_024
"""So much of a file tells whether it is a database."""
SQLITE_MARK = b"SQLite format 3\0"
DATABASE_NAME = re.compile(r".*\.(?:db3?|sqlite3?|rdb|duckdb|bolt|mdb)", re.DOTALL)
"""Zone files of name servers end in `.db` too, so a text never counts."""
DATABASE_LOG = re.compile(r"(.*)(?:-wal|-shm|-journal|\.wal)", re.DOTALL)
DATABASE_SIGN = re.compile(r"PG_VERSION|ibdata1|aria_log_control|WiredTiger|MANIFEST-\d{6}|appendonly\.aof\.manifest")
"""A folder with such a file is one database: PostgreSQL, MySQL, MariaDB, MongoDB, LevelDB or RocksDB, Redis."""
GENERATED = re.compile(r"(?:^|/)(?:\.git|__pycache__|\.(?:mypy|pytest|ruff)_cache|\.cache)(?:/|$)|\.(?:pyc|log|pid)$")
"""Programs write these on both sides, and nobody edits them."""
DATA_NAME = re.compile(r"(?i)(?:^|[/_.-])(?:(?:pg|app)?data|db|database|uploads?|logs?)$")


class Entry(NamedTuple):
    content: str
    """The SHA-256 of a file, `FOLDER`, or `LINK` with its target."""
    size: int = 0
    mode: int = 0o755
    user: int = 0
    group: int = 0
    is_database: bool = False

    @property
    def is_file(self) -> bool:
        return bool(DIGEST.fullmatch(self.content))


class Listing(NamedTuple):
    entries: Mapping[str, Entry]
    """By their paths in the folder, with `/`. The empty path is the folder itself, or a file that is mounted alone."""
    read_only: bool = False
    """Whether no container can write there."""
    is_inner: bool = False
    """Whether it lies in another mounted folder."""
    own_mounts: tuple[str, ...] = ()
    """The paths in it that are mounts of their own, and are left alone."""
    unreadable: tuple[str, ...] = ()
    is_streamed: bool = False
    """Whether the files come apart from the seed's archive, which then only names this listing."""

    def serialize(self) -> bytes:
        return json.dumps(self).encode()

    def compute_id(self) -> str:
        """Return a digest of what follows edits. So neither a commit nor a local test run makes a new version."""
        return _digest([self.read_only, self.is_inner, self.own_mounts, self.unreadable, self._list_followed()])

    def compute_portable_id(self) -> str:
        """Like `compute_id`, but without owners and modes, which differ between computers."""
        return _digest([(path, entry.content) for path, entry in self._list_followed()])

    def _list_followed(self) -> list[tuple[str, Entry]]:
        databases = self.find_databases()
        return sorted(
            (path, entry)
            for path, entry in self.entries.items()
            if not (self.is_generated(path) or is_in_database(path, databases))
        )

    def is_generated(self, path: str) -> bool:
        return not self.read_only and bool(GENERATED.search(path))

    def find_databases(self) -> set[str]:
        """Return the files and folders that are databases which the app may write."""
        if self.read_only:
            return set()
        split_paths = (path.rpartition("/") for path in self.entries)
        folders = {folder for folder, _, name in split_paths if DATABASE_SIGN.fullmatch(name)}
        return folders | {path for path, entry in self.entries.items() if entry.is_database}

    def holds_data(self, path_in_volume: str) -> bool:
        """Tell whether the folder is likely to be the app's data, into which the files of local test runs must not mix."""
        return not (self.read_only or self.is_built) and (self.is_inner or bool(DATA_NAME.search(path_in_volume)))

    @property
    def is_built(self) -> bool:
        """Whether the folder is the source of an image."""
        return "Dockerfile" in self.entries or "Containerfile" in self.entries

    @property
    def size_bytes(self) -> int:
        return sum(entry.size for entry in self.entries.values())


def parse_listing(text: bytes) -> Listing:
    """Raises ValueError or TypeError."""
    entries, read_only, is_inner, own_mounts, unreadable, is_streamed = json.loads(text)
    entries = {path: Entry(*fields) for path, fields in dict(entries).items()}
    return Listing(entries, read_only, is_inner, tuple(own_mounts), tuple(unreadable), is_streamed)


def _digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value).encode()).hexdigest()


def is_database_file(name: str, head: bytes) -> bool:
    """`head` has the first `HEAD_BYTES` of the file."""
    return head.startswith(SQLITE_MARK) or (bool(DATABASE_NAME.fullmatch(name)) and (b"\0" in head or not head))


def list_parents(path: str) -> Iterator[str]:
    """Yield the folders around a path of a listing, the innermost first."""
    while path:
        path = path.rpartition("/")[0]
        yield path


def is_below_any(path: str, tops: Collection[str]) -> bool:
    """Each of the `tops` itself counts too."""
    return bool(tops) and (path in tops or any(parent in tops for parent in list_parents(path)))


def is_in_database(path: str, databases: Collection[str]) -> bool:
    return is_below_any(path, databases) or bool((log := DATABASE_LOG.fullmatch(path)) and log[1] in databases)


TOP = "seed"
STORES = ".picluster-seeds"
"""The folder at the top of a volume that `picluster.runtime.system.mounts.seed_store` describes."""
# The headers of an archive. A header is left out if it is empty.
INNER = "picluster.inner"
LEFT_ALONE = "picluster.own-mounts"
STREAMED = "picluster.streamed"


class SeedArchive(NamedTuple):
    listing_id: str
    listing: Listing | None
    """None if the folder is streamed."""
    contents: Mapping[str, bytes]
    """The files by their SHA-256."""
    own_mounts: tuple[str, ...]


def format_headers(listing: Listing) -> dict[str, str]:
    headers = {
        READ_ONLY_SEED: "yes" if listing.read_only else "",
        INNER: "yes" if listing.is_inner else "",
        LEFT_ALONE: json.dumps(listing.own_mounts) if listing.own_mounts else "",
        STREAMED: listing.compute_id() if listing.is_streamed else "",
    }
    return {name: value for name, value in headers.items() if value}


def parse_seed_archive(packed: bytes) -> SeedArchive:
    """Raises EOFError or TarError."""
    entries = {}
    contents = {}
    with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
        headers = archive.pax_headers
        own_mounts = tuple(json.loads(headers.get(LEFT_ALONE, "[]")))
        if STREAMED in headers:
            return SeedArchive(headers[STREAMED], None, {}, own_mounts)
        for member in archive:
            path = member.name.removeprefix(TOP).lstrip("/")
            entry = Entry(FOLDER if member.isdir() else LINK + member.linkname, 0, member.mode, member.uid, member.gid)
            if member.isfile() and (file := archive.extractfile(member)):
                content = file.read()
                is_database = is_database_file(path, content[:HEAD_BYTES])
                entry = entry._replace(
                    content=hashlib.sha256(content).hexdigest(), size=member.size, is_database=is_database
                )
                contents[entry.content] = content
            entries[path] = entry
    listing = Listing(entries, READ_ONLY_SEED in headers, INNER in headers, own_mounts)
    return SeedArchive(listing.compute_id(), listing, contents, own_mounts)
