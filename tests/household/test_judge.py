"""Each of the judge's rules accepts what picluster promises, and fails just beyond it."""

import pytest

from tests.household.broken_versions import CAUGHT
from tests.household.history import (
    Backup,
    BrokenUpdate,
    Fault,
    Handover,
    History,
    Outage,
    Overlap,
    Recovery,
    Report,
    Run,
    Space,
    Write,
)
from tests.household.judge import judge
from tests.household.verdict import summary, timeline
from tests.services.updates.test_rollout import VERDICTS

RECORDS = range(1, 200)


def history(*, lost=(), **more):
    """A database confirms record N after N seconds. It runs on pi1 for 100 s, and then on pi2. It may lose 10 s."""
    return History(
        {"db": 10.0},
        writes=[Write("db", number, float(number)) for number in RECORDS],
        stored={"db": frozenset(RECORDS) - set(lost)},
        runs=[Run("db", "pi1", 0.0, 100.0), Run("db", "pi2", 105.0, 200.0)],
        **more,
    )


def rules(told):
    return [violation.rule for violation in judge(told)]


def cut(node="pi1", **more):
    return Fault("power", (node,), 100.0, 110.0, **{"abrupt": True, **more})


def test_a_history_without_loss_is_clean():
    assert rules(history(faults=[cut()], recoveries=[Recovery(120.0)])) == []


def test_a_cut_may_lose_the_writes_within_keep():
    assert rules(history(lost=range(90, 101), faults=[cut()])) == []


def test_a_cut_may_not_lose_older_writes():
    [violation] = judge(history(lost=range(80, 101), faults=[cut()]))
    assert (violation.rule, violation.at_s) == ("lost write", 80.0)
    assert "records 80 to 87," in violation.text


@pytest.mark.parametrize(
    ("node", "start_s", "end_s", "oldest"),
    [("pi1", 88.0, 111.0, 76), ("pi1", 20.0, 111.0, 53), ("pi1", 70.0, 90.0, 88), ("pi2", 88.0, 111.0, 88)],
    ids=["it hangs at the cut", "its watchdog has failed", "it works again", "that of another node"],
)
def test_the_time_for_which_the_holders_replicator_has_hung_is_lost_too(node, start_s, end_s, oldest):
    faults = [Fault("stop-volumes", (node,), start_s, end_s), cut()]
    assert rules(history(lost=range(oldest, 101), faults=faults)) == []
    assert rules(history(lost=range(oldest - 1, 101), faults=faults)) == ["lost write"]


@pytest.mark.parametrize(("start_s", "end_s"), [(99.0, 101.0), (96.0, 98.0), (70.0, 111.0)])
def test_a_killed_replicator_excuses_no_loss_beyond_keep(start_s, end_s):
    faults = [Fault("kill-volumes", ("pi1",), start_s, end_s), cut()]
    assert rules(history(lost=range(88, 101), faults=faults)) == []
    assert rules(history(lost=range(87, 101), faults=faults)) == ["lost write"]


def test_a_cut_does_not_excuse_later_writes():
    assert rules(history(lost=[130], faults=[cut()])) == ["lost write"]


@pytest.mark.parametrize(
    "faults",
    [[], [cut(abrupt=False)], [cut("pi3")], [cut(service="folder")]],
    ids=["planned step", "fault that ends no service", "cut of another node", "fault of another service"],
)
def test_without_an_abrupt_end_not_even_the_last_write_may_be_lost(faults):
    assert rules(history(lost=[100], faults=faults)) == ["lost write"]


def test_each_gap_is_one_violation():
    assert [violation.at_s for violation in judge(history(lost=[5, 6, 7, 50]))] == [5.0, 50.0]


def test_a_record_that_was_never_confirmed_may_be_there_or_not():
    told = history(lost=[7])
    del told.writes[6:8]
    assert rules(told) == []


@pytest.mark.parametrize("part", ["writes", "stored"])
def test_a_service_without_writes_or_without_a_last_reading_does_not_pass(part):
    told = history()
    getattr(told, part).clear()
    assert rules(told) == ["no evidence"]


def test_two_copies_are_told_once_for_each_time():
    overlaps = [Overlap("db", ("pi1", "pi2"), at_s) for at_s in (1.0, 1.2, 1.4, 60.0)]
    assert [(found.rule, found.at_s) for found in judge(history(overlaps=overlaps))] == [
        ("two copies", 1),
        ("two copies", 60),
    ]


@pytest.mark.parametrize(
    ("kind", "node", "at_s", "expected"),
    [
        ("freeze", "pi1", 110.3, []),
        ("freeze", "pi1", 115.0, ["two copies"]),
        ("freeze", "pi3", 110.3, ["two copies"]),
        ("cable", "pi1", 110.3, ["two copies"]),
    ],
)
def test_only_a_pi_that_has_just_resumed_may_still_have_its_program(kind, node, at_s, expected):
    faults = [Fault(kind, (node,), 100.0, 110.0, abrupt=True)]
    assert rules(history(faults=faults, overlaps=[Overlap("db", ("pi1", "pi2"), at_s)])) == expected


def test_after_the_faults_all_services_answer_and_have_a_successor():
    recovery = Recovery(150.0, silent=("db",), without_successor=("db", "dns"))
    assert [(found.rule, "dns" in found.text) for found in judge(history(recoveries=[recovery]))] == [
        ("no recovery", False),
        ("no successor", True),
    ]


@pytest.mark.parametrize(
    ("at_s", "node", "expected"),
    [(50.0, "pi1", []), (110.0, "pi1", []), (120.0, "pi1", ["false status"]), (50.0, "pi2", ["false status"])],
)
def test_a_service_runs_where_picluster_says_or_did_so_a_moment_ago(at_s, node, expected):
    assert rules(history(reports=[Report("db", at_s, at_s + 1, (node,))] * 2)) == expected


@pytest.mark.parametrize(
    ("to", "waited_s", "expected"), [("pi2", 106.0, []), ("pi2", 104.0, ["no handover"]), ("pi3", 150.0, ["no handover"])]
)
def test_a_promised_handover_happens(to, waited_s, expected):
    assert rules(history(handovers=[Handover("db", "`move` succeeded", 100.0, to, waited_s)])) == expected


@pytest.mark.parametrize(
    ("restored", "expected"),
    [(frozenset(range(1, 50)), []), (frozenset(range(1, 49)), ["bad backup"]), (None, ["bad backup"])],
)
def test_a_successful_backup_has_all_that_was_confirmed_before(restored, expected):
    assert rules(history(backups=[Backup("db", 49.5, restored)])) == expected


def test_a_backup_need_not_have_what_a_cut_has_lost():
    backup = Backup("db", 150.0, frozenset(RECORDS) - {99})
    assert rules(history(lost=[99], faults=[cut()], backups=[backup])) == []


@pytest.mark.parametrize(("used_mb", "expected"), [(120, []), (140, ["leaked space"])])
def test_a_volume_uses_little_more_than_its_files(used_mb, expected):
    assert rules(history(spaces=[Space("db", "pi2", used_mb, 100)])) == expected


@pytest.mark.parametrize(
    ("amounts", "expected"), [([9], []), ([9, 40, 41, 90], []), ([9, 10, 90, 11], []), ([9, 20, 31, 42, 53], ["growth"])]
)
def test_a_daemon_may_warm_up_and_be_busy_but_not_keep_growing(amounts, expected):
    assert rules(history(amounts={("pi1", "picluster (7)", "descriptors"): amounts})) == expected


def test_a_failure_is_told_with_its_seed_and_its_place_in_the_timeline():
    told = history(lost=[100], notes=[(99.0, "$ picluster move db"), (105.0, "db runs on pi2")])
    lines = timeline(told, judge(told)).splitlines()
    assert ["✗ lost write" in line for line in lines] == [False, True, False]
    text = summary(told, judge(told), seed=42)
    assert "db: 199 records confirmed, 1 lost" in text
    assert text.splitlines()[-1].startswith("✗ seed 42")


def test_an_outage_during_an_update_is_a_violation():
    assert rules(history(outages=[Outage("dns", "system-update", 50.0)])) == ["outage"]


@pytest.mark.parametrize(
    ("update", "is_fine"),
    [
        (BrokenUpdate("db", 10.0, 50.0, 1, True, True), True),
        (BrokenUpdate("db", 90.0, 120.0, 1, True, False), True),
        (BrokenUpdate("db", 90.0, 120.0, 1, True, True), False),
        (BrokenUpdate("db", 10.0, 50.0, 0, True, False), False),
        (BrokenUpdate("db", 10.0, 50.0, 1, False, False), False),
    ],
)
def test_a_broken_update_shows_its_error_and_a_failed_rehearsal_stops_nothing(update, is_fine):
    assert rules(history(broken_updates=[update])) == ([] if is_fine else ["bad update"])


def test_the_soak_recognises_an_update_that_its_rehearsal_has_stopped():
    assert [verdict.name for verdict, (_, _, message) in VERDICTS.items() if CAUGHT in message] == ["REFUSED"]
