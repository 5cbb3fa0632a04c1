"""The node's LEDs and its button, in the companion. They are separate parts, so each works if the other fails."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import CompanionPart, Worker
from picluster.agent.configuration import NodeSettings
from picluster.errors import PinError
from picluster.lights.boards import BUTTON_PART, FALLBACK_PART, LEDS_PART, ONBOARD, Wiring, wiring_of
from picluster.lights.button import ButtonState
from picluster.lights.system.board import open_lamps
from picluster.lights.system.onboard import find_usable_leds

__all__ = ["PART"]

SHUTDOWN = "shutdown"
"""If a file of this name appears in the run directory, `picluster-shutdown.path` shuts the system down. So the companion
needs no rights for that."""


def threads(place: NodeSettings, watch: AgentClient) -> Iterator[CompanionPart]:
    """Yield the companion's threads that drive the LEDs and wait for the button, if the node has these."""
    wiring = wiring_of(place.node)
    button = ButtonState()
    drive = partial(drive_leds, place, watch, button, wiring, LEDS_PART)
    if wiring.has_wired_leds:
        yield CompanionPart(LEDS_PART, drive, fallback=partial(drive_onboard_leds_instead, place, watch, button))
    elif wiring.board == ONBOARD and find_usable_leds(place.run_dir):
        yield CompanionPart(LEDS_PART, drive)
    if wiring.button is not None:
        yield CompanionPart(BUTTON_PART, partial(watch_button, place, watch, button, wiring.button))


def drive_leds(
    place: NodeSettings, watch: AgentClient, button: ButtonState, wiring: Wiring, part: str, until_s: float = float("inf")
) -> None:
    """Drive the LEDs until the companion ends, or the monotonic clock reaches `until_s`."""
    from picluster.lights.worker.leds import LedController  # noqa: PLC0415  only nodes with lamps need it

    with open_lamps(wiring, place.run_dir) as lamps:
        watch.parts.record_working(part)
        try:
            LedController(watch, lamps, button, shows_all=wiring.panel).work(until_s)
        finally:
            watch.parts.record_end(part)


def drive_onboard_leds_instead(place: NodeSettings, watch: AgentClient, button: ButtonState, time_s: float) -> None:
    """Show the state on the built-in LEDs for `time_s` seconds, if there are any."""
    with suppress(PinError, OSError):  # the failure of the wired LEDs is the one to report
        drive_leds(place, watch, button, Wiring(), FALLBACK_PART, time.monotonic() + time_s)


def watch_button(place: NodeSettings, watch: AgentClient, button: ButtonState, pin: int) -> None:
    """Carry out the presses of the button until the companion ends."""
    from picluster.lights.system.button_line import ButtonLine, request_button_line  # noqa: PLC0415  only nodes with a button
    from picluster.lights.worker.presses import handle_edges  # noqa: PLC0415

    with closing(ButtonLine(request_button_line(pin))) as line, watch.call_at_end(line.interrupt):
        watch.parts.record_working(BUTTON_PART)
        handle_edges(line.read_edges(), button, watch, shut_down=(place.run_dir / SHUTDOWN).touch)


PART = Worker(threads)
