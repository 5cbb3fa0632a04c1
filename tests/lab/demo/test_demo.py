"""The whole demo by its command line: real agents, real kernel, real signals."""

from __future__ import annotations

import json
import math
import os
import re
import select
import signal
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from picluster.errors import LabError
from picluster.lab.backend import Mode, ModeChoice, mount_memory_directory
from picluster.lab.client_log import RATE
from picluster.lab.cluster_files import SERVICE_PORT, Stack
from picluster.lab.commands.demo_players import play_script, save_picture
from picluster.lab.demo.script import SCENES, Director
from picluster.lab.loopback import LoopbackWorld
from picluster.lab.namespaces import NamespaceWorld
from picluster.lab.processes import build_lab_environment, start_module_and_wait
from tests.lab.stand_ins import filters_refused
from tests.machines.support.terminal import typed
from tests.patience import PATIENCE_S, until
from tests.scenarios.stage import WHOLE_S
from tests.support.isolation import isolated, reason_to_skip

pytestmark = pytest.mark.slow

MARK = "PICLUSTER_TEST_RUN"
ALL_MODES = [
    pytest.param(
        "namespaces",
        marks=pytest.mark.skipif(bool(reason_to_skip()), reason=reason_to_skip() or "has namespaces"),
    ),
    "loopback",
]


def demo(*arguments: str) -> list[str]:
    return [sys.executable, "-m", "picluster.cli.main", "demo", *arguments]


@pytest.fixture
def place() -> Iterator[Path]:
    """For temporary files; its path is shorter than that of `tmp_path`, since Unix sockets are to have room below it."""
    with tempfile.TemporaryDirectory(prefix="lab-") as directory:
        yield Path(directory)


@contextmanager
def running(place: Path, *arguments: str) -> Iterator[tuple[subprocess.Popen[bytes], str]]:
    """The demo in a session of its own, and a mark that all its processes carry in their environment."""
    mark = f"{MARK}={uuid.uuid4()}"
    name, value = mark.split("=")
    process = subprocess.Popen(
        demo(*arguments),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        env={**os.environ, name: value, "TMPDIR": str(place)},
        start_new_session=True,
    )
    try:
        yield process, mark
    finally:
        process.kill()
        process.wait()
        if process.stdout is not None:
            process.stdout.close()


def marked(mark: str) -> list[str]:
    """The command lines of all processes that carry the mark."""
    found = []
    for entry in Path("/proc").iterdir():
        try:
            if entry.name.isdigit() and mark.encode() in (entry / "environ").read_bytes().split(b"\0"):
                found.append((entry / "cmdline").read_bytes().replace(b"\0", b" ").decode())
        except OSError:
            continue
    return found


def read_until(process: subprocess.Popen[bytes], word: bytes) -> None:
    assert process.stdout is not None
    seen = b""
    deadline = time.monotonic() + 30
    while word not in seen:
        assert time.monotonic() < deadline, f"it did not say {word!r} in time, but {seen!r}"
        if select.select([process.stdout], [], [], 0.2)[0]:
            data = os.read(process.stdout.fileno(), 4_096)
            assert data, f"it ended without saying {word!r}, and said {seen!r}"
            seen += data


def until_nothing_is_left(mark: str, directory: Path) -> None:
    def left() -> list[str]:
        return [*marked(mark), *map(str, directory.iterdir())]

    until(lambda: not left(), lambda: f"all is gone, but for {left()}")


@pytest.mark.skipif(sys.platform != "linux", reason="looks for processes in /proc, which only Linux has")
@pytest.mark.parametrize("mode", ALL_MODES)
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGTERM, signal.SIGHUP])
@pytest.mark.scenario
def test_nothing_is_left_behind_however_the_demo_is_ended(place: Path, mode: str, number: signal.Signals) -> None:
    with running(place, "--script", "--mode", mode) as (process, mark):
        read_until(process, b"ready after")
        assert len(marked(mark)) >= 5
        process.send_signal(number)
        assert process.wait(timeout=PATIENCE_S) in (-number, 128 + number, 128 + signal.SIGTERM)
        until_nothing_is_left(mark, place)


@pytest.mark.parametrize("mode", ALL_MODES)
@pytest.mark.parametrize("moment", [b"virtual Pis", b" mode: "])
def test_ctrl_c_ends_it_quietly(place: Path, mode: str, moment: bytes) -> None:
    with running(place, "--script", "--mode", mode) as (process, _):
        read_until(process, moment)
        os.killpg(process.pid, signal.SIGINT)
        assert process.stdout is not None
        said = process.stdout.read()
        assert process.wait(timeout=PATIENCE_S) == 130
        assert b"Traceback" not in said


@pytest.mark.scenario
@pytest.mark.parametrize("mode", [ALL_MODES[0], "loopback"])
@pytest.mark.parametrize("within_ms", [math.inf, pytest.param(25, marks=pytest.mark.timed)])
def test_the_script_ends_well_and_no_two_nodes_ever_answer(tmp_path: Path, mode: str, within_ms: float) -> None:
    logs, picture = tmp_path / "logs", tmp_path / "dashboard.svg"
    command = demo("--json", "--mode", mode, "--keep-logs", str(logs), "--picture", str(picture))
    done = subprocess.run(command, capture_output=True, text=True, timeout=WHOLE_S, check=False, stdin=subprocess.DEVNULL)
    assert done.returncode == 0, done.stdout + done.stderr
    result = json.loads(done.stdout)
    assert (result["ok"], result["mode"], result["nodes"], result["failures"]) == (True, mode, 3, [])
    assert [scene["scene"] for scene in result["scenes"]] == ["cut", "return", "partition", "service", "freeze"]
    shown = [scene for scene in result["scenes"] if not scene["skipped"]]
    assert len(shown) == (5 if mode == "loopback" or not filters_refused() else len(shown))
    for scene in shown:
        assert scene["double_ms"] == 0
        assert scene["requests"] > 0 or scene["scene"] == "service"
    cut = shown[0]
    assert cut["took_over"] not in (None, cut["held"])
    assert cut["lost"] > 0
    assert all(scene["skipped"] for scene in result["scenes"] if scene not in shown)
    assert_drawn(picture, mode, cut, within_ms)
    moved = [scene["scene"] for scene in shown if scene["took_over"] != scene["held"]]
    assert {"cut", *(scene["scene"] for scene in shown if scene["scene"] == "partition")} <= set(moved)
    if mode == "loopback":
        freeze = shown[-1]
        assert freeze["lost"] >= RATE
        assert "keeps its port" in freeze["remark"]
    assert {"client.log", "pi1.log", "pi2.log", "pi3.log"} <= {log.name for log in logs.iterdir()}
    assert "taken" in (logs / f"{cut['took_over']}.log").read_text(encoding="utf-8")


def without_markup(svg):
    return re.sub(r"<[^>]*>|&#160;|\s", "", svg)


def assert_drawn(picture: Path, mode: str, cut: dict[str, Any], within_ms: float) -> None:
    """The dashboard as it stood after the power cut, with what the client said of it."""
    words = without_markup(picture.read_text(encoding="utf-8"))
    told = re.search(rf"{cut['held']}→{cut['took_over']}:noanswerfor([\d.]+)(m?)s,[\d,]+requestslost", words)
    assert told is not None, words
    # Two judges with the same books, of whom one began to look a little earlier: a request that was lost just before counts.
    assert abs(float(told[1]) * (1 if told[2] else 1_000) - cut["outage_ms"]) <= within_ms
    assert f"answeredby{cut['took_over']}" in words
    assert "nopower" in words
    assert f"{mode}mode" in words


@pytest.mark.scenario
def test_the_animation_shows_the_address_before_and_after_the_takeover(tmp_path):
    picture = tmp_path / "pulled-plug.svg"
    command = demo("--animation", str(picture))
    done = subprocess.run(command, capture_output=True, text=True, timeout=WHOLE_S, check=False, stdin=subprocess.DEVNULL)
    assert done.returncode == 0, done.stdout + done.stderr
    drawn = picture.read_text(encoding="utf-8")
    [(unplugged, successor)] = re.findall(r"(pi\d) loses its power, and (pi\d) takes over", drawn)
    assert unplugged != successor
    words = without_markup(drawn)
    assert words.index("SAFE") < words.index(f"{unplugged}isdown.") <= words.rindex("webmovedto")
    assert "No failover left" in drawn
    assert re.search(r"CRASHED.*diaryexited", words)


def test_a_picture_that_cannot_be_written_is_said(tmp_path: Path) -> None:
    with pytest.raises(LabError, match="Choose another file"):
        save_picture(tmp_path / "nowhere" / "dashboard.svg", "<svg/>")


class HauntedWorld(NamespaceWorld):
    """In the moment of the power cut a machine appears on the wire that has the address and obeys no rule."""

    def cut(self, name: str) -> None:
        super().cut(name)
        if "ghost" in self._machines:
            return
        self._machines["ghost"] = self._connect_new_namespace(
            "ghost", "02:00:00:00:00:99", ("10.77.0.99/24", "10.77.0.100/32")
        )
        with self._machines["ghost"].enter():
            start_module_and_wait("picluster.lab.responder", ["ghost", str(SERVICE_PORT), "10.77.0.100"], self.log("ghost"))


@isolated
def test_the_script_fails_where_two_nodes_answer() -> None:
    stack = Stack(3)
    with HauntedWorld(stack, mount_memory_directory()) as world:
        code = play_script(world, ModeChoice(Mode.NAMESPACES, "of the test"), as_json=False)
    assert code == 1


class PausedClientWorld(LoopbackWorld):
    def freeze(self, name, *, whole=False):
        self.client.process.send_signal(signal.SIGSTOP)
        threading.Timer(0.5, self.client.process.send_signal, [signal.SIGCONT]).start()
        super().freeze(name, whole=whole)


class LongLeases(Stack):
    """As long as they get on a busy machine."""

    def format_inventory(self, ports=None):
        return super().format_inventory(ports) + "[failover]\nlease_ms = 1280\nrenewal_ms = 64\n"


@pytest.mark.scenario
@pytest.mark.parametrize(("kind", "stack"), [(PausedClientWorld, Stack(3)), (LoopbackWorld, LongLeases(3))])
def test_a_freeze_costs_a_thousand_requests_on_a_busy_machine_too(kind, stack):
    with kind(stack) as world:
        director = Director(world)
        director.start()
        result = director.play(SCENES[-1])
    assert (result.scene, result.failure) == ("freeze", "")
    assert result.lost >= RATE


def test_too_many_pis_are_refused_with_what_to_do() -> None:
    done = subprocess.run(demo("--nodes", "11"), capture_output=True, text=True, timeout=20, check=False)
    assert done.returncode == 2
    assert "a lab has 3 to 10 Pis, not 11: set --nodes within that range" in done.stderr


@pytest.mark.parametrize("mode", ALL_MODES)
def test_it_says_that_it_is_starting_and_opens_the_dashboard_on_healthy_pis(tmp_path: Path, mode: str) -> None:
    environment = build_lab_environment() | {"TERM": "xterm"}
    said = typed(
        demo("--mode", mode), [("quit", "q")], directory=tmp_path, environment=environment, most_s=WHOLE_S, raw=True
    )
    assert said.code == 0
    assert said.text.startswith("starting 3 virtual Pis")
    assert re.findall("SAFE|WAIT|DOWN|AT RISK", said.text)[0] == "SAFE"
    after_the_dashboard = said.text.rpartition("What the client saw")[2]
    assert after_the_dashboard.index("No two Pis ever answered at once") < after_the_dashboard.index("picluster new home")
