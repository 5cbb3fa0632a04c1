"""When a copy is checked, and what becomes of a damaged one: "Damaged data" in docs/reference/data-rules.md."""

from picluster.volumes.rules.damage import CheckRecord, CopyHealth, count_data_blocks, should_drop_copy, should_give_way
from tests.support.tables import cases

NOW_S, DAY_S, MIB = 1_800_000_000, 86_400, 1 << 20


@cases(
    "record, is_due",
    {
        "never checked": (CheckRecord(), True),
        "just now": (CheckRecord(NOW_S), False),
        "nearly a week ago": (CheckRecord(NOW_S - 7 * DAY_S + 1), False),
        "a week ago": (CheckRecord(NOW_S - 7 * DAY_S), True),
        "by a clock that was an hour ahead": (CheckRecord(NOW_S + 3_600), False),
        "by a clock that was a year ahead": (CheckRecord(NOW_S + 365 * DAY_S), True),
    },
)
def test_a_copy_is_read_once_a_week(record, is_due):
    assert record.is_due(NOW_S) is is_due


@cases(
    "record, now_s, warns",
    {
        "never damaged": (CheckRecord(), NOW_S, False),
        "never damaged, and the clock says 1970": (CheckRecord(), 60, False),
        "nearly 30 days later": (CheckRecord(damaged_s=NOW_S), NOW_S + 30 * DAY_S - 1, True),
        "30 days later": (CheckRecord(damaged_s=NOW_S), NOW_S + 30 * DAY_S, False),
        "the clock was set back": (CheckRecord(damaged_s=NOW_S), 60, True),
        "a file is still damaged": (CheckRecord(damaged_s=NOW_S, damaged=("photo",)), NOW_S + 99 * DAY_S, True),
    },
)
def test_the_warning_lasts_30_days(record, now_s, warns):
    assert record.is_worn(now_s) is warns


UNCHECKED, SOUND = CopyHealth(usable=True), CopyHealth(usable=True, sound=True)
USED, USED_AND_SOUND = CopyHealth(usable=True, in_use=True), CopyHealth(usable=True, in_use=True, sound=True)
SERVES, GIVES_WAY, IS_DROPPED = (False, False), (True, False), (True, True)


@cases(
    "others, if_waiting, if_in_use",
    {
        "no other copy answers": ([], SERVES, SERVES),
        "one is sound, but old": ([CopyHealth(in_use=True, sound=True)], SERVES, SERVES),
        "one waits, and was not read through": ([UNCHECKED], GIVES_WAY, SERVES),
        "one is in use, and was not read through": ([USED], GIVES_WAY, SERVES),
        "one waits, and is sound": ([SOUND], GIVES_WAY, GIVES_WAY),
        "one is in use, and sound": ([USED_AND_SOUND], IS_DROPPED, GIVES_WAY),
        "one is in use, and another is sound": ([USED, SOUND], GIVES_WAY, GIVES_WAY),
        "one of two is enough": ([CopyHealth(), USED_AND_SOUND], IS_DROPPED, GIVES_WAY),
    },
)
def test_what_becomes_of_a_damaged_copy(others, if_waiting, if_in_use):
    assert (should_give_way(others, in_use=False), should_drop_copy(others, in_use=False)) == if_waiting
    assert (should_give_way(others, in_use=True), should_drop_copy(others, in_use=True)) == if_in_use


@cases(
    "file_bytes, blocks",
    {
        "an empty file": (0, 0),
        "the metadata reaches into the only block": (4 * MIB + 36 * 1_024, 0),
        "one block and the metadata": (5 * MIB, 1),
        "1 GiB": (1_024 * MIB, 255),
        "1 TiB, whose bitmap takes eight blocks": (MIB * MIB, 262_144 - 8 - 1),
    },
)
def test_the_metadata_of_a_mirror_is_not_compared(file_bytes, blocks):
    assert count_data_blocks(file_bytes) == blocks
