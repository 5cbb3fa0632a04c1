"""What a volume keeps for one of its seeded folders: listings, and the files that a merge or its undo needs.

Since it is in the volume, it goes wherever the data goes: to other nodes, into rehearsals, trials and backups. A file has
its SHA-256 as its name. It moves into the folder at a merge, and comes back when the next merge replaces it.
"""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import zlib
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from picluster.core.portable.atomic import open_replacement, write_atomically
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.seed_listing import DIGEST, FOLDER, LINK, STORES, Entry, Listing, parse_listing
from picluster.runtime.system.mounts.folders import open_folder

LISTING = "listing-"
KEPT_VERSIONS = 3
"""The version on trial, the one that its undo brings back, and the one to which that rolls back."""


class SeedState(NamedTuple):
    history: Sequence[str] = ()
    """The IDs of the listings that have led to the present one, which is the last."""
    hidden: Sequence[str] = ()
    held_back: Sequence[str] = ()
    """These two are those of the last `Merge`."""


class SeedStore:
    """Methods raise OSError."""

    def __init__(self, volume: str, path: str) -> None:
        self._top = f"{volume}{INSIDE}{STORES}"
        self._path = f"{self._top}/{zlib.crc32(os.fsencode(path)):08x}"

    def _read(self, name: str) -> bytes:
        with suppress(FileNotFoundError), open_folder(self._path, create=False) as folder, open(folder / name, "rb") as file:
            return file.read()
        return b""

    def _write(self, name: str, content: bytes) -> None:
        self._create()
        with open_folder(self._path) as folder:
            folder.sync()  # of all that it refers to
            write_atomically(folder / name, content, durable=True)

    def _create(self) -> None:
        with open_folder(self._top) as folder:
            os.chmod(folder.path, 0o700)

    def read_listing(self, listing_id: str) -> Listing | None:
        with suppress(ValueError, TypeError):
            return parse_listing(self._read(LISTING + listing_id)) if DIGEST.fullmatch(listing_id) else None
        return None

    def write_listing(self, listing: Listing) -> None:
        self._write(LISTING + listing.compute_id(), listing.serialize())

    def read_state(self) -> SeedState:
        with suppress(ValueError, TypeError):
            return SeedState(*json.loads(self._read("state")))
        return SeedState()

    def read_open_merge(self) -> tuple[Listing | None, Listing] | None:
        """Return the base and the goal of a merge that was interrupted."""
        base, _, new = self._read("merge").partition(b"\n")
        with suppress(ValueError, TypeError):
            return parse_listing(base) if base else None, parse_listing(new)
        return None

    def open_merge(self, base: Listing | None, new: Listing) -> None:
        self._write("merge", (base.serialize() if base else b"") + b"\n" + new.serialize())

    def record_merge(self, new: Listing, hidden: Sequence[str], held_back: Sequence[str]) -> None:
        """Also deletes what no undo or rollback can need any more."""
        self.write_listing(new)
        earlier = list(self.read_state().history)
        new_id = new.compute_id()
        history = earlier[: earlier.index(new_id) + 1] if new_id in earlier else [*earlier, new_id][-KEPT_VERSIONS:]
        self._write("state", json.dumps(SeedState(history, hidden, held_back)).encode())
        kept = {"state", "merge"}
        for listing_id in {*history, *earlier[-1:]}:
            listing = self.read_listing(listing_id)
            kept.add(LISTING + listing_id)
            kept.update(entry.content for entry in (listing.entries.values() if listing and listing.is_streamed else ()))
        with open_folder(self._path) as folder:
            for name in set(os.listdir(folder.path)) - kept:
                _remove(folder / name)

    def close_merge(self) -> None:
        with open_folder(self._path) as folder:
            folder.sync()
            os.unlink(folder / "merge")

    def has_content(self, entry: Entry) -> bool:
        """A power cut may have emptied a file."""
        with suppress(FileNotFoundError), open_folder(self._path, create=False) as folder:
            return not entry.is_file or os.lstat(folder / entry.content).st_size == entry.size
        return not entry.is_file

    def add_content(self, digest: str, pieces: Iterable[bytes], modified_s: float | None = None) -> None:
        """Raises ValueError if the content has another digest."""
        self._create()
        hasher = hashlib.sha256()
        with open_folder(self._path) as folder:
            with open_replacement(folder / digest, 0o600) as file:
                for piece in pieces:
                    hasher.update(piece)
                    file.write(piece)
                if hasher.hexdigest() != digest:
                    raise ValueError("a file has arrived incomplete")
            if modified_s is not None:
                os.utime(folder / digest, (modified_s, modified_s))

    def keep_content(self, place: str, entry: Entry) -> None:
        """Keep a file of the folder that is about to be replaced."""
        with open_folder(self._path) as folder, suppress(FileExistsError):
            os.link(place, folder / entry.content, follow_symlinks=False)

    def locate_draft(self) -> str:
        return f"{self._path}/draft"

    def make_draft(self, draft: str, entry: Entry, *, is_last_use: bool) -> None:
        """Create the entry at `draft`, which is in the store. A file stays in the store until `drop_content`."""
        _remove(draft)
        content = f"{os.path.dirname(draft)}/{entry.content}"
        if entry.content == FOLDER:
            os.mkdir(draft)
        elif not entry.is_file:
            os.symlink(entry.content.removeprefix(LINK), draft)
        elif is_last_use and os.lstat(content).st_nlink == 1:
            os.link(content, draft, follow_symlinks=False)
        else:
            shutil.copy2(content, draft, follow_symlinks=False)

    def drop_content(self, entry: Entry) -> None:
        with open_folder(self._path) as folder:
            os.unlink(folder / entry.content)


def _remove(place: str) -> None:
    with suppress(FileNotFoundError):
        (os.rmdir if os.path.isdir(place) and not os.path.islink(place) else os.unlink)(place)
