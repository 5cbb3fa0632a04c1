"""Switches a Raspberry Pi's two onboard LEDs, by the kernel's LED class (Documentation/ABI/testing/sysfs-class-led).

    ACT   green   normally shows the card's activity
    PWR   red     normally shows power; cannot be switched on the Zeros and the first models

Each LED has a *trigger*, which makes it blink. Here it is set to "none", and restored at the end. The original one is stored
in a directory that is emptied at boot: after a crash, the next start restores it from there, and does not mistake "none" for
the original.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from picluster.errors import PinError
from picluster.lights.boards import Colour

Colours = frozenset[Colour]
LEDS = Path("/sys/class/leds")
NAMES: Mapping[Colour, Sequence[str]] = {Colour.GREEN: ("ACT", "led0"), Colour.RED: ("PWR", "led1")}
"""The second name of each is that of older kernels."""
SAVED_STATE_FILE = "leds.json"
ACTIVE_TRIGGER = re.compile(r"\[([^]]+)]")


def find_onboard_leds(leds: Path = LEDS) -> dict[Colour, Path]:
    """Return the sysfs directory of each onboard LED by colour, which is none unless this is a Raspberry Pi."""
    existing_paths = {colour: [leds / name for name in names if (leds / name).exists()] for colour, names in NAMES.items()}
    return {colour: paths[0] for colour, paths in existing_paths.items() if paths}


class OnboardLeds:
    """One lamp with up to two colours."""

    def __init__(self, run_dir: Path, leds: Path = LEDS) -> None:
        """Take control of the onboard LEDs, after saving their state. Raises PinError if there are none, or that is not
        allowed."""
        self._leds = find_onboard_leds(leds)
        if not self._leds:
            raise PinError("this machine has no onboard LEDs of a Raspberry Pi")
        self.colours = (Colours(self._leds),)
        self._run_dir = run_dir
        self._leds_dir = leds
        self._shown: Colours | None = None
        state_file = run_dir / SAVED_STATE_FILE
        try:
            if not state_file.exists():
                state_file.write_text(
                    json.dumps({path.name: _read_led_state(path) for path in self._leds.values()}), encoding="utf-8"
                )
            for path in self._leds.values():
                (path / "trigger").write_text("none", encoding="ascii")
        except OSError as error:
            restore_onboard_leds(run_dir, leds)
            fix = "to fix it, run: picluster up"
            raise PinError(f"the onboard LEDs cannot be switched: {error.filename}: {error.strerror}; {fix}") from error

    def show(self, lit: Sequence[Colours]) -> None:
        """Light exactly these colours."""
        [colours] = lit
        for colour, path in self._leds.items():
            if self._shown is None or (colour in colours) != (colour in self._shown):
                (path / "brightness").write_text("1" if colour in colours else "0", encoding="ascii")
        self._shown = colours

    def close(self) -> None:
        """Restore the LEDs' original triggers and brightness."""
        restore_onboard_leds(self._run_dir, self._leds_dir)


def restore_onboard_leds(run_dir: Path, leds: Path = LEDS) -> None:
    """Restore the LEDs' triggers and brightness from the state file in `run_dir`, and delete that file. Do nothing if it is
    missing or unreadable, as when they were not changed or were restored already. `leds` is the kernel's LED directory; LEDs
    that cannot be written are skipped."""
    state_file = run_dir / SAVED_STATE_FILE
    try:
        saved_states = json.loads(state_file.read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return
    for name, (trigger, brightness) in saved_states.items():
        try:
            # In this order: writing brightness 0 would remove a trigger.
            (leds / name / "brightness").write_text(brightness, encoding="ascii")
            (leds / name / "trigger").write_text(trigger, encoding="ascii")
        except OSError:
            continue  # no permission, so it was never changed
    state_file.unlink(missing_ok=True)


def _read_led_state(led: Path) -> tuple[str, str]:
    """Return an LED's active trigger, which sysfs shows in brackets, and its brightness."""
    active_trigger = ACTIVE_TRIGGER.search((led / "trigger").read_text(encoding="ascii"))
    return (active_trigger[1] if active_trigger else "none"), (led / "brightness").read_text(encoding="ascii").strip()
