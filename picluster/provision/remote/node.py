"""Access to a node's files, users and programs.

Paths are those on the node, such as `/etc/hostname`, below a root that is `/` on a node and any directory in tests. Users
and groups are read from that root's files (man 5 passwd, man 5 group).
"""

from __future__ import annotations

from pathlib import Path

from picluster.provision.remote.commands import Commands
from picluster.provision.remote.failure import Failure

STATE = "/var/lib/picluster"
"""Our data on a node: the manifest, kept files, stamps and blobs."""


class Node:
    def __init__(self, root: str = "/", commands: Commands | None = None) -> None:
        self._root = Path(root)
        self.commands = commands or Commands()

    def at(self, path: str) -> Path:
        """The path below the root. Raises Failure where it is not absolute, or contains `..`."""
        if not path.startswith("/") or ".." in path.split("/"):
            raise Failure(f"{path!r} is not an absolute path")
        return self._root / path.lstrip("/")

    def text(self, path: str) -> str:
        """A file's content without white space around it; empty if it cannot be read."""
        try:
            return self.at(path).read_bytes().decode(errors="replace").strip("\0 \n\t")
        except OSError:
            return ""

    def state(self, name: str) -> Path:
        """A path in our directory."""
        return self.at(f"{STATE}/{name}")

    def users(self) -> dict[str, int]:
        """User ids by name."""
        return {fields[0]: int(fields[2]) for fields in self._records("/etc/passwd", 7)}

    def groups(self) -> dict[str, int]:
        return {fields[0]: int(fields[2]) for fields in self._records("/etc/group", 4)}

    def groups_of(self, user: str) -> list[str] | None:
        """Sorted names of the user's groups; None if there is no such user."""
        own = [fields[3] for fields in self._records("/etc/passwd", 7) if fields[0] == user]
        if not own:
            return None
        records = self._records("/etc/group", 4)
        return sorted(fields[0] for fields in records if fields[2] == own[0] or user in fields[3].split(","))

    def owner(self, words: str) -> tuple[int, int]:
        """The ids of `user:group`. Raises Failure where one does not exist."""
        user, _, group = words.partition(":")
        return _number(user, self.users(), "user"), _number(group, self.groups(), "group")

    def _records(self, path: str, length: int) -> list[list[str]]:
        records = (line.split(":") for line in self.text(path).splitlines())
        return [fields for fields in records if len(fields) == length and fields[2].isdigit()]


def _number(name: str, known: dict[str, int], kind: str) -> int:
    if name.isdigit():
        return int(name)
    if name not in known:
        raise Failure(f"there is no {kind} {name!r} on this node")
    return known[name]
