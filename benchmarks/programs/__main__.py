"""Real programs on three virtual Pis with slow cards and links: how long their clients wait after a power cut.

    make bench-programs
    make bench-programs ARGS="--only mosquitto --cuts 5"
    make bench-programs ARGS="--picluster /opt/other/bin/picluster"

The programs are added one after the other, and one runs at a time. Daemons and commands are measured beside Mosquitto alone.
Needs root. The exit code is 0 if all aims are met, 1 if not, and 2 if nothing could be measured.
"""

from __future__ import annotations

import argparse
import itertools
import json
import shlex
import statistics
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path

from benchmarks.programs import costs
from benchmarks.programs.outages import Program, Takeover, power_cut, warm_start_s
from picluster.errors import LabError
from picluster.lab.booted.fresh_pis import FreshWorld, run_fresh_lab
from tests.household import clients, images
from tests.household.home import DATABASE_PASSWORD, SERVICES, Home, until
from tests.machines.support.fresh import FreshStage
from tests.machines.support.image_server import serving
from tests.scenarios.stage import Setting

KEEP_S = 45
BEYOND_START_S = 3.0
SUBSCRIBER_S = 6.0
SILENCE_S = 90.0
"""Longer than a subscriber takes to notice by its keepalive."""
COMMANDS_S = {"status": 0.5, "services": 0.5, "doctor": 4.0}
Listener = clients.Broker | clients.HomeAssistant


@dataclass(frozen=True, slots=True)
class Row:
    what: str
    value: float
    unit: str
    aim: float | None = None

    @property
    def misses(self) -> bool:
        return self.aim is not None and self.value > self.aim

    def __str__(self) -> str:
        aim = "" if self.aim is None else f"aim {self.aim:g}: {'not met' if self.misses else 'met'}"
        return f"{self.what:<66} {self.value:6.2f} {self.unit:<3} {aim}".rstrip()


def mosquitto(home: Home, cuts: int) -> Iterator[Row]:
    home.add_broker(KEEP_S)
    install(home)
    holder = next(name for name in home.stage.names if is_active(home, name, "mosquitto.service"))
    daemons = costs.daemons(home, holder)
    for column, (what, unit, aim) in enumerate((("memory", "MB", 60), ("share of a core", "%", 1.5))):
        yield from (Row(f"{name}: {what}", cost[column], unit) for name, cost in daemons.items())
        yield Row(f"four daemons on the holder: {what}", sum(cost[column] for cost in daemons.values()), unit, aim)
    for verb, aim_s in COMMANDS_S.items():
        wall_s, processor_s = costs.command_s(home, verb)
        yield from (Row(f"picluster {verb}", wall_s, "s", aim_s), Row(f"picluster {verb}: processor time", processor_s, "s"))
    numbers = itertools.count(1)
    program = Program("mosquitto", "mosquitto.service", home.broker.PORT, lambda: home.broker.write(next(numbers)))
    yield from measured_with_listener(home, program, cuts, home.broker, "the next message at a subscriber", SUBSCRIBER_S)


def postgres(home: Home, cuts: int) -> Iterator[Row]:
    home.add_database(KEEP_S)
    install(home)

    def ask() -> None:
        clients.Database(SERVICES["postgres"].address, DATABASE_PASSWORD).write(0)

    program = Program("postgres", "container-postgres.service", clients.Database.PORT, ask)
    warm_s = warm_start_s(home, program)
    yield from outage_rows(program, warm_s, [power_cut(home, program) for _ in range(cuts)])


def home_assistant(home: Home, cuts: int) -> Iterator[Row]:
    home.add_assistant(KEEP_S)
    install(home)
    home.onboard()
    program = Program(
        "home-assistant", "container-home-assistant.service", home.assistant.PORT, home.assistant.configuration
    )
    yield from measured_with_listener(home, program, cuts, home.assistant, "the next login of an idle websocket")


PROGRAMS = {"mosquitto": mosquitto, "postgres": postgres, "home-assistant": home_assistant}


def measured_with_listener(
    home: Home, program: Program, cuts: int, client: Listener, event: str, aim_s: float | None = None
) -> Iterator[Row]:
    warm_s = warm_start_s(home, program)
    takeovers, waits_s = zip(*(cut_beside_listener(home, program, client) for _ in range(cuts)), strict=True)
    yield from outage_rows(program, warm_s, list(takeovers))
    yield Row(f"{program.service}: power cut to {event}", statistics.median(waits_s), "s", aim_s)


def cut_beside_listener(home: Home, program: Program, client: Listener) -> tuple[Takeover, float]:
    """The broker's records are retained, so its subscriber gets one as soon as it has subscribed again."""
    heard_s = [0.0]
    with ExitStack() as listening:
        with home.world.controller.enter():
            listening.enter_context(client.subscribed(lambda _number: heard_s.append(time.monotonic())))
        takeover = power_cut(home, program)
        if not home.run(until(lambda: heard_s[-1] > takeover.started_s, SILENCE_S))[0]:
            raise LabError(f"a client of {program.service} that only listens has heard nothing for {SILENCE_S:.0f} s")
    return takeover, min(one for one in heard_s if one > takeover.started_s) - takeover.cut_s


def outage_rows(program: Program, warm_s: float, takeovers: list[Takeover]) -> Iterator[Row]:
    outage_s = statistics.median(one.answered_s - one.cut_s for one in takeovers)
    wait_s = statistics.median(one.started_s - one.cut_s for one in takeovers)
    yield Row(f"{program.service}: warm start", warm_s, "s")
    yield Row(f"{program.service}: power cut to the start of its unit", wait_s, "s")
    yield Row(f"{program.service}: power cut to its first answer", outage_s, "s")
    yield Row(f"{program.service}: that, beyond its warm start", outage_s - warm_s, "s", BEYOND_START_S)


def install(home: Home) -> None:
    """At full speed, since only the takeover is measured."""
    home.world.plug_all()
    home.world.speed_up()
    home.must("up", "--yes")
    home.world.slow_down()


def is_active(home: Home, node: str, unit: str) -> bool:
    return home.stage.pi(node).run("systemctl", "is-active", unit, check=False) == "active"


def measure(world: FreshWorld, registry: images.Registry, arguments: argparse.Namespace) -> int:
    rows = []
    with serving(registry, world.controller):
        home = Home(FreshStage(world), registry, shlex.split(arguments.picluster))
        home.log = lambda _text: None
        home.begin()
        for name in arguments.only or PROGRAMS:
            for row in PROGRAMS[name](home, arguments.cuts):
                print(row, flush=True)
                rows.append(row)
            home.must("services", "stop", name)
    if arguments.json:
        arguments.json.write_text(json.dumps([asdict(row) for row in rows], indent=2) + "\n", encoding="utf-8")
    return int(any(row.misses for row in rows))


def main() -> int:
    parser = argparse.ArgumentParser(
        "make bench-programs", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("--only", action="append", choices=PROGRAMS, help="may be repeated")
    parser.add_argument(
        "--cuts", type=int, choices=range(1, 21), default=3, metavar="N", help="of each program (default: 3)"
    )
    parser.add_argument("--picluster", metavar="COMMAND", default="", help="the picluster to measure (default: this one)")
    parser.add_argument("--json", type=Path, metavar="FILE", help="write the results")
    arguments = parser.parse_args()
    try:
        registry = images.Registry(images.HOME_ASSISTANT, images.POSTGRESQL)
        return run_fresh_lab(Setting(3), lambda world: measure(world, registry, arguments), print)
    except LabError as error:
        print(error, file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
