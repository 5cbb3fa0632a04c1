"""Draws a QR code in the terminal."""

from __future__ import annotations

import itertools
import os
import sys

BLOCKS = " ▀▄█"
"""A character holds two rows of the code."""
LINES_BELOW = 4
"""The lines that the caller's explanation and the prompt need below the code."""


def show_qr_code(text: str) -> None:
    """Print the text as a QR code, with a hint if the window is too small. The code is black on white in any terminal, since
    cameras expect that."""
    import segno  # noqa: PLC0415  only the owner's computer has it

    rows = [list(row) for row in segno.make(text, micro=False).matrix_iter(border=4)]
    pairs = itertools.zip_longest(rows[::2], rows[1::2], fillvalue=[0] * len(rows))
    lines = ["".join(BLOCKS[bool(top) + 2 * bool(bottom)] for top, bottom in zip(*pair, strict=True)) for pair in pairs]
    colour = "\x1b[30;107m{}\x1b[0m" if sys.stdout.isatty() else "{}"
    print("\n".join(colour.format(line) for line in lines))
    columns = len(lines[0])
    height = len(lines) + LINES_BELOW
    window = os.get_terminal_size(sys.stdout.fileno()) if sys.stdout.isatty() else None
    if window and (window.columns < columns or window.lines < height):
        print(f"The QR code needs {columns} columns and {height} lines: enlarge the window or reduce the font size.")
