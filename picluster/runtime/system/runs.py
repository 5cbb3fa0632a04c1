"""Tells a start that fails from the end of a container that has run well."""

from __future__ import annotations

import os
from contextlib import suppress

from picluster.runtime.places import ANSWER_MARK, RUN_BEGAN, SILENCE_MARK
from picluster.runtime.rules.leftovers import is_failed_start
from picluster.runtime.system.notes import read_boot_clock_ns, read_text, remove_file, write_text
from picluster.runtime.system.programs import report_failure
from picluster.runtime.unit_settings import UnitSettings


def forget_run(name: str) -> None:
    for mark in (RUN_BEGAN, ANSWER_MARK, SILENCE_MARK):
        remove_file(mark.format(name))


def note_run(name: str) -> None:
    with report_failure("the time of its start cannot be noted"):
        write_text(RUN_BEGAN.format(name), str(read_boot_clock_ns()))


def note_ready(name: str) -> None:
    """No link is followed, since the agent's user owns the directory."""
    with suppress(OSError):
        os.close(os.open(ANSWER_MARK.format(name), os.O_CREAT | os.O_EXCL, 0o644))


def end_run(name: str) -> float | None:
    """Return how many seconds ago Podman has started the container, or None if it has not, or that is unknown."""
    began_ns = read_text(RUN_BEGAN.format(name))
    remove_file(RUN_BEGAN.format(name))
    return (read_boot_clock_ns() - int(began_ns)) / 1e9 if began_ns.isdecimal() else None


def has_failed_to_start(name: str, settings: UnitSettings, code: int | None, run_s: float | None) -> bool:
    """Tell whether the container has run, and exited too early. `code` is None unless it has ended by itself."""
    if code is None or run_s is None:
        return False
    has_port = any(ports.protocol == "tcp" for ports in settings.ports)
    should_answer = bool(has_port or settings.ready or settings.health) or os.path.lexists(SILENCE_MARK.format(name))
    has_answered = os.path.lexists(ANSWER_MARK.format(name))
    return not has_answered and is_failed_start(code, run_s, settings.start_s if should_answer else None)
