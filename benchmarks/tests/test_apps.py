"""The verdict of `make bench-apps`, and how it counts processes."""

import subprocess
from pathlib import Path

import pytest

from benchmarks.apps.counters import count_rounds, tracing
from benchmarks.apps.rows import MET, MISSED, NOT_MEASURED, ROWS, Wear, describe_wear, judge_wear
from benchmarks.apps.window import STRAY_FLUSHES, measure_window
from tests.patience import until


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


@pytest.mark.needs("strace", "root")
def test_each_program_that_a_daemon_starts_is_counted(tmp_path):
    line = "echo ready; read word; /bin/true; /bin/true; exit"
    with subprocess.Popen(["sh", "-c", line], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as daemon:
        daemon.stdout.readline()
        with tracing([daemon.pid], tmp_path / "trace"):
            until(lambda: "TracerPid:\t0" not in Path(f"/proc/{daemon.pid}/status").read_text(), "it is traced")
            daemon.communicate(b"go\n")
    assert count_rounds((tmp_path / "trace").read_text()) == (0, 2)
