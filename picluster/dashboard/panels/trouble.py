"""The top of the screen: a coloured bar that says whether another dead Pi would be survived, and all problems.

Texts are wrapped and never shortened. Problems that do not fit are counted, and have a page of their own.
"""

from __future__ import annotations

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.condition import Condition
from picluster.core.console.canvas import Frame, Line, Panel
from picluster.core.console.palette import BARS, GOOD, SEVERITIES, STRONG
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.survival import judge_survival


def _draw_outlook_bar(snapshot: ClusterSnapshot, frame: Frame) -> list[Line]:
    """Return the lines of the coloured bar that says whether the cluster would survive another dead Pi."""
    cluster_outlook = judge_survival(snapshot)
    word = f" {cluster_outlook.word}  "
    style = BARS[cluster_outlook.severity]
    room = max(8, frame.inner_width - len(word))
    return [
        frame.draw_row((" " * len(word) if number else word, style + STRONG), (frame.fit(text, room), style))
        for number, text in enumerate(frame.wrap(cluster_outlook.text, room))
    ]


def _draw_problem(problem: Condition, frame: Frame) -> list[Line]:
    style = SEVERITIES[problem.severity]
    mark = frame.glyphs.mark(problem.severity)
    texts = frame.wrap(str(problem), max(8, frame.inner_width - 2))
    return [frame.draw_row(("  " if number else f"{mark} ", style), (text, style)) for number, text in enumerate(texts)]


def _draw_problems(snapshot: ClusterSnapshot, frame: Frame, height: int, advice: str) -> list[Line]:
    """Return the cluster's problems in at most `height` lines. A last line counts those that do not fit, with `advice`."""
    all_problems = list_cluster_problems(snapshot)
    blocks = [_draw_problem(problem, frame) for problem in all_problems]
    if sum(map(len, blocks)) > height:
        while blocks and sum(map(len, blocks)) >= height:
            blocks.pop()
        hidden_count = len(all_problems) - len(blocks)
        worst = all_problems[len(blocks)].severity
        text = f"{hidden_count} {'more ' if blocks else ''}{'problems' if hidden_count > 1 else 'problem'}: {advice}"
        blocks.append([frame.draw_row((f"{frame.glyphs.mark(worst)} {text}", SEVERITIES[worst] + STRONG))])
    return [line for lines in blocks for line in lines][:height]


def draw_problems_page(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the page with the outlook bar and all problems that fit into `height` lines, or with "no problems"."""
    bar = _draw_outlook_bar(snapshot, frame)
    lines = _draw_problems(snapshot, frame, max(0, height - len(bar)), "picluster status shows all")
    return [*bar, *(lines or [frame.draw_row(("no problems", GOOD))])][:height]


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    bar = _draw_outlook_bar(snapshot, frame)[:height]
    return [*bar, *_draw_problems(snapshot, frame, height - len(bar), "press ! to see all")]


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's two useful heights: the outlook bar with at most one line of problems, and with all of them."""
    bar_height = len(_draw_outlook_bar(snapshot, frame))
    problems_height = sum(len(_draw_problem(problem, frame)) for problem in list_cluster_problems(snapshot))
    return bar_height + min(1, problems_height), bar_height + problems_height


PANEL = Panel(_draw, _list_heights)
