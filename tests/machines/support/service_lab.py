"""Plays with a service that may never run twice, on Pis that really boot; whoever listens on the wire counts its copies.

    @services()
    def test_a_power_cut(stage: ServicesStage) -> None: ...

The service is a program that sends a datagram every few milliseconds, from its start until it is dead, to a machine that
is no part of the stack. Each run of it has a number of its own, so two that overlap are two copies at one instant,
wherever they run. It also appends to a file on its Pi.
"""

import functools
import socket
import struct
import time

import pytest

from picluster.core.model.services import slice_of
from picluster.core.unit_steps import format_runtime_command
from picluster.lab.booted import disk
from picluster.lab.booted.hardware import DEFAULT_HARDWARE
from picluster.lab.booted.machines import CONTROLLER, MachineWorld, run_world
from picluster.lab.sample_service import Runs
from picluster.provision.software.unit_files import read_runtime_programs, read_unit_files
from tests.machines.support.journals import excerpts
from tests.machines.support.stage import MachineStage, refused
from tests.own_network import outside
from tests.scenarios.stage import Setting, act, conclude

WHOLE_S = 150.0
LISTENER = ("10.77.0.4", 7_070)
SIGN = struct.Struct("<8sQQ")
"""Node, number of the run, and when it was sent (CLOCK_BOOTTIME, which all Pis of a lab share)."""
EVERY_MS = 5
PROGRAM = f"""
import os, signal, socket, struct, sys, time
if sys.argv[2:] == ["deaf"]:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
run, sender = time.clock_gettime_ns(time.CLOCK_BOOTTIME), socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
with open("/var/lib/writer", "a") as file:
    while True:
        now = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
        try:
            sender.sendto(struct.pack("<8sQQ", sys.argv[1].encode(), run, now), {LISTENER!r})
        except OSError:
            pass
        file.write(f"{{now}}\\n")
        file.flush()
        time.sleep({EVERY_MS / 1_000})
"""
UNIT = """[Unit]
Description=writes, and says so
[Service]
ExecStart=/usr/bin/python3 /opt/writer.py %H
Restart=always
RestartSec=300ms
TimeoutStopSec=3s
[Install]
WantedBy=multi-user.target
"""
DROP_IN = f"""[Service]
ExecCondition={format_runtime_command("admit", "writer")}
Slice={slice_of("writer")}
"""
EXECUTOR = "picluster-executor.service"
INVENTORY = '[services.writer]\nunit = "writer.service"\naddress = "web"\n'


class ServicesWorld(MachineWorld):
    """Each Pi has an executor, and the service, which would start at each boot if it could."""

    def _write_shared_layer(self):
        super()._write_shared_layer()
        units = self._shared / "etc/systemd/system"
        disk.write_readable_file(self._shared / "opt/writer.py", PROGRAM)
        for path, text in read_runtime_programs().items():
            disk.write_readable_file(self._shared / path[1:], text)
            (self._shared / path[1:]).chmod(0o755)
        disk.write_readable_file(units / "writer.service", UNIT)
        disk.write_readable_file(units / "writer.service.d/picluster.conf", DROP_IN)
        disk.write_readable_file(units / EXECUTOR, read_unit_files()[EXECUTOR])
        for unit in ("writer.service", EXECUTOR):
            (units / "multi-user.target.wants" / unit).symlink_to(f"/etc/systemd/system/{unit}")


class Copies(Runs):
    """What was heard of the service."""

    def __init__(self, network):
        super().__init__()
        with network.enter():
            self._ear = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._ear.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 22)
            self._ear.bind(LISTENER)
        self._ear.setblocking(False)

    def listen(self):
        while True:
            try:
                data = self._ear.recv(64)
            except BlockingIOError:
                return self
            node, run, sent_ns = SIGN.unpack(data)
            self.record_line(node.rstrip(b"\0").decode(), run, sent_ns)


class ServicesStage(MachineStage):
    def __init__(self, world):
        super().__init__(world)
        self.copies = Copies(world.machine(CONTROLLER))

    def shown_unit(self, name, unit):
        """ActiveState of a unit."""
        return self.pi(name).run("systemctl", "show", "--value", "--property=ActiveState", unit, check=False)

    @property
    def runs_on(self):
        return self.copies.listen().running_node(time.clock_gettime_ns(time.CLOCK_BOOTTIME))

    def until_it_runs(self, on=None):
        """On that Pi, or on any; returns which."""
        seen = [""]

        def runs():
            seen[0] = self.runs_on  # on a busy machine the next look may find no fresh sign
            return seen[0] and on in (None, seen[0])

        self.until(runs, f"the service runs on {on or 'some Pi'}", 25.0)
        return seen[0]

    def moves_service(self, title, action, on=None):
        """Do something, and wait until the service runs elsewhere; how long it was away is told in a row."""
        before, since_ns = self.until_it_runs(), time.clock_gettime_ns(time.CLOCK_BOOTTIME)
        runs = set(self.copies.spans)
        action()
        self.until(lambda: self.runs_on and set(self.copies.spans) - runs, f"{title}: another run of the service", 40.0)
        self.go_on(0.3)
        after, away_ms, twice_ms = (
            self.until_it_runs(),
            self.copies.listen().longest_downtime_ms(since_ns - 20_000_000),
            self.copies.listen().overlap_ms(),
        )
        self.rows.append((f"service: {title}", before, after, away_ms, 0, twice_ms))
        assert twice_ms == 0, f"{title}: two copies for {twice_ms:.1f} ms: {self.copies.spans}"
        assert on in (None, after)
        return after


def services(setting=None, world=ServicesWorld):
    """Decorates a test. All Pis have booted and are well, and the service runs, when it begins."""

    def decorate(body):
        def steps(stage):
            stage.director.start()
            stage.until_it_runs()
            body(stage)
            stage.go_on(0.5)
            assert stage.copies.listen().overlap_ms() == 0, f"two copies: {stage.copies.spans}"
            assert stage.ledger.double_ms == 0, f"two nodes answered for {stage.ledger.double_ms:.0f} ms"

        @functools.wraps(body)
        def test(record_property):
            if refused(memory=False):
                pytest.skip(refused(memory=False))
            with outside():
                DEFAULT_HARDWARE.prepare(print)
            conclude(
                lambda told: run_world(
                    lambda place, hardware: world(setting or Setting(3, more=INVENTORY), place, hardware),
                    lambda booted: act(ServicesStage(booted), steps, told, WHOLE_S, excerpts),
                    print,
                ),
                record_property,
            )

        test.__dict__.pop("__wrapped__", None)  # pytest would look there for the arguments
        return pytest.mark.machine(test)

    return decorate
