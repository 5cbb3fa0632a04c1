"""Finds the GPIO chip with the 40-pin header, and who uses a pin of it.

Its number varies: on a Pi 5 it was gpiochip4, then gpiochip0, and another one with later kernels. Its label is the driver's
name, which the kernel reports for an open device (include/uapi/linux/gpio.h).
"""

from __future__ import annotations

import fcntl
import struct
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from picluster.errors import PinError

DEVICES = Path("/dev")
HEADERS = ("pinctrl-rp1", "pinctrl-bcm2711", "pinctrl-bcm2835")
"""Labels of the chips with the header: Pi 5, Pi 4, and all earlier ones."""
_CHIP_INFO = struct.Struct("32s32sI")
"""struct gpiochip_info: name, label, number of lines."""
_GET_CHIP_INFO = 0x2 << 30 | _CHIP_INFO.size << 16 | 0xB4 << 8 | 0x01
"""_IOR(0xB4, 0x01, struct gpiochip_info)"""
_LINE_INFO = struct.Struct("=32x32sI4xQ176x")
"""struct gpio_v2_line_info: consumer, offset, flags."""
_GET_LINE_INFO = 0x3 << 30 | _LINE_INFO.size << 16 | 0xB4 << 8 | 0x05
"""_IOWR(0xB4, 0x05, struct gpio_v2_line_info)"""
_LINE_IS_USED = 0x1


def find_header(devices: Path = DEVICES) -> int:
    """Return the number N of the /dev/gpiochipN that has the 40-pin header.

    Raises PinError if there is none, or it cannot be opened.
    """
    chips = sorted((int(number), path) for path in devices.glob("gpiochip*") if (number := path.name[8:]).isdecimal())
    if not chips:
        raise PinError(
            "this machine has no GPIO chip, so it cannot have wired LEDs or a button; remove `lights` from its inventory"
        )
    labels = {number: _read_chip_label(path) for number, path in chips}
    return choose_header_chip(labels.items())


def choose_header_chip(labels: Iterable[tuple[int, str]]) -> int:
    """Return the number of the first chip whose label is that of a Pi's pin header. Raises PinError if there is none.
    `labels` are pairs of a chip's number and its label."""
    chips = list(labels)
    for number, label in chips:
        if label in HEADERS:
            return number
    chip_list = ", ".join(f"gpiochip{number} is {label}" for number, label in chips)
    raise PinError(f"none of its GPIO chips is recognised as a Raspberry Pi header: {chip_list}")


def _read_chip_label(path: Path) -> str:
    """Ask the kernel for the label of a GPIO chip device. Raises PinError."""
    answer = bytearray(_CHIP_INFO.size)
    try:
        with path.open("rb") as chip:
            fcntl.ioctl(chip, _GET_CHIP_INFO, answer)
    except PermissionError as error:
        raise PinError(f"no permission to open {path}; to fix it, run: picluster up") from error
    except OSError as error:
        raise PinError(f"cannot read the label of {path}: {error.strerror}") from error
    return str(_CHIP_INFO.unpack(answer)[1].split(b"\0")[0], "ascii", "replace")


def explain_pin_failure(pin: int, error: Exception) -> str:
    """Return why a pin of the header could not be claimed, with the program or driver that has it, if any."""
    answer = bytearray(_LINE_INFO.pack(b"", pin, 0))
    with suppress(OSError, PinError), (DEVICES / f"gpiochip{find_header()}").open("rb") as chip:
        fcntl.ioctl(chip, _GET_LINE_INFO, answer)
    consumer, _, flags = _LINE_INFO.unpack(answer)
    if not flags & _LINE_IS_USED:
        return f"GPIO {pin} cannot be used: {error}"
    user = str(consumer.split(b"\0")[0], "ascii", "replace") or "a driver"
    return f"GPIO {pin} is in use by {user}; free it, or choose another pin in the inventory"
