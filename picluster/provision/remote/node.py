"""Access to a node's files, users and programs.

Paths are those on the node, such as `/etc/hostname`, below a root that is `/` on a node and any directory in tests. Users
and groups are read from that root's files (man 5 passwd, man 5 group).
"""

from __future__ import annotations

from pathlib import Path

from picluster.provision.remote.commands import Commands
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.protocol import Controller

STATE = "/var/lib/picluster"
"""Our data on a node: the manifest, kept files, stamps and blobs."""


class Node:
    """The machine on which this program runs: its files, its accounts, and its programs."""

    def __init__(self, root: str = "/", commands: Commands | None = None, controller: Controller | None = None) -> None:
        self._root = Path(root)
        self.commands = commands or Commands()
        self.controller = controller or Controller()

    def locate(self, path: str) -> Path:
        """Return the real path for an absolute path of the node, which tests put below another root. Raises Failure if it is
        not absolute, or contains `..`."""
        if not path.startswith("/") or ".." in path.split("/"):
            raise Failure(f"{path!r} is not an absolute path")
        return self._root / path.lstrip("/")

    def read_text(self, path: str) -> str:
        """Return a file's text without white space around it, or an empty string if it is missing. Raises Failure if it
        cannot be read, so that a failing card never looks like a new one."""
        try:
            return self._read_stripped(path)
        except (FileNotFoundError, NotADirectoryError):
            return ""
        except OSError as error:
            raise Failure(f"{path} cannot be read ({error.strerror}). Check the card: dmesg") from error

    def read_if_possible(self, path: str) -> str:
        """Like `read_text`, but the text is also empty after an error. This is for diagnoses, repairs and the kernel's
        files, and never for a decision about data."""
        try:
            return self._read_stripped(path)
        except OSError:
            return ""

    def _read_stripped(self, path: str) -> str:
        return self.locate(path).read_bytes().decode(errors="replace").strip("\0 \n\t")

    def state_path(self, name: str) -> Path:
        return self.locate(f"{STATE}/{name}")

    def read_users(self) -> dict[str, int]:
        """Return the user IDs in /etc/passwd, by name."""
        return {fields[0]: int(fields[2]) for fields in self._read_account_file("/etc/passwd", 7)}

    def read_groups(self) -> dict[str, int]:
        """Return the group IDs in /etc/group, by name."""
        return {fields[0]: int(fields[2]) for fields in self._read_account_file("/etc/group", 4)}

    def groups_of(self, user: str) -> list[str] | None:
        """Return the sorted names of the user's groups, or None if there is no such user."""
        primary_ids = [fields[3] for fields in self._read_account_file("/etc/passwd", 7) if fields[0] == user]
        if not primary_ids:
            return None
        records = self._read_account_file("/etc/group", 4)
        return sorted(fields[0] for fields in records if fields[2] == primary_ids[0] or user in fields[3].split(","))

    def resolve_owner(self, owner: str) -> tuple[int, int]:
        """Return the user ID and the group ID for `owner`, which is `user:group`. Numbers are taken unchecked. Raises
        Failure for an unknown name."""
        user, _, group = owner.partition(":")
        return _resolve_id(user, self.read_users(), "user"), _resolve_id(group, self.read_groups(), "group")

    def _read_account_file(self, path: str, field_count: int) -> list[list[str]]:
        """Return the colon-separated fields of each valid line of /etc/passwd or /etc/group. A valid line has exactly
        `field_count` fields, and a numeric ID."""
        records = (line.split(":") for line in self.read_text(path).splitlines())
        return [fields for fields in records if len(fields) == field_count and fields[2].isdigit()]


def do_nothing(_node: Node) -> None:
    """For a call that only starts the program, and loads modules."""


def _resolve_id(name: str, ids_by_name: dict[str, int], kind: str) -> int:
    """Return the ID of a user or group that is given by name or number. Raises Failure for an unknown name. `kind`, which is
    `user` or `group`, is only for that message. A number need not be in `ids_by_name`."""
    if name.isdigit():
        return int(name)
    if name not in ids_by_name:
        raise Failure(f"there is no {kind} {name!r} on this node")
    return ids_by_name[name]
