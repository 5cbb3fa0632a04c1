"""Made-up sensor readings for the demo's Pis. Those of this machine would show its load or its full disk as a fault of
every Pi."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from picluster.agent.requests import MemoryUse, SensorReadings
from picluster.agent.system.control import ask
from picluster.core.model.vitals import Vitals
from picluster.errors import ControlError
from picluster.lab.cluster_files import DIARY
from picluster.lab.world import World

PERIOD_S = 5.0
POLL_INTERVAL_S = 0.25
"""Interval at which changes of `World.hot` are sent."""
IDLE_BOARD = Vitals(temperature_c=48.0, throttled=0, load_percent=5, memory_percent=20)
FREE_MEMORY_MB = 3_200
HOT_C = 86.0
"""A temperature at which a Pi throttles."""
THROTTLED_BITS = 0xC000C
"""The firmware's bits for a hot Pi: throttled and soft temperature limit, now and before."""
ANSWER_TIMEOUT_S = 0.5
"""Timeout for an agent's answer: a frozen one must not delay the others for long."""


@contextmanager
def send_sensor_readings(world: World) -> Iterator[None]:
    """Send an idle board's readings to all running agents from a thread, while the context lasts. The Pis in
    `world.hot` get a high temperature and throttling instead."""
    ended = threading.Event()
    thread = threading.Thread(target=_send_until_ended, args=(world, ended), name="sensors", daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _send_until_ended(world: World, ended: threading.Event) -> None:
    """Send readings to all agents every `PERIOD_S`, and whenever a Pi becomes hot or cool, until `ended` is set."""
    hot_pis = world.hot
    next_send_s = 0.0
    services = tuple(enumerate((DIARY, *world.stack.apps), 1))
    usage = MemoryUse(
        FREE_MEMORY_MB,
        tuple(f"{name}={30 + 25 * number}" for number, name in services),
        tuple(f"{name}={20 * number}" for number, name in services),
    )
    while not ended.wait(POLL_INTERVAL_S):
        if world.hot == hot_pis and time.monotonic() < next_send_s:
            continue
        hot_pis = world.hot
        next_send_s = time.monotonic() + PERIOD_S
        for name in world.stack.names:
            vitals = replace(IDLE_BOARD, temperature_c=HOT_C, throttled=THROTTLED_BITS) if name in hot_pis else IDLE_BOARD
            with suppress(ControlError):
                ask(world.run_dir(name), SensorReadings(vitals), ANSWER_TIMEOUT_S)
                ask(world.run_dir(name), usage, ANSWER_TIMEOUT_S)
