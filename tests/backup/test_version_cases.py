"""Tables for "Marked versions" and "wrong clocks" of docs/reference/backup-rules.md. Dates are days from now."""

from dataclasses import replace

import pytest

from picluster.backup import versions as rules
from picluster.backup.places import CLUSTER_FILES
from picluster.backup.versions import PlaceRecord, Record, Version, VolumeContent
from picluster.errors import BackupError

NOW_S, DAY_S, HOUR, MB = 2_000_000_000, 86_400, 1 / 24, 1_000_000
PAGES = VolumeContent("/srv/pages", 9, 10 * MB, "first")
SMALLER, ANEW = "much smaller than before", "after an empty start"


def version(day, content=PAGES, **marks):
    return Version(str(day), "wiki", NOW_S + round(day * DAY_S), (PAGES.path,), contents=(content,), **marks)


def made(*days, first=1, unnumbered=()):
    numbered = [version(day, number=number) for number, day in enumerate(days, first)]
    return rules.order_versions([*reversed(numbered), *map(version, unnumbered)], NOW_S)


@pytest.mark.parametrize(
    ("before", "now", "marks"),
    [
        ([], {"files": 0, "bytes": 0}, ()),
        ([version(-1)], {"bytes": 5 * MB}, ()),
        ([version(-1)], {"bytes": 5 * MB - 1}, (SMALLER,)),
        ([version(-1, replace(PAGES, bytes=MB + 1))], {"bytes": 1}, ()),
        ([version(-1, replace(PAGES, bytes=MB + 2))], {"bytes": 1}, (SMALLER,)),
        ([version(-1, replace(PAGES, bytes=9))], {"files": 0, "bytes": 0}, (SMALLER,)),
        ([version(-1, VolumeContent(PAGES.path))], {"files": 0, "bytes": 0}, ()),
        ([version(-13.9), version(-1, VolumeContent(PAGES.path))], {"bytes": 1}, (SMALLER,)),
        ([version(-14), version(-1, VolumeContent(PAGES.path))], {"bytes": 1}, ()),
        ([version(-30)], {"bytes": 1}, (SMALLER,)),
        ([version(-30, incomplete=True)], {"bytes": 1}, ()),
        ([version(-2), version(-1, before_restore=True)], {"bytes": 1}, ()),
        ([version(-1)], {"path": "/srv/other", "bytes": 1}, ()),
        ([version(-1)], {"identity": "second"}, (ANEW,)),
        ([version(-1)], {"identity": ""}, ()),
    ],
)
def test_the_marks_of_a_new_version(before, now, marks):
    assert version(0, rules.flag_possible_loss(replace(PAGES, **now), before, NOW_S)).marks == marks


@pytest.mark.parametrize(
    ("days", "wrong", "late"),
    [
        ((), [], 0),
        ((-1,), [], 0),
        ((-9, -2, 0), [], 0),
        ((-2.1, 0), [], 1),  # a leap may be a wrong clock
        ((-1, HOUR), [], 0),
        ((-1, 1.1 * HOUR), [1.1 * HOUR], 1),
        ((-3, -2, -900, -1, 0), [-900], 0),
        ((-3, 900, -1), [900], 1),
        ((-3, 900, HOUR), [900], 1),
        ((-1, -900), [-900], 0),
    ],
)
def test_versions_go_by_their_numbers_and_implausible_dates_are_marked(days, wrong, late):
    versions = made(*days)
    assert [float(one.id) for one in versions] == list(days)
    assert ([float(one.id) for one in versions if one.wrong_date], rules.count_postdated_versions(versions)) == (wrong, late)


@pytest.mark.parametrize(("first", "day", "order"), [(1, -9, [-9, -5, -3]), (2, -9, [-5, -3, -9]), (2, -4, [-5, -4, -3])])
def test_a_number_that_has_counted_unnumbered_versions_is_not_older_than_all_of_them(first, day, order):
    assert [float(one.id) for one in made(day, first=first, unnumbered=(-5, -3))] == order


@pytest.mark.parametrize(
    ("versions", "days", "kept"),
    [
        ([version(0)], 7, {0}),
        ([version(-9), version(-2), version(0)], 7, {0}),
        ([version(-2.1), version(0)], 7, {-2.1, 0}),
        ([version(-13), version(-12), version(-10), version(0)], 7, {-12, -10, 0}),
        ([version(-3), version(-2), version(-1, damaged=True), version(0, before_restore=True)], 7, {-2, 0}),
        ([version(-900, wrong_date=True), version(-1), version(0)], 3, {-900, 0}),
        ([version(-900, wrong_date=True), version(-1), version(0)], 2, {0}),
        ([version(-900, before_restore=True), version(-1), version(0)], 2, {-900, 0}),
    ],
)
def test_which_versions_stay_whatever_their_dates_say(versions, days, kept):
    assert set(map(float, rules.find_protected_ids(versions, days))) == kept


@pytest.mark.parametrize(
    ("at_day", "day"), [(None, -1), (-1, -1), (-1 - 0.5 / DAY_S, -2), (-2.5, -3), (901, -1), (-9, -900)]
)
def test_which_version_a_restore_takes(at_day, day):
    assert rules.find_version(made(-3, 900, -2, -900, -1), "wiki", at_day and NOW_S + at_day * DAY_S).id == str(day)


@pytest.mark.parametrize(("service", "why"), [("notes", "no backup of notes yet"), ("wiki", "the oldest is from 2032")])
def test_why_a_restore_finds_none(service, why):
    with pytest.raises(BackupError, match=why):
        rules.find_version(made(-365, -1), service, 0)


@pytest.mark.parametrize(
    ("tags", "marks"),
    [
        ([], ()),
        (["before-restore"], ("before a restore",)),
        (["picluster:incomplete"], ("incomplete",)),
        (["picluster:damaged"], ("damaged",)),
    ],
)
@pytest.mark.parametrize("number", [0, 7])
def test_what_a_snapshot_of_restic_says(tags, marks, number):
    snapshot = {"id": "a", "time": "2033-05-18T05:33:20+02:00", "paths": [PAGES.path, CLUSTER_FILES]}
    notes = {"excludes": ["*.tmp", "/.picluster-version-7", rules.encode_content_pattern(PAGES)]} if number else {}
    [found] = rules.read_versions([snapshot, {**snapshot, **notes, "tags": ["picluster", *tags, "wiki"]}], NOW_S)
    assert (found.service, found.time_s, found.data_paths, found.marks) == ("wiki", NOW_S, (PAGES.path,), marks)
    assert (found.number, found.contents) == (number, (PAGES,) if number else ())


@pytest.mark.parametrize(
    ("content", "records"),
    [
        (b"", ({}, {})),
        (b"[]", ({}, {})),
        (b'{"wiki": {}, "@disk": {}}', ({"wiki": Record(0, 0, "", 0, "", False)}, {"disk": PlaceRecord(0, 0)})),
    ],
)
def test_what_a_nodes_file_lacks_has_never_happened(content, records):
    assert rules.read_records(content) == records


@pytest.mark.parametrize(
    ("other", "holders", "expected"),
    [
        (Record(NOW_S + 3_600), (), (NOW_S + 3_600, "")),
        (Record(NOW_S + 3_601), (), (NOW_S, "")),
        (Record(0, NOW_S, "full"), (), (NOW_S, "full")),
        (Record(0, NOW_S - 1, "full"), (), (NOW_S, "")),
        (Record(0, NOW_S - 1, "full"), ("pi2",), (NOW_S, "full")),
    ],
)
def test_what_counts_beside_a_backup_of_just_now(other, holders, expected):
    record = rules.merge_backup_records({"pi1": Record(NOW_S), "pi2": other}, NOW_S, holders)
    assert (record.backed_up_s, record.failure) == expected
