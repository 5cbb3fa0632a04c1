"""The console of Windows. Since Windows 10 it understands the escape sequences of xterm, after a program has asked for that
(learn.microsoft.com, "Console Virtual Terminal Sequences").
"""

from __future__ import annotations

import ctypes
import msvcrt
import os
import struct
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from ctypes.wintypes import DWORD, HANDLE
from typing import Self

from picluster.core.portable.terminal_codes import ENTER_FULL_SCREEN, LEAVE_FULL_SCREEN, KeyDecoder

assert sys.platform == "win32"


ENABLE_PROCESSED_OUTPUT = 0x1
ENABLE_VIRTUAL_TERMINAL_PROCESSING = 0x4
POLL_S = 0.01
KEY_EVENT = 1
RECORD = struct.Struct("<H2xi2xH2x2s4x")
"""INPUT_RECORD: its kind; for a key, whether it went down, its code and its character."""
NAMES = {0x21: "page-up", 0x22: "page-down", 0x23: "end", 0x24: "home", 0x2E: "delete"}
NAMES |= {0x25: "left", 0x26: "up", 0x27: "right", 0x28: "down"}
"""Keys without a character, by their codes (winuser.h)."""


def enable_escapes(descriptor: int) -> bool:
    """Make the console interpret escape sequences. Return False if the descriptor is no console, or that is too old."""
    mode = _read_console_mode(descriptor)
    if mode is None:
        return False
    new_mode = mode | ENABLE_PROCESSED_OUTPUT | ENABLE_VIRTUAL_TERMINAL_PROCESSING
    return bool(ctypes.windll.kernel32.SetConsoleMode(HANDLE(msvcrt.get_osfhandle(descriptor)), new_mode))


def is_console(descriptor: int) -> bool:
    return _read_console_mode(descriptor) is not None


def _read_console_mode(descriptor: int) -> int | None:
    """Return the console's mode flags, or None if the descriptor is no console."""
    mode = DWORD()
    succeeded = ctypes.windll.kernel32.GetConsoleMode(HANDLE(msvcrt.get_osfhandle(descriptor)), ctypes.byref(mode))
    return mode.value if succeeded else None


class Terminal:
    """The screen and the keyboard during the `with` block, like `posix_terminal.Terminal`."""

    closed = False
    """Windows ends the program when its console is closed."""

    def __init__(self) -> None:
        self._decoder = KeyDecoder()
        self._drawn_size: tuple[int, int] | None = None

    @staticmethod
    def usable() -> bool:
        """Tell whether input and output are a console that understands escape sequences, and enable these."""
        return is_console(0) and enable_escapes(1) and os.environ.get("TERM") != "dumb"

    def __enter__(self) -> Self:
        self.write(ENTER_FULL_SCREEN)
        return self

    def __exit__(self, *_: object) -> None:
        self.write(LEAVE_FULL_SCREEN)

    @property
    def size(self) -> tuple[int, int]:
        """The console's columns and rows; 80 by 24 if it does not report them."""
        with suppress(OSError):
            columns, rows = os.get_terminal_size(1)
            return columns, rows
        return 80, 24

    def take_redraw(self) -> bool:
        """Tell whether the whole screen must be drawn again: at the first call, and if its size has changed since the
        last."""
        previous_size = self._drawn_size
        self._drawn_size = self.size
        return previous_size != self._drawn_size

    def write(self, text: str) -> None:
        print(text, end="", flush=True)

    def keys(self, timeout_s: float) -> list[str]:
        """Wait for keys and return their names. Return none after the timeout."""
        deadline = time.monotonic() + timeout_s
        while (
            not (keys := [key for record in _read_input_events() for key in self._decode_key_event(record)])
            and time.monotonic() < deadline
        ):
            time.sleep(POLL_S)
        return keys

    def _decode_key_event(self, record: bytes) -> list[str]:
        """Return the name of the key that a console event presses, in a list that is empty for other events.

        `record` has the bytes of one INPUT_RECORD of Windows.
        """
        kind, is_down, code, character = RECORD.unpack(record)
        if kind != KEY_EVENT or not is_down:
            return []
        if not any(character):
            return [NAMES[code]] if code in NAMES else []
        return self._decoder.feed(character.decode("utf-16-le", "replace").encode()) + self._decoder.flush()


def _read_input_events() -> Iterator[bytes]:
    """Yield the events that wait in the console's input. Ctrl-C is none: it interrupts the program."""
    keyboard = HANDLE(msvcrt.get_osfhandle(0))
    record = ctypes.create_string_buffer(RECORD.size)
    count = DWORD()
    while ctypes.windll.kernel32.PeekConsoleInputW(keyboard, record, 1, ctypes.byref(count)) and count.value:
        ctypes.windll.kernel32.ReadConsoleInputW(keyboard, record, 1, ctypes.byref(count))
        yield record.raw
