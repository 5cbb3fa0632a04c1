"""`picluster lab` as a person uses it, from `up` to `down`, and that nothing is left after it."""

from __future__ import annotations

import json
import os
import signal
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from picluster.agent.system.control import SOCKET_NAME, ask
from picluster.errors import LabError
from picluster.lab.booted import control_groups
from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.lab_client import bring_up
from picluster.lab.booted.lab_daemon import RUN_DIR
from picluster.lab.booted.machine import find_booted_lab_obstacle
from picluster.lab.booted.machines import CONTROLLER
from picluster.lab.demo.script import HEALTHY_STATES
from picluster.lab.processes import build_lab_environment
from tests.patience import until

# There is one standing lab on a machine at a time.
pytestmark = [pytest.mark.machine, pytest.mark.xdist_group("standing")]


def lab(*words: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-m", "picluster.cli.main", "lab", *words]
    return subprocess.run(
        command,
        env=build_lab_environment(),
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
        stdin=subprocess.DEVNULL,
    )


def answer(*words: str) -> dict[str, Any]:
    done = lab(*words, "--json")
    assert done.returncode == 0, done.stderr
    found: dict[str, Any] = json.loads(done.stdout)
    return found


def refusal(*words: str) -> str:
    done = lab(*words)
    assert done.returncode == 2, done.stdout + done.stderr
    return done.stderr


def take_down(marks: tuple[str, ...]) -> None:
    assert lab("down").returncode == 0
    assert not RUN_DIR.exists()
    assert not groups(marks)


def states() -> dict[str, str]:
    return {pi["name"]: pi["state"] or pi["power"] for pi in answer("status")["pis"]}


def is_left_alone(pi: str) -> bool:
    """Whether the service behind its floating address is not woken for a while."""
    wakings = "grep ctxt_switches /proc/$(systemctl show --value --property=MainPID responder)/status"
    return lab("shell", pi, "sh", "-ec", f'before=$({wakings}); sleep 0.3; [ "$before" = "$({wakings})" ]').returncode == 0


@pytest.fixture
def standing() -> Iterator[None]:
    if find_booted_lab_obstacle():
        pytest.skip(find_booted_lab_obstacle())
    if RUN_DIR.exists():
        pytest.skip("somebody has a lab up on this machine; end it with: picluster lab down")
    try:
        yield
    finally:
        lab("down")


@pytest.mark.usefixtures("standing")
def test_up_cut_plug_freeze_thaw_reboot_shell_down() -> None:
    up = answer("up")
    marks = marks_of_the_lab()
    held = up["answering"]
    assert sorted(pi["name"] for pi in up["pis"]) == ["pi1", "pi2", "pi3"]
    assert "picluster lab down" in refusal("up")
    assert lab("shell", held, "cat", "/etc/hostname").stdout == f"{held}\n"
    assert lab("shell", held, "systemctl", "is-active", "picluster").stdout == "active\n"

    until(lambda: is_left_alone(held), "the client rests")
    held = answer("status")["answering"]
    assert held, "the client wakes up for a question"
    until(lambda: is_left_alone(held), "the client rests again")
    outcome = answer("cut", held)
    assert outcome["lost"] > 0
    assert outcome["held"] == held
    assert outcome["then"] not in ("", held)
    assert outcome["double_ms"] == 0
    assert f"picluster lab plug {held}" in refusal("cut", held)
    assert states()[held] == "off"
    assert answer("plug", held)["double_ms"] == 0
    until(lambda: states()[held] in HEALTHY_STATES, f"{held} is back")

    holds = answer("status")["answering"]
    assert answer("freeze", holds)["then"] not in ("", holds)
    assert states()[holds] == "frozen"
    assert answer("thaw", holds)["double_ms"] == 0
    assert answer("reboot", held)["double_ms"] == 0
    assert answer("cut", "--all")["then"] == ""
    assert set(states().values()) == {"off"}
    assert answer("plug", "--all")["double_ms"] == 0
    until(lambda: set(states().values()) <= HEALTHY_STATES, "all are back")
    assert "pi9" in refusal("cut", "pi9")

    take_down(marks)
    assert lab("down").returncode == 0
    assert "picluster lab up" in refusal("status")


@pytest.mark.usefixtures("standing")
def test_a_lab_whose_caretaker_is_killed_takes_everything_with_it() -> None:
    slow = not find_booted_lab_obstacle(Hardware(slow=True))
    answer("up", *(["--slow"] if slow else []))
    marks = marks_of_the_lab()
    card = lab("shell", "pi1", "mountpoint", "--fs-devno", "/var/lib/containers").stdout.strip()
    file = backing_file(card)
    assert file.endswith("(deleted)")
    assert is_limited(card, marks) == slow
    if slow:
        assert "rate 80Mbit" in lab("shell", "pi1", "tc", "qdisc", "show", "dev", "eth0").stdout
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as caretaker:
        caretaker.connect(str(RUN_DIR / SOCKET_NAME))
        pid, _, _ = struct.unpack("3i", caretaker.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    assert running(marks)
    os.kill(pid, signal.SIGKILL)
    until(lambda: not running(marks), "all that ran in the lab is gone")
    until(lambda: backing_file(card) != file, "the card's space is free again")
    assert "picluster lab down" in refusal("status")
    take_down(marks)


@pytest.mark.usefixtures("standing")
def test_a_lab_of_fresh_cards_and_the_way_into_its_network(tmp_path: Path) -> None:
    up = answer("up", "--fresh")
    marks = marks_of_the_lab()
    assert {pi["state"] for pi in up["pis"]} == {"fresh"}
    assert up["answering"] == ""
    assert lab("shell", "pi1", "hostname").stdout == "raspberrypi\n"
    assert lab("shell", "pi1", "picluster").returncode != 0
    key = host_key_of("10.77.0.11")
    assert key == host_key_of("10.77.0.11")
    answer("flash", "pi1")
    assert host_key_of("10.77.0.11") != key
    assert states() == dict.fromkeys(("pi1", "pi2", "pi3"), "fresh")
    assert f"{tmp_path}/hosts/pi1" in refusal("flash", "pi1", "--secrets", str(tmp_path))
    assert lab("run", "--", "picluster", "--version").returncode == 0
    check_plugs(tmp_path / "home.toml")
    assert answer("cut", "pi2")["lost"] == 0, "an address that nobody has is not watched"
    take_down(marks)


@pytest.mark.rare
@pytest.mark.usefixtures("standing")
def test_a_small_pi_whose_card_pauses_and_whose_switch_goes_off() -> None:
    if refused := find_booted_lab_obstacle(Hardware(like="pi3")):
        pytest.skip(refused)
    answer("up", "--like", "pi3")
    marks = marks_of_the_lab()
    assert "921600 kB" in lab("shell", "pi1", "grep", "MemTotal", "/proc/meminfo").stdout
    assert answer("stall", "pi1", "1.5")["stall_s"] == 1.5
    assert "-1 s" in refusal("stall", "pi1", "-1")
    assert "pi9" in refusal("switch", "off", "pi9")
    assert answer("switch", "off")["without_link"] == ["pi1", "pi2", "pi3"]
    assert not answer("status")["answering"]
    assert answer("switch", "on", "pi2")["without_link"] == ["pi1", "pi3"]
    assert answer("switch", "on")["without_link"] == []
    until(lambda: answer("status")["answering"], "the address is back")
    answer("stall", "pi1", "30")
    take_down(marks)


def check_plugs(inventory: Path) -> None:
    """The lab is what switches the Pis' power, where an inventory has the lines that it prints."""
    inventory.write_text(f'[cluster]\nname = "home"\n{lab("plugs").stdout}')
    secrets = inventory.with_suffix(".secrets")
    secrets.mkdir(mode=0o700)
    for name in ("cluster.key", "controller"):
        (secrets / name).touch(mode=0o600)
    power = ("run", "--", "picluster", "power", "pi1")
    more = ("--inventory", str(inventory))
    assert lab("status", "pi1").stdout == "on\n"
    off = lab(*power, "off", "--force", "--yes", "--json", *more)
    assert (off.returncode, json.loads(off.stdout)["pi1"]["changed"]) == (0, True)
    assert (states()["pi1"], lab("status", "pi1").stdout) == ("off", "off\n")
    assert lab(*power, "on", *more).returncode == 0
    until(lambda: states()["pi1"] == "fresh", "it boots")


def backing_file(device: str) -> str:
    try:
        return Path(f"/sys/dev/block/{device}/loop/backing_file").read_text().strip()
    except OSError:
        return ""


def is_limited(device: str, marks: tuple[str, ...]) -> bool:
    files = (group / name for group in groups(marks) for name in ("io.max", "blkio.throttle.write_bps_device"))
    return any(f"{device} " in file.read_text() for file in files if file.exists())


def host_key_of(host: str) -> str:
    return lab("run", "ssh-keyscan", "-t", "ed25519", host).stdout.split()[-1]


def marks_of_the_lab() -> tuple[str, ...]:
    """How the names of its control groups begin. Others may be at work on this machine."""
    wheres = (ask(RUN_DIR, {"do": "where", "pi": name}, timeout_s=5.0) for name in ("pi1", CONTROLLER))
    return tuple(
        Path(str(where["group"])).name.removesuffix(name) for where, name in zip(wheres, ("pi1", CONTROLLER), strict=True)
    )


def running(marks: tuple[str, ...]) -> set[int]:
    """The processes of the lab."""
    return {pid for group in groups(marks) for pid in control_groups.list_group_pids(group)}


def groups(marks: tuple[str, ...]) -> list[Path]:
    """What there is of the lab's control groups, in all hierarchies."""
    places = (Path(place, name) for place, names, _ in os.walk("/sys/fs/cgroup") for name in names)
    return [place for place in places if place.name.startswith(marks)]


def test_without_root_it_says_so() -> None:
    own = os.geteuid()
    os.seteuid(own or 65_534)
    try:
        with pytest.raises(LabError, match=r"\broot\b"):
            bring_up(3, print)
    finally:
        os.seteuid(own)
