"""A node has room for one rehearsal, which ends as soon as its services need the node. Nothing of it stays."""

from __future__ import annotations

import fcntl
import shutil
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path

from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import health_file
from picluster.core.model.service_notes import note_path
from picluster.core.model.services import LEASES_DIR
from picluster.core.system.programs import run
from picluster.errors import BackupError, CopyTooLargeError, GaveWayError
from picluster.services.rehearsals.copy_units import ALLOWED, NAME, SLICE
from picluster.services.rehearsals.records import UNIT

UNITS = Path("/run/systemd/system")
LOCK = Path("/run/picluster-second-copy.lock")
SCRATCH = Path("/run", NAME)
PINS = Path("/run/picluster-mounts")
RESERVE_BYTES = 100 * MEGABYTE
"""The memory that stays free for the running services. A rehearsal that the owner waits for may use it, since a small Pi
could otherwise never make one."""
POLL_S = 0.1
SETTLING_S = 20.0
"""How long Podman and systemd are left to a takeover, before the killed copies are removed."""
_run = partial(run, most_s=120.0, kind=BackupError)


class RehearsalSlot:
    """The right to run a rehearsal on this node. It kills the copies when real services need the node or its memory."""

    def __init__(self, reserve_bytes: int) -> None:
        self.reserve_bytes = reserve_bytes
        self._leased_at_start = _list_leased_services()
        self._ended = threading.Event()
        self._error: BackupError | None = None

    def raise_if_aborted(self) -> None:
        """Raise the error for which the copies were killed, if they were."""
        if self._error:
            raise self._error

    def give_way(self, reason: str) -> None:
        """Kill the copies because something more important needs the node, and remember the reason as a GaveWayError."""
        self.abort(GaveWayError(f"it was cancelled because {reason}"))

    def abort(self, error: BackupError) -> None:
        """Kill the services that the rehearsal has started, and remember the error for `raise_if_aborted`, unless an earlier
        one is known."""
        self._error = self._error or error
        _kill_copies()

    @contextmanager
    def allow_copies(self) -> Iterator[None]:
        """Let one set of copies run within the block, and remove all traces of copies before and after it.

        If the rehearsal was aborted, that error is raised in place of any result.
        """
        _remove_copies()
        Path(ALLOWED).touch()
        try:
            self.raise_if_aborted()
            yield
        finally:
            _kill_copies()
            time.sleep(SETTLING_S if isinstance(self._error, GaveWayError) else 0)
            _remove_copies()
            self.raise_if_aborted()

    @contextmanager
    def watch_node(self) -> Iterator[None]:
        """Run a thread during the block that aborts the rehearsal when a service comes to this node or memory runs low."""
        watcher = threading.Thread(target=self._watch, daemon=True)
        watcher.start()
        try:
            yield
        finally:
            self._ended.set()
            watcher.join()

    def _watch(self) -> None:
        """Poll until the rehearsal ends, and abort it if a service comes to this node or free memory falls below the
        reserve."""
        while not self._ended.wait(POLL_S) and not self._error:
            if arrived_services := _list_leased_services() - self._leased_at_start:
                self.give_way(f"{min(arrived_services)} has moved to this node")
            elif read_free_memory() < self.reserve_bytes:
                self.abort(CopyTooLargeError("the running services need the memory"))


@contextmanager
def reserve_rehearsal_slot(*, is_awaited: bool = True) -> Iterator[RehearsalSlot]:
    """Hold the node's lock for rehearsals during the block, and yield the slot in which copies can run.

    A rehearsal that somebody waits for (`is_awaited`) stops a running rehearsal of a takeover, and raises BackupError if it
    still gets no lock. Any other waits for the lock.
    """
    with LOCK.open("w") as lock:
        for is_last in (False, False, True):
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | (fcntl.LOCK_NB if is_awaited else 0))
                break
            except BlockingIOError as error:
                if is_last:
                    raise BackupError("another rehearsal is under way") from error
                with suppress(BackupError):  # this node has no such unit
                    _run("systemctl", "stop", UNIT)
        with (slot := RehearsalSlot(0 if is_awaited else RESERVE_BYTES)).watch_node():
            yield slot


def read_free_memory() -> int:
    """Return the bytes of memory that programs can still get (man 5 proc, MemAvailable)."""
    lines = Path("/proc/meminfo").read_text(encoding="ascii").splitlines()
    return next(int(line.split()[1]) * 1_024 for line in lines if line.startswith("MemAvailable:"))


def has_hit_memory_limit() -> bool:
    """Return whether the copies have run out of the memory that they were given (admin-guide/cgroup-v2.rst)."""
    group = _run("systemctl", "show", "--value", "--property=ControlGroup", SLICE).strip()
    with suppress(OSError):
        return "\noom 0\n" not in Path(f"/sys/fs/cgroup{group}/memory.events.local").read_text(encoding="ascii")
    return False


def _list_leased_services() -> set[str]:
    """Return the names of the services that have a valid lease on this node, and so may be started here."""
    now_centiseconds = time.clock_gettime(time.CLOCK_BOOTTIME) * 100
    services = set()
    for file in Path(LEASES_DIR).glob("*"):
        with suppress(OSError, ValueError, IndexError):
            if "." not in file.name and int(file.read_text(encoding="ascii").split()[0]) > now_centiseconds:
                services.add(file.name)
    return services


def _kill_copies() -> None:
    """Kill all processes of the rehearsal's copies, and forbid their units to start again."""
    Path(ALLOWED).unlink(missing_ok=True)
    with suppress(BackupError):  # it has no processes
        _run("systemctl", "kill", "--signal=KILL", SLICE)


def _remove_copies() -> None:
    """Stop the copies and remove their units, containers, notes and mounts, also those of an interrupted rehearsal.

    systemd reads new units when they are used, and forgets those that have ended. So it is not made to reload all others: it
    could start nothing meanwhile.
    """
    if files := [*UNITS.glob(f"{NAME}*.service"), *UNITS.glob(SLICE)]:
        _kill_copies()
        for verb in ("stop", "reset-failed"):
            with suppress(BackupError):
                _run("systemctl", verb, *(file.name for file in files))
    for file in files:
        health = health_file(file.stem)
        for path in (file, Path(health), Path(f"{health}.pause"), Path(f"/run/picluster-container.{file.stem}")):
            path.unlink(missing_ok=True)
    for notes in Path(note_path(NAME)).parents[1].glob(f"{NAME}*"):
        shutil.rmtree(notes)
    _remove_containers()
    for place in (*PINS.glob(f"{NAME}*/*"), SCRATCH):
        with suppress(BackupError):  # it is no mount point
            _run("mount", "--make-rprivate", str(place))
            _run("umount", "--lazy", str(place))
    with suppress(FileNotFoundError):
        SCRATCH.rmdir()


def _remove_containers() -> None:
    """Remove all containers of rehearsals from Podman.

    This takes two attempts: Podman's first attempt to remove a killed container fails, and corrects its state.
    """
    list_command = ("podman", "ps", "--all", "--quiet", f"--filter=name=^{NAME}")
    for _ in range(2 if shutil.which("podman") else 0):
        with suppress(BackupError):
            if not (container_ids := _run(*list_command).split()):
                return
            _run("podman", "rm", "--force", "--ignore", "--volumes", "--time=0", *container_ids)
