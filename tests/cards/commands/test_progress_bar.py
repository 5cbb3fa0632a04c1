"""A download, drawn."""

from __future__ import annotations

import pytest

from picluster.cards.commands.progress_bar import render_transfer_line
from picluster.cards.flashing.card_progress import Gauge, Progress
from picluster.core.console.canvas import Frame
from picluster.core.console.glyphs import ASCII

NAME = "2026-09-15-raspios-trixie-arm64-lite.img.xz"


def gauge(of: int | None = 550_000_000) -> Gauge:
    now = [0.0]
    made = Gauge(lambda: now[0])
    made.update(Progress(NAME, "downloading", 150_000_000, of))
    now[0] = 8.0
    made.update(Progress(NAME, "downloading", 231_000_000, of))
    return made


def text(frame: Frame, **changes: int | None) -> str:
    return "".join(segment.text for segment in render_transfer_line(gauge(**changes), frame)).rstrip()


def test_it_says_how_far_how_fast_and_how_long() -> None:
    assert text(Frame(120)) == f" {NAME}  downloading  ━━━━━─────── 42 % of 550 MB  10.1 MB/s  32 s left"
    assert text(Frame(120), of=None) == f" {NAME}  downloading  231 MB  10.1 MB/s"


@pytest.mark.parametrize("width", [10, 40, 60, 80, 100, 200])
def test_it_fits_and_the_name_gives_way_first(width: int) -> None:
    drawn = render_transfer_line(gauge(), Frame(width))
    assert sum(segment.cell_length for segment in drawn) == width
    if width >= 80:
        assert "42 % of 550 MB  10.1 MB/s  32 s left" in text(Frame(width))


def test_plain_terminals_get_plain_characters() -> None:
    assert text(Frame(120, ASCII)).isascii()
