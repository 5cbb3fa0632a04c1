"""What people type for a time of the past."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta, timezone

import pytest

from picluster.core.console.options import InvalidValueError
from picluster.core.console.time_arguments import parse_duration_s, parse_past_time

NOW = datetime(2026, 12, 10, 14, 30, tzinfo=UTC).astimezone()


@pytest.mark.parametrize(
    ("word", "ago"),
    [
        ("45s", timedelta(seconds=45)),
        ("90min", timedelta(minutes=90)),
        ("5m", timedelta(minutes=5)),
        ("2h", timedelta(hours=2)),
        ("2 h ago", timedelta(hours=2)),
        ("1d", timedelta(days=1)),
        ("2w", timedelta(days=14)),
        ("1 day", timedelta(days=1)),
        ("3 weeks ago", timedelta(days=21)),
        ("1h30m", timedelta(minutes=90)),
        ("an hour", timedelta(hours=1)),
    ],
)
def test_so_long_ago(word: str, ago: timedelta) -> None:
    assert parse_past_time(word, NOW) == NOW - ago


def here(*when: int) -> datetime:
    """By the clock of this machine's place."""
    return datetime(*when).astimezone()  # type: ignore[arg-type]


def test_days_begin_at_midnight_of_this_place() -> None:
    assert parse_past_time("today", here(2026, 12, 10, 14, 30)) == here(2026, 12, 10)
    assert parse_past_time("Yesterday", here(2026, 12, 10, 14, 30)) == here(2026, 12, 9)
    assert parse_past_time("2026-12-01", here(2026, 12, 10)) == here(2026, 12, 1)


def test_a_time_of_day_is_the_last_one_that_was() -> None:
    assert parse_past_time("14:00", here(2026, 12, 10, 14, 30)) == here(2026, 12, 10, 14)
    assert parse_past_time("15:00", here(2026, 12, 10, 14, 30)) == here(2026, 12, 9, 15)
    assert parse_past_time("3:00", here(2026, 12, 10, 14, 30)) == here(2026, 12, 10, 3)


def test_a_date_may_have_a_time_and_a_zone() -> None:
    assert parse_past_time("2026-12-01 08:15", NOW) == here(2026, 12, 1, 8, 15)
    assert parse_past_time("2026-12-01T08:15+05:30", NOW) == datetime(
        2026, 12, 1, 8, 15, tzinfo=timezone(timedelta(hours=5, minutes=30))
    )


@pytest.mark.parametrize("word", ["", "soon", "2", "2 fortnights", "25:00", "2026-13-01", "tomorrow"])
def test_what_is_no_time_is_told_what_one_looks_like(word: str) -> None:
    with pytest.raises(InvalidValueError, match="use 2h, 1d, yesterday"):
        parse_past_time(word, NOW)


@pytest.mark.parametrize(
    ("word", "seconds"), [("90", 90), ("1.5", 1.5), ("90s", 90), ("10 min", 600), ("1h 30m", 5_400), ("1 day", 86_400)]
)
def test_a_length_of_time_has_a_unit_or_means_seconds(word: str, seconds: float) -> None:
    assert parse_duration_s(word) == seconds


@pytest.mark.parametrize("word", ["", "soon", "10 fortnights", "5m soon"])
def test_what_is_no_length_of_time_is_refused(word: str) -> None:
    with pytest.raises(ValueError, match=r".*"):
        parse_duration_s(word)


def test_what_is_still_to_come_has_no_events() -> None:
    with pytest.raises(InvalidValueError, match="is in the future"):
        parse_past_time("2027-01-01", NOW)
