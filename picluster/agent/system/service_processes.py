"""Lists, freezes and kills the processes of a service, by its control group.

A unit runs in its own slice (`picluster.core.model.services.slice_of`), so all of its processes are below one directory of
the kernel (Documentation/admin-guide/cgroup-v2.rst). This works even if systemd or a disk hangs.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.model.services import slice_of
from picluster.core.system.small_files import read_small

ROOTS = (Path("/sys/fs/cgroup"), Path("/sys/fs/cgroup/unified"), Path("/sys/fs/cgroup/systemd"))
"""Where systemd has its groups: with version 2 alone, or with both versions."""
PARENT = "picluster.slice"
LINKS_OF_A_LEAF = 2
"""A group has one more link for each group in it (fs/kernfs/inode.c)."""


class ServiceProcesses:
    """For this machine, or for the system whose first process has this directory below /proc."""

    def __init__(self, first: Path = Path("/proc/1"), roots: tuple[Path, ...] = ROOTS) -> None:
        self._roots = tuple(_system_roots(first, roots))
        self._second: dict[str, tuple[Path, int] | None] = {}

    def pids(self, service: str) -> frozenset[int]:
        return frozenset(self._pids(service))

    def any(self) -> bool:
        """Whether any service that must not run twice runs here."""
        parents = (f"{root}/{PARENT}" for root in self._roots)
        return any(next(list_processes(parent), None) is not None for parent in parents)

    def kill(self, service: str) -> None:
        """Kill all processes. Frozen ones end without running again, so the slice can then be thawed for systemd."""
        self._send_kill(service)
        with suppress(OSError):  # it has no freezer
            self.set_frozen(service, frozen=False)

    def set_frozen(self, service: str, *, frozen: bool) -> None:
        """Freeze or thaw its slice. No thaw of a group within that lets a process run. Raises OSError."""
        for group in self._groups(service):
            if (switch := group / "cgroup.freeze").exists():
                switch.write_text(str(int(frozen)), encoding="ascii")
                return
        raise FileNotFoundError(f"{service} has no control group of version 2")

    def is_frozen(self, service: str) -> bool:
        for root in self._roots:
            with suppress(OSError):
                return read_small(f"{root}/{PARENT}/{slice_of(service)}/cgroup.freeze").strip() == b"1"
        return False

    def blocks_systemd(self, service: str) -> bool:
        """Whether systemd has made a process in it that has not reached its command yet."""
        return any(map(_is_spawning, self.pids(service)))

    def _send_kill(self, service: str) -> None:
        """In one step if the kernel supports it (Linux 5.14)."""
        for group in self._groups(service):
            with suppress(OSError):
                (group / "cgroup.kill").write_text("1", encoding="ascii")
                return
        for pid in self.pids(service):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def second(self, service: str) -> tuple[Path, int] | None:
        """Its control group of version 2, and the group's level in the hierarchy; None without one."""
        if self._second.get(service) is None:
            self._second[service] = self._find_second(service)
        return self._second[service]

    def _find_second(self, service: str) -> tuple[Path, int] | None:
        for root in self._roots:
            for mount in ROOTS:
                if mount in (root, *root.parents) and (mount / "cgroup.controllers").exists():
                    group = root / PARENT / slice_of(service)
                    return group, len(group.relative_to(mount).parts)
        return None

    def _groups(self, service: str) -> Iterator[Path]:
        for root in self._roots:
            group = root / PARENT / slice_of(service)
            if group.is_dir():
                yield group

    def _pids(self, service: str) -> Iterator[int]:
        for root in self._roots:
            yield from list_processes(f"{root}/{PARENT}/{slice_of(service)}")


def _is_spawning(pid: int) -> bool:
    """A child of the first process keeps that one's name until it executes a program (man 5 proc_pid_stat)."""
    with suppress(OSError, IndexError):
        name, _, fields = read_small(f"/proc/{pid}/stat").partition(b"(")[2].rpartition(b")")
        return fields.split()[1] == b"1" and name == b"systemd"
    return False


def list_processes(group: str) -> Iterator[int]:
    """The group may not exist, or be removed meanwhile."""
    with suppress(OSError):
        yield from map(int, read_small(f"{group}/cgroup.procs").split())
    try:
        if os.stat(group).st_nlink == LINKS_OF_A_LEAF:  # noqa: PTH116  pathlib would cost as much as the listing
            return
        with os.scandir(group) as entries:
            below = [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
    except OSError:
        return
    for child in below:
        yield from list_processes(child)


def _system_roots(first: Path, roots: tuple[Path, ...]) -> Iterator[Path]:
    """The top directories of this system's groups: in a container that sees the machine's hierarchy, they are below the
    top."""
    try:
        lines = (first / "cgroup").read_text(encoding="ascii").splitlines()
    except OSError:
        lines = []
    above = {""}
    for line in lines:
        _, controllers, place = line.split(":", 2)
        if controllers in ("", "name=systemd"):
            above.add(place.removesuffix("/init.scope").strip("/"))
    for root in roots:
        for prefix in sorted(above, reverse=True):
            if (root / prefix / "cgroup.procs").exists():
                yield root / prefix
                break
