"""What `picluster status` prints: the dashboard's tables of services and nodes, and below them what is wrong."""

from __future__ import annotations

from rich.console import Console

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.reasons import Code
from picluster.core.console.canvas import Frame, Line, RenderableLines
from picluster.core.console.palette import STRONG
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.dashboard.panels import cluster_notices, headline, nodes, services, trouble

PIPE_WIDTH = 80
MIN_WIDTH = 40
ASK_THE_DOCTOR = "Next: To see what these readings mean and how to fix them: picluster doctor"
BLOCKS = ((services.PANEL,), (nodes.PANEL,), (cluster_notices.PANEL,), (headline.PANEL, trouble.PANEL))


def render_overview(snapshot: ClusterSnapshot) -> str:
    """A terminal gets colours and its own width."""
    console = Console()
    frame = Frame(max(MIN_WIDTH, console.width) if console.is_terminal else PIPE_WIDTH)
    lines: list[Line] = []
    for panels in BLOCKS[-1:] if snapshot.observer_fault else BLOCKS:
        block = [line for panel in panels for line in panel.draw(snapshot, frame, panel.heights(snapshot, frame)[-1])]
        lines += [frame.draw_blank_row(), *block] if lines and block else block
    if any(reason.code is Code.READING for problem in list_cluster_problems(snapshot) for reason in problem.reasons):
        lines += [frame.draw_row((text, STRONG)) for text in frame.wrap(ASK_THE_DOCTOR, frame.inner_width)]
    if not console.is_terminal:
        return "".join("".join(segment.text for segment in line).rstrip() + "\n" for line in lines)
    with console.capture() as captured:
        console.print(RenderableLines(lines), end="")
    return captured.get().rstrip("\n") + "\n"
