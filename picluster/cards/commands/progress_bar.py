"""The progress of a download or another transfer on one line: share, rate and remaining time.

2026-09-15-raspios-trixie-arm64-lite.img.xz  downloading  ━━━━━╸────── 42 %  8.4 MB/s  35 s left
"""

from __future__ import annotations

from rich.console import Console

from picluster.cards.flashing.card_progress import Gauge
from picluster.core.console.canvas import Frame, Line, Piece
from picluster.core.console.live_lines import LiveProgressLines
from picluster.core.console.palette import FILLING, QUIET, STRONG
from picluster.core.model.readable_sizes import format_elapsed_time, format_size, format_transfer_rate

BAR_CELLS = 12
FIGURES_CELLS = 38
"""The width of share, rate and remaining time."""


class TransferView(LiveProgressLines):
    """The line on a terminal that shows the present state of a gauge."""

    def __init__(self, gauge: Gauge, console: Console | None = None) -> None:
        super().__init__(lambda frame: [render_transfer_line(gauge, frame)], console)


def render_transfer_line(gauge: Gauge, frame: Frame) -> Line:
    """The figures and the bar get their width first, then the activity, then the name."""
    last = gauge.last
    bar = _render_bar(last.done, last.of, frame)
    activity = f"{last.doing}  "
    room = frame.inner_width - FIGURES_CELLS - sum(len(text) for text, _ in bar) - len(activity) - 2
    name = frame.fit(last.name, min(len(last.name), max(0, room)))
    return frame.draw_row((f"{name}  " if name else "", STRONG), (activity, QUIET), *bar, (_describe_figures(gauge), QUIET))


def _render_bar(done_bytes: int, total_bytes: int | None, frame: Frame) -> tuple[Piece, ...]:
    if not total_bytes:
        return ()
    empty = frame.glyphs.bar[0]
    full = frame.glyphs.bar[-1]
    filled = min(BAR_CELLS, BAR_CELLS * done_bytes // total_bytes)
    return (full * filled, FILLING), (empty * (BAR_CELLS - filled) + " ", QUIET)


def _describe_figures(gauge: Gauge) -> str:
    """Return the amount that is done, the rate and the remaining time as text, as far as they are known."""
    last = gauge.last
    amount = f"{min(100, 100 * last.done // last.of)} % of {format_size(last.of)}" if last.of else format_size(last.done)
    parts = [amount, format_transfer_rate(gauge.rate)] if gauge.rate else [amount]
    left_s = gauge.left_s
    return "  ".join([*parts, f"{format_elapsed_time(left_s)} left"] if left_s is not None else parts)
