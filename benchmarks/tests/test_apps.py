"""The verdict of `make bench-apps`, and how it counts snapshots."""

import pytest

from benchmarks.apps.counters import count_snapshots
from benchmarks.apps.rows import MET, MISSED, NOT_MEASURED, ROWS, Wear, describe_wear, judge_wear
from benchmarks.apps.window import STRAY_FLUSHES, measure_window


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
