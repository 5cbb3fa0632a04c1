"""The addresses of a hundred apps, all on one node with containers."""

import errno
import socket
import subprocess
from contextlib import closing

import pytest

from picluster.core.system.network.links import Links
from tests.scenarios.stage import Setting, Stage, scenario

pytestmark = pytest.mark.needs("root", "nft")

ADDRESSES = {f"10.77.0.{number}" for number in range(120, 220)}
SECTIONS = "".join(
    f'[addresses.app{number}]\naddress = "{address}"\ncandidates = ["pi1", "pi2"]\nlease_ms = 3000\n'
    "priorities = { pi1 = 200 }\nfailback = true\n"
    for number, address in enumerate(sorted(ADDRESSES))
)
RELOAD = "flush ruleset; table ip p { chain out { type nat hook output priority -100; tcp dport 1 dnat to 127.0.0.2; }; }"


def list_moves(snapshot):
    return [(one.last_move and one.last_move.previous, one.holder) for one in snapshot.addresses if one.name != "web"]


@scenario(Setting(3, more=SECTIONS, busy=True))
def test_a_hundred_addresses_outlast_a_reloaded_firewall_and_a_power_cut(stage: Stage) -> None:
    def holds_all(name: str) -> bool:
        with Links(stage.world.machine(name)) as links:
            return {str(found.interface.ip) for found in links.addresses()} >= ADDRESSES

    def is_answered_by_all() -> bool:
        with stage.world.machine("pi3").enter():
            probes = [socket.socket() for _ in ADDRESSES]
        answers = []
        for probe, address in zip(probes, ADDRESSES, strict=True):
            with probe:
                probe.settimeout(0.02)
                answers.append(probe.connect_ex((address, 9)))
        return set(answers) == {errno.ECONNREFUSED}

    def has_whole_gate() -> bool:
        with stage.world.machine("pi1").enter():
            rules = subprocess.check_output(["nft", "list", "ruleset"], text=True)
        return all(f"ct original ip daddr {address} " in rules for address in ADDRESSES)

    stage.until(lambda: holds_all("pi1") and is_answered_by_all(), "pi1 holds all addresses")
    with stage.world.machine("pi1").enter():
        subprocess.run(["nft", RELOAD], check=True)
    stage.until(has_whole_gate, "the gate is restored, with its rules for containers")
    stage.until(lambda: holds_all("pi1") and is_answered_by_all(), "pi1 still holds all addresses")
    stage.world.cut("pi1")
    stage.until(lambda: holds_all("pi2") and is_answered_by_all(), "pi2 takes all addresses")
    with closing(stage.world.observe()) as dashboard:
        stage.until(lambda: list_moves(dashboard.latest()) == [("pi1", "pi2")] * 100, "the dashboard shows each move")
    stage.world.plug("pi1")
    stage.until(lambda: holds_all("pi1") and is_answered_by_all(), "all addresses return")
