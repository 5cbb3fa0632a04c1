"""A lab that is like a Pi 3, measured by programs on a Pi.

Not covered: throttling with cgroup v2, and how well the limits match a real board.
"""

import os
import time
from pathlib import Path

import pytest

from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.small_board import measure_host_speed
from tests.machines.support.stage import machines

SPIN = """
time.sleep(2)
began, used = time.monotonic(), time.process_time()
while time.monotonic() < began + 2: pass
print((time.process_time() - used) / (time.monotonic() - began))
"""
WRITE = """
file, block, began = os.open("/var/tmp/blocks", os.O_CREAT | os.O_RDWR | os.O_DIRECT), mmap.mmap(-1, 4096), time.monotonic()
for _ in range(1000): os.pwrite(file, block, 0)
print(1000 / (time.monotonic() - began))
"""


def in_a_unit(pi, program):
    words = ("systemd-run", "--quiet", "--pipe", "--collect", "python3", "-c", f"import mmap, os, time\n{program}")
    return pi.run(*words, check=False)


def check_limits(stage, pi):
    assert float(in_a_unit(pi, SPIN)) < 0.5 / measure_host_speed()
    assert float(in_a_unit(pi, WRITE)) < 600
    assert in_a_unit(pi, "print(len(b'x' * (300 << 20)) >> 20)") == "300"
    assert in_a_unit(pi, "print(len(b'x' * (950 << 20)) >> 20)") == ""
    agent = stage.shown(pi.name, "MainPID")
    assert pi.run("nsenter", "--mount", f"--target={agent}", "head", "-1", "/proc/meminfo").split()[1] == str(900 << 10)
    assert "SCHED_RR" in pi.run("chrt", "--pid", agent)


def linked(stage):
    return [name for name in ("pi1", "pi2", "pi3") if "LOWER_UP" in stage.pi(name).run("ip", "link", "show", "eth0")]


@pytest.mark.rare
@machines(hardware=Hardware(like="pi3"))
def test_processor_memory_card_and_switch(stage):
    world = stage.machines
    pi = stage.pi("pi1")
    check_limits(stage, pi)
    card = os.minor((pi.root / "var/lib/containers").stat().st_dev)
    assert list(Path("/proc/fs/jbd2").glob(f"loop{card}-*")), "the card has a journal"

    began_s = time.monotonic()
    world.stall("pi1", 4)
    assert in_a_unit(pi, "f = os.open('/var/tmp/one', os.O_CREAT | os.O_RDWR | os.O_SYNC); print(os.write(f, b'x'))") == "1"
    assert time.monotonic() - began_s >= 4

    world.switch_off()
    world.stall("pi1", 20)
    world.cut("pi1")
    world.plug("pi1")
    assert linked(stage) == []
    world.switch_on("pi2")
    assert linked(stage) == ["pi2"]
    world.switch_on()
    assert linked(stage) == ["pi1", "pi2", "pi3"]
    stage.until_shown("pi1", "ActiveState", "active")
    check_limits(stage, pi)
