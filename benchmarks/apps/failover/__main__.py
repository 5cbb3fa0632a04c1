"""Cuts the power of a Pi that runs one real app, and times `docker start` of the same app after a crash. Needs root and a
quiet machine.

    make bench-failover ARGS="gitea --like pi4"

Downtime lasts until a client reads a record that it wrote before the cut. The aim is the lease, plus Docker's warm start,
plus half a second. The exit code is 0 if each app meets it, 1 if not, and 2 if nothing could be measured.
"""

from __future__ import annotations

import argparse
import os
import statistics
import sys

from benchmarks.apps.failover.comparison import Comparison
from benchmarks.apps.measurement import LEASE_S
from benchmarks.apps.rows import MET, MISSED, NOT_MEASURED
from benchmarks.apps.world import CLUSTER, ClusterStage, WorldWithDocker
from picluster.errors import LabError
from picluster.lab.booted.hardware import PROFILES, Hardware
from picluster.lab.booted.machine import find_booted_lab_obstacle
from picluster.lab.booted.machines import run_world
from picluster.lab.booted.root_system import ensure_root_system
from tests.household.images import Registry
from tests.machines.support.fresh import new, put_cards_in
from tests.ordinary_days.twin import SYSTEM
from tests.scenarios.stage import Setting
from tests.support.releases import RELEASES
from tests.zoo.apps import APPS

NAMES = ("node-red", "gitea", "wordpress", "home-assistant")
MARGIN_S = 0.5


def found_cluster(world: WorldWithDocker, release: str) -> ClusterStage:
    stage = ClusterStage(world)
    stage.use_release(release)
    new(stage)
    put_cards_in(stage, *CLUSTER)
    return stage


def compare(comparison: Comparison) -> int:
    """Print the figures of one installed app, and return the exit code."""
    name = comparison.name
    warm_starts_s, cold_s = comparison.time_docker_starts()
    warm_s = statistics.median(warm_starts_s)
    spread = f"{min(warm_starts_s):.2f} to {max(warm_starts_s):.2f}"
    failover = comparison.time_failover()
    aim_s = LEASE_S + warm_s + MARGIN_S
    print(f"{name}: down for {failover.downtime_s:.2f} s, aim {aim_s:.2f} s")
    print(f"  docker start: {warm_s:.2f} s with a warm cache ({spread}), {cold_s:.2f} s with a cold one")
    print(f"  the successor read {failover.read_bytes / 1e6:.1f} MB from its card; load average {os.getloadavg()[0]:.1f}")
    for file, size in failover.cached_since.most_common(5):
        print(f"    {size / 1e6:4.1f} MB of {file} were not in its cache")
    print(*(f"  {seconds:6.2f} s  {text}" for seconds, text in failover.timeline), sep="\n", flush=True)
    return MET if failover.downtime_s <= aim_s else MISSED


def measure(world: WorldWithDocker, registries: dict[str, Registry], release: str) -> int:
    codes = []
    try:
        stage = found_cluster(world, release)
        for number, (name, registry) in enumerate(registries.items()):
            comparison = Comparison(stage, name, number)
            comparison.install(registry)
            codes.append(compare(comparison))
            comparison.stop()
    except (LabError, AssertionError, OSError) as error:
        print(error, file=sys.stderr, flush=True)
        return NOT_MEASURED
    return max(codes)


def main() -> int:
    parser = argparse.ArgumentParser("bench-failover", description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("apps", nargs="*", metavar="APP", help=f"{', '.join(NAMES)} (default: all)")
    parser.add_argument("--like", choices=tuple(PROFILES), default="", help="slow the Pis down to this board")
    parser.add_argument("--release", choices=tuple(RELEASES), default="", help="measure an earlier release")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.apps if name not in NAMES]:
        parser.error(f"there is no app {unknown[0]}. There are: {', '.join(NAMES)}")
    hardware = Hardware(like=arguments.like)
    if refusal := find_booted_lab_obstacle(hardware):
        parser.error(refusal)
    try:
        ensure_root_system(print, SYSTEM)
        registries = {name: Registry(*APPS[name].images) for name in arguments.apps or NAMES}
        return run_world(
            lambda place, prepared: WorldWithDocker(Setting(4), place, prepared, {}),
            lambda world: measure(world, registries, arguments.release),
            print,
            hardware,
        )
    except LabError as error:
        print(error, file=sys.stderr)
        return NOT_MEASURED


if __name__ == "__main__":
    sys.exit(main())
