"""Drives a board's lamps by the state of its agent.

One thread, which sleeps until a lamp has to change or the agent reports an event. It also wakes up every few seconds, since
changed sensor readings cause no event.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Protocol

from picluster.agent.companion.agent_client import AgentClient
from picluster.core.measures import NS_PER_S
from picluster.core.vitals import is_unhealthy
from picluster.errors import ControlError
from picluster.lights.button import ButtonState
from picluster.lights.colour_fallback import Colours, adapt_light_to_lamp, assign_panel_lights
from picluster.lights.state_colours import Light, light_of, until_change_ns

LOOK_NS = 5 * NS_PER_S
"""The longest time between two requests for the node's own state, since not every change causes an event."""
LOOK_AT_ALL_NS = NS_PER_S
"""The longest time between two requests for the state of all nodes, which a panel shows."""
STAGE_S = 0.2
"""The longest time between two updates of the lamps while the button is held."""


class Lamps(Protocol):
    """The lamps of a board; `picluster.lights.system` implements them."""

    @property
    def colours(self) -> Sequence[Colours]:
        """The colours of each lamp."""

    def show(self, lit: Sequence[Colours]) -> None:
        """Light these colours of each lamp from now on."""


class LedController:
    """The lamps of one node."""

    def __init__(
        self, watch: AgentClient, lamps: Lamps, button: ButtonState | None = None, *, shows_all: bool = False
    ) -> None:
        """With `shows_all`, the lamps are a panel of the whole cluster."""
        self._watch = watch
        self._lamps = lamps
        self._button = button or ButtonState()
        self._shows_all = shows_all
        self._lights: Sequence[Light] = ()
        self._next_fetch_ns = 0
        """When to look at the state again, without an event."""

    def work(self, until_s: float = float("inf")) -> None:
        has_event = True
        while not self._watch.ended and (left_s := until_s - time.monotonic()) > 0:
            has_event = self._watch.wait(min(left_s, self.turn(time.monotonic_ns(), news=has_event)))

    def turn(self, now_ns: int, *, news: bool = False) -> float:
        """Update the lamps, and return the seconds until the next turn is due. While the button is held, all lamps preview
        what releasing it would do.

        The agent is asked only after an event (`news`) or a longer time, not for each blink.
        """
        stage = self._button.find_stage(now_ns)
        if news or now_ns >= self._next_fetch_ns:
            self._lights = self._fetch_lights()
            self._next_fetch_ns = now_ns + (LOOK_AT_ALL_NS if self._shows_all else LOOK_NS)
        preview_light = stage.light if stage else None
        lights = self._lights if preview_light is None else [preview_light] * len(self._lights)
        glows = [adapt_light_to_lamp(light, colours) for light, colours in zip(lights, self._lamps.colours, strict=True)]
        self._lamps.show([glow.colours_at(now_ns) for glow in glows])
        changes_ns = [until_change_ns(glow.pattern, now_ns) for glow in glows]
        due_ns = [self._next_fetch_ns - now_ns, *(change_ns for change_ns in changes_ns if change_ns is not None)]
        wait_s = min(due_ns) / NS_PER_S
        return wait_s if stage is None else min(wait_s, STAGE_S)

    def _fetch_lights(self) -> Sequence[Light]:
        """Ask the agent for the current state, and return the light that each lamp should show."""
        count = len(self._lamps.colours)
        if self._shows_all:
            try:
                nodes = self._watch.get_snapshot().nodes
            except ControlError:
                return [light_of(None)] * count
            return assign_panel_lights(nodes, count, [node.name for node in nodes if is_unhealthy(node.vitals)])
        node = self._watch.get_node_view()
        return [light_of(node, unhealthy=node is not None and is_unhealthy(node.vitals))] * count
