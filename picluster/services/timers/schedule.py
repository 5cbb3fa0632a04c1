"""Reads times in the syntax of Debian's cron (man 5 crontab), and writes them for systemd (man 7 systemd.time)."""

from __future__ import annotations

import re
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta, tzinfo

from picluster.core.frozen import frozen_dataclass

WEEKDAYS = ("sun", "mon", "tue", "wed", "thu", "fri", "sat")
MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
MONTH_LENGTHS = (31, 29, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31)
SAMPLE_YEAR = 2027
SHORTHANDS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
RANGE = re.compile(r"(?:\*|(?P<first>\w+)-(?P<last>\w+))(?:/(?P<step>0?[1-9][0-9]{0,3}))?")


@frozen_dataclass
class Schedule:
    minutes: frozenset[int]
    hours: frozenset[int]
    days: frozenset[int]
    months: frozenset[int]
    weekdays: frozenset[int]
    """The days of the week, where Sunday is 0."""
    needs_both_days: bool
    """Whether the day of the month and of the week must both match. Unless one begins with a star, cron accepts either."""

    def includes(self, moment: datetime) -> bool:
        """Tell whether the schedule is due in the minute of `moment`."""
        day_matches = (moment.day in self.days, moment.isoweekday() % 7 in self.weekdays)
        is_the_day = all(day_matches) if self.needs_both_days else any(day_matches)
        return is_the_day and moment.month in self.months and moment.hour in self.hours and moment.minute in self.minutes

    def find_skipped_run(self, zone: tzinfo) -> datetime | None:
        """Return a time in `SAMPLE_YEAR` at which a run is due and the zone's clock jumps over it. Only schedules with
        one hour count, since the others still run on that day."""
        if len(self.hours) > 1:
            return None
        first = datetime(SAMPLE_YEAR, 1, 1, min(self.hours), min(self.minutes), tzinfo=zone)
        moments = (first + timedelta(days=days) for days in range(365))
        return next((one for one in moments if self.includes(one) and one.astimezone(UTC).astimezone(zone) != one), None)

    def format_calendars(self, time_zone: str) -> tuple[str, ...]:
        """Return the values of systemd's `OnCalendar=` that together express this schedule.

        Each ends with `time_zone`, in which systemd reads its times. There are two if either the date or the weekday
        suffices.
        """
        clock = f"{_format_field(self.hours, 24)}:{_format_field(self.minutes, 60)}:00 {time_zone}"
        months = _format_field(self.months, 12)
        weekdays = ",".join(WEEKDAYS[day].title() for day in sorted(self.weekdays))
        by_date = f"*-{months}-{_format_field(self.days, 31)} {clock}"
        if not self.needs_both_days:
            return by_date, f"{weekdays} *-{months}-* {clock}"
        return (by_date if len(self.weekdays) == len(WEEKDAYS) else f"{weekdays} {by_date}",)


def parse_schedule(text: str) -> Schedule:
    """Parse a cron schedule. Raises ValueError with the reason if cron would refuse the text, or would never run it."""
    fields = SHORTHANDS.get(text.strip(), text).lower().split()
    if fields == ["@reboot"]:
        raise ValueError("@reboot is not a time")
    if len(fields) != 5:
        raise ValueError("a schedule has five fields: minute, hour, day, month and weekday")
    minutes, hours, days, months, weekdays = fields
    schedule = Schedule(
        _parse_field(minutes, "minute", range(60)),
        _parse_field(hours, "hour", range(24)),
        _parse_field(days, "day", range(1, 32)),
        _parse_field(months, "month", range(1, 13), MONTHS),
        frozenset(day % 7 for day in _parse_field(weekdays, "weekday", range(8), WEEKDAYS)),
        needs_both_days=days.startswith("*") or weekdays.startswith("*"),
    )
    if schedule.needs_both_days and all(MONTH_LENGTHS[month - 1] < min(schedule.days) for month in schedule.months):
        raise ValueError("this date never occurs")
    return schedule


def _parse_field(text: str, unit: str, allowed: range, names: Sequence[str] = ()) -> frozenset[int]:
    """Return the numbers that one cron field matches, with its lists, ranges, steps and names. Raises ValueError."""

    def parse_number(word: str) -> int:
        """Return the value of a number, or of a name such as `mon`. Raises ValueError if the field does not allow it."""
        if word in names:
            return allowed[names.index(word)]
        if re.fullmatch(r"[0-9]{1,4}", word) and int(word) in allowed:
            return int(word)
        raise ValueError(f"the {unit} must be from {allowed[0]} to {allowed[-1]}, not {word!r}")

    numbers: set[int] = set()
    for part in text.split(","):
        span = RANGE.fullmatch(part)
        if span is None:
            numbers.add(parse_number(part))
            continue
        first = parse_number(span["first"]) if span["first"] else allowed[0]
        last = parse_number(span["last"]) if span["last"] else allowed[-1]
        if last < first:
            raise ValueError(f"the range {part} ends before it starts")
        numbers.update(range(first, last + 1, int(span["step"] or 1)))
    return frozenset(numbers)


def _format_field(numbers: frozenset[int], possible_count: int) -> str:
    """Return the numbers as a field of `OnCalendar=`: separated by commas, or `*` if they are all that are possible.

    `possible_count` is how many values the field can have, such as 24 for hours.
    """
    return "*" if len(numbers) == possible_count else ",".join(f"{number:02}" for number in sorted(numbers))
