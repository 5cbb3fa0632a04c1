"""Records for each service that may not run twice until when it may be started, and when it is paused or killed.

Each service has a file of its name below /run, with one line:

    UNTIL LIFE-END UNIT AFTER…

UNTIL is what systemd's start condition compares with the uptime (`picluster.runtime.rules.admission`), in
hundredths of a second; LIFE-END is in nanoseconds, for the next run of the executor.

A container that was started under the present lease also has a file `.NAME.started`, with the note of its ending before
that start. So the next executor knows whether it has done its work.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from picluster.core.model.executor_messages import Task
from picluster.core.portable.atomic import write_atomically
from picluster.services.rules.effects import Permit

HUNDREDTH_NS = 10_000_000


class Permits:
    """The directory with one file for each service."""

    def __init__(self, directory: Path) -> None:
        """Create the directory of permits if it is missing. Raises OSError."""
        self._directory = directory
        directory.mkdir(parents=True, exist_ok=True)

    def write(self, permit: Permit, task: Task) -> None:
        """Replace the service's permit file atomically. Raises OSError, after which the old permit stays."""
        line = " ".join([str(permit.until_ns // HUNDREDTH_NS), str(permit.life_end_ns), task.unit, *task.after])
        write_atomically(f"{self._directory}/{task.name}", f"{line}\n".encode(), draft=f"{self._directory}/.{task.name}")

    def note_start(self, service: str, end_note: str | None) -> None:
        """Record that the service was started, with its `end_note` from before. None deletes the record. Raises OSError."""
        file = self._directory / f".{service}.started"
        if end_note is None:
            file.unlink(missing_ok=True)
        else:
            file.write_text(end_note, encoding="utf-8")

    def read_start(self, service: str) -> str | None:
        """Return the end note that was recorded at the service's start, or None if no start is recorded."""
        with suppress(OSError):
            return (self._directory / f".{service}.started").read_text(encoding="utf-8")
        return None

    def read(self) -> Iterator[tuple[Task, int]]:
        """Yield every service that got a permit in this boot, with the time at which it is to be killed."""
        for file in sorted(self._directory.glob("[!.]*")):
            with suppress(OSError, ValueError):
                _, life_end, unit, *after = file.read_text(encoding="utf-8").split()
                yield Task(file.name, unit, tuple(after)), int(life_end)
