"""For the daemons that follow the agent's events and its files: the companion and the notifier."""

from __future__ import annotations

from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import QUIET_S
from picluster.agent.configuration import Place, digest_of, read_place
from picluster.agent.system.control import ask, follow
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon
from picluster.core.system.file_changes import watching_files


def client_of(place: Place) -> AgentClient:
    return AgentClient(partial(ask, place.run_dir), partial(follow, place.run_dir, timeout_s=QUIET_S))


def read_settled(path: Path) -> tuple[Place, str]:
    """The content of the files, and the digest of this same content. The files are read again after the digest: a change
    between the two reads that is reverted later would otherwise stay in use, and no comparison of digests would show it."""
    while True:
        place = read_place(path)
        digest = digest_of(path, place.inventory_file)
        if read_place(path) == place:
            return place, digest


def reloading(daemon: Daemon, path: Path, place: Place, digest: str) -> AbstractContextManager[None]:
    """Meanwhile `daemon.run` returns the order to reload when the files differ from that digest."""

    def compare() -> None:
        if digest_of(path, place.inventory_file) != digest:
            daemon.stop(Order.RELOAD)

    return watching_files(daemon, (path, place.inventory_file), compare)
