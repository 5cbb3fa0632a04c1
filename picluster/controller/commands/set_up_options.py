"""Declares the options that the verbs which set nodes up have in common."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from picluster.core.console.options import InvalidValueError, Options, flag, option
from picluster.core.console.time_arguments import parse_duration_s

LONGEST_WAIT_S = 86_400


def parse_wait(text: str) -> float:
    """Read a time such as `90s`, `10 min` or `1h`, and return its seconds."""
    with suppress(ValueError):
        if 0 < (wait_s := parse_duration_s(text)) <= LONGEST_WAIT_S:
            return wait_s
    raise InvalidValueError(f"invalid duration {text!r}; use a value such as 90s, 10m or 1h, up to a day")


class WheelsOption(Options):
    wheels: Path | None = option(
        "--wheels",
        parse=Path,
        metavar="DIR",
        help="install Python libraries from the wheels in this folder (default: from a package index)",
    )


class DowngradeOption(Options):
    allow_downgrade: bool = flag(
        "--allow-downgrade", help="replace newer software on nodes with this machine's older version"
    )
