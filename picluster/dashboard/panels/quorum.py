"""The panel of the quorum: the living voters, how many are needed, and how many more may fail."""

from __future__ import annotations

from rich.style import Style

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import BAD, GOOD, PLAIN, QUIET, STRONG, WARNING
from picluster.core.model.snapshot import ClusterSnapshot, QuorumView
from picluster.dashboard.summary_sentence import describe_reserve


def verdict(quorum: QuorumView) -> tuple[str, Style]:
    """How many more voters may fail, with its style."""
    style = BAD if not quorum.held else GOOD if quorum.may_fail else WARNING
    return describe_reserve(quorum), style


def votes(quorum: QuorumView, frame: Frame) -> list[Piece]:
    """A mark for each voter, in the order of the inventory."""
    alive = set(quorum.alive)
    glyphs = frame.glyphs
    return [(glyphs.voter_alive, GOOD) if voter in alive else (glyphs.voter_missing, BAD) for voter in quorum.voters]


def counts(quorum: QuorumView) -> str:
    gateway = " and the gateway's vote" if quorum.tie_breaker else ""
    return f"{len(quorum.alive)} of {len(quorum.voters)} voters alive{gateway}, {quorum.needed} needed"


def _missing(quorum: QuorumView) -> str:
    alive = set(quorum.alive)
    missing = [voter for voter in quorum.voters if voter not in alive]
    if not quorum.held:
        return f"no node may hold an address; missing: {', '.join(missing)}"
    return f"missing: {', '.join(missing)}" if missing else f"all alive: {', '.join(quorum.voters)}"


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    quorum = snapshot.quorum
    words, style = verdict(quorum)
    return [
        frame.rule("quorum"),
        frame.row(*votes(quorum, frame), (f"  {words}", style)),
        frame.row((counts(quorum), PLAIN)),
        frame.row((frame.fit(_missing(quorum), frame.inner), QUIET)),
    ][:height]


def _draw_line(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    quorum = snapshot.quorum
    words, style = verdict(quorum)
    start: list[Piece] = [("quorum  ", STRONG), *votes(quorum, frame), (f"  {words}", style)]
    room = frame.inner - sum(len(text) for text, _ in start)
    message = (
        f"  {frame.glyphs.dot}  {text}" for text in (counts(quorum), f"{len(quorum.alive)} of {len(quorum.voters)} alive")
    )
    return [frame.row(*start, (next((text for text in message if len(text) <= room), ""), QUIET))][:height]


PANEL = Panel(_draw, lambda _snapshot, _frame: (4,))
LINE = Panel(_draw_line, lambda _snapshot, _frame: (1,))
"""The same in one line."""
