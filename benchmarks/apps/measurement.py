"""Measures one row, on Pis that run its apps. Each figure is printed as soon as it is known."""

from __future__ import annotations

import os
import statistics
import time
from dataclasses import replace

from benchmarks.apps import counters
from benchmarks.apps.rows import Row, Wear, describe_answers, describe_shares, describe_wear, judge_wear
from benchmarks.apps.takeover_cost import CONTAINERS_PER_APP, describe_costs, measure_cost, measure_plain_podman
from benchmarks.apps.window import PERIOD_S, STRAY_FLUSHES, measure_window
from benchmarks.apps.world import DOCKER, HOLDER, SUCCESSOR, run_compose
from benchmarks.apps.write_back import flush_card, rest
from benchmarks.programs.costs import proportional_bytes
from picluster.core.measures import DAY_S
from picluster.errors import LabError
from picluster.lab.booted.card_storage import CardStorage
from picluster.provision.remote.places import VOLUMES_ROOT
from tests.machines.support.fresh import FreshStage
from tests.machines.support.many_apps import PATIENCE_S, ManyApps

SETTLING_S = 180
"""The first rounds spool the apps' new files, and it takes some more until those are applied."""
ROUND_S = 45
LEASE_S = 3.0
SHARES = ("daemons", "the whole holder", "the whole successor", "Docker's Pi")
REPLICATOR = "picluster-volumes"


def report(*lines: str) -> None:
    print(*(f"  {line}" for line in lines), sep="\n", flush=True)


def measure_row(stage: FreshStage, row: Row, periods: int) -> int:
    """Return the exit code. Raises LabError."""
    wear = measure_rest(stage, periods)
    idle_s = statistics.median(stage.picluster("up", "--yes").took_s for _ in range(3))
    report(f"an up with nothing to do takes {idle_s:.1f} s")
    wear = replace(wear, apply_bytes=measure_applying(stage))
    report(*describe_wear(row, wear))
    if not row.is_zoo:
        measure_takeover(stage, row)
    return judge_wear(row, wear)


def settle(stage: FreshStage) -> None:
    """Wait until each app has a successor. Raises LabError if one has left the holder."""
    services = stage.settled(most_s=PATIENCE_S).services
    for service in stage.settled(*(service.name for service in services), most_s=PATIENCE_S).services:
        if HOLDER not in service.runs_on:
            events = stage.picluster("events", "--since", "1h", code=None).screen
            raise LabError(f"{events}\n{service.name} does not run on {HOLDER}. The events above show why")


def measure_rest(stage: FreshStage, periods: int) -> Wear:
    world = stage.world
    unused_card = CardStorage(world.directory / f"unused-{time.monotonic_ns()}", None)
    settle(stage)
    rest(world, SETTLING_S)
    daemons = counters.find_daemons(stage.pi(HOLDER))

    def read_counters() -> dict[str, float]:
        return {
            "seconds": time.monotonic(),
            STRAY_FLUSHES: counters.count_flushes(unused_card.device),
            "snapshots": counters.count_snapshots(stage.pi(HOLDER).host_path_of(VOLUMES_ROOT)),
            "the whole holder": counters.read_whole_processor_s(stage.pi(HOLDER)),
            "the whole successor": counters.read_whole_processor_s(stage.pi(SUCCESSOR)),
            "Docker's Pi": counters.read_whole_processor_s(stage.pi(DOCKER)),
            **{unit: counters.read_processor_s(pid) for unit, pid in daemons.items()},
            **{name: counters.read_written_bytes(world.card_device(name)) for name in (HOLDER, SUCCESSOR, DOCKER)},
        }

    def measure_period() -> dict[str, float]:
        before = read_counters()
        rest(world, PERIOD_S)
        period = {name: value - before[name] for name, value in read_counters().items()}
        written = f"the holder wrote {period[HOLDER] / 1e6:.1f} MB for {period['snapshots']} snapshots"
        report(
            f"a period: {written}, the successor {period[SUCCESSOR] / 1e6:.1f} MB; {period[STRAY_FLUSHES]} {STRAY_FLUSHES}"
        )
        return period

    growth = measure_window(measure_period, periods)
    rates = {name: value / growth["seconds"] for name, value in growth.items()}
    rates["daemons"] = sum(rates[unit] for unit in daemons)
    settle(stage)
    report(
        "of a core: " + describe_shares({name: rates[name] for name in SHARES}),
        "  " + describe_shares({unit: rates[unit] for unit in daemons}),
        f"memory of the daemons: {sum(map(proportional_bytes, daemons.values())) / 1e6:.0f} MB",
        f"load average of this machine: {os.getloadavg()[1]:.1f}",
    )
    return Wear(
        holder_gb=rates[HOLDER] * DAY_S / 1e9,
        spooling_gb=rates[SUCCESSOR] * DAY_S / 1e9,
        docker_gb=rates[DOCKER] * DAY_S / 1e9,
        apply_bytes=0,
        stray_flushes=round(growth[STRAY_FLUSHES]),
    )


def measure_applying(stage: FreshStage) -> int:
    """Return the bytes that the successor writes to apply all spools, which a restart of its replicator does."""
    device = stage.world.card_device(SUCCESSOR)
    before = counters.read_written_bytes(device)
    stage.pi(SUCCESSOR).run("systemctl", "restart", REPLICATOR)
    settle(stage)
    flush_card(stage.world, SUCCESSOR)
    return counters.read_written_bytes(device) - before


def measure_takeover(stage: FreshStage, row: Row) -> None:
    """The successor's spools have to be in use again, which takes two rounds after its replicator's restart."""
    spooled_s = time.monotonic() + (0 if row.keep else 2 * ROUND_S)
    run_compose(stage.world, "stop")
    time.sleep(max(0.0, spooled_s - time.monotonic()))
    began_s = time.monotonic()
    run_compose(stage.world, "start")
    compose_s = time.monotonic() - began_s
    run_compose(stage.world, "stop")
    report(describe_answers(measure_failover(stage, row), compose_s, LEASE_S))


def measure_failover_alone(stage: FreshStage, row: Row) -> None:
    """Wait for a round after the first `up`, so that the successor has spools and start lists, as it usually does."""
    settle(stage)
    time.sleep(ROUND_S + 15)
    measure_failover(stage, row)


def measure_failover(stage: FreshStage, row: Row) -> list[float]:
    """Cut the holder's power, report the cost beside that of plain Podman, and return the downtime of each app."""
    containers = CONTAINERS_PER_APP * len(row.apps)
    podman = measure_plain_podman(stage, containers)
    settle(stage)
    times_s: list[float] = []

    def fail_over() -> float:
        times_s.extend(ManyApps(stage, len(row.apps)).after_a_power_cut().values())
        return max(times_s)

    failover = measure_cost(stage.pi(SUCCESSOR), fail_over)
    report(*describe_costs(failover, podman, containers, LEASE_S), f"load average of this machine: {os.getloadavg()[0]:.1f}")
    return times_s
