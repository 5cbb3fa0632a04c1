"""Measures apps on the cluster beside the same apps under Docker. Needs root and a quiet machine.

    make bench-apps ARGS="10 --periods 1"
    make bench-apps ARGS="--failover 1 10 30 --like pi4"

A row is named after its number of small apps, which are set up as `services add` does. `zoo` is five real apps at rest.
The exit code is 1 if more is written than the aim allows, and 2 if that could not be measured. `--failover` measures
only the power cut, beside plain Podman, and judges nothing.
"""

from __future__ import annotations

import argparse
import sys

from benchmarks.apps.installation import build_registry, install_apps
from benchmarks.apps.measurement import measure_failover_alone, measure_row, report
from benchmarks.apps.rows import MET, NOT_MEASURED, ROWS
from benchmarks.apps.window import PERIOD_S
from benchmarks.apps.world import CLUSTER, ClusterStage, WorldWithDocker
from picluster.errors import LabError
from picluster.lab.booted.hardware import PROFILES, Hardware
from picluster.lab.booted.machine import find_booted_lab_obstacle
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.root_system import ensure_root_system
from tests.ordinary_days.twin import SYSTEM
from tests.scenarios.stage import Setting

FAILOVER_ROWS = ("1", "10", "30")


def run_row(name: str, periods: int, hardware: Hardware, *, is_failover_only: bool) -> int:
    row = ROWS[name]
    registry = build_registry(row)

    def measure(world: WorldWithDocker) -> int:
        stage = ClusterStage(world)
        try:
            report(f"the first up takes {install_apps(stage, row, registry):.0f} s")
            if is_failover_only:
                measure_failover_alone(stage, row)
                return MET
            return measure_row(stage, row, periods)
        except (LabError, AssertionError, OSError) as error:
            print(error, file=sys.stderr, flush=True)
            return NOT_MEASURED

    print(f"row {name}" if is_failover_only else f"row {name}, with a window of {periods * PERIOD_S} s", flush=True)
    setting = Setting(len(CLUSTER) if is_failover_only else len(CLUSTER) + 1)
    return run_world(lambda place, prepared: WorldWithDocker(setting, place, prepared, {}), measure, print, hardware)


def main() -> int:
    parser = argparse.ArgumentParser("bench-apps", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"{', '.join(ROWS)} (default: all)")
    parser.add_argument("--periods", type=int, default=2, help=f"the window, in periods of {PERIOD_S} s (default: 2)")
    parser.add_argument(
        "--failover", action="store_true", help=f"measure only that (default rows: {' '.join(FAILOVER_ROWS)})"
    )
    parser.add_argument("--like", choices=tuple(PROFILES), default="", help="slow the Pis down to this board")
    arguments = parser.parse_intermixed_args()
    names = arguments.rows or (FAILOVER_ROWS if arguments.failover else ROWS)
    hardware = Hardware(like=arguments.like)
    if unknown := [name for name in arguments.rows if name not in ROWS]:
        parser.error(f"there is no row {unknown[0]}. There are: {', '.join(ROWS)}")
    if arguments.failover and any(ROWS[name].is_zoo for name in names):
        parser.error("the row zoo has no failover. For real apps, run make bench-failover")
    if arguments.periods < 1:
        parser.error("--periods has to be 1 or more")
    if refusal := find_booted_lab_obstacle(hardware):
        parser.error(refusal)
    try:
        hardware.prepare(print)
        if not arguments.failover:
            ensure_root_system(print, SYSTEM)
        return max(run_row(name, arguments.periods, hardware, is_failover_only=arguments.failover) for name in names)
    except LabError as error:
        print(error, file=sys.stderr)
        return NOT_MEASURED


if __name__ == "__main__":
    sys.exit(main())
