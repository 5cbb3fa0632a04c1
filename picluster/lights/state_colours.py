"""How a node's state looks on its lamps: a colour and a blink pattern for each state.

The table follows two rules. No two lit states share both colour and pattern. And the pattern alone shows what matters, for
people who cannot tell red from green and for lamps of a single colour:

    solid        it holds an address
    heartbeat    alive, and could take over
    slow         alive, and takes no address on purpose
    fast         a problem: look at it
    call         `identify` or the button marked this board
    blip         gone, as the panel of another board shows it
    dark         gone

A bad sensor reading (`unhealthy`) turns the light of any state red but keeps its pattern, so that a hot holder still shows
that it holds.

No lamp flashes more than three times in any second, the limit for safe flashing (WCAG 2.2, success criterion 2.3.1), and
none changes faster than a dashboard with eight frames a second can show.
"""

from __future__ import annotations

import enum
from collections.abc import Mapping
from dataclasses import replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.snapshot import NodeState, NodeView
from picluster.lights.boards import Colour


class Pattern(enum.Enum):
    """A blink pattern: the lengths in milliseconds of on, off, on, off …, repeated."""

    SOLID = (1,)
    HEARTBEAT = (150, 150, 150, 1_050)
    """Two short flashes and a pause, like the kernel's LED trigger of this name."""
    SLOW = (1_000, 1_000)
    FAST = (200, 200)
    CALL = (150, 150, 150, 150, 150, 750)
    """Three short flashes and a pause."""
    BLIP = (150, 1_850)
    OFF = (0, 1)

    @property
    def period_ms(self) -> int:
        """The length of one cycle of the pattern."""
        return sum(self.value)

    @property
    def blinks(self) -> bool:
        return self not in (Pattern.SOLID, Pattern.OFF)


@frozen_dataclass
class Light:
    """What a node shows."""

    colour: Colour | None
    """None where nothing is lit."""
    pattern: Pattern
    reason: str
    """Why it looks like this, for the legend."""


LIGHTS: Mapping[NodeState, Light] = {
    NodeState.HOLDER: Light(Colour.GREEN, Pattern.SOLID, "steady green: the address is here"),
    NodeState.READY: Light(Colour.GREEN, Pattern.HEARTBEAT, "alive, and ready to take over"),
    NodeState.WITNESS: Light(Colour.GREEN, Pattern.SLOW, "alive and voting, never takes an address"),
    NodeState.STANDBY: Light(Colour.AMBER, Pattern.SLOW, "takes no addresses; safe to shut down"),
    NodeState.STARTING: Light(Colour.AMBER, Pattern.HEARTBEAT, "coming up, not counted yet"),
    NodeState.DEGRADED: Light(Colour.AMBER, Pattern.FAST, "alive, but unhealthy or poorly connected"),
    NodeState.NO_QUORUM: Light(Colour.RED, Pattern.FAST, "cannot reach a majority, so holds no address"),
    NodeState.LEFT: Light(None, Pattern.OFF, "stopped on purpose"),
    NodeState.SILENT: Light(None, Pattern.OFF, "without power, or unreachable"),
}
IDENTIFYING = Light(Colour.BLUE, Pattern.CALL, "blinking for `identify` or its button")
"""Blue, as on servers in racks. Lamps without blue show all their colours at once."""
SERVICE_DOWN = Light(Colour.AMBER, Pattern.SOLID, "the address is here, but a service on this board is unhealthy")
"""A board without an address shows the same problem as degraded."""
NO_AGENT = Light(Colour.RED, Pattern.FAST, "no agent responds on this board, so it holds no address")
LOST = Light(Colour.RED, Pattern.BLIP, "gone: without power, or unreachable")
"""The light of a silent node on a panel, where a dark lamp among others is easily overlooked."""


def light_of(node: NodeView | None, *, unhealthy: bool = False) -> Light:
    """Return the colour and pattern with which a board shows the state of its own node.

    `node` is None if its agent does not answer. That, and a node that is identifying itself, have fixed lights. A service
    that is not well changes the light of a holder or a ready node. `unhealthy` means that a sensor reading is bad, and turns
    a state's light red, unless it is dark.
    """
    if node is None:
        return NO_AGENT
    if node.identifying:
        return IDENTIFYING
    light = LIGHTS[node.state]
    if node.unwell_services and node.state is NodeState.HOLDER:
        light = SERVICE_DOWN
    elif node.unwell_services and node.state is NodeState.READY:
        light = replace(LIGHTS[NodeState.DEGRADED], reason="alive, but a service on this board is unhealthy")
    if unhealthy and light.colour is not None:
        return replace(light, colour=Colour.RED, reason=f"{light.reason}; red: the board is unhealthy")
    return light


def is_lit_at(pattern: Pattern, now_ns: int) -> bool:
    """Return whether a lamp with this pattern is on at this moment of a monotonic clock."""
    return _find_phase(pattern, now_ns)[0] % 2 == 0


def until_change_ns(pattern: Pattern, now_ns: int) -> int | None:
    """Return the nanoseconds until a lamp with this pattern next switches on or off, or None if it does not blink."""
    return _find_phase(pattern, now_ns)[1] if pattern.blinks else None


def _find_phase(pattern: Pattern, now_ns: int) -> tuple[int, int]:
    """Return the index of the pattern's on or off phase at this moment, and the nanoseconds that are left of it."""
    moment_ns = now_ns % (pattern.period_ms * NS_PER_MS)
    for phase, length_ms in enumerate(pattern.value):
        moment_ns -= length_ms * NS_PER_MS
        if moment_ns < 0:
            return phase, -moment_ns
    raise AssertionError("a moment lies within the period")
