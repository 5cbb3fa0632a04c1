"""The verdict of `make bench-apps`, and how it counts snapshots and started programs."""

import os
import subprocess
from collections import Counter

import pytest

from benchmarks.apps.counters import count_snapshots
from benchmarks.apps.rows import MET, MISSED, NOT_MEASURED, ROWS, Wear, describe_wear, judge_wear
from benchmarks.apps.started_programs import count_started_programs
from benchmarks.apps.takeover_cost import Cost, describe_costs
from benchmarks.apps.window import STRAY_FLUSHES, measure_window
from picluster.lab.booted.control_groups import ControlGroup, find_control_group_obstacle


@pytest.mark.parametrize(
    ("holder_gb", "spooling_gb", "apply_mb", "stray_flushes", "verdict"),
    [
        (2.9, 0.5, 4, 0, MET),
        (2.9, 0.5, 4, 3, MET),
        (3.1, 0.5, 4, 0, MISSED),
        (2.9, 0.9, 4, 0, MISSED),
        (2.9, 0.9, 0, 0, MET),
        (3.1, 0.5, 4, 3, NOT_MEASURED),
    ],
)
def test_applies_count_and_a_stray_sync_fails_no_row(holder_gb, spooling_gb, apply_mb, stray_flushes, verdict):
    wear = Wear(holder_gb, spooling_gb, 1.0, apply_mb * 1_000_000, stray_flushes)
    assert judge_wear(ROWS["10"], wear) == verdict
    assert any("upper bounds" in line for line in describe_wear(ROWS["10"], wear)) == bool(stray_flushes)


@pytest.mark.parametrize(("flushes", "written", "left"), [([0, 0], 11, 0), ([0, 4, 0], 101, 0), ([5, 1, 3, 0], 1_010, 1)])
def test_a_disturbed_period_is_repeated_twice_at_most(flushes, written, left):
    periods = ({STRAY_FLUSHES: count, "written": 10**number} for number, count in enumerate(flushes))
    assert measure_window(periods.__next__, 2) == {STRAY_FLUSHES: left, "written": written}


def test_deleted_snapshots_count_and_unfinished_ones_do_not(tmp_path):
    for name in ("wiki/2-9", "wiki/2-10", "notes/1-3", "notes/1-4", "empty/live"):
        (tmp_path / name).mkdir(parents=True)
    for name in ("wiki/2-9.done", "wiki/2-10.done", "notes/1-3.done", "wiki.btrfs"):
        (tmp_path / name).touch()
    assert count_snapshots(tmp_path) == 13


@pytest.mark.needs("root")
@pytest.mark.skipif(bool(find_control_group_obstacle()), reason="needs control groups")
def test_programs_count_only_within_the_group_and_forks_do_not():
    group = ControlGroup(f"programs-{os.getpid()}")
    (below := group.path / "below").mkdir()
    script = 'echo $$ >"$0/cgroup.procs"; for _ in $(seq 200); do (:); /bin/true; done; printf renamed >/proc/$$/comm'
    try:
        with count_started_programs(group.path) as programs:
            subprocess.run(["/bin/true"], check=True)
            subprocess.run(["sh", "-c", script, below], check=True)
    finally:
        group.remove()
    assert programs == {"seq": 1, "true": 200}


def test_a_failover_is_compared_with_podman_in_all_and_by_container():
    failover = Cost(18.0, 12.0, Counter(mount=600, podman=100), {"systemd": 1.5})
    text = "\n".join(describe_costs(failover, Cost(10.0, 4.0, Counter(podman=200), {}), containers=20, lease_s=3.0))
    assert "12.00 (0.60 each), plain Podman 4.00 (0.20 each): 3.0 times" in text
    assert "700 (35 each), plain Podman 200 (10 each): 3.5 times" in text
    assert "are 13.0 s: the lease and 1.50 times Podman's" in text
