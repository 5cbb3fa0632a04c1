"""Reads and changes the files of a seeded folder, in which containers may be at work. No symbolic link is followed."""

from __future__ import annotations

import errno
import hashlib
import os
import stat
import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from itertools import islice

from picluster.runtime.places import INSIDE
from picluster.runtime.rules.seed_listing import FOLDER, LINK, Entry, Listing, list_parents
from picluster.runtime.rules.seed_merge import MISSING
from picluster.runtime.system.mounts.folders import NO_SUCH_THING, open_folder, split_path

OTHER = "other"
LARGEST_QUICK_BYTES = 1_000_000
MOST_EARLIER_FILES = 2_000
"""No folder that 0.10.0 has seeded had more."""
OPEN_FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK


class SeededFiles:
    """Implements `picluster.runtime.rules.seed_merge.PresentFiles`. Methods raise OSError."""

    def __init__(self, volume: str, path: str) -> None:
        self._volume = volume
        self._path = path
        self._aside = f".replaced-{time.strftime('%Y-%m-%d-%H%M%S')}"

    @contextmanager
    def locate(self, path: str, *, create: bool = False, top: str = "") -> Iterator[str]:
        """Yield a name for the path that leads through its open parent. `top` is a folder of the volume to go through."""
        parent, name = split_path(f"{self._volume}{INSIDE}{'/'.join(filter(None, (top, self._path, path)))}")
        with open_folder(parent, create=create) as folder:
            yield folder / name

    def identify(self, path: str, *expected: Entry | None, is_quick: bool = False) -> str:
        with _ignore_missing(), self.locate(path) as place:
            status = os.lstat(place)
            if stat.S_ISDIR(status.st_mode):
                return FOLDER
            if stat.S_ISLNK(status.st_mode):
                return LINK + os.readlink(place)
            entries = [entry for entry in expected if entry and entry.is_file and entry.size == status.st_size]
            if not (entries and stat.S_ISREG(status.st_mode)):
                return OTHER
            return entries[0].content if is_quick and status.st_size > LARGEST_QUICK_BYTES else _hash_file(place)
        return MISSING

    def walk(self, path: str, skipped: Collection[str]) -> Iterator[str]:
        unvisited = [path]
        while unvisited:
            path = unvisited.pop()
            found = MISSING if path in skipped else self.identify(path)
            if found == FOLDER:
                with _ignore_missing(), open_folder(f"{self._volume}{INSIDE}{self._path}/{path}", create=False) as folder:
                    unvisited += [f"{path}/{name}".lstrip("/") for name in sorted(os.listdir(folder.path), reverse=True)]
            elif found:
                yield path

    def remove(self, path: str) -> None:
        """A folder stays if the app has files in it."""
        with _ignore_missing(errno.ENOTEMPTY), self.locate(path) as place:
            (os.rmdir if stat.S_ISDIR(os.lstat(place).st_mode) else os.unlink)(place)

    def clear(self, path: str) -> None:
        """Remove a folder with the folders in it, which have no files."""
        with _ignore_missing(), self.locate(path) as place:
            for _, folders, _, descriptor in os.fwalk(place, topdown=False):
                for name in folders:
                    os.rmdir(name, dir_fd=descriptor)
            os.rmdir(place)

    def set_aside(self, path: str) -> None:
        """Move a file to where `picluster services kept` finds it."""
        with _ignore_missing(), self.locate(path) as place, self.locate(path, create=True, top=self._aside) as aside:
            os.rename(place, aside)

    def put(self, path: str, draft: str, listing: Listing) -> None:
        """Move a file, a link or an empty folder to the path. Folders around it that the app has deleted come back."""
        for parent in reversed([parent for parent in list_parents(path) if not self.identify(parent)]):
            with self.locate(parent, create=True) as place:
                os.mkdir(place)
                set_permissions(place, listing.entries.get(parent, Entry(FOLDER)))
        with self.locate(path, create=True) as place:
            os.rename(draft, place)

    def choose_permissions(self, path: str, old: Entry | None, new: Entry) -> Entry:
        """Return the new entry with the owner and mode that the path has, unless the owner has changed these.

        Entry points and migrations give files the owners that their app needs.
        """
        with _ignore_missing(), self.locate(path) as place:
            status = os.lstat(place)
            if old and (old.user, old.group) == (new.user, new.group):
                new = new._replace(user=status.st_uid, group=status.st_gid)
            if old and old.mode == new.mode and (old.is_file, stat.S_ISREG(status.st_mode)) == (new.is_file, new.is_file):
                new = new._replace(mode=status.st_mode & 0o777)
        return new

    def recover_listing(self, digest: str, new: Listing) -> Listing | None:
        """Return what 0.10.0 has seeded, of which it has only noted this digest. None if the app has changed that too.

        The app's own files are told from the seeded ones by their names.
        """
        paths = list(islice(self.walk("", ()), 10 * MOST_EARLIER_FILES))
        choices = (paths, [path for path in paths if not new.is_generated(path)], [p for p in paths if p in new.entries])
        for chosen in (choice for choice in choices if 0 < len(choice) <= MOST_EARLIER_FILES):
            entries = {path: self._read_entry(path, new) for path in chosen}
            hasher = hashlib.sha256()
            for path, entry in entries.items():
                link = hashlib.sha256(os.fsencode(entry.content.removeprefix(LINK))).hexdigest()
                hasher.update(os.fsencode(path or ".") + b"\0" + bytes.fromhex(entry.content if entry.is_file else link))
            if hasher.hexdigest() == digest:
                parents = {parent for path in chosen for parent in list_parents(path)}
                folders = {path: new.entries.get(path, Entry(FOLDER))._replace(content=FOLDER, size=0) for path in parents}
                return new._replace(entries=folders | entries)
        return None

    def _read_entry(self, path: str, new: Listing) -> Entry:
        with self.locate(path) as place:
            status = os.lstat(place)
        entry = new.entries.get(path, Entry(OTHER))._replace(size=status.st_size, mode=status.st_mode & 0o777)
        return entry._replace(content=self.identify(path, entry._replace(content="0" * 64, size=min(entry.size, 8_000_000))))


def set_permissions(place: str, entry: Entry) -> None:
    if os.geteuid() == 0:
        os.lchown(place, entry.user, entry.group)
    if not entry.content.startswith(LINK):
        descriptor = os.open(place, OPEN_FLAGS)
        try:
            os.fchmod(descriptor, entry.mode & 0o777)
        finally:
            os.close(descriptor)


def _hash_file(place: str) -> str:
    with open(os.open(place, OPEN_FLAGS), "rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()


@contextmanager
def _ignore_missing(*other_numbers: int) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in (*NO_SUCH_THING, *other_numbers):
            raise
