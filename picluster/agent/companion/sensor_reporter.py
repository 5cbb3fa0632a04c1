"""The part that reads the board's sensors and reports them to the agent, which sends them to all nodes."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.requests import SensorReadings
from picluster.core.model.vitals import Vitals
from picluster.errors import ControlError

PERIOD_S = 5.0
"""Interval between reports. The agent drops readings that are older than half a minute."""


def report_sensors(sensors: Callable[[], Vitals], watch: AgentClient, period_s: float = PERIOD_S) -> None:
    """Report until the companion stops. If no agent answers, that reading is dropped."""
    while not watch.ended:
        vitals = sensors()
        with suppress(ControlError):
            watch.ask(SensorReadings(vitals))
        watch.rest(period_s)
