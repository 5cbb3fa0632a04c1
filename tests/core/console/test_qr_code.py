"""A QR code in a real terminal."""

import os
import termios
from contextlib import redirect_stdout, suppress

import pytest

from picluster.core.console.qr_code import show_qr_code


@pytest.mark.parametrize(("lines", "columns", "fits"), [(24, 80, True), (12, 80, False), (24, 20, False)])
def test_a_window_that_is_too_small_is_named(lines, columns, fits):
    reader, writer = os.openpty()
    termios.tcsetwinsize(writer, (lines, columns))
    with os.fdopen(writer, "w", encoding="utf-8") as terminal, redirect_stdout(terminal):
        show_qr_code("home")
    shown = b""
    with suppress(OSError):  # the end of a terminal's output
        while piece := os.read(reader, 4_096):
            shown += piece
    os.close(reader)
    assert "█" in shown.decode()
    assert ("enlarge the window" not in shown.decode()) is fits
