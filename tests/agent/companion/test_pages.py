"""The companion serves pages where the inventory wants them, about what its agent says, and stops when all ends."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from threading import Thread
from typing import Any
from urllib.error import URLError
from urllib.request import urlopen

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.entry import list_companion_parts, run_parts
from picluster.agent.configuration import NodeSettings, read_node_settings
from picluster.core.model.serialization import to_plain
from picluster.core.signal_orders import Order
from picluster.core.system.daemon import Daemon
from picluster.core.system.files import replace_file
from picluster.core.system.network.http_server import listen
from tests.dashboard.example import HEALTHY
from tests.patience import until


class Agent:
    """Says that all is well, and counts how often it was asked."""

    asked = 0

    def __call__(self, request: Mapping[str, str]) -> Mapping[str, Any]:
        assert request == {"do": "status"}
        self.asked += 1
        return {"status": {"cluster": to_plain(HEALTHY)}}


def nothing_happens(_request: Mapping[str, str]) -> Iterator[Mapping[str, Any]]:
    return iter(())


def place_with(directory: Path, more: str) -> NodeSettings:
    """Of an agent of the loopback kind, whose companion is not to be seen from elsewhere either."""
    (directory / "cluster.toml").write_text(f'[cluster]\nname = "home"\n[nodes.pi3]\n{more}', encoding="utf-8")
    (directory / "agent.toml").write_text('node = "pi3"\nmode = "loopback"\n[loopback]\nports = {}\n', encoding="utf-8")
    return read_node_settings(directory / "agent.toml")


def health_at(port: int) -> str:
    """Empty where nobody answers."""
    try:
        with urlopen(f"http://127.0.0.1:{port}/health", timeout=20) as answer:
            text: str = answer.read().decode()
            return text
    except (URLError, ConnectionError):
        return ""


def is_open(port: int) -> bool:
    """Whether anybody serves there, however well the agent is."""
    try:
        socket.create_connection(("127.0.0.1", port), timeout=20).close()
    except ConnectionError:
        return False
    return True


def test_the_pages_are_there_as_long_as_the_companion(tmp_path: Path) -> None:
    with listen(0, "127.0.0.1") as free:
        port = free.getsockname()[1]
    agent = Agent()
    watch = AgentClient(agent, nothing_happens)
    parts = list_companion_parts(place_with(tmp_path, f"[http]\nport = {port}\n"), watch)
    pages = next(part for part in parts if part.name == "pages")
    thread = Thread(target=pages.work)
    thread.start()
    try:
        until(lambda: health_at(port) == "healthy\n", "the pages are there")
        asked = agent.asked
        watch.notify()
        until(lambda: agent.asked > asked, "it looks what has happened, though nobody asks")
    finally:
        watch.end()
        thread.join()
    assert health_at(port) == ""


def test_whoever_wants_none_gets_none(tmp_path: Path) -> None:
    parts = list_companion_parts(place_with(tmp_path, "[http]\nenabled = false\n"), AgentClient(Agent(), nothing_happens))
    assert "pages" not in {part.name for part in parts}


@pytest.mark.slow
def test_the_companion_begins_anew_when_the_inventory_asks_for_something_else(tmp_path: Path) -> None:
    with listen(0, "127.0.0.1") as free:
        port = free.getsockname()[1]
    place = place_with(tmp_path, "")
    without = place.inventory_file.read_bytes()

    def edit() -> None:
        """Nobody tells the companion; it is only ended."""
        try:
            replace_file(place.inventory_file, without + f"[http]\nport = {port}\n".encode())
            until(lambda: is_open(port), "pages, since they are wanted now")
            replace_file(place.inventory_file, without)
            until(lambda: not is_open(port), "no pages, since nobody wants them there any more")
        finally:
            os.kill(os.getpid(), signal.SIGTERM)

    with closing(Daemon()) as daemon, ThreadPoolExecutor() as others:
        edits = others.submit(edit)
        while run_parts(tmp_path / "agent.toml", daemon) is Order.RELOAD:
            pass
        edits.result()
