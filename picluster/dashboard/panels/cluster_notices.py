"""The panel of notices: what this machine does not support, and marks of rows that are no problem yet."""

from __future__ import annotations

from picluster.core.console.canvas import Frame, Line, Panel
from picluster.core.console.palette import PLAIN, WARNING
from picluster.core.model.snapshot import BackupState, ClusterSnapshot
from picluster.core.texts.amounts import listed


def _notices(snapshot: ClusterSnapshot) -> tuple[str, ...]:
    names = {view.app_name: None for view in snapshot.services if view.data and view.data.backup is BackupState.NEVER}
    whose = listed(names) if len(names) <= 3 else f"{len(names)} apps and services"
    return *snapshot.notices, *[f"No backup yet of {whose}. To make one now: picluster backup"] * bool(names)


def _wrapped(snapshot: ClusterSnapshot, frame: Frame) -> list[Line]:
    lines: list[Line] = []
    for notice in _notices(snapshot):
        for number, text in enumerate(frame.wrap(notice, max(1, frame.inner - 2))):
            lines.append(frame.row((frame.glyphs.attention + " " if number == 0 else "  ", WARNING), (text, PLAIN)))
    return lines


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    lines = _wrapped(snapshot, frame)
    if len(lines) <= height:
        return lines
    number = len(_notices(snapshot))
    text = _notices(snapshot)[0] if number == 1 else f"{number} notices, the first: {_notices(snapshot)[0]}"
    return [frame.row((frame.glyphs.attention + " ", WARNING), (frame.fit(text, frame.inner - 2), PLAIN))][:height]


def _heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    return min(1, len(_notices(snapshot))), len(_wrapped(snapshot, frame))


PANEL = Panel(_draw, _heights)
