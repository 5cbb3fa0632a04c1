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

from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import Failure, build_write_failure
from picluster.provision.remote.node import STATE, Node

Entry = dict[str, Any]
"""`kind`, `name`, and the values that undoing this kind needs."""
UNIT_PLACES = ("/etc/systemd/system", "/usr/lib/systemd/system")


class Manifest:
    """The record of what a node had before picluster changed it, from which `reset` restores it."""

    def __init__(self, node: Node) -> None:
        """Read the node's manifest file. Raises Failure if it is damaged."""
        self._node = node
        self._file = node.state_path("manifest.jsonl")
        content = self._read_complete_lines()
        self._length = len(content)
        self.entries = [_parse_entry(number, line) for number, line in enumerate(content.splitlines(), 1)]
        self._recorded_keys = {_key_of(entry) for entry in self.entries}

    def record_original(self, path: str) -> None:
        """Record what is at this path before its first change, with a copy if it is a file, so that it can be restored."""
        if ("path", path) in self._recorded_keys:
            return
        try:
            before = self._capture_original(path, self._node.locate(path))
        except OSError as error:
            raise build_write_failure(f"{STATE}/kept", error) from error
        self.add({"kind": "path", "name": path, "before": before})

    def remember_unit(self, name: str, properties: Mapping[str, str]) -> None:
        """Record whether a systemd unit existed, was enabled and was active before its first change. A unit whose file is
        ours did not exist before. `properties` has systemd's `LoadState`, `UnitFileState` and `ActiveState` for it. An
        earlier entry for the unit stays as it is."""
        is_ours = any(self.was_created_by_us("path", f"{place}/{name}") for place in UNIT_PLACES)
        existed = properties["LoadState"] != "not-found" and not is_ours
        enabled = properties["UnitFileState"] if existed else ""
        active = properties["ActiveState"] if existed else "inactive"
        self.add({"kind": "unit", "name": name, "there": existed, "enabled": enabled, "active": active})

    def add(self, *entries: Entry) -> None:
        """Append entries to the manifest, except those whose kind and name it has already. Raises Failure if it cannot be
        written."""
        new_entries = [entry for entry in entries if _key_of(entry) not in self._recorded_keys]
        if not new_entries:
            return
        try:
            self._append_lines(b"".join(json.dumps(entry).encode() + b"\n" for entry in new_entries))
        except OSError as error:
            raise build_write_failure(f"{STATE}/manifest.jsonl", error) from error
        self.entries += new_entries
        self._recorded_keys |= {_key_of(entry) for entry in new_entries}

    def was_created_by_us(self, kind: str, name: str) -> bool:
        """Return whether picluster has created this path or other thing: it has an entry, and did not exist before. `kind`
        is the entry's kind, such as `path` or `user`."""
        return any(_key_of(entry) == (kind, name) and entry.get("before") is None for entry in self.entries)

    def _capture_original(self, path: str, real_path: Path) -> dict[str, Any] | None:
        """Return the description of the link, directory or file at a path, or None if there is none. A file's content is
        saved as a copy. Raises Failure for a special file. `real_path` is where it is read, and `path` its name in the
        manifest and in errors."""
        try:
            status = real_path.lstat()
        except (FileNotFoundError, NotADirectoryError):
            return None
        if stat.S_ISLNK(status.st_mode):
            return {"type": "link", "target": os.fspath(real_path.readlink())}
        permissions = {"mode": stat.S_IMODE(status.st_mode), "owner": f"{status.st_uid}:{status.st_gid}"}
        if stat.S_ISDIR(status.st_mode):
            return {"type": "directory", **permissions}
        if not stat.S_ISREG(status.st_mode):
            raise Failure(f"{path} is not a regular file, so it cannot be backed up; move it elsewhere, then run this again")
        return {
            "type": "file",
            **permissions,
            "mtime_ns": status.st_mtime_ns,
            "kept": self._save_copy(path, real_path.read_bytes()),
        }

    def _save_copy(self, path: str, content: bytes) -> str:
        """Save a file's original content in the folder `kept`, and return the copy's name. The name depends on the path, so
        the next run replaces a copy that has no entry."""
        name = hashlib.sha256(path.encode()).hexdigest()[:16]
        folder = ensure_state_directory(self._node, "kept")
        descriptor = os.open(folder / name, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        sync_directory(folder)
        return name

    def _append_lines(self, lines: bytes) -> None:
        """Append lines to the manifest file, in place of any incomplete last line, and sync them to the disk."""
        parent = ensure_state_directory(self._node, "")
        is_new = not self._file.exists()
        descriptor = os.open(self._file, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC, 0o600)
        with os.fdopen(descriptor, "ab") as file:
            file.truncate(self._length)  # removes an incomplete line
            file.write(lines)
            file.flush()
            os.fsync(file.fileno())
        if is_new:
            sync_directory(parent)
        self._length += len(lines)

    def _read_complete_lines(self) -> bytes:
        """Return the content of the manifest file without an incomplete last line. It is empty if the file is missing."""
        try:
            content = self._file.read_bytes()
        except FileNotFoundError:
            return b""
        return content[: content.rfind(b"\n") + 1]


def ensure_state_directory(node: Node, name: str) -> Path:
    """Return a directory below /var/lib/picluster, and create it if it is missing. Only root may read it, since it may
    contain secrets."""
    for directory in (node.locate(STATE), node.state_path(name)):
        if not directory.is_dir():
            directory.mkdir(mode=0o700, parents=True)
            sync_directory(directory.parent)
    return directory


def _key_of(entry: Entry) -> tuple[str, str]:
    """Return the kind and the name, which identify an entry of the manifest."""
    return entry["kind"], entry["name"]


def _parse_entry(line_number: int, line: bytes) -> Entry:
    """Parse one line of the manifest. Raises Failure if it is damaged. `line_number` is only for that message."""
    try:
        entry: Entry = json.loads(line)
        _key_of(entry)
    except (ValueError, TypeError, LookupError):
        raise Failure(
            f"line {line_number} of {STATE}/manifest.jsonl is damaged, so the original state is unknown. "
            "Correct that line, or delete it and lose its entry"
        ) from None
    return entry
