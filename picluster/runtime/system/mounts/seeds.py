"""Brings a folder of a volume to the owner's version of its files, before a container starts.

`picluster.runtime.rules.seed_merge` decides. The folder's mark names the listing that was delivered last. A merge is
recorded before its first change, and the next start completes an interrupted one, whichever version that start is for.

Containers may be at work in the folder, so no symbolic link is followed.
"""

from __future__ import annotations

import errno
import hashlib
import os
import stat
import tarfile
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from itertools import islice

from picluster.runtime.places import INSIDE
from picluster.runtime.rules.seed_listing import FOLDER, LINK, Entry, Listing, list_parents, parse_seed_archive
from picluster.runtime.rules.seed_merge import MISSING, Merge, describe_hidden_files
from picluster.runtime.system.mounts.folders import NO_SUCH_THING, open_folder, split_path
from picluster.runtime.system.mounts.seed_marks import MARK, read_archive, read_seed_mark
from picluster.runtime.system.mounts.seed_store import LISTING, SeedStore
from picluster.runtime.system.notes import complain, read_text, say, write_text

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


DELIVERY_S = 300.0
POLL_S = 2.0
EARLIER_WORK_FOLDER = ".picluster-seed-replaced"
"""Where 0.10.0 has left a folder if the power was cut while it was replaced."""


class NotDeliveredError(Exception):
    """The folder is empty, and the volume lacks the files for it."""


class SeededFolder:
    """Methods raise OSError. Those that change the folder need the lock of the volume."""

    def __init__(self, volume: str, path: str) -> None:
        self._volume = volume
        self._path = path
        self.files = SeededFiles(volume, path)
        self.store = SeedStore(volume, path)

    def has_archive(self, archive_digest: str) -> bool:
        return read_seed_mark(f"{self._volume}/{self._path}")[0] == archive_digest

    def find_base(self, new: Listing) -> Listing | None:
        """Return what was delivered last: no entries if the folder is new, and None if that is unknown."""
        name = read_seed_mark(f"{self._volume}/{self._path}")[1]
        if name.startswith(LISTING):
            return self.store.read_listing(name.removeprefix(LISTING))
        if next(self.files.walk("", new.own_mounts), None) is None:
            return Listing({})
        return self.files.recover_listing(name, new) if name else None

    def plan(self, base: Listing | None, new: Listing) -> Merge:
        return Merge(base, new, self.files, self._path, set(self.store.read_state().hidden))

    def list_missing(self, merge: Merge, new: Listing) -> list[str]:
        """Return the paths whose files the store needs for this merge, and lacks."""
        return [path for path in merge.writes if not self.store.has_content(new.entries[path])]

    def complete_open_merge(self) -> None:
        if listings := self.store.read_open_merge():
            self._carry_out(*listings, "-")

    def deliver(self, new: Listing, archive_digest: str, contents: Mapping[str, bytes]) -> Merge:
        """Raises NotDeliveredError, and then has changed nothing."""
        base = self.find_base(new)
        merge = self.plan(base, new)
        for digest in contents.keys() & {new.entries[path].content for path in merge.writes}:
            self.store.add_content(digest, [contents[digest]])
        if merge.is_first and (new.unreadable or self.list_missing(merge, new)):
            raise NotDeliveredError
        self._set_mark("-", read_seed_mark(f"{self._volume}/{self._path}")[1])
        self.store.open_merge(base, new)
        return self._carry_out(base, new, archive_digest, merge)

    def _carry_out(self, base: Listing | None, new: Listing, archive_digest: str, merge: Merge | None = None) -> Merge:
        merge = merge or self.plan(base, new)
        missing = set(self.list_missing(merge, new))
        merge.hidden += sorted(missing)
        writes = [path for path in merge.writes if path not in missing]
        entries = {path: self.files.choose_permissions(path, merge.old.get(path), new.entries[path]) for path in writes}
        for path in merge.replaced if base and base.is_streamed else ():
            with self.files.locate(path) as place:
                self.store.keep_content(place, merge.old[path])
        for path in (path for path in merge.set_aside if path not in missing):
            self.files.set_aside(path)
        for path in reversed([path for path in merge.removals if path not in missing]):
            (self.files.clear if path in entries and self.files.identify(path) == FOLDER else self.files.remove)(path)
        self._write(entries, merge, new)
        for path in merge.permissions:
            with self.files.locate(path) as place:
                set_permissions(place, self.files.choose_permissions(path, merge.old.get(path), new.entries[path]))
        self.store.record_merge(new, merge.hidden, merge.held_back)
        self._set_mark("-", LISTING + new.compute_id())
        self.store.close_merge()
        self._set_mark(archive_digest, LISTING + new.compute_id())
        return merge

    def _write(self, entries: Mapping[str, Entry], merge: Merge, new: Listing) -> None:
        """An edited file gets the present time, by which caches such as Python's notice it."""
        uses = Counter(entry.content for entry in entries.values())
        for path, old in merge.old.items():  # an undo needs it, as for a file that was renamed
            uses[old.content] += path not in new.entries or new.entries[path].content != old.content
        parent, name = split_path(self.store.locate_draft())
        with open_folder(parent) as folder:
            for path, entry in entries.items():
                uses[entry.content] -= 1
                self.store.make_draft(folder / name, entry, is_last_use=not uses[entry.content])
                set_permissions(folder / name, entry)
                if not merge.is_first:
                    os.utime(folder / name, follow_symlinks=False)
                self.files.put(path, folder / name, new)
                if entry.is_file and not uses[entry.content]:
                    self.store.drop_content(entry)

    def _set_mark(self, archive_digest: str, listing_name: str) -> None:
        if self.files.identify(""):
            with self.files.locate("") as place:
                os.setxattr(place, MARK, f"{archive_digest} {listing_name}".encode(), follow_symlinks=False)


def apply_seed(volume: str | os.PathLike[str], path: str, packed: bytes) -> list[str]:
    """Bring `path` in the volume to the version of this archive. Return a sentence for whatever the app does not get of it.

    Raises OSError and NotDeliveredError. If the volume lacks the files of a later version, as after a restore, the folder
    stays as it is.
    """
    volume = os.fspath(volume)
    if _passes_link(volume, path):
        return []  # the container's start tells of that link
    if not os.path.lexists(f"{volume}/{path}"):
        with suppress(FileNotFoundError):
            os.rename(f"{volume}/{EARLIER_WORK_FOLDER}/{path}", f"{volume}/{path}")
    folder = SeededFolder(volume, path)
    folder.complete_open_merge()
    archive_digest = hashlib.sha256(packed).hexdigest()
    if folder.has_archive(archive_digest):
        return []
    archive = parse_seed_archive(packed)
    if new := archive.listing or folder.store.read_listing(archive.listing_id):
        merge = folder.deliver(new, archive_digest, archive.contents)
        return list(describe_hidden_files(path, merge.hidden, merge.held_back))
    if next(folder.files.walk("", archive.own_mounts), None) is None:
        raise NotDeliveredError
    return [f"{path} has the files of an earlier version. To bring yours, run picluster up"]


def _passes_link(volume: str, path: str) -> bool:
    parts = path.split("/")
    return any(os.path.islink("/".join((volume, *parts[:length]))) for length in range(1, len(parts) + 1))


def _apply_when_delivered(volume: str, path: str, first_piece: str, patience_s: float) -> list[str]:
    """`up` brings a large folder only after it has installed the app. Until then, the start is no failure."""
    deadline_s = time.monotonic() + patience_s
    is_announced = False
    while True:
        try:
            with open_folder(volume, create=False) as folder:
                folder.lock()  # several containers may have it
                return apply_seed(volume, path, read_archive(first_piece))
        except NotDeliveredError:
            if time.monotonic() >= deadline_s:
                raise
        if not is_announced:
            say(f"waiting for picluster up to bring your files to {volume}/{path}")
            is_announced = True
        time.sleep(POLL_S)


def main(note: str, volume: str, path: str, first_piece: str, patience_s: float = DELIVERY_S) -> int:
    """Apply a seed archive to `path` in the volume, add to the file `note` what is not used, and return the exit code.

    The archive has further pieces in `first_piece`.1 and so on.
    """
    try:
        for line in _apply_when_delivered(volume, path, first_piece, patience_s):
            say(line)
            write_text(note, f"{read_text(note)}{line}\n")
    except NotDeliveredError:
        complain(f"your files have not arrived in {volume}/{path}, so the app does not start. Run picluster up")
        return 1
    except (OSError, EOFError, tarfile.TarError) as error:
        complain(f"{volume}/{path} could not be populated: {error}. Free up space in its volume, or run picluster up")
        return 1
    return 0
