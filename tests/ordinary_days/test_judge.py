"""What counts as worse than under Docker."""

from pathlib import Path

import pytest

from tests.household.home import Result
from tests.ordinary_days import kept
from tests.ordinary_days.cluster import faults_in
from tests.ordinary_days.judge import LIMITS, judge
from tests.ordinary_days.outcome import Outcome, Seen
from tests.ordinary_days.plan import parse_event, seeded_events

MANUAL = Path(__file__).parents[2] / "docs/reference/data-rules.md"
MOVED = {"starts": 1, "broken": 1, "lost": 9, "lost_age_s": 8}
BOTH = ["starts: 1, under Docker 0", "lost writes: 9, under Docker 0"]


def outcome(seen, hit=("diary",), complaints=()):
    return Outcome({"diary": Seen(**{"stored": 50, **seen})}, list(complaints), list(hit))


@pytest.mark.parametrize(
    ("event", "ours", "twin", "findings"),
    [
        ("switch", {}, {}, []),
        ("switch", {}, {**MOVED, "failed": 1}, []),
        ("switch:180:gap=25", MOVED, {}, BOTH),
        ("switch:gap=26", MOVED, {}, []),
        ("switch", {"broken": 1}, {}, ["broken connections: 1, under Docker 0"]),
        ("switch", {"waited_s": 38}, {"waited_s": 8}, []),
        ("switch", {"waited_s": 39}, {"waited_s": 8}, ["its client waited 39 s, under Docker 8 s"]),
        ("card:24", MOVED, {}, BOTH),
        ("card:25", MOVED, {}, []),
        ("restart:agent", MOVED, {}, BOTH[1:]),
        ("restart:executor", MOVED, {}, BOTH),
        ("standstill:executor:8", MOVED, {}, BOTH),
        ("standstill:agent:2", MOVED, {}, BOTH),
        ("standstill:agent:8", MOVED, {}, BOTH),
        ("card:30", {**MOVED, "starts": 2}, {}, ["starts: 2, under Docker 0"]),
        ("card:30", {**MOVED, "lost_age_s": 71}, {}, BOTH[1:]),
        ("card:30", {"lost": 9}, {}, BOTH[1:]),
        ("card:30", {**MOVED, "overlaps": 2}, {}, ["it ran twice at once, for 2 writes"]),
        ("large-file", {"failed": 2}, {"failed": 1}, ["failed writes: 2, under Docker 1"]),
        ("power", {"starts": 1, "broken": 1, "waited_s": 130}, {"starts": 1, "waited_s": 10}, []),
        ("power", {"starts": 1, "waited_s": 121}, {"starts": 1}, ["its client waited 121 s, under Docker 0 s"]),
        ("power", MOVED, {"starts": 1}, BOTH[1:]),
        ("edit", {"starts": 2}, {"starts": 1}, ["starts: 2, under Docker 1"]),
        ("backup", {"stored": 0}, {"stored": 0}, ["no write was seen"]),
    ],
)
def test_the_cluster_may_suffer_what_its_twin_does(event, ours, twin, findings):
    assert judge(parse_event(event), outcome(ours), outcome(twin)) == [f"diary: {text}" for text in findings]


def test_a_pi_that_looks_dead_excuses_nothing_on_another_one_and_no_complaint():
    ours = outcome({"starts": 1}, hit=(), complaints=["doctor: ✗ card"])
    assert judge(parse_event("card:30"), ours, outcome({})) == [f"diary: {BOTH[0]}", "doctor: ✗ card"]


@pytest.mark.parametrize(
    ("result", "faults"),
    [
        (Result(0, "✓ all is well\n", ""), []),
        (Result(1, "! a warning\n", ""), []),
        (Result(1, "✓ pi1\n  ✗ pi2   is silent\n", ""), ["status: ✗ pi2 is silent"]),
        (Result(2, "nobody answers\n", ""), ["status ended with 2: nobody answers"]),
        (Result(1, "", "Traceback"), ["status ended with 1: Traceback"]),
    ],
)
def test_a_cross_is_a_fault_and_so_is_no_answer(result, faults):
    assert faults_in("status", result) == faults


def test_the_manual_lists_exactly_what_is_excused():
    section = MANUAL.read_text().partition("## Differences from Docker\n")[2].partition("\n## ")[0]
    assert [" ".join(item.split()) for item in section.split("\n- ")[1:]] == list(LIMITS)


def test_a_kept_result_is_read_as_it_was_written(tmp_path):
    assert kept.read_outcomes(tmp_path) is None
    kept.write_outcomes(tmp_path, [outcome(MOVED)])
    assert kept.read_outcomes(tmp_path) == [outcome(MOVED)]


def test_a_kept_result_holds_for_one_profile_and_one_list_of_events():
    runs = [("pi4", 1, 20), ("pi4", 1, 20), ("pi3", 1, 20), ("pi4", 2, 20), ("pi4", 1, 5)]
    assert len({kept.twin_name(like, seeded_events(seed, minutes)) for like, seed, minutes in runs}) == len(runs) - 1
