"""Corrects the times of a node's events as they arrive. A Pi boots with the time at which it lost power."""

from __future__ import annotations

import re
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import US_PER_S
from picluster.monitoring.history.events import EventRecord
from picluster.provision.settings import MAX_CLOCK_ERROR_S

PRINT_CLOCK = "echo clock $(cat /proc/sys/kernel/random/boot_id /proc/uptime) $(date +%s.%N)"
CLOCK_LINE = re.compile(r"clock (?P<boot>[0-9a-f-]+) (?P<uptime>\d+\.\d+) \S+ (?P<time>\d+\.\d+)")


@frozen_dataclass
class NodeClock:
    boot: str
    booted_us: int
    """When the present boot began, since 1970."""
    error_s: float
    """How far the clock is ahead of this machine's; 0 if the difference is small."""

    def correct(self, record: EventRecord) -> EventRecord:
        """Date an event of the present boot by its uptime.

        If the clock is right by now, events only move forward: the journal's uptime omits the time that a machine
        has slept.
        """
        at_us = self.booted_us + record.uptime_us
        is_wrong = bool(self.error_s) or at_us - record.at_us > US_PER_S
        return replace(record, at_us=at_us) if is_wrong and record.boot == self.boot else record


def parse_node_clock(line: str, now_s: float) -> NodeClock | None:
    """Parse the output of `PRINT_CLOCK`, which has arrived at `now_s`. Return None for any other line."""
    if (match := CLOCK_LINE.fullmatch(line)) is None:
        return None
    error_s = float(match["time"]) - now_s
    error_s = error_s if abs(error_s) > MAX_CLOCK_ERROR_S else 0.0
    booted_s = float(match["time"]) - error_s - float(match["uptime"])
    return NodeClock(match["boot"].replace("-", ""), round(booted_s * US_PER_S), error_s)
