"""Keeps the last result of each scheduled command in memory, for the notifier."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path

from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.portable.atomic import write_atomically
from picluster.core.timed_commands import TimedRun
from picluster.services.timers.places import RESULTS


def read_results(folder: Path = Path(RESULTS)) -> tuple[TimedRun, ...]:
    """Return the last run of each scheduled command on this node. Unreadable files are skipped."""
    runs = []
    for file in sorted(folder.glob("*.json")):
        with suppress(OSError, TypeError, ValueError):  # it was removed just now, or is of a later release
            runs.append(from_plain(TimedRun, json.loads(file.read_bytes())))
    return tuple(runs)


def write_result(run: TimedRun, folder: Path = Path(RESULTS)) -> None:
    folder.mkdir(exist_ok=True)
    write_atomically(folder / f"{run.full_name}.json", json.dumps(to_plain(run)).encode())


def forget_result(full_name: str) -> None:
    Path(RESULTS, f"{full_name}.json").unlink(missing_ok=True)
