"""What a press of the button does, by its length: the table `STAGES`.

While the button is held, the lamps show what releasing it would do: blue, amber, red, and finally the normal state.
"""

from __future__ import annotations

import enum
from collections.abc import Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_S
from picluster.lights.boards import Colour
from picluster.lights.state_colours import IDENTIFYING, Light, Pattern


class Press(enum.Enum):
    SHORT = "short"
    LONG = "long"
    VERY_LONG = "very long"


@frozen_dataclass
class Stage:
    """A range of press lengths, and its action."""

    until_s: float
    """The end of the range."""
    press: Press | None
    """The action if the button is released in this range; None: no action."""
    meaning: str
    light: Light | None
    """What the lamps show meanwhile; None: the normal state."""

    @property
    def length_label(self) -> str:
        """The range of press lengths as text, such as `under 2 s`, or `longer` for the last range."""
        return "longer" if self.until_s == float("inf") else f"under {self.until_s:g} s"


STAGES: Sequence[Stage] = (
    Stage(2.0, Press.SHORT, "identify: its LEDs blink for a minute, or stop blinking", IDENTIFYING),
    Stage(8.0, Press.LONG, "standby: the node enters or leaves standby", Light(Colour.AMBER, Pattern.SOLID, "let go")),
    Stage(30.0, Press.VERY_LONG, "a clean shutdown", Light(Colour.RED, Pattern.SOLID, "let go")),
    Stage(float("inf"), None, "nothing, in case the button is stuck", None),
)


def stage_of(held_s: float) -> Stage:
    """Return the stage, and thus the action, of a button press that has lasted `held_s` seconds."""
    return next(stage for stage in STAGES if held_s < stage.until_s)


@frozen_dataclass
class Edge:
    """The moment at which the button was pressed or released, by the monotonic clock."""

    time_ns: int
    is_pressed: bool


class ButtonState:
    """The button's thread writes it, and that of the LEDs reads it."""

    def __init__(self) -> None:
        self.pressed_ns: int | None = None

    def record_edge(self, edge: Edge) -> Press | None:
        """Return the press that this edge ends. A button that was held from the start has none."""
        stage = self.find_stage(edge.time_ns)
        self.pressed_ns = edge.time_ns if edge.is_pressed else None
        return None if edge.is_pressed or stage is None else stage.press

    def find_stage(self, now_ns: int) -> Stage | None:
        """Return what a release would do now; None if the button is not held."""
        pressed_ns = self.pressed_ns
        return None if pressed_ns is None else stage_of((now_ns - pressed_ns) / NS_PER_S)
