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
import struct
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.errors import PinError
from picluster.lights.boards import Colour
from picluster.lights.onboard_wiring import LedLine, OnboardLed, choose_onboard_leds

Colours = frozenset[Colour]
LEDS = Path("/sys/class/leds")
DEVICE_TREE = Path("/sys/firmware/devicetree/base")
GPIOS = struct.Struct(">4xII")
"""The property `gpios`: the controller, the line's number, and flags."""
ACTIVE_LOW = 0x1
NAMES: Mapping[Colour, Sequence[str]] = {Colour.GREEN: ("ACT", "led0"), Colour.RED: ("PWR", "led1")}
"""The second name of each is that of older kernels."""
SAVED_STATE_FILE = "leds.json"
ACTIVE_TRIGGER = re.compile(r"\[([^]]+)]")


def find_onboard_leds(leds: Path = LEDS) -> dict[Colour, Path]:
    """Return the sysfs directory of each onboard LED by colour, which is none unless this is a Raspberry Pi."""
    existing_paths = {colour: [leds / name for name in names if (leds / name).exists()] for colour, names in NAMES.items()}
    return {colour: paths[0] for colour, paths in existing_paths.items() if paths}


def find_usable_leds(run_dir: Path, leds: Path = LEDS, tree: Path = DEVICE_TREE) -> dict[Colour, bool]:
    """Return the onboard LEDs that the owner has not switched off, each with whether brightness 0 lights it."""
    saved_states = _read_saved_states(run_dir)
    nodes = {_read_property(node / "label").rstrip(b"\0").decode(errors="replace"): node for node in tree.glob("leds/*")}
    found = {}
    for colour, path in find_onboard_leds(leds).items():
        with suppress(OSError):  # it has just disappeared
            trigger, brightness = saved_states.get(path.name) or _read_led_state(path)
            found[colour] = _describe_led(path, nodes.get(path.name), trigger, brightness)
    return choose_onboard_leds(_read_property(tree / "compatible").decode(errors="replace").split("\0"), found)


def _describe_led(led: Path, node: Path | None, trigger: str, brightness: str) -> OnboardLed:
    """Add what the LED's node in the device tree says (Documentation/devicetree/bindings/leds/leds-gpio.yaml)."""
    if node is None:
        return OnboardLed(None, trigger, brightness != "0")
    gpios = _read_property(node / "gpios")
    line = None
    if len(gpios) == GPIOS.size:
        number, flags = GPIOS.unpack(gpios)
        line = LedLine(number, bool(flags & ACTIVE_LOW))
    default_trigger = _read_property(node / "linux,default-trigger").rstrip(b"\0").decode(errors="replace") or "none"
    triggers = [word.strip("[]") for word in (led / "trigger").read_text(encoding="ascii").split()]
    return OnboardLed(line, trigger, brightness != "0", lacks_trigger=default_trigger not in triggers)


def _read_property(path: Path) -> bytes:
    """Return a property of the device tree; empty if there is none."""
    try:
        return path.read_bytes()
    except OSError:
        return b""


class OnboardLeds:
    """One lamp with up to two colours."""

    def __init__(self, run_dir: Path, leds: Path = LEDS, tree: Path = DEVICE_TREE) -> None:
        """Take control of the onboard LEDs that are not switched off, after saving their state. Raises PinError if there are
        none, or that is not allowed."""
        self._inverted = find_usable_leds(run_dir, leds, tree)
        self._leds = {colour: path for colour, path in find_onboard_leds(leds).items() if colour in self._inverted}
        if not self._leds:
            raise PinError("this machine has no Raspberry Pi onboard LEDs, or they are disabled")
        self.colours = (Colours(self._leds),)
        self._run_dir = run_dir
        self._leds_dir = leds
        self._shown: Colours | None = None
        try:
            states = {path.name: _read_led_state(path) for path in self._leds.values()} | _read_saved_states(run_dir)
            (run_dir / SAVED_STATE_FILE).write_text(json.dumps(states), encoding="utf-8")
            for path in self._leds.values():
                (path / "trigger").write_text("none", encoding="ascii")
        except OSError as error:
            restore_onboard_leds(run_dir, leds)
            fix = "to fix it, run: picluster up"
            raise PinError(f"the onboard LEDs cannot be controlled: {error.filename}: {error.strerror}; {fix}") from error

    def show(self, lit: Sequence[Colours]) -> None:
        """Light exactly these colours."""
        [colours] = lit
        for colour, path in self._leds.items():
            if self._shown is None or (colour in colours) != (colour in self._shown):
                is_bright = (colour in colours) != self._inverted[colour]
                (path / "brightness").write_text("1" if is_bright else "0", encoding="ascii")
        self._shown = colours

    def close(self) -> None:
        """Restore the LEDs' original triggers and brightness."""
        restore_onboard_leds(self._run_dir, self._leds_dir)


def restore_onboard_leds(run_dir: Path, leds: Path = LEDS) -> None:
    """Restore the LEDs' triggers and brightness from the state file in `run_dir`, if there is one, and delete it. LEDs that
    cannot be written are skipped."""
    for name, (trigger, brightness) in _read_saved_states(run_dir).items():
        try:
            # In this order: writing brightness 0 would remove a trigger.
            (leds / name / "brightness").write_text(brightness, encoding="ascii")
            (leds / name / "trigger").write_text(trigger, encoding="ascii")
        except OSError:
            continue  # no permission, so it was never changed
    with suppress(OSError):
        (run_dir / SAVED_STATE_FILE).unlink()


def _read_saved_states(run_dir: Path) -> dict[str, tuple[str, str]]:
    """Return the original trigger and brightness of each LED that was taken over and not restored, by its name."""
    try:
        saved_states = json.loads((run_dir / SAVED_STATE_FILE).read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return {}
    return {name: (trigger, brightness) for name, (trigger, brightness) in saved_states.items()}


def _read_led_state(led: Path) -> tuple[str, str]:
    """Return an LED's active trigger, which sysfs shows in brackets, and its brightness."""
    active_trigger = ACTIVE_TRIGGER.search((led / "trigger").read_text(encoding="ascii"))
    return (active_trigger[1] if active_trigger else "none"), (led / "brightness").read_text(encoding="ascii").strip()
