"""Nodes at work, drawn."""

from __future__ import annotations

import io

from rich.console import Console

from picluster.core.console.canvas import Frame
from picluster.core.console.glyphs import ASCII
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.progress_rows import ProgressView, render_progress_rows
from picluster.provision.nodes.progress_table import ProgressTable

DRAWN = """\
 ● pi1   ━━━━━━━━━━━━ 20/20   done                                          6.5 s
 · pi2   ━━━━━━────── 11/20   package nftables  unattended-upgrades has…    6.5 s
 ✕ pi3                        no answer on port 22                          6.5 s
 · pi10                       connecting                                    6.5 s"""


def ledger() -> ProgressTable:
    now = [0.0]
    made = ProgressTable(("pi1", "pi2", "pi3", "pi10"), lambda: now[0])
    now[0] = 6.5
    made.record(Progress("pi1", ProgressKind.STEP, "software", 19, 20))
    made.record(Progress("pi1", ProgressKind.ENDED, ""))
    made.record(Progress("pi2", ProgressKind.STEP, "package nftables", 11, 20))
    made.record(Progress("pi2", ProgressKind.WAIT, "unattended-upgrades has the lock"))
    made.record(Progress("pi3", ProgressKind.FAILED, "no answer on port 22\nsome more"))
    made.record(Progress("pi10", ProgressKind.STAGE, "connecting"))
    return made


def text_of(drawn: Frame) -> str:
    return "\n".join("".join(segment.text for segment in line).rstrip() for line in render_progress_rows(ledger(), drawn))


def test_each_node_has_a_line_that_fits() -> None:
    assert text_of(Frame(82)) == DRAWN
    for width in (20, 40, 200):
        assert all(
            sum(segment.cell_length for segment in line) == width for line in render_progress_rows(ledger(), Frame(width))
        )


def test_plain_terminals_get_plain_characters() -> None:
    assert text_of(Frame(82, ASCII)).isascii()


def test_the_picture_makes_room_when_it_is_left() -> None:
    output = io.StringIO()
    view = ProgressView(ledger(), Console(file=output, force_terminal=True, width=82))
    view.draw(now=True)
    view.erase()
    shown = output.getvalue()
    assert "package nftables" in shown
    assert shown.count("\x1b[2K") >= 4, "each of its lines is erased (ECMA-48 EL)"
    view.erase()
    assert output.getvalue() == shown, "it has been left already"


def test_a_stage_of_known_length_is_counted_down():
    now = [0.0]
    table = ProgressTable(["pi1"], lambda: now[0])
    table.record(Progress("pi1", ProgressKind.STAGE, "watching", lasts_s=15))
    now[0] = 3.5
    [line] = render_progress_rows(table, Frame(80))
    assert "watching  12 s left" in "".join(segment.text for segment in line)
