"""Commands in processes of their own."""

from __future__ import annotations

import sys
from pathlib import Path

from picluster.cli.watch import PROGRAM
from picluster.core.portable.children import ChildCommand


def nobody(question: str, secret: bool) -> str:
    raise AssertionError(f"{question!r} was asked, {secret=}")


def test_it_says_what_it_is_told_and_how_it_ended() -> None:
    told: list[str] = []
    errand = ChildCommand(["--version"], PROGRAM)
    assert errand.wait(told.append, nobody) == 0 == errand.code
    assert [line.split()[0] for line in told] == ["picluster"] == [line.split()[0] for line in errand.output_lines()]


def test_errors_are_told_too() -> None:
    told: list[str] = []
    assert ChildCommand(["standby", "--run-dir", "/nowhere"], PROGRAM).wait(told.append, nobody) == 2
    assert "standby" in told[-1]


ASKING = """
import getpass
secret = getpass.getpass("Password of pi on pi2: ")
print("a line\\nhalf a line", end="", flush=True)
print()
print("Is it pi2? [y/N] ", end="", flush=True)
print(len(secret), input())
"""


def test_what_it_asks_is_answered_and_nothing_secret_is_said() -> None:
    told: list[str] = []
    asked: list[tuple[str, bool]] = []

    def person(question: str, secret: bool) -> str:
        asked.append((question, secret))
        return "raspberry pi" if secret else "y"

    assert ChildCommand([ASKING], program=(sys.executable, "-c")).wait(told.append, person) == 0
    assert asked == [("Password of pi on pi2: ", True), ("Is it pi2? [y/N] ", False)]
    assert told == ["a line", "half a line", "12 y"]


def test_a_dashboard_that_runs_for_weeks_does_not_run_out_of_descriptors() -> None:
    before = descriptors()
    assert ChildCommand(["pass"], program=(sys.executable, "-c")).wait(print, nobody) == 0
    assert descriptors() == before


def descriptors() -> int:
    return sum(1 for _ in Path("/proc/self/fd").iterdir())
