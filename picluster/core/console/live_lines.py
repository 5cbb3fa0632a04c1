"""Lines that are redrawn in place, below the terminal's earlier output."""

from __future__ import annotations

import time
from collections.abc import Callable

from rich.console import Console
from rich.live import Live

from picluster.core.console.canvas import Frame, Line, RenderableLines
from picluster.core.console.glyphs import choose_glyphs
from picluster.core.console.palette import PLAIN
from picluster.core.console.progress_line import PROGRESS_LINE

REDRAW_S = 0.125


class LiveProgressLines:
    """Shows progress, and removes it at the end, when the results follow."""

    def __init__(self, lines: Callable[[Frame], list[Line]], console: Console | None = None) -> None:
        self._draw_lines = lines
        self._console = console or Console(stderr=True)
        self._live: Live | None = None
        self._drawn_s = 0.0

    def draw(self, *, now: bool = False) -> None:
        """Redraw the progress lines. Unless `now` is set, do nothing if the last drawing was a moment ago.

        The live display is started if it is not running.
        """
        if not now and time.monotonic() - self._drawn_s < REDRAW_S:
            return
        if self._live is None:
            PROGRESS_LINE.erase()
            PROGRESS_LINE.is_embedded = True
            self._live = Live(console=self._console, auto_refresh=False, transient=True)
            self._live.start()
        self._drawn_s = time.monotonic()
        frame = self._build_frame()
        lines = self._draw_lines(frame)
        if PROGRESS_LINE.text:
            lines = [*lines, frame.draw_row((frame.fit(PROGRESS_LINE.text, frame.inner_width), PLAIN))]
        self._live.update(RenderableLines(lines), refresh=True)

    def erase(self) -> None:
        """Remove the lines, so that other output can follow, until the next drawing."""
        if self._live is not None:
            self._live.stop()
            self._live = None
            PROGRESS_LINE.is_embedded = False
        PROGRESS_LINE.erase()

    def _build_frame(self) -> Frame:
        """Return drawing settings for the console's present width and encoding."""
        return Frame(self._console.width, choose_glyphs(self._console.encoding))
