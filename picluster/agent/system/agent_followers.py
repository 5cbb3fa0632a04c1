"""Lets the companion and the notifier follow the agent's events, and changes of its files (man 7 inotify)."""

from __future__ import annotations

import ctypes
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import QUIET_S
from picluster.agent.configuration import NodeSettings, compute_files_digest, read_node_settings
from picluster.agent.system.control import ask, follow
from picluster.core.portable.clock import reload_time_zone
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon

IN_CLOSE_WRITE = 0x8
IN_MOVED_TO = 0x80
IN_CREATE = 0x100
SETTLE_S = 2.0
"""How long to wait for more changes, since files that belong together are written one after the other."""
FALLBACK_S = 10.0


@contextmanager
def watch_file_changes(daemon: Daemon, files: Iterable[Path], step: Callable[[], object]) -> Iterator[None]:
    """Have the daemon call `step` at once, and after each change in the directories of these files, within the block.

    Directories are watched, since a file is replaced and not rewritten. If the kernel has no watch left, `step` is called at
    intervals.
    """
    libc = ctypes.CDLL(None)
    descriptor = libc.inotify_init1(os.O_CLOEXEC)
    if descriptor < 0:
        daemon.call_every(FALLBACK_S, step)
        yield
        return
    with os.fdopen(descriptor, "rb", buffering=0) as changes:

        def postpone_step() -> None:
            """Discard the inotify events, and schedule the step for when the changes have paused."""
            changes.read(1 << 16)
            daemon.call_later(SETTLE_S, step)

        for directory in {path.parent for file in files for path in (file, file.resolve())}:
            if libc.inotify_add_watch(descriptor, bytes(directory), IN_CLOSE_WRITE | IN_MOVED_TO | IN_CREATE) < 0:
                daemon.call_every(FALLBACK_S, step)
        daemon.watch(changes, postpone_step)
        daemon.call_later(0.0, step)  # they may have changed since they were read
        yield


def make_agent_client(settings: NodeSettings) -> AgentClient:
    """Return a caching client for the control socket of this node's agent."""
    return AgentClient(partial(ask, settings.run_dir), partial(follow, settings.run_dir, timeout_s=QUIET_S))


def read_settings_with_digest(path: Path) -> tuple[NodeSettings, str]:
    """Return this node's settings from the configuration and the inventory, and the digest of exactly that content.

    The files are read again after the digest: a change between the two reads that is reverted later would otherwise stay in
    use, and no comparison of digests would show it.
    """
    reload_time_zone()
    while True:
        settings = read_node_settings(path)
        digest = compute_files_digest(path, settings.inventory_file)
        if read_node_settings(path) == settings:
            return settings, digest


def reload_on_change(daemon: Daemon, path: Path, settings: NodeSettings, digest: str) -> AbstractContextManager[None]:
    """Return a context in which `daemon.run` returns the order to reload when configuration and inventory lose this
    digest."""

    def reload_if_changed() -> None:
        """Stop the daemon with the order to reload if the digest of the files has changed."""
        if compute_files_digest(path, settings.inventory_file) != digest:
            daemon.stop(Order.RELOAD)

    return watch_file_changes(daemon, (path, settings.inventory_file), reload_if_changed)
