"""Decides how a folder of a volume gets from one version of the owner's files to another.

Three states of each path are compared: what was delivered last, what the owner has now, and what is in the volume.

    only the owner has changed it       it is written or removed
    only the app has                    it stays
    both have, in different ways        a conflict: it stays, and `up` refuses the update
    the owner has deleted it as well    it stays, since that may only tidy the owner's copy

Databases and generated files come with the first delivery, and never again. A folder of data follows edits only until the
app writes there. In a read-only folder the owner's files always win, and whatever else they replace is set aside.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Protocol

from picluster.runtime.rules.seed_listing import FOLDER, Entry, Listing, is_below_any, is_in_database, list_parents

MISSING = ""
MOST_NAMED = 5
CURE = "To replace it, use picluster cp"
MOST_DELETED_BYTES = 8_000_000
"""If an edit deletes more, the files are set aside. The owner may only have made room on the computer."""


class PresentFiles(Protocol):
    """The folder as it is in the volume."""

    def identify(self, path: str, *expected: Entry | None, is_quick: bool = False) -> str:
        """Return the `Entry.content` of the path, or `MISSING`, also below a file or a link.

        A file whose size no `expected` entry has is not read, and gets a text that equals no content. With `is_quick`, a
        large file is judged by its size alone.
        """

    def walk(self, path: str, skipped: Collection[str]) -> Iterator[str]:
        """Yield the paths of all but the folders at or below the path, without those at or below the `skipped` ones."""


class Merge:
    """The steps from `base` to `new`. Without a `base` the origin of the present files is unknown, and they stay.

    `hidden` is that of the merge which has led to `base`. The base of a first delivery has no entries.
    """

    def __init__(
        self, base: Listing | None, new: Listing, present: PresentFiles, path_in_volume: str, hidden: Collection[str] = ()
    ) -> None:
        self.writes: list[str] = []
        """Folders come before their content."""
        self.removals: list[str] = []
        """In the same order. A folder is only removed if it is empty by then."""
        self.permissions: list[str] = []
        """The paths whose owner or mode the owner has changed."""
        self.set_aside: list[str] = []
        """The files among `writes` and `removals` that have to be kept."""
        self.replaced: list[str] = []
        """The files among them that are as `base` has delivered them, and that an undo needs."""
        self.conflicts: list[str] = []
        self.hidden: list[str] = []
        """The paths at which the app goes on seeing something else than the owner's, including the conflicts."""
        self.held_back: list[str] = []
        """The owner's edits that concern the app's data, and are left out for good."""
        self.is_first = base is not None and not base.entries
        self.is_adoption = base is None
        self.old = base.entries if base else {}
        self._new = new
        self._present = present
        self._skipped = {*new.own_mounts, *new.unreadable}
        self._databases: set[str] = set()
        if not (self.is_first or new.read_only):
            self._databases = new.find_databases() | (base or new).find_databases()
        self._removed: set[str] = set()
        is_data = new.holds_data(path_in_volume) and not self.is_first
        self._is_closed = is_data and (base is None or self._has_app_written())
        paths = {*self.old, *new.entries}
        if new.read_only and not (new.is_streamed or new.own_mounts):
            paths.update(present.walk("", self._skipped))
            hidden = paths
        for path in sorted(paths):
            if not is_below_any(path, self._skipped) and (self.is_first or not new.is_generated(path)):
                self._decide(path, was_hidden=path in hidden)
        if self.deleted_bytes > MOST_DELETED_BYTES:
            self.set_aside += [path for path in self.replaced if path not in new.entries]

    @property
    def deleted_bytes(self) -> int:
        return sum(self.old[path].size for path in self.replaced if path not in self._new.entries)

    def _has_app_written(self) -> bool:
        """Deleting a file counts too."""
        seen = set()
        for path in self._present.walk("", self._skipped):
            if not self._new.is_generated(path):
                entry = self.old.get(path)
                if entry is None or self._present.identify(path, entry, is_quick=True) != entry.content:
                    return True
                seen.add(path)
        files = (path for path, entry in self.old.items() if entry.content != FOLDER and path not in seen)
        return any(not (self._new.is_generated(path) or is_below_any(path, self._skipped)) for path in files)

    def _decide(self, path: str, *, was_hidden: bool) -> None:
        old = self.old.get(path)
        new = self._new.entries.get(path)
        old_content = old.content if old else MISSING
        new_content = new.content if new else MISSING
        is_edited = old_content != new_content and not self.is_adoption
        if not (is_edited or self.is_adoption or was_hidden or old != new):
            return
        found = self._present.identify(path, new, old, is_quick=not is_edited)
        is_data = self._is_closed or is_in_database(path, self._databases)
        if found == new_content:
            if new and (self.is_first or (old and old != new and not is_data)):
                self.permissions.append(path)
        elif is_data:
            if (is_edited or self.is_adoption) and FOLDER not in (old_content, new_content):
                self.held_back.append(path)
        elif self._may_replace(path, found, old_content if is_edited else None):
            self._replace(path, found)
        elif new is None:
            self.held_back += [path] if old_content != FOLDER else []
        elif is_edited or was_hidden or self.is_adoption:
            self.hidden += [path] if is_edited or new_content != FOLDER else []
            self.conflicts += [path] if is_edited else []

    def _may_replace(self, path: str, found: str, delivered: str | None) -> bool:
        """`delivered` is None unless the owner has edited the path."""
        if found == MISSING and self._is_blocked(path):
            return False
        if self._new.read_only:
            return True
        if self.is_adoption:  # such a folder was filled from an image, which lacks what the build has ignored
            return found == MISSING and self._new.is_built
        if found == FOLDER == delivered and path in self._new.entries:
            return all(map(self._is_removable, self._present.walk(path, ())))
        return found == delivered

    def _is_removable(self, path: str) -> bool:
        if self._new.is_generated(path) or is_in_database(path, self._databases) or is_below_any(path, self._skipped):
            return False
        return path in self.old and self._present.identify(path, self.old[path]) == self.old[path].content

    def _is_blocked(self, path: str) -> bool:
        """Tell whether the app has a file or a link where this path needs a folder."""
        for parent in list_parents(path):
            if parent in self._removed:
                return False
            if found := self._present.identify(parent):
                return found != FOLDER
        return False

    def _replace(self, path: str, found: str) -> None:
        old = self.old.get(path)
        new = self._new.entries.get(path)
        if found and (new is None or FOLDER in (found, new.content)):
            self.removals.append(path)
            self._removed.add(path)
        if found == FOLDER and new and self._new.read_only:
            self.set_aside += [file for file in self._present.walk(path, ()) if file not in self.old]
        elif old and found == old.content:
            self.replaced += [path] if old.is_file else []
        elif found not in (MISSING, FOLDER):
            self.set_aside.append(path)
        if new:
            self.writes.append(path)


def name_files(folder: str, paths: Sequence[str]) -> str:
    """Name the first few. A file that is mounted alone has an empty path."""
    names = [f"{folder}/{path}".rstrip("/").encode(errors="replace").decode() for path in paths[:MOST_NAMED]]
    printable = ", ".join(name if name.isprintable() else repr(name) for name in names)
    return printable + (f" and {len(paths) - MOST_NAMED:,} more" if len(paths) > MOST_NAMED else "")


def describe_hidden_files(folder: str, hidden: Sequence[str], held_back: Sequence[str]) -> Iterator[str]:
    if hidden:
        yield f"your version of {name_files(folder, hidden)} is not used because the app has its own. {CURE}"
    if held_back:
        yield f"your change of {name_files(folder, held_back)} is not used because that is the app's data. {CURE}"
