"""Reads dpkg's records and the holder of its lock, with one `dpkg-query` and without apt, which would take a second.

The kernel names the process that holds a lock (F_GETLK, man 2 fcntl). A lock file alone means nothing.
"""

from __future__ import annotations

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
COMPLETE_STATES = {"installed", "config-files", "not-installed"}
QUERY_FORMAT = r"${db:Status-Status}\t${Package}\t${Version}\t${Architecture}\n"
FLOCK = "hhqqi4x"
"""struct flock (64-bit offsets): type, whence, start, length, pid."""


class DpkgRecords:
    """dpkg's records at the time of this object's creation."""

    def __init__(self, node: Node, *, may_fail: bool = False) -> None:
        """Read the state of all packages with one call of `dpkg-query`. Raises CommandFailed.

        With `may_fail`, there are no records then, so that a damaged or unsupported system can still be examined.
        """
        command = ("dpkg-query", "--show", f"--showformat={QUERY_FORMAT}")
        lines = (node.commands.ask(*command) or "").splitlines() if may_fail else node.commands.run(*command)
        self._records = [line.split("\t") for line in lines if line.count("\t") == 3]
        self._journal = node.locate(JOURNAL)

    @property
    def installed(self) -> dict[str, str]:
        """The version of each installed package, by its name."""
        return {name: version for status, name, version, _ in self._records if status == "installed"}

    @property
    def present_names(self) -> set[str]:
        """Names of packages with files on the node, even if only configuration files."""
        return {name for status, name, _, _ in self._records if status != "not-installed"}

    @property
    def architecture(self) -> str:
        """The system's architecture, which is that of dpkg."""
        return next((architecture for _, name, _, architecture in self._records if name == "dpkg"), "")

    @property
    def is_broken(self) -> bool:
        """Whether dpkg was interrupted: a package is half installed, or dpkg's journal has entries."""
        return any(status not in COMPLETE_STATES for status, *_ in self._records) or self._has_journal_entries()

    def _has_journal_entries(self) -> bool:
        """Return whether dpkg's journal has entries, as it does while dpkg works and after an interruption."""
        try:
            return any(path.name.isdigit() for path in self._journal.iterdir())
        except OSError:
            return False


def list_packages_to_reinstall(node: Node) -> list[str]:
    """Return the packages whose unpacking was interrupted, as `name:architecture`. dpkg refuses to configure them.
    Raises CommandFailed."""
    lines = node.commands.run("dpkg-query", "--show", r"--showformat=${db:Status-Eflag} ${Package}:${Architecture}\n")
    return [line.split()[1] for line in lines if line.startswith("reinstreq ")]


def describe_dpkg_lock_holder(node: Node) -> str:
    """Return the program that holds a lock of dpkg or apt, such as `unattended-upgr (process 812)`, or an empty string if
    none does."""
    for path in LOCKS:
        pid = _find_lock_holder(node, path)
        if pid is not None:
            name = node.read_if_possible(f"/proc/{pid}/comm") if pid > 0 else ""
            return f"{name or 'a program'} (process {pid})" if pid > 0 else "a program outside this container"
    return ""


def _find_lock_holder(node: Node, path: str) -> int | None:
    """Return the ID of the process that has locked this file, or None if none has. It is 0 or less if the kernel hides the
    process."""
    import fcntl  # noqa: PLC0415  Windows lacks it

    question = struct.pack(FLOCK, fcntl.F_WRLCK, 0, 0, 0, 0)
    try:
        with node.locate(path).open("rb") as file:
            answer = struct.unpack(FLOCK, fcntl.fcntl(file, fcntl.F_GETLK, question))
    except OSError:
        return None
    return None if answer[0] == fcntl.F_UNLCK else answer[4]
