"""Lets the companion and the notifier follow the agent's events and its files."""

from __future__ import annotations

from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import QUIET_S
from picluster.agent.configuration import NodeSettings, compute_files_digest, read_node_settings
from picluster.agent.system.control import ask, follow
from picluster.core.portable.clock import reload_time_zone
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon
from picluster.core.system.file_changes import watch_file_changes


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
