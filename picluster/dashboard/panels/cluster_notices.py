"""The panel of notices: what this machine does not support, and marks of rows that are no problem yet."""

from __future__ import annotations

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import PLAIN, WARNING
from picluster.core.model.snapshot import BackupState, ClusterSnapshot
from picluster.core.texts.amounts import join_with_and


def _list_notices(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    """Return the snapshot's notices, and one more if some apps have never been backed up."""
    names = {view.app_name: None for view in snapshot.services if view.data and view.data.backup is BackupState.NEVER}
    if not names:
        return tuple(snapshot.notices)
    subject = join_with_and(names) if len(names) <= 3 else f"{len(names)} apps and services"
    return *snapshot.notices, f"No backup yet of {subject}. To make one now: picluster backup"


def _choose_mark(snapshot: ClusterSnapshot, frame: Frame) -> Piece:
    """Return a warning sign, or a dot in the demo, whose notices are hints."""
    return (f"{frame.glyphs.dot} ", PLAIN) if snapshot.client else (f"{frame.glyphs.attention} ", WARNING)


def draw_all_notices(snapshot: ClusterSnapshot, frame: Frame) -> list[Line]:
    """Return all notices as lines wrapped to the panel's width, each notice after its mark."""
    lines: list[Line] = []
    for notice in _list_notices(snapshot):
        for number, text in enumerate(frame.wrap(notice, max(1, frame.inner_width - 2))):
            lines.append(frame.draw_row(("  ", PLAIN) if number else _choose_mark(snapshot, frame), (text, PLAIN)))
    return lines


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return all notices if they fit into `height` lines, and otherwise one line with the first and the key for all."""
    lines = draw_all_notices(snapshot, frame)
    if len(lines) <= height:
        return lines
    advice = "  (! shows all)"
    first = frame.fit(_list_notices(snapshot)[0], frame.inner_width - 2 - len(advice)).rstrip()
    return [frame.draw_row(_choose_mark(snapshot, frame), (first + advice, PLAIN))][:height]


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights: one line until services and nodes have theirs, then the lines of all notices."""
    return *[min(1, len(_list_notices(snapshot)))] * 3, len(draw_all_notices(snapshot, frame))


PANEL = Panel(_draw, _list_heights)
