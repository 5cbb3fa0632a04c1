"""Control groups for virtual Pis: they freeze or kill all processes of a Pi at once, and limit its memory and its disk
(man 7 cgroups; Documentation/admin-guide/cgroup-v2.rst).

A group is created below the group of this process, in the hierarchy of version 2. Where a machine has version 1 as well, it
is also created in four hierarchies of that: `name=systemd`, which a systemd inside needs, and those for memory, disks and
the processor.

Several labs may run at the same time. Each locks its groups (man 2 flock), and the kernel releases the lock when a lab ends
for any reason: so other labs know which groups are abandoned. An empty group need not be abandoned, since systemd creates
some long before a process runs there.
"""

from __future__ import annotations

import fcntl
import os
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.mount_table import OWN_MOUNTS, parse_mounts
from picluster.errors import LabError

JOIN_SCRIPT = """
program=$0
while [ "$1" != -- ]; do echo $$ >"$1" || exit 1; shift; done
shift; exec "$program" "$@"
"""
"""A script for `sh -c` that joins the given groups and then executes the program."""
OWN_GROUPS_FILE = Path("/proc/self/cgroup")
PREFIX = "picluster-lab-"
NO_MEMORY_CONTROLLER = "this system does not delegate the cgroup memory controller"
NO_DISK_CONTROLLER = "this system does not delegate the cgroup io controller"
NO_PROCESSOR_CONTROLLER = "this system does not delegate the cgroup cpu controller"
CPU_QUOTA_FILE = "cpu.cfs_quota_us"
"""The file with the CPU quota in version 1 (Documentation/scheduler/sched-bwc.rst)."""
DISK_LIMIT_FILES = ("blkio.throttle.read_bps_device", "blkio.throttle.write_bps_device")
"""The files with the byte rates in version 1 (Documentation/admin-guide/cgroup-v1/blkio-controller.rst). 0 means no
limit."""
CHANGE_TIMEOUT_S = 5.0
UNMOUNT_TIMEOUT_S = 60.0
"""A Pi with much unwritten data is dead at once, but its last process ends only when the kernel has written that."""
POLL_INTERVAL_S = 0.005


@frozen_dataclass
class DiskSpeed:
    """The bytes and operations that a disk may handle per second. 0 means no limit."""

    read_bytes: int = 0
    written_bytes: int = 0
    reads: int = 0
    writes: int = 0

    def describe_for_io_max(self) -> str:
        """Return the limits in the syntax of a control group's `io.max` file."""
        limits = {"rbps": self.read_bytes, "wbps": self.written_bytes, "riops": self.reads, "wiops": self.writes}
        return " ".join(f"{name}={limit or 'max'}" for name, limit in limits.items())


UNLIMITED = DiskSpeed()


def list_group_pids(group: Path) -> Iterator[int]:
    """Yield the PIDs of all processes in a control group and the groups below it, as this process sees them.

    Groups that disappear meanwhile, such as after a login, are skipped.
    """
    for directory, _, _ in os.walk(group):
        with suppress(OSError):
            yield from map(int, Path(directory, "cgroup.procs").read_text(encoding="ascii").split())


class ControlGroup:
    """One group, in all hierarchies that it needs. The caller has to remove it."""

    def __init__(self, name: str) -> None:
        """Create and lock the group. Raises OSError if this machine does not allow control groups."""
        self._unified, *version1_directories = (directory / f"{PREFIX}{name}" for directory in _find_own_group_directories())
        self._directories = (self._unified, *version1_directories)
        with _lock_directory(self._unified.parent):
            for directory in self._directories:
                directory.mkdir()
            self._lock = os.open(self._unified, os.O_RDONLY)
            fcntl.flock(self._lock, fcntl.LOCK_EX)

    @property
    def path(self) -> Path:
        """The group's directory in the hierarchy of version 2."""
        return self._unified

    def find_directory_with(self, file: str) -> Path | None:
        """Return the group's directory in the hierarchy that has the given controller file, or None if none has it."""
        return next((directory for directory in self._directories if (directory / file).exists()), None)

    def wrap_command(self, program: str, *arguments: str, counts_operations: bool = False) -> list[str]:
        """Return a command line that joins this group and then runs the program.

        With version 1, the limits for a disk's operations apply only with `counts_operations`.
        """
        skipped_directories = (
            self.find_directory_with(CPU_QUOTA_FILE),
            None if counts_operations else self.find_directory_with(DISK_LIMIT_FILES[0]),
        )
        procs_files = (
            str(directory / "cgroup.procs") for directory in self._directories if directory not in skipped_directories
        )
        return ["sh", "-c", JOIN_SCRIPT, program, *procs_files, "--", *arguments]

    def freeze(self, *, wait: bool = True) -> None:
        """Suspend all processes of the group. One that is in a system call stops at its end; `wait` waits for that."""
        (self._unified / "cgroup.freeze").write_text("1", encoding="ascii")
        if wait:
            _wait_until(lambda: "frozen 1" in (self._unified / "cgroup.events").read_text(encoding="ascii"))

    def thaw(self) -> None:
        (self._unified / "cgroup.freeze").write_text("0", encoding="ascii")

    def kill(self) -> None:
        """Send SIGKILL to all processes at once, frozen ones included. Later processes of the group are not frozen."""
        with suppress(FileNotFoundError):
            (self._unified / "cgroup.kill").write_text("1", encoding="ascii")
            self.thaw()

    def remove_subgroups(self) -> None:
        """Remove the groups below this one, waiting until no process runs in them any more.

        If a group was killed once, processes that it starts directly in another group are killed as well (seen with Linux
        6.18; CLONE_INTO_CGROUP, man 2 clone). systemd 256 and later start services in this way, and would lose all of them
        in the groups of an earlier boot that was killed.
        """
        for directory in filter(Path.exists, self._directories):
            for group in filter(Path.is_dir, list(directory.iterdir())):
                _wait_until(partial(_try_remove_group, group), UNMOUNT_TIMEOUT_S)

    @property
    def memory_limit_file(self) -> Path | None:
        """The file with the group's memory limit, or None if this machine does not delegate its memory controller."""
        files = (directory / name for directory in self._directories for name in ("memory.max", "memory.limit_in_bytes"))
        return next(filter(Path.exists, files), None)

    def limit_memory(self, size_bytes: int) -> None:
        """Limit the memory of the group's processes, including what they use already, and keep them from swapping.

        Raises LabError if this machine cannot limit memory.
        """
        if self.memory_limit_file is None:
            raise LabError(f"memory cannot be limited: {NO_MEMORY_CONTROLLER}")
        self.memory_limit_file.write_text(str(size_bytes), encoding="ascii")
        for name in ("memory.swap.max", "memory.swappiness"):  # this machine's swap would add to it
            if directory := self.find_directory_with(name):
                (directory / name).write_text("0", encoding="ascii")

    @property
    def can_limit_disks(self) -> bool:
        return any(
            (directory / name).exists() for directory in self._directories for name in ("io.max", DISK_LIMIT_FILES[0])
        )

    def limit_disk(self, device: str, speed: DiskSpeed) -> None:
        """Limit reading and writing on a block device (`major:minor`) that only this group uses. Raises LabError where that
        is not possible.

        Version 1 counts the kernel's write-back for the topmost group. So there the limit of bytes is set in all groups
        above, and this one records it for whoever removes it.
        """
        if not self.can_limit_disks:
            raise LabError(f"a card cannot be slowed down: {NO_DISK_CONTROLLER}")
        if directory := self.find_directory_with("io.max"):
            (directory / "io.max").write_text(f"{device} {speed.describe_for_io_max()}", encoding="ascii")
        if directory := self.find_directory_with(DISK_LIMIT_FILES[0]):
            _limit_disk_with_parents(directory, device, speed)
            for name, limit in (("read", speed.reads), ("write", speed.writes)):
                (directory / f"blkio.throttle.{name}_iops_device").write_text(f"{device} {limit}", encoding="ascii")

    def remove(self) -> None:
        """Wait until no process runs in the group, and remove it."""
        for directory in self._directories:
            _wait_until(partial(_try_remove_group, directory))
        os.close(self._lock)


def find_control_group_obstacle(*, memory: bool = False, disks: bool = False, processor: bool = False) -> str:
    """Return why this machine cannot create control groups with the requested limits, or an empty string if it can.
    `memory`, `disks` and `processor` each require that this resource can be limited; with none of them, any group will
    do.

    The check creates and removes a trial group. The reason is worded as the end of a sentence.
    """
    try:
        group = ControlGroup(f"trial-{os.getpid()}")
        limits_memory = group.memory_limit_file is not None
        limits_disks = group.can_limit_disks
        limits_processor = group.find_directory_with(CPU_QUOTA_FILE) or group.find_directory_with("cpu.max")
        group.remove()
    except OSError as error:
        return f"this system does not allow control groups ({error})"
    if processor and not limits_processor:
        return NO_PROCESSOR_CONTROLLER
    if disks and not limits_disks:
        return NO_DISK_CONTROLLER
    return NO_MEMORY_CONTROLLER if memory and not limits_memory else ""


def remove_abandoned_groups() -> None:
    """Remove the groups of labs that were killed."""
    with suppress(OSError):
        unified, *version1_directories = _find_own_group_directories()
        with _lock_directory(unified):
            for name in {
                group.name for directory in (unified, *version1_directories) for group in directory.glob(f"{PREFIX}*")
            }:
                with suppress(BlockingIOError, FileNotFoundError), _lock_abandoned_group(unified / name):
                    for directory in (unified, *version1_directories):
                        _try_remove_group(directory / name)


@contextmanager
def _lock_directory(directory: Path, flags: int = 0) -> Iterator[None]:
    """Hold an exclusive lock on the directory within the context. Wait for the lock unless `flags` is LOCK_NB."""
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | flags)
        yield
    finally:
        os.close(descriptor)


def _lock_abandoned_group(group: Path) -> AbstractContextManager[None]:
    """Return a context that holds the lock of an abandoned group. Entering it raises BlockingIOError if a lab still uses the
    group."""
    return _lock_directory(group, fcntl.LOCK_NB) if group.exists() else nullcontext()


def _find_own_group_directories() -> list[Path]:
    """Return the directories of this process's control groups, version 2 first. Raises OSError if there is no version 2."""
    own_groups = dict(_read_own_groups())
    directories: dict[str, Path] = {}
    for mount in parse_mounts(Path(OWN_MOUNTS).read_text(encoding="utf-8")):
        controllers = {"cgroup2": [""], "cgroup": mount.options}.get(mount.kind, [])
        for name in {"", "name=systemd", "memory", "blkio", "cpu"}.intersection(controllers):
            if name in own_groups:
                directories.setdefault(name, Path(mount.point) / own_groups[name])
    if "" not in directories:
        raise OSError(0, "there is no cgroup v2 hierarchy")
    return [directories.pop(""), *directories.values()]


def _read_own_groups() -> list[tuple[str, str]]:
    """Return pairs of a controller's name (empty for version 2) and the path of this process's group in its hierarchy."""
    groups = []
    for line in OWN_GROUPS_FILE.read_text(encoding="utf-8").splitlines():
        _, controllers, path = line.split(":", 2)
        groups += [(controller, path.lstrip("/")) for controller in controllers.split(",")]
    return groups


def _limit_disk_with_parents(group: Path, device: str, speed: DiskSpeed) -> None:
    """Set a disk's byte rates of version 1 in the group and all groups above it. The group gets them first and loses them
    last. `device` is the disk's number, as `MAJOR:MINOR`."""
    directories = [directory for directory in (group, *group.parents) if (directory / DISK_LIMIT_FILES[0]).exists()]
    rates = dict(zip(DISK_LIMIT_FILES, (speed.read_bytes, speed.written_bytes), strict=True))
    files = [directory / name for directory in directories for name in DISK_LIMIT_FILES]
    for file in files if speed.read_bytes else reversed(files):
        file.write_text(f"{device} {rates[file.name]}", encoding="ascii")


def _try_remove_group(group: Path) -> bool:
    """Remove the group with its limits and all groups below it. Return False if a process still runs there."""
    try:
        if (group / DISK_LIMIT_FILES[0]).exists():
            for line in (group / DISK_LIMIT_FILES[0]).read_text(encoding="ascii").splitlines():
                _limit_disk_with_parents(group, line.split()[0], UNLIMITED)
        for directory, _, _ in os.walk(group, topdown=False):
            Path(directory).rmdir()
    except OSError:
        return not group.exists()
    return True


def _wait_until(condition: Callable[[], bool], timeout_s: float = CHANGE_TIMEOUT_S) -> None:
    deadline = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() > deadline:
            raise LabError(
                f"a control group did not change within {timeout_s:g} s: a process is stuck in the kernel; see ps"
            )
        time.sleep(POLL_INTERVAL_S)
