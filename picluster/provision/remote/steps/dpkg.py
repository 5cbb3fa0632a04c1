"""Reads dpkg's records and the holder of its lock, with one `dpkg-query` and without apt, which would take a second.

The kernel names the process that holds a lock (F_GETLK, man 2 fcntl). A lock file alone means nothing.
"""

from __future__ import annotations

import fcntl
import struct

from picluster.provision.remote.node import Node

LOCKS = (
    "/var/lib/dpkg/lock-frontend",
    "/var/lib/dpkg/lock",
    "/var/lib/apt/lists/lock",
    "/var/cache/apt/archives/lock",
)
JOURNAL = "/var/lib/dpkg/updates"
"""Contains files with numeric names while dpkg works, and after an interruption."""
WHOLE = {"installed", "config-files", "not-installed"}
FORM = "${db:Status-Status}\t${Package}\t${Version}\t${Architecture}\n"
FLOCK = "hhqqi4x"
"""struct flock (64-bit offsets): type, whence, start, length, pid."""


class Packages:
    """dpkg's records at the time of this object's creation."""

    def __init__(self, node: Node) -> None:
        lines = (node.commands.ask("dpkg-query", "--show", f"--showformat={FORM}") or "").splitlines()
        self._records = [line.split("\t") for line in lines if line.count("\t") == 3]
        self._journal = node.at(JOURNAL)

    @property
    def installed(self) -> dict[str, str]:
        """Versions by name."""
        return {name: version for status, name, version, _ in self._records if status == "installed"}

    @property
    def known(self) -> set[str]:
        """Names of packages with files on the node, even if only configuration files."""
        return {name for status, name, _, _ in self._records if status != "not-installed"}

    @property
    def architecture(self) -> str:
        """The system's architecture, which is that of dpkg."""
        return next((architecture for _, name, _, architecture in self._records if name == "dpkg"), "")

    @property
    def broken(self) -> bool:
        """Whether dpkg was interrupted."""
        return any(status not in WHOLE for status, *_ in self._records) or self._interrupted()

    def _interrupted(self) -> bool:
        try:
            return any(path.name.isdigit() for path in self._journal.iterdir())
        except OSError:
            return False


def holder_of_lock(node: Node) -> str:
    """The holder of one of the locks, `unattended-upgr (process 812)`; empty if there is none."""
    for path in LOCKS:
        holder = _holder(node, path)
        if holder is not None:
            name = node.text(f"/proc/{holder}/comm") if holder > 0 else ""
            return f"{name or 'a program'} (process {holder})" if holder > 0 else "a program outside this container"
    return ""


def _holder(node: Node, path: str) -> int | None:
    """The process that holds it; 0 or less if the kernel hides it."""
    question = struct.pack(FLOCK, fcntl.F_WRLCK, 0, 0, 0, 0)
    try:
        with node.at(path).open("rb") as file:
            answer = struct.unpack(FLOCK, fcntl.fcntl(file, fcntl.F_GETLK, question))
    except OSError:
        return None
    return None if answer[0] == fcntl.F_UNLCK else answer[4]
