"""What a takeover of many apps costs the successor, beside plain `podman run` of as many containers."""

from __future__ import annotations

import shutil
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from benchmarks.apps.counters import read_group_processor_s, read_whole_processor_s
from benchmarks.apps.started_programs import count_started_programs
from benchmarks.apps.world import PATIENCE_S, SUCCESSOR, VOTER
from benchmarks.programs.costs import UNITS
from picluster.errors import LabError
from picluster.lab.booted.machine import Machine, build_nsenter_prefix
from tests.machines.support.fresh import FreshStage

CONTAINERS_PER_APP = 2
CORES = 4
"""Podman starts so many containers at once, as a Pi has four cores."""
FIRST_PORT = 20_000
ARCHIVE = "/var/tmp/image.tar"  # noqa: S108  on a virtual Pi


@dataclass(frozen=True, slots=True)
class Cost:
    took_s: float
    processor_s: float
    programs: Counter[str]
    units_s: dict[str, float]
    """The CPU time of each daemon and of systemd, with the programs that stay in their control groups."""


def measure_cost(pi: Machine, work: Callable[[], float]) -> Cost:
    """Return what the whole Pi does during `work`, which returns its duration. Raises LabError."""
    groups = {unit: group for unit in UNITS for group in pi.group.rglob(f"system.slice/{unit}.service")}
    groups["systemd"] = min(pi.group.rglob("init.scope"), key=lambda group: len(group.parts))
    with count_started_programs(pi.group) as programs:
        whole_before_s = read_whole_processor_s(pi)
        before_s = {unit: read_group_processor_s(group) for unit, group in groups.items()}
        took_s = work()
        processor_s = read_whole_processor_s(pi) - whole_before_s
        units_s = {unit: read_group_processor_s(group) - before_s[unit] for unit, group in groups.items()}
    return Cost(took_s, processor_s, programs, units_s)


def measure_plain_podman(stage: FreshStage, count: int) -> Cost:
    """Start so many containers of the apps' image, and remove them again. The third Pi does that, since it has no replicas
    whose cost would count as Podman's. Raises LabError."""
    successor = stage.pi(SUCCESSOR)
    pi = stage.pi(VOTER)
    image = successor.run("podman", "images", "--quiet", "--filter=reference=plain").split()[0]
    successor.run("podman", "save", f"--output={ARCHIVE}", image)
    shutil.move(successor.host_path_of(ARCHIVE), pi.host_path_of(ARCHIVE))
    pi.run("podman", "load", f"--input={ARCHIVE}")

    def remove_containers() -> None:
        _run_patiently(pi, "podman rm --all --force --time=0")

    _start_containers(pi, image, 1)  # the successor's rehearsals have warmed its cache too
    remove_containers()
    cost = measure_cost(pi, lambda: _start_containers(pi, image, count))
    remove_containers()
    return cost


def _start_containers(pi: Machine, image: str, count: int) -> float:
    """Return the seconds that this takes. Each worker is a unit: only those count, and are slowed, as part of the Pi."""
    ports = range(FIRST_PORT, FIRST_PORT + count)
    workers = (
        " && ".join(f"podman run --detach --publish={port}:8080 {image}" for port in ports[first::CORES])
        for first in range(min(count, CORES))
    )
    lines = "\n".join(f"'{worker}'" for worker in workers)
    began_s = time.monotonic()
    _run_patiently(pi, f"xargs -P 0 -n 1 systemd-run --wait --pipe --property=KillMode=process sh -c <<END\n{lines}\nEND")
    return time.monotonic() - began_s


def _run_patiently(pi: Machine, script: str) -> None:
    command = [*build_nsenter_prefix(pi.find_init_pid()), "sh", "-c", script]
    result = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    if result.returncode:
        raise LabError(f"plain Podman has failed on {pi.name}: {result.stderr[-2_000:]}")


def describe_costs(failover: Cost, podman: Cost, containers: int, lease_s: float) -> Iterator[str]:
    def compare(own: float, plain: float, form: str) -> str:
        own_text, plain_text = (f"{form.format(value)} ({form.format(value / containers)} each)" for value in (own, plain))
        return f"{own_text}, plain Podman {plain_text}: {own / plain:.1f} times"

    yield f"a failover of {containers} containers, on the successor:"
    yield f"  CPU seconds: {compare(failover.processor_s, podman.processor_s, '{:.2f}')}"
    yield "    of these: " + ", ".join(f"{unit} {seconds:.2f}" for unit, seconds in failover.units_s.items())
    yield f"  programs started: {compare(failover.programs.total(), podman.programs.total(), '{:.0f}')}"
    yield "    most often: " + ", ".join(f"{name} {count}" for name, count in failover.programs.most_common(12))
    yield (
        f"  the last app answers after {failover.took_s:.1f} s; the lease and Podman's {podman.took_s:.1f} s are "
        f"{lease_s + podman.took_s:.1f} s: the lease and {(failover.took_s - lease_s) / podman.took_s:.2f} times Podman's"
    )
