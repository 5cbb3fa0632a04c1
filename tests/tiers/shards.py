"""Divides the release check among machines, by recorded durations. All of them compute the same plan from one commit."""

import argparse
import re
from dataclasses import dataclass, field

from tests.tiers.records import STAGE

DIVIDED = ("scenarios", "machines", "alone")
"""Every shard runs its own long tests of these stages. Each other stage runs whole on one shard."""
STACKS = 3
LABS = 2
"""How many scenarios, and how many labs, two cores carry."""
UNRECORDED_S = 240


@dataclass
class Shard:
    stages: list = field(default_factory=list)
    tests: list = field(default_factory=list)
    seconds: float = 0


def parse_shard(text):
    match = re.fullmatch(r"([0-9]+)/([0-9]+)", text)
    if not match or not 1 <= int(match[1]) <= int(match[2]):
        raise argparse.ArgumentTypeError(f"{text} is not I/N with I from 1 to N, such as 2/6")
    return int(match[1]), int(match[2])


def cost_s(test, marks, durations):
    """What a long test adds to the divided stages on two cores."""
    if "emulated" in marks:
        return 0
    if "alone" in marks:
        return durations.get(test, UNRECORDED_S)
    return durations.get(test, UNRECORDED_S) / (LABS if "machine" in marks else 1 if "timed" in marks else STACKS)


def divide(stages, marks_by_test, durations, count):
    """Gives each stage, then each long test, to the shard that has least so far. The longest come first."""
    shards = [Shard() for _ in range(count)]
    whole = {name: durations.get(STAGE + name, UNRECORDED_S) for name in stages if name not in DIVIDED}
    tests = {test: cost_s(test, marks, durations) for test, marks in marks_by_test.items()}
    for costs in (whole, tests):
        for name, seconds in sorted(costs.items(), key=lambda pair: (-pair[1], pair[0])):
            shard = min(shards, key=lambda one: one.seconds)
            (shard.stages if costs is whole else shard.tests).append(name)
            shard.seconds += seconds
    return shards
