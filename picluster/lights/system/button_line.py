"""Waits for a push button on a GPIO line, by the kernel's line events (include/uapi/linux/gpio.h, chardev ABI v2).

The kernel debounces the line and timestamps its edges, so an idle button wakes nobody. lgpio is not used here: it polls for
edges 2,000 times a second (github.com/joan2937/lg, issue 26).
"""

from __future__ import annotations

import fcntl
import os
import select
import struct
from collections.abc import Iterator

from picluster.errors import PinError
from picluster.lights.button import Edge
from picluster.lights.system.chip import DEVICES, explain_pin_failure, find_header

BOUNCE_US = 30_000
"""A closing contact bounces during this time."""
CONSUMER = b"picluster"
EVENT = struct.Struct("=QI36x")
"""struct gpio_v2_line_event: the time by CLOCK_MONOTONIC, and the kind of edge."""
FALLING_EDGE = 2
_REQUEST = struct.Struct("=I252x32sQI20xI4xI4xQ216xI24xi")
"""struct gpio_v2_line_request for one line with one attribute: offset, consumer, flags, number of attributes, the
attribute's id, value and mask, number of lines, and the descriptor that the kernel fills in."""
_GET_LINE = 0x3 << 30 | _REQUEST.size << 16 | 0xB4 << 8 | 0x07
"""_IOWR(0xB4, 0x07, struct gpio_v2_line_request)"""
_FLAGS = 1 << 2 | 1 << 4 | 1 << 5 | 1 << 8
"""Input, rising edge, falling edge, pull-up."""
_DEBOUNCE = 3


def request_button_line(pin: int) -> int:
    """Return a descriptor from which the edges at this pin of the header can be read. Raises PinError."""
    request = bytearray(_REQUEST.pack(pin, CONSUMER, _FLAGS, 1, _DEBOUNCE, BOUNCE_US, 1, 1, -1))
    try:
        with (DEVICES / f"gpiochip{find_header()}").open("rb") as chip:
            fcntl.ioctl(chip, _GET_LINE, request)
    except OSError as error:
        raise PinError(explain_pin_failure(pin, error)) from error
    return int(_REQUEST.unpack(request)[-1])


class ButtonLine:
    """A button between a pin and ground. It owns the descriptor."""

    def __init__(self, descriptor: int) -> None:
        self._line = descriptor
        self._interruption = os.eventfd(0)

    def read_edges(self) -> Iterator[Edge]:
        """Yield each press and release as it happens, until `interrupt` is called. Raises PinError."""
        while self._line in select.select([self._line, self._interruption], [], [])[0]:
            try:
                time_ns, kind = EVENT.unpack(os.read(self._line, EVENT.size))
            except (OSError, struct.error) as error:
                raise PinError(f"its pin can no longer be read: {error}") from error
            yield Edge(time_ns, is_pressed=kind == FALLING_EDGE)

    def interrupt(self) -> None:
        os.eventfd_write(self._interruption, 1)

    def close(self) -> None:
        os.close(self._line)
        os.close(self._interruption)
