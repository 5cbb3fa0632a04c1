"""Schedules mean what they mean to cron, and systemd wakes the runner at exactly those minutes."""

import re
import subprocess
from datetime import UTC, datetime, timedelta
from itertools import count, islice
from zoneinfo import ZoneInfo

import pytest

from picluster.services.timers.schedule import parse_schedule

BEGINNING = datetime(2027, 1, 1, 0, 0, 30, tzinfo=UTC)
"""It is a Friday."""
NEXT_TIMES = {
    "*/25 * * * *": "01-01 00:25, 01-01 00:50, 01-01 01:00",
    "5,10-50/30 03 * * *": "01-01 03:05, 01-01 03:10, 01-01 03:40",
    "0 */10 * * *": "01-01 10:00, 01-01 20:00, 01-02 00:00",
    "0 4 */15 * *": "01-01 04:00, 01-16 04:00, 01-31 04:00",
    "0 4 31 * *": "01-31 04:00, 03-31 04:00, 05-31 04:00",
    "0 4 1 */5 *": "01-01 04:00, 06-01 04:00, 11-01 04:00",
    "0 4 * Feb MON-tue": "02-01 04:00, 02-02 04:00, 02-08 04:00",
    "0 4 * * 6-7": "01-02 04:00, 01-03 04:00, 01-09 04:00",
    "0 4 * * */3": "01-02 04:00, 01-03 04:00, 01-06 04:00",
    "0 4 5 * 0": "01-03 04:00, 01-05 04:00, 01-10 04:00",
    "0 4 */2 * 0": "01-03 04:00, 01-17 04:00, 01-31 04:00",
    "0 4 1-31 * 0": "01-01 04:00, 01-02 04:00, 01-03 04:00",
    "0 4 30 2 1": "02-01 04:00, 02-08 04:00, 02-15 04:00",
    "@weekly": "01-03 00:00, 01-10 00:00, 01-17 00:00",
    "@monthly": "02-01 00:00, 03-01 00:00, 04-01 00:00",
}


def list_times(schedule, zone, number):
    hours = (datetime(2027, 1, 1, tzinfo=zone) + timedelta(hours=hour) for hour in count())
    moments = (hour.replace(minute=minute) for hour in hours for minute in sorted(schedule.minutes))
    return list(islice((moment for moment in moments if schedule.includes(moment) and moment > BEGINNING), number))


@pytest.mark.parametrize("text", NEXT_TIMES)
def test_the_next_times_are_those_of_crons_manual(text):
    assert ", ".join(f"{moment:%m-%d %H:%M}" for moment in list_times(parse_schedule(text), UTC, 3)) == NEXT_TIMES[text]


@pytest.mark.slow
@pytest.mark.needs("systemd-analyze")
@pytest.mark.parametrize("zone", ["UTC", "Europe/Berlin"])
def test_systemd_has_the_same_times(zone):
    try:
        rules = ZoneInfo(zone)
    except LookupError:
        pytest.skip("this machine has no time zones")
    for text in NEXT_TIMES:
        schedule = parse_schedule(text)
        options = ("--iterations=8", f"--base-time=@{BEGINNING.timestamp():.0f}", *schedule.format_calendars(zone))
        output = subprocess.check_output(["env", "TZ=UTC", "systemd-analyze", "calendar", *options], text=True)
        times = sorted(set(re.findall(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", output)))[:8]
        assert times == [f"{moment.astimezone(UTC):%Y-%m-%d %H:%M:%S}" for moment in list_times(schedule, rules, 8)], text


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("daily", "five fields"),
        ("@reboot", "not a time"),
        ("60 * * * *", "minute"),
        ("*/0 * * * *", "minute"),
        ("1,,2 * * * *", "minute"),
        ("0 22-2 * * *", "ends before"),
        ("0 0 0 * *", "day"),
        ("0 0 30 2 *", "never occurs"),
    ],
)
def test_a_wrong_schedule_is_refused_with_its_reason(text, reason):
    with pytest.raises(ValueError, match=reason):
        parse_schedule(text)
