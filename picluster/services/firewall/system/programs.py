"""Runs the programs that the firewall needs."""

from __future__ import annotations

from picluster.core.portable.processes import ProgramResult, capture

NOT_STARTED = 127


def try_program(*command: str, text: str | None = None) -> ProgramResult:
    """A program that is missing counts as one that has failed."""
    try:
        return capture(command, None, text=text)
    except OSError as error:
        return ProgramResult(NOT_STARTED, "", f"{command[0]}: {error.strerror}\n")


def run_program(*command: str, text: str | None = None) -> str:
    """Return its output. Raises OSError with its message if it fails."""
    result = try_program(*command, text=text)
    if result.code:
        raise OSError(f"`{' '.join(command)}` failed: {result.errors.strip() or result.reason}")
    return result.output
