"""What the repository records of earlier runs: how long things take, and the commit that passed the release check."""

import math
from collections import Counter

from tests.tiers import ROOT

DURATIONS = ROOT / ".ci/durations"
PROVEN = ROOT / ".ci/proven"
STAGE = "release:"
"""Begins the recorded name of a stage of the release check."""


def read_durations(file=DURATIONS):
    """Seconds by the name of a stage or long test."""
    return {name: int(seconds) for seconds, name in (line.split(maxsplit=1) for line in _lines(file))}


def write_durations(durations, file=DURATIONS):
    heading = "# Seconds on two cores, with the usual workers. Written by make release-check.\n"
    lines = (f"{math.ceil(seconds):5d}  {name}\n" for name, seconds in sorted(durations.items()))
    file.write_text(heading + "".join(lines), encoding="utf-8")


def long_test_durations(results):
    """Of those whose parts have all passed: one that failed has ended early."""
    seconds = Counter()
    for result in results:
        seconds[result.long_test] += result.seconds
    broken = {result.long_test for result in results if result.outcome != "passed"}
    return {test: total for test, total in seconds.items() if test and test not in broken}


def stage_durations(names, results):
    """Of those stages that have passed at the first try: a later try may skip what has passed."""
    tries = Counter(result.name for result in results)
    passed = (result for result in results if result.outcome == "passed" and tries[result.name] == 1)
    return {STAGE + result.name: result.seconds for result in passed if result.name in names}


def read_proven(file=PROVEN):
    """The commit since which changes are counted; empty if none has passed."""
    return next(iter(_lines(file)), "")


def write_proven(commits, file=PROVEN):
    heading = "# make release-check passed on this commit."
    if len(commits) > 1:
        heading = "# make release-check began on the first commit, and was resumed on the others. Each test passed on one."
    file.write_text("\n".join([heading, *commits, ""]), encoding="utf-8")


def _lines(file):
    lines = file.read_text(encoding="utf-8").splitlines() if file.exists() else []
    return [line for line in lines if line.strip() and not line.startswith("#")]
