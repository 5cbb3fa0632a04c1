"""Finds out whether the timer has started this run.

The variable TRIGGER_UNIT does not tell: systemd keeps its value for later starts that have another cause.
"""

from __future__ import annotations

import re
import time

from picluster.core.portable.processes import try_program
from picluster.nightly.places import TIMER

DELAY_S = 3_600.0
"""After a boot, the run's unit waits for the network."""


def has_timer_just_elapsed() -> bool:
    """True also if systemd does not answer."""
    result = try_program("systemctl", "show", "--value", "--property=LastTriggerUSec", TIMER)
    if match := re.search(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", result.output):
        return time.time() - time.mktime(time.strptime(match[0], "%Y-%m-%d %H:%M:%S")) < DELAY_S
    return bool(result.code)
