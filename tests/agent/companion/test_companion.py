"""A companion beside a real agent, both as they run on a node: processes that talk through the control socket."""

from __future__ import annotations

import json
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import pytest

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.entry import report_sensors
from picluster.agent.companion.workers import QUIET_S
from picluster.agent.requests import Identify, Reload, SensorReadings
from picluster.agent.system.control import ask, follow
from picluster.cli.main import main
from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.model.snapshot import NodeView
from picluster.core.model.vitals import Vitals
from picluster.errors import ControlError
from picluster.failover.wire import Keyring
from picluster.lab.processes import build_lab_environment
from tests.patience import PATIENCE_S, found, until

INVENTORY = """
[cluster]
name = "one"
[quorum]
voters = ["pi1"]
[addresses]
[nodes.pi1]
port = {port}
"""
STARTING_S = 60.0
"""A program starts in a second. On a busy machine one once did not answer for a quarter of a minute."""
AGENT = 'node = "pi1"\nrun_dir = "run"\nhosts = ["127.0.0.1"]\nmode = "loopback"\n'


def reserved_port(last: ExitStack) -> int:
    """0 if it is taken. The companion serves pages on the TCP port with the number of the agent's UDP port. A socket that
    does not listen keeps others from drawing that port, and lets the companion bind it (man 7 socket, SO_REUSEADDR)."""
    pages = last.enter_context(socket.socket())
    pages.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    pages.bind(("127.0.0.1", 0))
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as free, suppress(OSError):
        free.bind(pages.getsockname())
        return int(free.getsockname()[1])
    return 0


class Board:
    """One node's files, and the programs that live by them."""

    def __init__(self, home: Path, last: ExitStack) -> None:
        self.home, self._last = home, last
        self._programs: list[tuple[subprocess.Popen[bytes], Path]] = []
        (home / "agent.toml").write_text(AGENT)
        port = found(lambda: reserved_port(last), "a port that is free for UDP and TCP")
        (home / "cluster.toml").write_text(INVENTORY.format(port=port))
        (home / "cluster.key").touch(mode=0o600)
        (home / "cluster.key").write_text(Keyring.fresh())

    def start(self, verb: str, *words: str) -> subprocess.Popen[bytes]:
        command = [sys.executable, "-m", "picluster.cli.main", verb, "--config", str(self.home / "agent.toml"), *words]
        log = self.home / f"{len(self._programs)}-{verb}.log"
        with log.open("wb") as told:
            program = subprocess.Popen(command, stderr=told, env=build_lab_environment())
        self._programs.append((program, log))
        self._last.callback(self.end, program)
        return program

    def end(self, program: subprocess.Popen[bytes]) -> tuple[int, str]:
        """Its exit code, and what it said."""
        with suppress(ProcessLookupError):
            program.send_signal(signal.SIGTERM)
        program.wait(timeout=PATIENCE_S)
        [log] = [log for one, log in self._programs if one is program]
        return program.returncode, log.read_text()

    def until_there(self, watch: AgentClient) -> None:
        """Until the agent answers."""
        until(lambda: watch.get_node_view() is not None, lambda: f"the agent answers. {self._story()}", STARTING_S)

    def _story(self) -> str:
        return "; ".join(f"{log.name}, exit code {one.poll()}: {log.read_text()}" for one, log in self._programs)

    def watch(self) -> AgentClient:
        return AgentClient(partial(ask, self.home / "run"), partial(follow, self.home / "run", timeout_s=QUIET_S))


@pytest.fixture
def board(tmp_path: Path) -> Iterator[Board]:
    with ExitStack() as last:
        yield Board(tmp_path, last)


def seen(watch: AgentClient) -> NodeView:
    view = watch.get_node_view()
    assert view is not None
    return view


@pytest.mark.scenario
def test_the_agent_is_told_how_the_board_feels_however_often_it_is_restarted(
    board: Board, capsys: pytest.CaptureFixture[str]
) -> None:
    watch = board.watch()
    companion = board.start("companion")
    for _ in range(2):
        agent = board.start("agent")
        until(lambda: (view := watch.get_node_view()) is not None and view.vitals is not None, "vitals")
        vitals = seen(watch).vitals
        assert vitals is not None
        assert vitals.load_percent is not None
        assert vitals.lateness_ms is not None
        main(["status", "--json", "--run-dir", str(board.home / "run")])
        told = json.loads(capsys.readouterr().out)
        load = told["cluster"]["nodes"][0]["vitals"]["load_percent"]  # measured anew meanwhile, perhaps
        reading = next(reading for reading in told["readings"]["pi1"] if reading["name"] == "load")
        assert reading["value"] == f"{load} % of its cores"
        assert board.end(agent)[0] == 0
        until(lambda: watch.get_node_view() is None, "that nobody answers")
    assert board.end(companion) == (0, "")


@pytest.mark.slow
def test_parts_that_fail_are_in_the_status_until_an_edit_removes_them(board: Board) -> None:
    if list(Path("/dev").glob("gpiochip*")):
        pytest.skip("this machine has pins")
    inventory = board.home / "cluster.toml"
    plain = inventory.read_text()
    inventory.write_text(plain + 'lights = { board = "traffic-hat" }\n')
    board.start("agent")
    board.start("companion")
    watch = board.watch()
    board.until_there(watch)
    until(lambda: len(seen(watch).failed_parts) == 2, "both failures", STARTING_S)
    [condition] = {
        problem.kind.value for problem in list_cluster_problems(watch.get_snapshot()) if "GPIO chip" in problem.text
    }
    assert condition == "part-failed"
    assert {failure["part"] for failure in watch.ask(Identify(1))["companion"]["failures"]} == {"LEDs", "button"}
    until(lambda: seen(watch).vitals is not None, "the sensors, which work all the same")

    inventory.write_text(plain)
    until(lambda: not seen(watch).failed_parts, "no failure")
    assert watch.ask(Identify(0))["companion"] is None, "the agent runs with other files"
    watch.ask(Reload())
    assert watch.ask(Identify(0))["companion"]["failures"] == []


@pytest.mark.slow
def test_what_an_agent_did_is_on_the_disk_when_both_have_ended(board: Board) -> None:
    kept = board.home / "history"
    kept.mkdir()
    agent = board.start("agent")
    watch = board.watch()
    board.until_there(watch)
    companion = board.start("companion", "--history", str(kept))
    until(lambda: seen(watch).vitals is not None, "the companion, which has missed the start of the agent")
    assert board.end(agent)[0] == 0
    assert board.end(companion) == (0, "")
    told = [json.loads(line)["MESSAGE"].split()[1].rstrip(":") for line in (kept / "history.jsonl").read_text().splitlines()]
    assert told[0] == "started", told
    assert told[-1] == "stopped", told


@pytest.mark.slow
def test_what_an_agent_does_at_once_does_not_count_as_late(board: Board) -> None:
    began_s = time.monotonic()
    board.start("agent")
    watch = board.watch()
    board.until_there(watch)
    for request in ({"do": "identify", "seconds": "60"}, {"do": "self"}, {"do": "feel", "vitals": "{}"}):
        ask(board.home / "run", request)
    vitals = ask(board.home / "run", {"do": "self"})["node"]["vitals"]
    assert vitals["lateness_ms"] <= (time.monotonic() - began_s) * 1e3, "no agent can be later than it is old"


@pytest.mark.slow
def test_news_end_the_wait_and_make_the_next_look_a_fresh_one(board: Board) -> None:
    board.start("agent")
    watch = board.watch()
    board.until_there(watch)
    threading.Thread(target=watch.listen, daemon=True).start()
    watch.wait(PATIENCE_S)  # it is there
    assert not seen(watch).identifying

    ask(board.home / "run", {"do": "identify", "seconds": "60"})
    began_s = time.monotonic()
    while not seen(watch).identifying:
        watch.wait(2 * PATIENCE_S)
    assert time.monotonic() - began_s < PATIENCE_S, "the wait went on to its end"
    assert watch.get_snapshot().cluster == "one"
    watch.end()
    assert watch.ended


def test_an_agent_of_another_version_is_no_view() -> None:
    watch = AgentClient(lambda _: {"node": {"name": 7}, "status": {"cluster": 7}}, lambda _: iter(()))
    assert watch.get_node_view() is None
    with pytest.raises(ControlError, match="version differs"):
        watch.get_snapshot()


def test_readings_go_on_after_an_agent_did_not_answer() -> None:
    asked = []

    def agent(request):
        asked.append(request)
        if len(asked) == 2:
            raise ControlError("no agent runs")
        if len(asked) == 3:
            watch.end()
        return {}

    watch, readings = AgentClient(agent, iter), [Vitals(load_percent=load) for load in (1, 2, 3)]
    report_sensors(iter(readings).__next__, watch, period_s=0)
    assert asked == [SensorReadings(vitals) for vitals in readings]
