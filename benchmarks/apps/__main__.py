"""Measures apps on the cluster beside the same apps under Docker. Needs root and a quiet machine.

    make bench-apps ARGS="10 --periods 1"

A row is named after its number of small apps, which are set up as `services add` does. `zoo` is five real apps at rest.
The exit code is 1 if more is written than the aim allows, and 2 if that could not be measured.
"""

from __future__ import annotations

import argparse
import sys

from benchmarks.apps.installation import build_registry, install_apps
from benchmarks.apps.measurement import measure_row, report
from benchmarks.apps.rows import NOT_MEASURED, ROWS
from benchmarks.apps.window import PERIOD_S
from benchmarks.apps.world import ClusterStage, WorldWithDocker
from picluster.errors import LabError
from picluster.lab.booted.hardware import DEFAULT_HARDWARE
from picluster.lab.booted.host_requirements import find_booted_lab_obstacle
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.root_system import ensure_root_system
from tests.ordinary_days.twin import SYSTEM
from tests.scenarios.stage import Setting


def run_row(name: str, periods: int) -> int:
    row = ROWS[name]
    registry = build_registry(row)

    def measure(world: WorldWithDocker) -> int:
        stage = ClusterStage(world)
        try:
            report(f"the first up takes {install_apps(stage, row, registry):.0f} s")
            return measure_row(stage, row, periods)
        except (LabError, AssertionError, OSError) as error:
            print(error, file=sys.stderr, flush=True)
            return NOT_MEASURED

    print(f"row {name}, with a window of {periods * PERIOD_S} s", flush=True)
    return run_world(lambda place, hardware: WorldWithDocker(Setting(4), place, hardware, {}), measure, print)


def main() -> int:
    parser = argparse.ArgumentParser("bench-apps", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"{', '.join(ROWS)} (default: all)")
    parser.add_argument("--periods", type=int, default=2, help=f"the window, in periods of {PERIOD_S} s (default: 2)")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.rows if name not in ROWS]:
        parser.error(f"there is no row {unknown[0]}. There are: {', '.join(ROWS)}")
    if arguments.periods < 1:
        parser.error("--periods has to be 1 or more")
    if refusal := find_booted_lab_obstacle():
        parser.error(refusal)
    try:
        DEFAULT_HARDWARE.prepare(print)
        ensure_root_system(print, SYSTEM)
        return max(run_row(name, arguments.periods) for name in arguments.rows or ROWS)
    except LabError as error:
        print(error, file=sys.stderr)
        return NOT_MEASURED


if __name__ == "__main__":
    sys.exit(main())
