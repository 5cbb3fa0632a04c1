"""The panel of the quorum: the living voters, how many are needed, and how many more may fail."""

from __future__ import annotations

from rich.style import Style

from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import BAD, GOOD, PLAIN, QUIET, STRONG, WARNING
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, QuorumView
from picluster.core.texts.amounts import spell_count
from picluster.dashboard.wording import describe_reserve

LINES = 4


def format_reserve(snapshot: ClusterSnapshot) -> tuple[str, Style]:
    """Return the text that says how many more voters may fail, with a style for how serious that is."""
    quorum = snapshot.quorum
    if not quorum.is_held:
        return describe_reserve(quorum), BAD
    if cut_off := sum(node.voter and node.state is NodeState.NO_QUORUM for node in snapshot.nodes):
        return f"{spell_count(cut_off)} cut off", WARNING  # alive, but no reserve for the others
    return describe_reserve(quorum), GOOD if quorum.spare_votes else WARNING


def draw_voter_marks(quorum: QuorumView, frame: Frame) -> list[Piece]:
    """Return a mark for each voter that shows whether it is alive, in the order of the inventory."""
    alive = set(quorum.alive)
    glyphs = frame.glyphs
    return [(glyphs.voter_alive, GOOD) if voter in alive else (glyphs.voter_missing, BAD) for voter in quorum.voters]


def describe_voter_counts(quorum: QuorumView) -> str:
    """Return a phrase such as `2 of 3 votes, 2 needed`."""
    gateway = " and the gateway's" if quorum.tie_breaker else ""
    return f"{len(quorum.alive)} of {len(quorum.voters)} votes{gateway}, {quorum.needed} needed"


def _describe_missing_voters(quorum: QuorumView) -> str:
    """Return a phrase that names the missing voters, or all voters if all are alive. It also says if the quorum is lost."""
    alive = set(quorum.alive)
    missing = [voter for voter in quorum.voters if voter not in alive]
    if not quorum.is_held:
        return f"no address is served; missing: {', '.join(missing)}"
    return f"missing: {', '.join(missing)}" if missing else f"all up: {', '.join(quorum.voters)}"


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return up to four lines: a title, the voters' marks with how many may fail, their counts, and who is missing."""
    quorum = snapshot.quorum
    reserve_text, style = format_reserve(snapshot)
    return [
        frame.draw_heading("majority"),
        frame.draw_row(*draw_voter_marks(quorum, frame), (f"  {reserve_text}", style)),
        frame.draw_row((describe_voter_counts(quorum), PLAIN)),
        frame.draw_row((frame.fit(_describe_missing_voters(quorum), frame.inner_width), QUIET)),
    ][:height]


def _draw_line(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the quorum in one line: the voters' marks, how many more may fail, and their counts if these fit."""
    quorum = snapshot.quorum
    reserve_text, style = format_reserve(snapshot)
    start: list[Piece] = [("majority  ", STRONG), *draw_voter_marks(quorum, frame), (f"  {reserve_text}", style)]
    room = frame.inner_width - sum(len(text) for text, _ in start)
    count_texts = (
        f"  {frame.glyphs.dot}  {text}"
        for text in (describe_voter_counts(quorum), f"{len(quorum.alive)} of {len(quorum.voters)} votes")
    )
    return [frame.draw_row(*start, (next((text for text in count_texts if len(text) <= room), ""), QUIET))][:height]


PANEL = Panel(_draw, lambda _snapshot, _frame: (LINES,))
LINE = Panel(_draw_line, lambda _snapshot, _frame: (1,))
"""The quorum in a single line."""
