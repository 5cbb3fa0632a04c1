"""Opens the LEDs and the button that the inventory describes for a node."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.lights.boards import ONBOARD, Wiring
from picluster.lights.system.onboard import OnboardLeds, find_onboard_leds

if TYPE_CHECKING:
    from gpiozero.pins import Factory

    from picluster.lights.system.pins import Pixels, PushButton, SingleLeds


OpenPins = Callable[[Path], "Factory"]


def has_lights(wiring: Wiring) -> bool:
    """Return whether this machine has LEDs or a button to drive, without loading a GPIO library."""
    return wiring.needs_pins or (wiring.board == ONBOARD and bool(find_onboard_leds()))


@contextmanager
def open_lights(
    wiring: Wiring, run_dir: Path, on_button_change: Callable[[], None], open_pins: OpenPins | None = None
) -> Iterator[tuple[OnboardLeds | SingleLeds | Pixels, PushButton | None]]:
    """Open the node's LEDs and its button, if any, for a `with` block, and restore them afterwards. `run_dir` gets the saved
    state of onboard LEDs, and becomes the process's working directory if real pins are opened.

    `open_pins` opens the pins, by default those of this machine. Raises PinError.
    """
    with ExitStack() as undo:
        if not wiring.needs_pins:
            yield undo.enter_context(closing(OnboardLeds(run_dir))), None
            return
        from picluster.lights.system import pins  # noqa: PLC0415  gpiozero loads slowly

        factory = undo.enter_context(closing((open_pins or pins.open_pins)(run_dir)))
        lamps: OnboardLeds | SingleLeds | Pixels
        if wiring.board == ONBOARD:
            lamps = OnboardLeds(run_dir)
        elif wiring.strip:
            lamps = pins.Pixels(wiring.strip, factory)
        else:
            lamps = pins.SingleLeds(wiring.lamps, factory, common_anode=wiring.common_anode)
        undo.enter_context(closing(lamps))
        button = wiring.button
        yield (
            lamps,
            None if button is None else undo.enter_context(closing(pins.PushButton(button, factory, on_button_change))),
        )
