"""Changes one variable of one of ten apps, by `picluster up` and by `docker compose up -d`. Needs root and a quiet machine.

    make bench-app-edit ARGS="--like pi4"

A client on another machine measures the time from the command's start until the container answers with the new value. The
aims are 1.5 times Compose's time plus 1 s; for an `up` with nothing to do 1 s, or 2 s with `--like`; and for `ps` twice the
time of `docker compose ps`. The exit code is 0 if all are met, 1 if not, and 2 if nothing could be measured.

With `--build`, one line of a Python app with PostgreSQL changes instead, and both build its image. Visitors may wait twice
as long as under Compose, and an `up` with an unchanged source may take 0.3 s more than one without `build:`.
"""

import argparse
import http.client
import os
import re
import statistics
import sys
import time
import timeit
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from benchmarks.apps.installation import FIRST_ADDRESS, FIRST_DOCKER_ADDRESS, build_registry, install_apps
from benchmarks.apps.measurement import settle
from benchmarks.apps.own_code import build_python_registry, measure_deployments
from benchmarks.apps.rows import MET, MISSED, NOT_MEASURED, ROWS
from benchmarks.apps.world import DOCKER, ClusterStage, WorldWithDocker
from picluster.errors import LabError
from picluster.lab.booted.hardware import PROFILES, Hardware
from picluster.lab.booted.machine import find_booted_lab_obstacle
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.root_system import ensure_root_system
from tests.machines.support.many_apps import PATIENCE_S
from tests.ordinary_days.twin import SYSTEM
from tests.scenarios.stage import Setting

ROW = ROWS["10"]
APP = ROW.apps[0]
RUNS = 5


class EditTimes(NamedTuple):
    answer_s: float
    command_s: float


def write_turn(compose_file: Path, turn: int) -> None:
    """Set the variable, which the container serves as the page /turn."""
    text = compose_file.read_text()
    if "TURN" not in text:
        text = text.replace("  web:\n", "  web:\n    environment: [TURN=0]\n")
        text = text.replace("httpd -p", "echo $$TURN >/files/turn; httpd -p")
    compose_file.write_text(re.sub(r"TURN=\d+", f"TURN={turn}", text))


def wait_for_turn(stage: ClusterStage, address: str, turn: int) -> float:
    """Return the time of the first answer with this value. Raises LabError."""
    deadline_s = time.monotonic() + PATIENCE_S
    with stage.world.controller.enter():
        while time.monotonic() < deadline_s:
            connection = http.client.HTTPConnection(address, 8080, timeout=0.1)
            with suppress(OSError, http.client.HTTPException), closing(connection):
                connection.request("GET", "/turn")
                if connection.getresponse().read() == f"{turn}\n".encode():
                    return time.monotonic()
            time.sleep(0.03)
    raise LabError(f"{address} does not answer with the new value")


def time_edit(stage: ClusterStage, folder: Path, host_number: int, turn: int, run_up: Callable[[], object]) -> EditTimes:
    write_turn(folder / APP / "compose.yml", turn)
    with ThreadPoolExecutor(1) as pool:
        began_s = time.monotonic()
        answered = pool.submit(wait_for_turn, stage, f"10.77.0.{host_number}", turn)
        run_up()
        ended_s = time.monotonic()
    return EditTimes(answered.result() - began_s, ended_s - began_s)


def measure_edits(stage: ClusterStage) -> int:
    """The two take turns, so that other load on the machine slows both. Returns the exit code."""
    docker_pi = stage.pi(DOCKER)
    run_compose = partial(docker_pi.run, "docker", "compose", f"--project-directory=/srv/{APP}", "up", "--detach")
    run_up = partial(stage.picluster, "up", "--yes", most_s=PATIENCE_S)
    docker_times = []
    own_times = []
    idle_times_s = []
    for turn in range(1, RUNS + 1):
        settle(stage)
        docker_times.append(time_edit(stage, docker_pi.root / "srv", FIRST_DOCKER_ADDRESS, turn, run_compose))
        idle_times_s.append(run_up().took_s)
        own_times.append(time_edit(stage, stage.desk, FIRST_ADDRESS, turn, run_up))
    docker_s = statistics.median(times.answer_s for times in docker_times)
    answer_s = statistics.median(times.answer_s for times in own_times)
    command_s = statistics.median(times.command_s for times in own_times)
    idle_s = statistics.median(idle_times_s)
    aim_s = 1.5 * docker_s + 1
    idle_aim_s = 2.0 if stage.world.hardware.like else 1.0
    print(f"the container answers after {answer_s:.2f} s, under Compose after {docker_s:.2f} s; aim {aim_s:.2f} s")
    print(f"the whole up, with its watch, takes {command_s:.1f} s")
    print(f"an up with nothing to do takes {idle_s:.2f} s; aim {idle_aim_s:g} s")
    run_compose_ps = partial(docker_pi.run, "docker", "compose", f"--project-directory=/srv/{APP}", "ps")
    listings = [(stage.picluster("ps").took_s, timeit.timeit(run_compose_ps, number=1)) for _ in range(RUNS)]
    ps_s, compose_ps_s = map(statistics.median, zip(*listings, strict=True))
    print(f"ps takes {ps_s:.2f} s, that of Compose {compose_ps_s:.2f} s; aim {2 * compose_ps_s:.2f} s")
    print(f"load average of this machine: {os.getloadavg()[0]:.1f}", flush=True)
    return MET if answer_s <= aim_s and idle_s <= idle_aim_s and ps_s <= 2 * compose_ps_s else MISSED


def install_and_measure(stage: ClusterStage) -> int:
    install_apps(stage, ROW, build_registry(ROW))
    return measure_edits(stage)


def run_measurement(measure: Callable[[ClusterStage], int], world: WorldWithDocker) -> int:
    try:
        return measure(ClusterStage(world))
    except (LabError, AssertionError, OSError) as error:
        print(error, file=sys.stderr, flush=True)
        return NOT_MEASURED


def main() -> int:
    parser = argparse.ArgumentParser("bench-app-edit", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--like", choices=tuple(PROFILES), default="", help="slow the Pis down to this board")
    parser.add_argument("--build", action="store_true", help="change a line of code instead of a variable")
    options = parser.parse_args()
    hardware = Hardware(like=options.like)
    if refusal := find_booted_lab_obstacle(hardware):
        parser.error(refusal)
    try:
        ensure_root_system(print, SYSTEM)
        measure = partial(measure_deployments, registry=build_python_registry()) if options.build else install_and_measure
        return run_world(
            lambda place, prepared: WorldWithDocker(Setting(4), place, prepared, {}),
            partial(run_measurement, measure),
            print,
            hardware,
        )
    except LabError as error:
        print(error, file=sys.stderr)
        return NOT_MEASURED


if __name__ == "__main__":
    sys.exit(main())
