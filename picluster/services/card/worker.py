"""The part of the companion that asks for a check of the card. It has no right to look at the files itself.

Counting them takes a Pi up to a minute, so that is done only if it may show news.
"""

from __future__ import annotations

import time

from picluster.agent.companion.agent_client import AgentClient
from picluster.core.vitals.thresholds import DISK
from picluster.services.card.system.usage_file import read_used_percent, request_check

RECHECK_S = 3_600.0
FULL_RECHECK_S = 300.0
"""The time between two checks of a full card, where a container that was killed must not keep its space for long."""
STEP_PERCENT = 2


def is_check_due(percent: int, checked_percent: int, age_s: float) -> bool:
    """Tell whether a nearly full card should be checked again, because its use has changed or the last check is old.

    The last check was `age_s` ago, at `checked_percent`. One more check follows when the card has room again.
    """
    if max(percent, checked_percent) < DISK.warning.value:
        return False
    has_passed_level = any(checked_percent < level.value <= percent for level in (DISK.warning, DISK.bad))
    is_old = age_s >= (FULL_RECHECK_S if percent == 100 else RECHECK_S)
    return has_passed_level or is_old or abs(percent - checked_percent) >= STEP_PERCENT


PERIOD_S = 5.0


def watch_card(watch: AgentClient) -> None:
    """Sample how full the card is, and request a check whenever one is due, until the companion stops."""
    checked_percent = 0
    checked_s = time.monotonic()
    while not watch.ended:
        percent = read_used_percent()
        if is_check_due(percent, checked_percent, time.monotonic() - checked_s) and request_check():
            checked_percent = percent
            checked_s = time.monotonic()
        watch.rest(PERIOD_S)
