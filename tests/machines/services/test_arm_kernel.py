"""Agent, gate and copied volumes on an arm64 kernel with the 16K pages of a Pi 5, beside Pis with this machine's 4K.

The emulated processor cannot run agent, executor and replicator at once in time. So the agent runs alone, with the slowest
timers, and then `volume_driver` calls the replicator's code for btrfs and its channel.
"""

import os
import re
import shutil
import time
from contextlib import contextmanager
from itertools import pairwise

import pytest

from picluster.errors import VolumeError
from picluster.volumes.system.btrfs import PLACE
from picluster.volumes.system.certificate import make_certificate
from tests.machines.support import volume_driver
from tests.machines.support.arm_kernel import QEMU, ArmBoard, mounted, prepare
from tests.machines.support.flashed import EMULATOR, NO_EMULATOR
from tests.machines.support.fresh import WEB, fresh, new, put_cards_in
from tests.machines.support.volume_driver import KEY, VOLUMES, sums

TIMERS = """[failover]
lease_ms = 5000
renewal_ms = 1500
retry_ms = 700
heartbeat_ms = 3000
rank_step_ms = 500
"""
PROGRAMS, DRIVER = "/opt/picluster/bin", "/usr/local/lib/volume_driver.py"
SLOW_S = 400.0


@pytest.fixture(autouse=True)
def _emulators():
    if os.geteuid() != 0 or not EMULATOR.exists() or not shutil.which(QEMU):
        pytest.skip(f"it takes root, the package qemu-system-arm, and {NO_EMULATOR}")
    prepare()


def found(stage):
    """pi2 becomes the arm64 board."""
    new(stage)
    put_cards_in(stage, *stage.names)
    inventory = stage.desk / "home.toml"
    text = inventory.read_text().replace("[failover]\n", TIMERS)
    inventory.write_text(text.replace("[system]\n", '[system]\npackages = ["btrfs-progs"]\n'))
    stage.picluster("up", "--yes", most_s=SLOW_S)
    (stage.desk / KEY.name).write_text(make_certificate("home"))
    for name in ("pi1", "pi2"):
        shutil.copy(stage.desk / KEY.name, stage.pi(name).host_path_of(str(KEY)))
        shutil.copy(volume_driver.__file__, stage.pi(name).host_path_of(DRIVER))
    stage.pi("pi2").run("sync", "--file-system", DRIVER)  # it loses its power next
    return ArmBoard(stage, "pi2")


def until(stage, condition, what):
    """A question takes the emulated processor seconds, so few are asked."""
    deadline = time.monotonic() + SLOW_S
    while not condition():
        assert time.monotonic() < deadline, f"{what}: not within {SLOW_S:.0f} s"
        stage.world.handle_shutdowns()
        time.sleep(3)
    print(what, flush=True)


def has_address(pi):
    return f" {WEB}/" in pi.run("ip", "address")


def is_pinged(stage, address, seconds=5):
    """One answer is enough."""
    return " bytes from " in stage.pi("pi3").run("ping", "-c", "1", "-w", str(seconds), address, check=False)


def holds_until_its_lease_ends(stage, board):
    """pi3 sends its packets for the address to the board, whoever announces it. The agent stays frozen afterwards."""
    others = [stage.pi("pi1"), stage.pi("pi3")]

    def has_moved():
        for pi in filter(has_address, others):
            pi.run(f"{PROGRAMS}/picluster", "move", "web", "--to", "pi2", "--no-wait", check=False)
        return not any(map(has_address, others)) and is_pinged(stage, WEB)

    stage.pi("pi3").run("ip", "neighbour", "replace", WEB, "lladdr", stage.world.stack.pi("pi2").mac, "dev", "eth0")
    until(stage, lambda: board.run("systemctl", "is-active", "picluster", code=None) == "active", "its agent has started")
    agent = board.run("systemctl", "show", "--value", "--property=MainPID", "picluster")
    until(stage, has_moved, "the board answers for the address")
    for _ in range(4):
        time.sleep(3)
        assert is_pinged(stage, WEB), "it renews its lease"
        assert not any(map(has_address, others))
    board.run("sh", "-c", f"kill -STOP {agent} && nft flush ruleset")
    stage.until(lambda: has_address(others[0]), "pi1 has taken over")
    # At once, since the kernel removes the address some seconds after its lease.
    assert not is_pinged(stage, WEB, seconds=1)
    assert has_address(board), "only the gate keeps it from answering"
    assert is_pinged(stage, stage.world.address("pi2"), seconds=1)


def ask(stage, name, **request):
    with stage.world.controller.enter():
        return volume_driver.ask(stage.world.address(name), stage.desk / KEY.name, request)


def copies_both_ways(stage, volume, *names):
    """Each node goes on with the data of the one before. Returns the sums of the last files."""
    assert ask(stage, names[0], do="open", volume=volume, turn=1) == {}
    for turn, (writer, other) in enumerate(pairwise(names), 1):
        sent = ask(stage, writer, do="write and send", volume=volume, turn=turn, to=stage.world.address(other))
        assert f"turn{turn}.clone" in sent["sums"]
        assert (sent["parent"] is None) == (turn == 1), "only the first copy is a whole one"
        assert sent["bytes"] > 300_000
        assert sent["has_more"] == [False, True]
        assert ask(stage, other, do="open", volume=volume, turn=turn + 1) == sent["sums"]
        print(f"{volume}: {other} has the data of {writer}", flush=True)
    return sent["sums"]


def driver_listens(pi):
    state = pi.run("systemctl", "show", "--value", "--property=ActiveState", "driver")
    assert state == "active", pi.run("journalctl", "--unit=driver")
    return bool(pi.run("ss", "--no-header", "--listening", "--tcp", f"sport = {volume_driver.PORT}"))


@contextmanager
def explained(board):
    """The report of a play has nothing from the board."""
    try:
        yield
    except VolumeError as error:
        error.add_note(board.run("sh", "-c", "ps -eo time,stat,wchan,args --sort=-time | head -20; journalctl --lines=40"))
        raise


def copies_volumes(stage, board):
    for pi in (stage.pi("pi1"), board):
        pi.run("systemd-run", "--unit=driver", f"{PROGRAMS}/python3", DRIVER)
    until(stage, lambda: driver_listens(board), "the board's driver listens")
    last = {
        "small": copies_both_ways(stage, "small", "pi1", "pi2", "pi1", "pi2"),
        "large": copies_both_ways(stage, "large", "pi2", "pi1", "pi2"),
    }
    assert not re.findall("BTRFS (?:error|critical).*|WARNING:.*|BUG:.*", board.run("dmesg"))

    # What the board has formatted can be used with 4K pages, as when its card is put into another Pi.
    board.run("sync")
    board.cut()
    with board.card() as card:
        for volume in VOLUMES:
            with mounted(card / PLACE.relative_to("/") / f"{volume}.btrfs", stage.desk / volume, "-o", "loop") as top:
                assert sums(top / "live") == last[volume]


@pytest.mark.emulated
@fresh(3, powered=False, most_s=1800.0)
def test_a_node_with_16k_pages_beside_nodes_with_4k(stage):
    board = found(stage)
    board.plug()
    board.wait()
    assert board.run("sh", "-c", "uname --machine; getconf PAGESIZE").split() == ["aarch64", "16384"]
    assert stage.pi("pi1").run("getconf", "PAGESIZE") == "4096"
    holds_until_its_lease_ends(stage, board)
    with explained(board):
        copies_volumes(stage, board)
