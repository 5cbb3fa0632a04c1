"""Starts the executor with its adapters: the only module in `picluster.services.daemon` that chooses adapters."""

from __future__ import annotations

import os
import sys
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from picluster.agent.system.executor_socket import EXECUTOR_SOCKET, ExecutorEnd, is_agent_or_root
from picluster.agent.system.lease_record import read_leases
from picluster.agent.system.service_processes import ServiceProcesses
from picluster.core.model.service_notes import (
    NOTE_BYTES,
    note_path,
    ports_stamp_path,
    restore_marker_path,
    silent_share_name,
)
from picluster.core.model.services import LEASES_DIR
from picluster.core.portable.line_writer import LineWriter
from picluster.core.signal_orders import Order
from picluster.core.system import board_reset
from picluster.core.system.clock import BootClock, read_wall_s
from picluster.core.system.daemon import Daemon, Job
from picluster.core.system.realtime import enable_realtime
from picluster.services.daemon.allowed_requests import AllowedRequests
from picluster.services.daemon.daemon import Executor
from picluster.services.daemon.start_permits import Permits
from picluster.services.daemon.world import ExecutorDependencies
from picluster.services.rules.queues import StartQueue
from picluster.services.system.card_reader import CardReader
from picluster.services.system.memory_watch import read_free_memory_mb, watch_memory
from picluster.services.system.reported_version import UNKNOWN_VERSION, read_reported_version
from picluster.services.system.shares import Shares, list_shares_in_check
from picluster.services.system.systemd_bus import Systemd
from picluster.services.system.used_devices import UsedDevices
from picluster.volumes.system.drbd_kernel import release_suspended_writes
from picluster.volumes.system.replicator_socket import read_note, read_notes_stamp

CONFIGURATION = Path("/etc/picluster/agent.toml")
"""The configuration file that the agent's unit names."""
UNITS = EXECUTOR_SOCKET.with_name("units")
LEAST_FREE_BYTES = 1_000_000
LONGEST_PAUSE_S = 0.25
"""The longest pause between two turns. Each pause uses up a part of the watchdog's second."""
JOURNAL_FLUSH_S = 0.02


def run_executor() -> None:
    """Set up the executor daemon, and run it until a signal asks it to stop. Raises OSError if it cannot start."""
    with ExitStack() as cleanup:
        systemd = Systemd()
        daemon = Daemon()
        clock = BootClock()
        cleanup.callback(systemd.close)
        agent = ExecutorEnd(EXECUTOR_SOCKET, is_agent_or_root, daemon.supervisor.kept)
        cleanup.callback(agent.close)
        daemon.supervisor.store_descriptor(agent.fileno())
        priority_warnings = list(enable_realtime())  # before the threads, which inherit the priority
        journal = LineWriter()
        cleanup.callback(journal.close)
        card = CardReader()
        cleanup.callback(card.close)
        log = journal.write
        for warning in priority_warnings:
            log(warning)
        permits = Permits(Path(LEASES_DIR))
        running = [(task.name, task.unit) for task, _ in permits.read()]
        processes = ServiceProcesses()
        memory_kills_ns: dict[str, int] = {}
        world = ExecutorDependencies(
            now_ns=clock.now_ns,
            agent=AllowedRequests(agent, UNITS, read_inventory_units, clock.now_ns, log, running),
            systemd=systemd,
            processes=processes,
            freezer=processes,
            leases=read_leases,
            permits=permits,
            exists=partial(exists, card),
            memory_mb=os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") >> 20,
            reset=partial(reset_board, journal),
            emit=log,
            volume_note=read_note,
            notes_stamp=read_notes_stamp,
            own_note=read_service_note,
            used_devices=partial(card.ask, UsedDevices(ServiceProcesses().pids).list_devices, unknown=tuple[str, ...]()),
            detail=systemd.detail,
            end_wait=partial(release_suspended_writes, log=log),
            has_left_ports=partial(card.ask, has_left_ports, unknown=False),
            awaits_recovery=partial(card.ask, awaits_recovery, unknown=False),
            is_card_full=partial(card.ask, is_full, "/var/lib", unknown=False),
            is_run_full=partial(is_full, "/run"),
            version=partial(card.ask, read_reported_version, unknown=UNKNOWN_VERSION),
            file_system=partial(card.ask, Shares().file_system, unknown="unknown"),
            shares_in_check=partial(
                card.ask, partial(list_shares_in_check, ServiceProcesses().pids), unknown=tuple[str, ...]()
            ),
            is_share_silent=is_share_silent,
            queue=partial(StartQueue, os.cpu_count() or 1, read_free_memory_mb),
            memory_kills_ns=memory_kills_ns,
            wall_s=read_wall_s,
            note_time_s=read_note_time_s,
        )
        executor = Executor(world)
        executor.catch_up()
        Job(partial(watch_memory, UNITS, log, clock.now_ns, memory_kills_ns))()

        while True:
            daemon.watch(agent)
            daemon.watch(systemd)
            if daemon.run(partial(_run_turn, executor, card, daemon, clock)) is Order.STOP:
                executor.close()
                return


def _run_turn(executor: Executor, card: CardReader, daemon: Daemon, clock: BootClock) -> float:
    """Run one turn of the executor, feed the watchdog, and return the seconds until the next turn."""
    card.begin_turn()
    executor.turn()
    daemon.supervisor.notify_alive(clock.now_ns())
    return min(executor.pause_s, LONGEST_PAUSE_S)


def read_inventory_units() -> list[tuple[str, str]]:
    """Read the node's inventory, and return each service's name paired with its unit and with each of its shares.

    This runs in a child process, and gives up its real-time priority. Raises PiclusterError or OSError.
    """
    if sys.platform == "linux":
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    from picluster.agent.configuration import read_node_settings  # noqa: PLC0415  the executor itself stays small

    services = read_node_settings(CONFIGURATION).inventory.services
    return [
        (service.name, unit_or_share)
        for service in services
        for unit_or_share in (service.unit, *(service.container.shares if service.container else ()))
    ]


def exists(card: CardReader, path: str) -> bool:
    """Tell whether a file or device exists, without waiting for a slow card.

    A file counts as present until the card has said otherwise. Devices are listed in memory.
    """
    path_exists = os.path.exists
    return path_exists(path) if path.startswith("/dev/") else card.ask(path_exists, path, unknown=True)


def has_left_ports(service: str) -> bool:
    """Tell whether a stamp says that the service leaves its ports on this node to another program."""
    try:
        return Path(ports_stamp_path(service)).stat().st_size > 0
    except OSError:
        return False


def awaits_recovery(service: str) -> bool:
    return os.access(restore_marker_path(service), os.F_OK)


def is_share_silent(share: str) -> bool:
    return os.access(f"/run/picluster/{silent_share_name(share)}", os.F_OK, follow_symlinks=False)


def read_service_note(service: str) -> str:
    """Return the note that the service has written about itself, or an empty string if there is none."""
    try:
        with open(note_path(service), "rb") as file:  # noqa: PTH123  pathlib would cost more than the look
            return file.read(NOTE_BYTES).decode(errors="ignore")
    except OSError:
        return ""


def read_note_time_s(name: str) -> float | None:
    try:
        return Path(note_path(name)).stat().st_mtime
    except OSError:
        return None


def is_full(path: str) -> bool:
    """Tell whether the file system of the path has less than 1 MB, or no inode, left."""
    space = os.statvfs(path)
    return space.f_bavail * space.f_frsize < LEAST_FREE_BYTES or (space.f_files > 0 and space.f_ffree == 0)


def reset_board(journal: LineWriter, _reason: str) -> None:
    """Flush the journal briefly, and reset this board at once. A failure is logged."""
    journal.flush(JOURNAL_FLUSH_S)
    try:
        board_reset.reset()
    except OSError as error:
        journal.write(f"this board cannot be reset: {error}")
