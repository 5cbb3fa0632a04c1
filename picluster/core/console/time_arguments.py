"""Parses times and durations on the command line.

a time       2h, 1 day, 1h30m, 3 weeks ago, yesterday, 3:00, 2026-12-10, 2026-12-10 14:00
a duration   90, 90s, 10m, 10 minutes, 1h30m, 1 day
"""

from __future__ import annotations

import re
from datetime import datetime, time, timedelta

from picluster.core.console.options import InvalidValueError, Options, flag, option

TIME_EXAMPLES = "2h, 1d, yesterday, 14:00, 2026-12-10"
UNITS_S = {
    **dict.fromkeys(("s", "sec", "secs", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "mins", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hrs", "hour", "hours"), 3_600),
    **dict.fromkeys(("d", "day", "days"), 86_400),
    **dict.fromkeys(("w", "week", "weeks"), 7 * 86_400),
}
AMOUNT_WITH_UNIT = re.compile(r"(?P<count>\d{1,9}(?:\.\d{1,9})?|an?(?= )) *(?P<unit>[a-z]+) *")
ONE_DIGIT_HOUR = re.compile(r"\d:\d\d(:\d\d)?")
DAYS_BACK = {"today": 0, "yesterday": 1}


def parse_duration_s(text: str) -> float:
    """Parse a duration such as `1h30m` into seconds. A plain number means seconds. Raises ValueError."""
    seconds = _sum_amounts_s(text.strip().lower())
    try:
        return float(text) if seconds is None else seconds
    except ValueError:
        raise InvalidValueError(f'invalid duration "{text}"; use 90, 90s, 10m or 1h30m') from None


def parse_past_time(text: str, now: datetime | None = None) -> datetime:
    """Parse a time in the past, such as `2h` or `14:00`, as local time.

    A time of day means today, or yesterday if it is still to come. Raises InvalidValueError.
    """
    now = now or datetime.now().astimezone()
    parsed_time = _parse_time(text.strip().lower(), now)
    if parsed_time is None:
        raise InvalidValueError(f'invalid time "{text}"; use {TIME_EXAMPLES}, or "2026-12-10 14:00"')
    if parsed_time > now:
        raise InvalidValueError(f"{text} is in the future; specify a time in the past")
    return parsed_time


def _parse_time(text: str, now: datetime) -> datetime | None:
    """Parse an age, `today`, `yesterday`, a time of day or an ISO date. Return None for anything else."""
    ago_s = _sum_amounts_s(text.removesuffix("ago").rstrip())
    if ago_s is not None:
        return _subtract_seconds(now, ago_s)
    if text in DAYS_BACK:
        return _assume_local_zone(datetime.combine(now.date() - timedelta(days=DAYS_BACK[text]), time()))
    try:
        text = f"0{text}" if ONE_DIGIT_HOUR.fullmatch(text) else text
        time_of_day = time.fromisoformat(text) if ":" in text[:3] else None
        if time_of_day is None:
            return _assume_local_zone(datetime.fromisoformat(text.upper()))
    except ValueError:
        return None
    today = _assume_local_zone(datetime.combine(now.date(), time_of_day))
    return today if today <= now else _assume_local_zone(datetime.combine(now.date() - timedelta(days=1), time_of_day))


def _sum_amounts_s(text: str) -> float | None:
    """Parse a duration with units, such as `1h 30m` or `2 days`, into seconds. Return None for anything else."""
    total_s = 0.0
    position = 0
    while (match := AMOUNT_WITH_UNIT.match(text, position)) and match["unit"] in UNITS_S:
        count = 1.0 if match["count"].startswith("a") else float(match["count"])
        total_s += count * UNITS_S[match["unit"]]
        position = match.end()
    return total_s if position and position == len(text) else None


def _subtract_seconds(now: datetime, ago_s: float) -> datetime | None:
    """Return the time `ago_s` before `now`, or None if that is before the year 1."""
    try:
        return now - timedelta(seconds=ago_s)
    except OverflowError:
        return None


def _assume_local_zone(timestamp: datetime) -> datetime:
    """Give a time without a zone the local zone of that day."""
    return timestamp if timestamp.tzinfo else timestamp.astimezone()


def count(text: str) -> int:
    """Parse a whole number that is not negative. Raises ValueError, for which argparse shows this function's name."""
    number = int(text)
    if number < 0:
        raise ValueError(text)
    return number


def parse_count_or_all(word: str) -> int | str:
    """Parse a whole number that is not negative, or the word `all`. Raises ValueError."""
    try:
        return word if word == "all" else count(word)
    except ValueError:
        raise InvalidValueError(f'invalid count "{word}"; use a whole number of 0 or more, or all') from None


class LogOptions(Options):
    """Selects the lines of a log, with the spellings of Docker."""

    follow: bool = flag("-f", "--follow", help="keep showing new log lines as they arrive")
    lines: int | str | None = option(
        "-n",
        "--tail",
        "--lines",
        parse=parse_count_or_all,
        metavar="N",
        help="show the last N lines of the log; `all` shows every line (default: 50; with --since, all)",
    )
    since: datetime | None = option(
        "--since",
        parse=parse_past_time,
        metavar="TIME",
        help=f"show only the lines since this time, such as {TIME_EXAMPLES} (default: any time)",
    )
    all: bool = flag("--all", help="also show what systemd and Podman have logged about a container")
