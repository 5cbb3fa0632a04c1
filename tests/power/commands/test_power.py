"""The power of nodes as it is typed: outlets that are commands, nodes that nobody reaches, a plug that wants a password."""

from __future__ import annotations

import json
import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from picluster.lab.processes import build_lab_environment
from tests.cli.test_verbs import PICLUSTER
from tests.patience import until
from tests.power.system.power_devices import LaterShelly, served
from tests.support.verbs import call

pytestmark = pytest.mark.slow

NAMES = ("pi1", "pi2", "pi3")
OUTLET = """
[nodes.{name}.power]
kind = "command"
off = ["sh", "-c", "echo off >>{name}.orders; echo off >{name}.state"]
on = ["sh", "-c", "echo on >>{name}.orders; echo on >{name}.state"]
status = ["cat", "{name}.state"]
"""


@pytest.fixture
def port() -> Iterator[int]:
    """Where nobody listens, and nobody can begin to."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield taken.getsockname()[1]


@pytest.fixture
def home(tmp_path: Path, port: int) -> Path:
    """An inventory of three nodes that do not answer, with their secrets. pi1 and pi2 can be switched, and are on."""
    nodes = "".join(f'[nodes.{name}]\naddress = "127.0.0.1"\nport = {7000 + n}\n' for n, name in enumerate(NAMES))
    outlets = "".join(OUTLET.format(name=name) for name in NAMES[:2])
    path = tmp_path / "home.toml"
    path.write_text(f'[cluster]\nname = "home"\n[access]\nport = {port}\n{nodes}{outlets}')
    secrets = tmp_path / "home.secrets"
    secrets.mkdir(mode=0o700)
    for name in ("cluster.key", "controller"):
        (secrets / name).touch(mode=0o600)
    for name in NAMES[:2]:
        (tmp_path / f"{name}.state").write_text("on\n")
    return path


def power(home: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return call("power", *words, cwd=home.parent, HOME=str(home.parent))


def state(home: Path, name: str) -> str:
    return (home.parent / f"{name}.state").read_text().strip()


def orders(home: Path, name: str) -> list[str]:
    path = home.parent / f"{name}.orders"
    return path.read_text().split() if path.exists() else []


def test_all_that_can_be_switched_tell_how_they_are(home: Path) -> None:
    (home.parent / "pi2.state").write_text("off\n")
    done = power(home, "all", "status")
    assert (done.returncode, done.stderr) == (0, "")
    first, second = done.stdout.splitlines()
    assert first.startswith("✓ pi1  on   via the command sh -c echo off")
    assert second.startswith("✓ pi2  off  via ")
    told = json.loads(power(home, "all", "status", "--json").stdout)
    assert {name: one["on"] for name, one in told.items()} == {"pi1": True, "pi2": False}


def test_one_that_does_not_say_is_told_beside_the_others(home: Path) -> None:
    (home.parent / "pi1.state").unlink()
    done = power(home, "all", "status")
    assert done.returncode == 1
    assert "✗ pi1  the command cat pi1.state failed with exit code 1: cat: pi1.state: No such file" in done.stdout
    assert power(home, "pi1", "status").returncode == 2


def test_off_and_on(home: Path) -> None:
    done = power(home, "pi1", "off", "--force", "--yes")
    assert (done.returncode, state(home, "pi1"), state(home, "pi2")) == (0, "off", "on"), done.stderr
    assert done.stdout.startswith("✓ pi1  is off")
    assert power(home, "pi1", "on").stdout.startswith("✓ pi1  is on")
    assert power(home, "pi1", "on").stdout.startswith("✓ pi1  was already on; to start a node that was shut down, use cycle")
    assert orders(home, "pi1") == ["off", "on"]


def test_agents_are_asked_first_and_where_none_answers_there_is_no_majority_to_lose(home: Path) -> None:
    done = power(home, "pi1", "off", "--yes", "--json")
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout)["pi1"]["changed"] is True


def test_nothing_is_taken_unless_somebody_says_so(home: Path) -> None:
    dry = power(home, "all", "cycle", "--dry-run", "--force")
    assert (dry.returncode, len(dry.stdout.splitlines())) == (0, 2)
    unasked = power(home, "pi1", "off", "--force")
    assert unasked.returncode == 2
    assert "Cut the power to pi1? Unwritten data is lost. Confirm with --yes" in unasked.stderr
    assert "cannot prompt with --json" in power(home, "pi1", "cycle", "--json").stderr
    assert orders(home, "pi1") == []


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (("pi3", "status"), "has no outlet for pi3"),
        (("pi1,pi3", "status"), "has no outlet for pi3"),
        (("pi4", "status"), "there is no node pi4"),
        (("pi1", "toggle"), "invalid choice"),
    ],
)
def test_a_slip_is_explained(home: Path, words: tuple[str, ...], said: str) -> None:
    done = power(home, *words)
    assert done.returncode == 2
    assert said in done.stderr
    assert "Traceback" not in done.stderr


def test_without_any_outlet_it_says_how_there_could_be_one(home: Path) -> None:
    home.write_text(home.read_text().partition("\n[nodes.pi1.power]")[0])
    assert "no outlet for any node; `picluster docs power`" in power(home, "all", "status").stderr


def test_a_plug_is_opened_with_the_password_from_the_secrets_which_nobody_sees(home: Path) -> None:
    device = LaterShelly(password="open-sesame")
    with served(device.answer) as port:
        plug = f'power = {{ kind = "shelly", host = "127.0.0.1", port = {port}, secret = "plugs" }}'
        home.write_text(home.read_text().replace("[nodes.pi3]\n", f"[nodes.pi3]\n{plug}\n"))
        missing = power(home, "pi3", "status")
        assert "home.secrets/power/plugs, which does not exist; create it: (umask 077; mkdir -p" in missing.stderr
        secret = home.with_suffix(".secrets") / "power" / "plugs"
        secret.parent.mkdir()
        secret.write_text("open-sesame\n")
        secret.chmod(0o644)
        assert f"run: chmod 600 {secret.relative_to(home.parent)}" in power(home, "pi3", "status").stderr
        secret.chmod(0o600)
        off = power(home, "pi3", "off", "--force", "--yes")
        assert off.stdout == f"✓ pi3  is off  via shelly 127.0.0.1 port {port}, outlet 0\n"
        secret.write_text("open-barley\n")
        refused = power(home, "pi3", "on")
    assert "rejected the login of admin with the password" in refused.stdout
    assert "open" not in refused.stdout + refused.stderr
    assert device.on == {0: False, 1: True}


def test_a_shutdown_says_what_brings_the_nodes_back(home: Path) -> None:
    def asked(*nodes: str) -> str:
        return call("shutdown", "--limit", ",".join(nodes), cwd=home.parent, HOME=str(home.parent)).stderr

    assert "Shut down pi1, pi2? `picluster power pi1,pi2 cycle` brings them back." in asked("pi1", "pi2")
    assert "Shut down pi1, pi3? You must turn them on manually." in asked("pi1", "pi3")


@pytest.mark.scenario
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_a_cycle_that_is_broken_off_gives_the_power_back(home: Path, number: signal.Signals) -> None:
    process = subprocess.Popen(
        [*PICLUSTER, "power", "pi1", "cycle", "--force", "--yes"],
        cwd=home.parent,
        env={**build_lab_environment(), "HOME": str(home.parent)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        until(lambda: state(home, "pi1") == "off", "it is off")
        os.kill(process.pid, number)
        said, _ = process.communicate(timeout=60)
    finally:
        process.kill()
        process.wait()
    assert (process.returncode, orders(home, "pi1")) == (130, ["off", "on"]), said
    assert said == "waiting for running commands to finish …\n"


@pytest.mark.scenario
def test_who_is_told_to_outlive_its_terminal_does(home: Path) -> None:
    process = subprocess.Popen(
        ["nohup", *PICLUSTER, "power", "pi1", "cycle", "--force", "--yes"],
        cwd=home.parent,
        env={**build_lab_environment(), "HOME": str(home.parent)},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    try:
        until(lambda: state(home, "pi1") == "off", "it is off")
        os.kill(process.pid, signal.SIGHUP)
        said, _ = process.communicate(timeout=60)
    finally:
        process.kill()
        process.wait()
    assert (process.returncode, orders(home, "pi1")) == (0, ["off", "on"]), said
    assert "✓ pi1  was power-cycled" in said
