"""Records the original state of a node: each entry is written before its change, so an interruption loses nothing.

    /var/lib/picluster/manifest.jsonl    one entry per line, in the order of the changes; append-only
    /var/lib/picluster/kept/DIGEST       the content of a file; DIGEST is that of its path

An entry is synced before its change begins (man 2 fsync). A last line without its end was interrupted before that, and is
ignored. Only the first change of a path is recorded, since that is the original state. `picluster.provision.remote.undo`
reads the entries backwards.
"""

from __future__ import annotations

import hashlib
import json
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from picluster.provision.remote.failure import Failure, unwritable
from picluster.provision.remote.node import STATE, Node

Entry = dict[str, Any]
"""`kind`, `name`, and the values that undoing this kind needs."""
UNIT_PLACES = ("/etc/systemd/system", "/usr/lib/systemd/system")


class Manifest:
    def __init__(self, node: Node) -> None:
        """Read the file. Raises Failure where it is damaged."""
        self._node = node
        self._file = node.state("manifest.jsonl")
        whole = self._read()
        self._length = len(whole)
        self.entries = [_entry(number, line) for number, line in enumerate(whole.splitlines(), 1)]
        self._known = {_key(entry) for entry in self.entries}

    def keep(self, path: str) -> None:
        """Record what is at this path before its first change."""
        if ("path", path) in self._known:
            return
        try:
            before = self._before(path, self._node.at(path))
        except OSError as error:
            raise unwritable(f"{STATE}/kept", error) from error
        self.add({"kind": "path", "name": path, "before": before})

    def remember_unit(self, name: str, now: Mapping[str, str]) -> None:
        """Record the unit before its first change. A unit whose file is ours did not exist before."""
        ours = any(self.brought("path", f"{place}/{name}") for place in UNIT_PLACES)
        there = now["LoadState"] != "not-found" and not ours
        enabled, active = (now["UnitFileState"], now["ActiveState"]) if there else ("", "inactive")
        self.add({"kind": "unit", "name": name, "there": there, "enabled": enabled, "active": active})

    def add(self, *entries: Entry) -> None:
        """Write entries, except for those that exist already. Raises Failure where that is impossible."""
        new = [entry for entry in entries if _key(entry) not in self._known]
        if not new:
            return
        try:
            self._append(b"".join(json.dumps(entry).encode() + b"\n" for entry in new))
        except OSError as error:
            raise unwritable(f"{STATE}/manifest.jsonl", error) from error
        self.entries += new
        self._known |= {_key(entry) for entry in new}

    def brought(self, kind: str, name: str) -> bool:
        """Whether it is ours: it has an entry, and did not exist before."""
        return any(_key(entry) == (kind, name) and entry.get("before") is None for entry in self.entries)

    def _before(self, path: str, place: Path) -> dict[str, Any] | None:
        try:
            status = place.lstat()
        except (FileNotFoundError, NotADirectoryError):
            return None
        if stat.S_ISLNK(status.st_mode):
            return {"type": "link", "target": os.fspath(place.readlink())}
        about = {"mode": stat.S_IMODE(status.st_mode), "owner": f"{status.st_uid}:{status.st_gid}"}
        if stat.S_ISDIR(status.st_mode):
            return {"type": "directory", **about}
        if not stat.S_ISREG(status.st_mode):
            raise Failure(f"{path} is not a regular file, so it cannot be kept; move it away, then run this again")
        return {"type": "file", **about, "mtime_ns": status.st_mtime_ns, "kept": self._copy(path, place.read_bytes())}

    def _copy(self, path: str, content: bytes) -> str:
        """The name depends on the path, so the next run replaces a copy without an entry."""
        name = hashlib.sha256(path.encode()).hexdigest()[:16]
        kept = private(self._node, "kept")
        descriptor = os.open(kept / name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        synced(kept)
        return name

    def _append(self, lines: bytes) -> None:
        parent = private(self._node, "")
        new = not self._file.exists()
        descriptor = os.open(self._file, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "ab") as file:
            file.truncate(self._length)  # removes an incomplete line
            file.write(lines)
            file.flush()
            os.fsync(file.fileno())
        if new:
            synced(parent)
        self._length += len(lines)

    def _read(self) -> bytes:
        try:
            content = self._file.read_bytes()
        except FileNotFoundError:
            return b""
        return content[: content.rfind(b"\n") + 1]


def private(node: Node, name: str) -> Path:
    """One of our directories, made if missing. Only root may read it, since it may contain secrets."""
    for directory in (node.at(STATE), node.state(name)):
        if not directory.is_dir():
            directory.mkdir(mode=0o700, parents=True)
            synced(directory.parent)
    return directory


def synced(directory: Path) -> None:
    """Sync the directory, so that the names in it are on the disk."""
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _key(entry: Entry) -> tuple[str, str]:
    return entry["kind"], entry["name"]


def _entry(number: int, line: bytes) -> Entry:
    try:
        entry: Entry = json.loads(line)
        _key(entry)
    except (ValueError, TypeError, LookupError):
        raise Failure(
            f"line {number} of {STATE}/manifest.jsonl is damaged, so the original state is unknown. "
            "Correct that line, or delete it and lose its entry"
        ) from None
    return entry
