"""An owner's first hour with a Pi that has LEDs and a button, on an emulated Pi 3 (`tests.machines.support.pi3`). What the
LEDs show is read from the GPIO controller's registers.

Not covered: the GPIO chips of the Pi 4 and 5, polarity on real boards, bouncing contacts, and pixel strips.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack
from ipaddress import ip_address

import pytest

from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.network.tcp_check import probe_host_by_tcp
from picluster.lab.processes import build_lab_environment, start_program
from tests.machines.reports import parse_json
from tests.machines.support.pi3.board import ACT, MODEL, PWR, SERIAL, SLOW_S, EmulatedPi
from tests.machines.support.pi3.card import fetch_parts, write_image
from tests.machines.support.terminal import typed
from tests.patience import until
from tests.support.package_copy import copy_picluster

GREEN, RED, BUTTON = 17, 27, 3
BUILT_IN, WIRED = (ACT, PWR), (GREEN, RED)
WIRED_LIGHTS = f'lights = {{ board = "leds", pins = {{ green = {GREEN}, red = {RED} }}, button = {BUTTON} }}\n'
TIMERS = "lease_ms = 5000\nrenewal_ms = 1500\nretry_ms = 700\nheartbeat_ms = 3000\nrank_step_ms = 500"
"""The slowest that there are."""
SWITCH = """link set lo up
link add switch type bridge mcast_snooping 0
address add 10.77.0.1/24 dev switch
tuntap add cable mode tap
link set cable master switch up
link set switch up
"""
COMPANION = "picluster-companion"
LIGHTS_S = 600.0


class Owner:
    """With a computer, a switch, and the Pi."""

    def __init__(self, place, undo):
        self.place, self.undo = place, undo
        parts, libraries = fetch_parts()
        self.network = undo.enter_context(NetworkNamespace.create())
        configure(self.network, SWITCH)
        self.pi = EmulatedPi(place, parts, self.network)
        undo.callback(self.pi.cut)
        self.desk = place / "desk"
        shutil.copytree(parts / "wheels", self.desk / ".cache/picluster/wheels")
        self.inventory = self.desk / "home.toml"
        copy_picluster(place / "program/picluster")  # so that nobody's edits are new software in the midst of the test
        self.environment = {**build_lab_environment(), "PYTHONPATH": str(place / "program"), "HOME": str(self.desk)}
        self.environment["XDG_CACHE_HOME"] = str(self.desk / ".cache")
        self.image = write_image(place, parts, libraries, self.environment)

    def type(self, *words, answers=(), code=0):
        command = [sys.executable, "-m", "picluster.cli.main", *words]
        options = {"directory": self.desk, "environment": self.environment, "most_s": SLOW_S, "raw": bool(answers)}
        said = typed(command, answers, within=self.network.enter(), **options)
        print(f"$ picluster {' '.join(words)}  # {said.took_s:.0f} s\n{said.screen}", flush=True)
        assert code in (None, said.code), said.screen
        return said.text

    def up(self):
        """On a busy machine, the board can be so slow that picluster takes it for gone. Only a run that
        names a time limit is repeated."""
        for _ in range(4):
            self.pi.let_pass(5)
            said = self.type("up", "--yes", code=None)
            if not re.search(r"✗.* \d+ s\b", said):
                break
        assert re.search(r"(?m)\bweb\b.* pi1$", said)
        assert "✗" not in said
        return said

    def edit(self, old, new):
        text = self.inventory.read_text()
        assert old in text
        self.inventory.write_text(text.replace(old, new))

    def sees(self, leds, green, red):
        seen = []

        def shows_it():
            seen.append(tuple(self.pi.look(leds).values()))
            return seen[-1] == (green, red)

        until(shows_it, lambda: f"green {green} and red {red} at {leds}. They were {seen}", LIGHTS_S)

    def until_booted(self, boots):
        def is_up():
            return self.pi.boots == boots and self.pi.console().count("Server listening on 0.0.0.0 port 22") == boots - 1

        until(is_up, "its SSH server has started", SLOW_S, lambda: time.sleep(1))


def configure(network, commands):
    with network.enter():
        subprocess.run(["ip", "-batch", "-"], input=commands, text=True, check=True)


def writes_a_card_and_sets_the_pi_up(owner):
    network = ("--subnet", "10.77.0.0/24", "--gateway", "10.77.0.1", "--address", "web=10.77.0.100")
    owner.type("new", "home", "--yes", "--no-look", "--node", "pi1=10.77.0.11", *network)
    owner.edit('preset = "wired"', TIMERS)
    owner.edit("[nodes.pi1]\n", f"[nodes.pi1]\nlights = {{ button = {BUTTON} }}\n")
    owner.type("image", "prepare", "pi1", "--image", str(owner.image), "--output", str(owner.desk))
    owner.pi.plug(owner.desk / "pi1.img")
    owner.until_booted(2)
    assert find_pi(owner, "card") == (MODEL, SERIAL)
    owner.up()
    owner.sees(BUILT_IN, "steady", "dark")
    assert len(owner.pi.run("ls -d /opt/picluster-*").split()) == 1, "`up` has not found the agent that the image has"
    assert find_pi(owner, "ours") == (MODEL, SERIAL)


def find_pi(owner, standing):
    """Model and serial number, as `discover` shows them."""
    found = []

    def finds():
        scan, _ = json.JSONDecoder().raw_decode(owner.type("discover", "--json", "--seconds", "10", code=None))
        found[:] = [(one["model"], one["serial"]) for one in scan["found"] if one["standing"] == standing]
        return found

    until(finds, "discover finds it", LIGHTS_S)
    return found[0]


def identifies_it_by_the_button(owner, leds=BUILT_IN):
    owner.pi.press(BUTTON, 0.3)
    owner.sees(leds, "three flashes", "three flashes")
    owner.pi.press(BUTTON, 0.3)
    owner.sees(leds, "steady", "dark")


def wires_leds_to_a_pin_that_is_taken(owner):
    """The companion reloads within its process. The new serial number needs a restart of the agent."""
    companion = owner.pi.run(f"systemctl show --property=MainPID {COMPANION}")
    owner.pi.run(f"systemd-run --unit=fan gpioset --chip 0 --consumer fan-control {GREEN}=0")
    owner.edit(f"lights = {{ button = {BUTTON} }}\n", f'{WIRED_LIGHTS}serial = "{SERIAL}"\n')
    cause = f"LEDs.*GPIO {GREEN}.*fan-control"
    said = owner.up()
    assert owner.pi.run(f"systemctl show --property=MainPID {COMPANION}") == companion
    identifies_it_by_the_button(owner)
    assert re.search(cause, said)
    doctor = owner.type("doctor", "--all", code=None)
    assert re.search(cause, doctor)
    findings = parse_json(owner.type("doctor", "--json", code=None))["findings"]
    assert "unknown" in [finding["verdict"] for finding in findings if finding["check"] == "power supply"]
    owner.type("watch", answers=[("fan-control", "q")], code=None)
    owner.pi.run("systemctl stop fan")
    owner.sees(WIRED, "steady", "dark")
    assert owner.pi.look([PWR], 1) == {PWR: "steady"}, "the built-in LEDs have their usual function again"
    assert parse_json(owner.type("status", "--json"))["cluster"]["nodes"][0]["failed_parts"] == []


def leaves_it_alone(owner):
    """Before LEDs are wired: lgpio, which drives those, wakes up 50 times a second."""
    count = f"cat /proc/$(systemctl show --value --property=MainPID {COMPANION})/task/*/status | grep ^voluntary_ctxt"
    before = sum(map(int, owner.pi.run(count).split()[1::2]))
    owner.pi.let_pass(10)
    wakeups = sum(map(int, owner.pi.run(count).split()[1::2])) - before
    print(f"the idle companion woke up {wakeups} times in 10 s")
    assert wakeups < 200, "polling the button even 20 times a second would be more"


def puts_it_on_standby(owner):
    owner.pi.press(BUTTON, 3)
    owner.sees(WIRED, "slow", "slow")
    owner.pi.press(BUTTON, 3)
    owner.sees(WIRED, "steady", "dark")


def sees_heat_and_a_missing_agent(owner):
    owner.pi.heat(86)
    owner.sees(WIRED, "dark", "steady")
    owner.pi.heat(48)
    owner.pi.run("systemctl stop picluster")
    owner.sees(WIRED, "dark", "fast")


def reboots_it(owner):
    owner.pi.run("systemd-run --on-active=1 --timer-property=AccuracySec=100ms systemctl reboot")
    owner.until_booted(3)
    owner.sees(WIRED, "steady", "dark")
    assert owner.pi.run("cat /sys/class/watchdog/watchdog0/state") == "active"


def pulls_the_plugs_of_two_peers(owner):
    """The peers are bare agents without SSH, so the test distributes the inventory itself."""
    owner.edit("[nodes.pi1]\n", '[nodes.pi2]\naddress = "10.77.0.12"\n[nodes.pi3]\naddress = "10.77.0.13"\n[nodes.pi1]\n')
    owner.edit("[addresses.web]\n", '[addresses.web]\ncandidates = ["pi2", "pi1"]\n')
    text = "".join(line.partition("#")[0] + "\n" for line in owner.inventory.read_text().splitlines())
    owner.pi.run(f"systemctl stop picluster; printf %s '{text}' >/etc/picluster/cluster.toml")
    holder, voter = start_peer(owner, 2), start_peer(owner, 3)
    with owner.network.enter():
        until(lambda: probe_host_by_tcp(ip_address("10.77.0.100"), 22, 1.0), "pi2 holds the address", LIGHTS_S)
    owner.pi.run("systemctl start picluster")
    owner.sees(WIRED, "heartbeat", "dark")
    holder.kill()
    owner.sees(WIRED, "steady", "dark")
    voter.kill()
    owner.sees(WIRED, "dark", "fast")


def start_peer(owner, number):
    home = owner.place / f"pi{number}"
    (home / "run").mkdir(parents=True)
    shutil.copy(owner.desk / "home.secrets/cluster.key", home)
    (home / "agent.toml").write_text(f'node = "pi{number}"\ninventory = "{owner.inventory}"\nrun_dir = "run"\n')
    network = owner.undo.enter_context(NetworkNamespace.create())
    far_end = f"eth0 netns /proc/{os.getpid()}/fd/{network.fileno()}"
    configure(
        owner.network, f"link add port{number} type veth peer name {far_end}\nlink set port{number} master switch up\n"
    )
    configure(network, f"link set lo up\naddress add 10.77.0.1{number}/24 dev eth0\nlink set eth0 up\n")
    with network.enter():
        agent = start_program(
            [sys.executable, "-m", "picluster.cli.main", "agent", "--config", f"{home}/agent.toml"], home / "log"
        )
    owner.undo.callback(agent.wait)
    owner.undo.callback(agent.kill)
    return agent


def shuts_it_down_by_the_button(owner):
    owner.pi.set_button(BUTTON, pressed=True)
    owner.pi.let_pass(8.5)
    assert owner.pi.look(WIRED, 1) == {GREEN: "dark", RED: "steady"}, "they show what letting go will do"
    owner.pi.set_button(BUTTON, pressed=False)
    until(lambda: owner.pi.has_halted, "it halts", SLOW_S)
    assert not owner.pi.read_outputs().keys() & WIRED


@pytest.mark.emulated
@pytest.mark.machine
@pytest.mark.needs("root", "qemu-system-aarch64", "fdtput", "depmod", "mmdebstrap", "mcopy", "mkfs.fat")
def test_the_first_hour_with_leds_and_a_button(tmp_path_factory):
    place = tmp_path_factory.mktemp("pi3")
    with ExitStack() as undo:
        undo.callback(lambda: [image.unlink() for image in list(place.rglob("*.img"))])
        owner = Owner(place, undo)
        for chapter in (
            writes_a_card_and_sets_the_pi_up,
            identifies_it_by_the_button,
            leaves_it_alone,
            wires_leds_to_a_pin_that_is_taken,
            puts_it_on_standby,
            sees_heat_and_a_missing_agent,
            reboots_it,
            pulls_the_plugs_of_two_peers,
            shuts_it_down_by_the_button,
        ):
            print(f"{time.strftime('%T')} the owner {chapter.__name__.replace('_', ' ')}", flush=True)
            try:
                chapter(owner)
            except (AssertionError, OSError) as failure:
                failure.add_note(owner.pi.console()[-5_000:] if owner.pi.boots else "")
                raise
