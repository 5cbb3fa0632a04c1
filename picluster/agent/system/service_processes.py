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
    """The processes of the services on this machine, or in the system whose first process has the /proc directory
    `first`."""

    def __init__(self, first: Path = Path("/proc/1"), roots: tuple[Path, ...] = ROOTS) -> None:
        self._roots = tuple(_find_system_roots(first, roots))
        self._v2_groups: dict[str, tuple[Path, int] | None] = {}

    def pids(self, service: str) -> frozenset[int]:
        return frozenset(self._iterate_pids(service))

    def is_any_running(self) -> bool:
        """Return whether any service that must not run twice has a process here."""
        parents = (f"{root}/{PARENT}" for root in self._roots)
        return any(next(list_processes(parent), None) is not None for parent in parents)

    def kill(self, service: str) -> None:
        """Kill all processes of the service, and thaw its slice for systemd. Frozen processes end without running again."""
        self._send_kill(service)
        with suppress(OSError):  # it has no freezer
            self.set_frozen(service, frozen=False)

    def set_frozen(self, service: str, *, frozen: bool) -> None:
        """Freeze or thaw the service's slice. No thaw of a group within a frozen slice lets a process run. Raises OSError.

        A true `frozen` freezes it. The error is FileNotFoundError if the service has no cgroup v2.
        """
        for group in self._list_groups(service):
            if (switch := group / "cgroup.freeze").exists():
                switch.write_text(str(int(frozen)), encoding="ascii")
                return
        raise FileNotFoundError(f"{service} has no cgroup v2")

    def is_frozen(self, service: str) -> bool:
        for root in self._roots:
            with suppress(OSError):
                return read_small(f"{root}/{PARENT}/{slice_of(service)}/cgroup.freeze").strip() == b"1"
        return False

    def blocks_systemd(self, service: str) -> bool:
        """Return whether systemd has forked a process for the service that has not executed its command yet."""
        return any(map(_is_spawning, self.pids(service)))

    def _send_kill(self, service: str) -> None:
        """Send SIGKILL to all processes of the service, in one step if the kernel supports that (Linux 5.14)."""
        for group in self._list_groups(service):
            with suppress(OSError):
                (group / "cgroup.kill").write_text("1", encoding="ascii")
                return
        for pid in self.pids(service):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)

    def get_v2_group(self, service: str) -> tuple[Path, int] | None:
        """Return the path of the service's control group of version 2 and its level in the hierarchy, cached; or None."""
        if self._v2_groups.get(service) is None:
            self._v2_groups[service] = self._find_v2_group(service)
        return self._v2_groups[service]

    def _find_v2_group(self, service: str) -> tuple[Path, int] | None:
        """Return the path and the level of the service's control group of version 2; None if no such hierarchy is
        mounted."""
        for root in self._roots:
            for mount in ROOTS:
                if mount in (root, *root.parents) and (mount / "cgroup.controllers").exists():
                    group = root / PARENT / slice_of(service)
                    return group, len(group.relative_to(mount).parts)
        return None

    def _list_groups(self, service: str) -> Iterator[Path]:
        """Yield the existing directories of the service's slice, one for each hierarchy of control groups."""
        for root in self._roots:
            group = root / PARENT / slice_of(service)
            if group.is_dir():
                yield group

    def _iterate_pids(self, service: str) -> Iterator[int]:
        """Yield the ids of the service's processes from each hierarchy of control groups; an id may repeat."""
        for root in self._roots:
            yield from list_processes(f"{root}/{PARENT}/{slice_of(service)}")


def _is_spawning(pid: int) -> bool:
    """Return whether systemd has forked this process, and it has not executed its program yet.

    Until then a child of the first process keeps that one's name (man 5 proc_pid_stat).
    """
    with suppress(OSError, IndexError):
        name, _, fields = read_small(f"/proc/{pid}/stat").partition(b"(")[2].rpartition(b")")
        return fields.split()[1] == b"1" and name == b"systemd"
    return False


def list_processes(group: str) -> Iterator[int]:
    """Yield the process ids in a control group and all groups below it. The group may not exist, or vanish meanwhile."""
    with suppress(OSError):
        yield from map(int, read_small(f"{group}/cgroup.procs").split())
    try:
        if os.stat(group).st_nlink == LINKS_OF_A_LEAF:  # noqa: PTH116  pathlib would cost as much as the listing
            return
        with os.scandir(group) as entries:
            subgroups = [entry.path for entry in entries if entry.is_dir(follow_symlinks=False)]
    except OSError:
        return
    for child in subgroups:
        yield from list_processes(child)


def _find_system_roots(first: Path, roots: tuple[Path, ...]) -> Iterator[Path]:
    """Yield the top directory of this system's control groups in each hierarchy. `first` is the first process's folder in
    /proc, and `roots` are the hierarchies' mount points.

    In a container that sees the machine's hierarchy, that directory is below the mount point.
    """
    try:
        lines = (first / "cgroup").read_text(encoding="ascii").splitlines()
    except OSError:
        lines = []
    prefixes = {""}
    for line in lines:
        _, controllers, group_path = line.split(":", 2)
        if controllers in ("", "name=systemd"):
            prefixes.add(group_path.removesuffix("/init.scope").strip("/"))
    for root in roots:
        for prefix in sorted(prefixes, reverse=True):
            if (root / prefix / "cgroup.procs").exists():
                yield root / prefix
                break
