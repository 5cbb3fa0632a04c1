"""The panel of the demo's client: which node answers it, and the lost requests. It measures independently of the agents."""

from __future__ import annotations

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import ALARM, NAME, PLAIN, QUIET, STRONG
from picluster.core.model.snapshot import ClientView, ClusterSnapshot
from picluster.core.texts.amounts import format_milliseconds

MOST_LINES = 4
TITLE = "client  "


def _format_responder(client: ClientView, frame: Frame) -> list[Piece]:
    """Return styled text that says which node answers the demo's client, or that none does."""
    if not client.answered_by:
        return [(f"{frame.glyphs.bad} no answer", ALARM)]
    return [("answered by ", PLAIN), (client.answered_by, NAME)]


def _format_counters(client: ClientView) -> list[Piece]:
    """The most important counters come first, since a narrow line shows only those."""
    double_answers = (
        f"two answered for {format_milliseconds(client.double_ms)}" if client.double_ms > 0 else "never two at once"
    )
    return [
        (f"{client.lost:,} of {client.sent:,} lost", PLAIN),
        (double_answers, ALARM if client.double_ms > 0 else PLAIN),
        (f"{client.rate:,} a second", QUIET),
    ]


def _format_status(client: ClientView, frame: Frame, room: int) -> list[Piece]:
    """Return styled text with the node that answers the client, and as many counters as fit into `room` cells."""
    pieces = _format_responder(client, frame)
    dot = f"  {frame.glyphs.dot}  "
    room -= sum(len(text) for text, _ in pieces)
    for text, style in _format_counters(client):
        room -= len(dot) + len(text)
        if room < 0:
            break
        pieces += [(dot, QUIET), (text, style)]
    return pieces


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the panel of the demo's client in at most `height` lines, or no lines if there is no client."""
    client = snapshot.client
    if client is None:
        return []
    lines = [frame.draw_row((TITLE, STRONG), *_format_status(client, frame, frame.inner_width - len(TITLE)))]
    if client.recent:
        style = STRONG
        texts = frame.wrap(client.recent, max(8, frame.inner_width - len(TITLE)))
        lines += [frame.draw_row((" " * len(TITLE) + text, style)) for text in texts]
    return lines[:height]


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights in lines, or only 0 if there is no demo client."""
    if snapshot.client is None:
        return (0,)
    return 0, 1, len(_draw(snapshot, frame, MOST_LINES))


PANEL = Panel(_draw, _list_heights)
