"""Drives a board's lamps by the state of its agent, and handles its button.

One thread, which sleeps until a lamp has to change or the agent reports an event. It also wakes up every few seconds, since
changed sensor readings cause no event.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.requests import Activate, Identify, Standby
from picluster.core.model.snapshot import NodeState
from picluster.core.units import NS_PER_S
from picluster.core.vitals import unwell
from picluster.errors import ControlError
from picluster.lights.button import Press, stage_of
from picluster.lights.colour_fallback import Colours, glow_of, panel
from picluster.lights.state_colours import Light, light_of, until_change_ns

LOOK_NS, LOOK_AT_ALL_NS = 5 * NS_PER_S, NS_PER_S
"""The longest time between two looks at the state, for a node's own lamps and for a panel: not every change is an event
here."""
STAGE_S = 0.2
"""The same while the button is held."""
IDENTIFYING_S = 60


class Lamps(Protocol):
    """The lamps of a board; `picluster.lights.system` implements them."""

    @property
    def colours(self) -> Sequence[Colours]:
        """The colours of each lamp."""

    def show(self, lit: Sequence[Colours]) -> None:
        """Light these colours of each lamp from now on."""


class Button(Protocol):
    @property
    def held_s(self) -> float | None:
        """How long the button has been held; None: it is not pressed."""

    def presses(self) -> Iterator[float]:
        """The lengths of the presses that have ended since the last call."""


class LedController:
    """The lamps and the button of one node."""

    def __init__(
        self,
        watch: AgentClient,
        lamps: Lamps,
        button: Button | None = None,
        *,
        shows_all: bool = False,
        shut_down: Callable[[], None] = lambda: None,
    ) -> None:
        """`shows_all`: the lamps are a panel of the whole cluster. `shut_down` shuts the board down cleanly."""
        self._watch = watch
        self._lamps = lamps
        self._button = button
        self._shows_all = shows_all
        self._shut_down = shut_down
        self._lights: Sequence[Light] = ()
        self._look_ns = 0
        """When to look at the state again, without an event."""

    def work(self) -> None:
        """Run until the companion ends."""
        news = True
        while not self._watch.ended:
            news = self._watch.wait(self.turn(time.monotonic_ns(), news=news))

    def turn(self, now_ns: int, *, news: bool = False) -> float:
        """Do what is due now; returns after how many seconds the next turn is due. The agent is asked only after an event
        (`news`) or a longer time, not for each blink."""
        held_s = self._button.held_s if self._button else None
        for press_s in self._button.presses() if self._button else ():
            self._on_press(stage_of(press_s).press)
        if news or now_ns >= self._look_ns:
            self._lights = self._look()
            self._look_ns = now_ns + (LOOK_AT_ALL_NS if self._shows_all else LOOK_NS)
        meant = stage_of(held_s).light if held_s is not None else None
        lights = self._lights if meant is None else [meant] * len(self._lights)
        glows = [glow_of(light, colours) for light, colours in zip(lights, self._lamps.colours, strict=True)]
        self._lamps.show([glow.at(now_ns) for glow in glows])
        changes_ns = [until_change_ns(glow.pattern, now_ns) for glow in glows]
        due_ns = [self._look_ns - now_ns, *(change_ns for change_ns in changes_ns if change_ns is not None)]
        wait_s = min(due_ns) / NS_PER_S
        return wait_s if held_s is None else min(wait_s, STAGE_S)

    def _look(self) -> Sequence[Light]:
        """What each lamp is to show, as the agent reports it."""
        count = len(self._lamps.colours)
        if self._shows_all:
            try:
                nodes = self._watch.picture().nodes
            except ControlError:
                return [light_of(None)] * count
            return panel(nodes, count, [node.name for node in nodes if unwell(node.vitals)])
        node = self._watch.view()
        return [light_of(node, unwell=node is not None and unwell(node.vitals))] * count

    def _on_press(self, press: Press | None) -> None:
        node = self._watch.view()
        match press:
            case Press.SHORT:
                seconds = 0 if node and node.identifying else IDENTIFYING_S
                self._send(Identify(seconds))
            case Press.LONG:
                self._send(Activate() if node and node.state is NodeState.STANDBY else Standby())
            case Press.VERY_LONG:
                self._shut_down()

    def _send(self, request: Identify | Activate | Standby) -> None:
        try:
            self._watch.ask(request)
        except ControlError as error:
            print(f"the press of the button had no effect: {error}", flush=True)
