"""The top of the screen: what has happened, whether another dead Pi would be survived, and all problems.

Texts are wrapped and never shortened. Problems that do not fit are counted, and have a page of their own.
"""

from __future__ import annotations

from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.conditions.condition import Condition
from picluster.core.console.canvas import Frame, Line, Panel
from picluster.core.console.palette import BARS, GOOD, SEVERITIES, STATES, STRONG
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.headlines import find_main_headline, list_headlines
from picluster.dashboard.wording import name_services_in


def _draw_outlook_bar(snapshot: ClusterSnapshot, frame: Frame, *, is_brief: bool = False) -> list[Line]:
    """Return the main headline as a coloured bar, and any other one as coloured text.

    With `is_brief`, the second is left out if it is good news.
    """
    first, *others = list_headlines(snapshot)
    headlines = [first, *(other for other in others if not is_brief or other.severity is not Severity.INFO)]
    indent = max(len(headline.word) for headline in headlines) + 3
    room = max(8, frame.inner_width - indent)
    lines = []
    for headline in headlines:
        style = (BARS if headline == find_main_headline(snapshot) else STATES)[headline.severity]
        for number, text in enumerate(frame.wrap(name_services_in(headline.text), room)):
            word = frame.fit("" if number else f" {headline.word}", indent)
            lines.append(frame.draw_row((word, style + STRONG), (frame.fit(text, room), style)))
    return lines


def _draw_problem(problem: Condition, frame: Frame) -> list[Line]:
    style = SEVERITIES[problem.severity]
    mark = frame.glyphs.mark(problem.severity)
    texts = frame.wrap(name_services_in(str(problem)), max(8, frame.inner_width - 2))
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
    bar = _draw_outlook_bar(snapshot, frame)
    if len(bar) + bool(list_cluster_problems(snapshot)) > height:
        bar = _draw_outlook_bar(snapshot, frame, is_brief=True)[:height]
    return [*bar, *_draw_problems(snapshot, frame, height - len(bar), "press ! to see all")]


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's two useful heights: brief headlines with at most one line of problems, and everything."""
    problems_height = sum(len(_draw_problem(problem, frame)) for problem in list_cluster_problems(snapshot))
    brief_height = len(_draw_outlook_bar(snapshot, frame, is_brief=True)) + min(1, problems_height)
    return brief_height, len(_draw_outlook_bar(snapshot, frame)) + problems_height


PANEL = Panel(_draw, _list_heights)
