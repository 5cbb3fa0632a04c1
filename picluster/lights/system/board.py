"""Opens the LEDs that the inventory describes for a node."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.lights.boards import ONBOARD, Wiring
from picluster.lights.system.onboard import OnboardLeds

if TYPE_CHECKING:
    from gpiozero.pins import Factory

    from picluster.lights.system.pins import Pixels, SingleLeds


OpenPins = Callable[[Path], "Factory"]


@contextmanager
def open_lamps(
    wiring: Wiring, run_dir: Path, open_pins: OpenPins | None = None
) -> Iterator[OnboardLeds | SingleLeds | Pixels]:
    """Open the node's LEDs for a `with` block, and restore them afterwards. `run_dir` gets the saved state of onboard LEDs,
    and becomes the process's working directory if real pins are opened.

    `open_pins` opens the pins, by default those of this machine. Raises PinError.
    """
    if wiring.board == ONBOARD:
        with closing(OnboardLeds(run_dir)) as onboard:
            yield onboard
        return
    from picluster.lights.system import pins  # noqa: PLC0415  gpiozero loads slowly

    with closing((open_pins or pins.open_pins)(run_dir)) as factory:
        lamps = (
            pins.Pixels(wiring.strip, factory)
            if wiring.strip
            else pins.SingleLeds(wiring.lamps, factory, common_anode=wiring.common_anode)
        )
        with closing(lamps):
            yield lamps
