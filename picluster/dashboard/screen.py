"""The whole screen: the places of the panels, and the number of lines for each.

The outlook and the problems come first, and get all the lines that they need while the others keep a few. Each other panel
has a list of useful heights. All get their first height, then in turn their next one, while lines are left; the last panel,
the events, gets the rest. From `TWO_COLUMNS` cells on, quorum and links are beside the events.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field, replace

from rich.console import Console, ConsoleOptions, RenderableType, RenderResult

from picluster.core.conditions.workloads import Workload, list_workloads
from picluster.core.console.canvas import Frame, Line, Panel, RenderableLines, combine_panels
from picluster.core.console.glyphs import UNICODE, Glyphs
from picluster.core.console.recent_history import Measure, RecentHistory
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.dashboard.navigation import Navigation, Page, row_key
from picluster.dashboard.panels import (
    addresses,
    banner,
    cards,
    cluster_notices,
    demo_client,
    events,
    headline,
    links,
    nodes,
    quorum,
    services,
    timeline,
    trends,
    trouble,
)
from picluster.dashboard.panels.footer import Key, draw_help_page, draw_key_line, draw_prompt
from picluster.dashboard.panels.node_detail import draw_node_page
from picluster.dashboard.panels.service_detail import draw_service_page
from picluster.lights.board_glyphs import draw_led_row
from picluster.lights.boards import Wiring
from picluster.provision.nodes import command_output

TWO_COLUMNS = 140
"""The width from which there is a second column."""
LEFT_SHARE = 0.58
AIRY_LINES = 24
"""The height above which a blank line follows the headline."""
BANNER_MIN_HEIGHT = 36
"""The height from which a wide screen has room for large letters."""
MOST_ANSWER_LINES = 6
LINES_FOR_OTHERS = 8
"""The number of lines that the problems leave to services and nodes."""
QUORUM_IF_ROOM = Panel(quorum.LINE.draw, lambda snapshot, _frame: (0,) if snapshot.is_waiting else (0, 0, 0, 1))
ROOM_FOR_EVENTS = Panel(events.PANEL.draw, lambda _snapshot, _frame: (2, 2, 3, 5, 5, 8, 8, 200))
"""The panel of events, with heights that do not depend on their number, so that the cards keep their size."""
ANSWERS = (timeline.PANEL, demo_client.PANEL)
"""What clients get. These panels stand directly below the problems, or beside the banner."""
ONE_COLUMN = (*ANSWERS, services.PANEL, cards.PANEL, QUORUM_IF_ROOM, cluster_notices.PANEL, ROOM_FOR_EVENTS)
PRINTED_PANELS = (
    services.PANEL,
    nodes.PANEL,
    addresses.SERVICE_ADDRESSES,
    combine_panels(quorum.LINE, links.LINE),
    demo_client.PANEL,
    cluster_notices.PANEL,
    events.PANEL,
)
"""Printed output has a line for each node, which can be searched."""


@frozen_dataclass
class View:
    """The settings of the screen, and the user's selection."""

    glyphs: Glyphs = UNICODE
    keys: tuple[Key, ...] = ()
    prompt: str = ""
    """A question or a message in place of the keys."""
    report: tuple[str, ...] = ()
    """The output of a command, if a line is not enough."""
    browsing: Navigation = Navigation()
    past: RecentHistory = RecentHistory()
    interactive: bool = True
    """Whether to draw the line of keys."""
    wirings: Mapping[str, Wiring] = field(default_factory=dict, hash=False)
    """The LEDs of the nodes, as far as they are known."""
    last_lines: tuple[str, ...] = ()
    """What the selected service wrote before it last exited, or why that is not shown."""


def draw_screen(snapshot: ClusterSnapshot, width: int, height: int, view: View) -> list[Line]:
    """Return the whole dashboard as exactly `height` lines of exactly `width` cells."""
    navigation = view.browsing
    leds = {
        node.name: draw_led_row(node, view.wirings[node.name], snapshot.nodes, view.glyphs)
        for node in snapshot.nodes
        if node.name in view.wirings
    }
    frame = Frame(width, view.glyphs, view.past, navigation.chosen, navigation.filter, leds, navigation.order)
    footer_lines = _draw_footer(view, frame)[3 - height :] if view.interactive and height > 3 else []
    footer_lines = [
        *command_output.render_command_output(view.report, frame, max(0, height - 3 - max(1, len(footer_lines)))),
        *footer_lines,
    ]
    header_lines = headline.PANEL.draw(snapshot, frame, 1)[: max(0, height - len(footer_lines))]
    body_height = max(0, height - len(header_lines) - len(footer_lines))
    body = _draw_body(snapshot, frame, body_height, view)[:body_height]
    body += [frame.draw_blank_row() for _ in range(body_height - len(body))]
    return [*header_lines, *body, *footer_lines]


def list_selectable(snapshot: ClusterSnapshot, filter_text: str, order: Measure[ServiceView] | None = None) -> list[str]:
    """Return what the arrow keys can select under this filter: the keys of the services' rows, then the names of the nodes.

    Only those that match every word of `filter_text` are listed; an empty one gives all.
    """
    rows = [row_key(row.name) for row in services.list_visible_workloads(snapshot, filter_text, order)]
    return [*rows, *(node.name for node in snapshot.nodes if nodes.matches_filter(node, filter_text))]


def find_chosen_workload(snapshot: ClusterSnapshot, chosen: str) -> Workload | None:
    return next((row for row in list_workloads(snapshot) if row_key(row.name) == chosen), None)


def _draw_body(snapshot: ClusterSnapshot, frame: Frame, height: int, view: View) -> list[Line]:
    """Return the lines of the open page, which stand between the headline and the footer.

    `height` is the number of available lines.
    """
    spacer = [frame.draw_blank_row()] if height > AIRY_LINES and view.interactive else []
    height -= len(spacer)
    if snapshot.observer_fault and view.browsing.page is not Page.HELP:
        return spacer + _stack_panels(snapshot, frame, height, (trouble.PANEL, events.PANEL))
    match view.browsing.page:
        case Page.OVERVIEW:
            return spacer + _draw_overview(snapshot, frame, height, interactive=view.interactive)
        case Page.HELP:
            return spacer + draw_help_page(view.keys, view.browsing.help_section, frame, height)
        case Page.PROBLEMS:
            return (
                spacer
                + trouble.draw_problems_page(snapshot, frame, height)
                + cluster_notices.draw_all_notices(snapshot, frame)
            )
        case Page.LINKS:
            return spacer + _draw_nodes_page(snapshot, frame, height)
    if row := find_chosen_workload(snapshot, frame.chosen):
        return spacer + draw_service_page(row, view.last_lines, snapshot, frame, height)
    return spacer + draw_node_page(snapshot, frame, height)


def _draw_overview(snapshot: ClusterSnapshot, frame: Frame, height: int, *, interactive: bool) -> list[Line]:
    """Return the main page: the outlook and problems, and below them the panels of services, nodes and events.

    `height` is the number of available lines. With `interactive`, some are kept for the panels, and a wide screen gets cards
    and, if it is tall, the banner. Without it, `PRINTED_PANELS` stand in one column, and the problems may take all lines.
    """
    is_wide = interactive and frame.width >= TWO_COLUMNS
    banner_width = banner.measure_width(snapshot) if is_wide and height >= BANNER_MIN_HEIGHT else 0
    problems_frame = replace(frame, width=frame.width - banner_width)
    min_height, full_height = trouble.PANEL.heights(snapshot, problems_frame)
    top = trouble.PANEL.draw(
        snapshot, problems_frame, max(min_height, min(full_height, height - LINES_FOR_OTHERS * interactive))
    )
    if banner_width:
        answers_height = min(MOST_ANSWER_LINES, max(0, height - LINES_FOR_OTHERS - len(top)))
        top += _stack_panels(snapshot, problems_frame, answers_height, ANSWERS, allow_gaps=False)
        banner_frame = replace(frame, width=banner_width)
        top = _join_side_by_side(banner.PANEL.draw(snapshot, banner_frame, banner.ROWS), banner_frame, top, problems_frame)
    panels: Sequence[Panel] = ONE_COLUMN if interactive else PRINTED_PANELS
    if is_wide:
        panels = TWO_COLUMN_PANELS if banner_width else (*ANSWERS, *TWO_COLUMN_PANELS)
    return top + _stack_panels(snapshot, frame, max(0, height - len(top)), panels)


def _draw_nodes_page(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the page with the matrix of links, the quorum, the table of nodes and their graphs.

    The links come first, since only this page has them. `height` is the number of available lines.
    """
    lines = [*links.draw_links_page(snapshot, frame, height), frame.draw_blank_row()]
    return lines + _stack_panels(
        snapshot, frame, max(0, height - len(lines)), (quorum.LINE, nodes.PANEL, trends.PANEL), allow_gaps=False
    )


def _draw_footer(view: View, frame: Frame) -> list[Line]:
    """Return the screen's last lines: the filter while it is typed, or else a question or message, or else the keys."""
    navigation = view.browsing
    prompt = f"show only: {navigation.filter}_   (Enter keeps it, Esc shows all)" if navigation.typing else view.prompt
    return draw_prompt(prompt, frame) if prompt else [draw_key_line(_list_keys(view), frame)]


def _list_keys(view: View) -> tuple[Key, ...]:
    """Return the keys for the last line. If anything hides a part of the overview, the way back comes first."""
    navigation = view.browsing
    if navigation.page is Page.HELP:
        return Key("Esc", "back"), Key("↑↓", "scroll")
    if view.report or navigation.page is not Page.OVERVIEW:
        return Key("Esc", "back"), *view.keys
    if navigation.filter:
        return Key("Esc", f'show all, not only "{navigation.filter}"'), *view.keys
    return view.keys


def measure_full_height(snapshot: ClusterSnapshot, width: int) -> int:
    """Return the number of lines that shows everything in one column, without the line of keys.

    `width` is that of the screen, in cells.
    """
    frame = Frame(width)
    panel_heights = [panel.heights(snapshot, frame)[-1] for panel in PRINTED_PANELS]
    return 1 + trouble.PANEL.heights(snapshot, frame)[-1] + sum(panel_heights) + sum(height > 0 for height in panel_heights)


def _join_side_by_side(left_lines: list[Line], left_frame: Frame, right_lines: list[Line], right_frame: Frame) -> list[Line]:
    """Join two blocks of lines side by side, padding the shorter one with blank lines."""
    height = max(len(left_lines), len(right_lines))
    left_lines = left_lines + [left_frame.draw_blank_row()] * (height - len(left_lines))
    right_lines = right_lines + [right_frame.draw_blank_row()] * (height - len(right_lines))
    return [[*left_line, *right_line] for left_line, right_line in zip(left_lines, right_lines, strict=True)]


def _draw_bottom(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the bottom of a wide screen: notices and events on the left, the quorum and the links on the right.

    `height` is the number of available lines.
    """
    left_width = int(frame.width * LEFT_SHARE)
    left_frame = replace(frame, width=left_width)
    right_frame = replace(frame, width=frame.width - left_width)
    left_lines = _stack_panels(snapshot, left_frame, height, (cluster_notices.PANEL, ROOM_FOR_EVENTS), allow_gaps=False)
    links_height = links.PANEL.heights(snapshot, right_frame)[-1]
    voters = quorum.LINE if links_height < height < links_height + quorum.LINES else quorum.PANEL
    right_lines = _stack_panels(snapshot, right_frame, height, (voters, links.PANEL), allow_gaps=False)
    return _join_side_by_side(left_lines, left_frame, right_lines, right_frame)


def _list_bottom_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """The matrix of links gets its lines before the cards get graphs, and the events get what those leave."""
    with_links = max(8, min(12, 1 + links.PANEL.heights(snapshot, frame)[-1]))
    return 3, 5, 6, *[with_links] * (1 + len(cards.GRAPH_HEIGHTS)), 200


BOTTOM = Panel(_draw_bottom, _list_bottom_heights)
TWO_COLUMN_PANELS = (services.PANEL, cards.PANEL, BOTTOM)


def _stack_panels(
    snapshot: ClusterSnapshot, frame: Frame, height: int, panels: Sequence[Panel], *, allow_gaps: bool = True
) -> list[Line]:
    """Draw the panels below each other in at most `height` lines. With `allow_gaps`, blank lines part them if there is
    room."""
    shares, has_gaps = _allocate_heights([panel.heights(snapshot, frame) for panel in panels], height, allow_gaps=allow_gaps)
    if cards.PANEL in panels and height > AIRY_LINES:
        _give_apps_half(snapshot, frame, panels, shares)
    stacked_lines: list[Line] = []
    for panel, share in zip(panels, shares, strict=True):
        panel_lines = panel.draw(snapshot, frame, share) if share else []
        if panel_lines and has_gaps:
            stacked_lines.append(frame.draw_blank_row())
        stacked_lines += panel_lines
    return stacked_lines[:height]


def _give_apps_half(snapshot: ClusterSnapshot, frame: Frame, panels: Sequence[Panel], shares: list[int]) -> None:
    """Lower the nodes' graphs until the apps have as many lines as the nodes, or all that they can use."""
    apps, pis = panels.index(services.PANEL), panels.index(cards.PANEL)
    total = shares[apps] + shares[pis]
    most = services.count_used_lines(snapshot, frame, total)
    for lower in reversed(cards.measure_cards(snapshot, frame)[1:]):
        if 0 < lower < shares[pis] and shares[apps] < min(most, shares[pis]):
            shares[pis] = lower
            shares[apps] = min(most, total - lower)
    shares[-1] += total - shares[apps] - shares[pis]


def _allocate_heights(
    useful_heights: Sequence[tuple[int, ...]], height: int, *, allow_gaps: bool = True
) -> tuple[list[int], bool]:
    """Return how many lines each panel gets, and whether there are blank lines between them.

    In each round, every panel in turn grows to its next height if that fits. A tall screen keeps the blank lines in any
    case. `useful_heights` has for each panel the heights that it can use, smallest first, and `height` is the number of
    lines to share. Blank lines need `allow_gaps`, also on a tall screen.
    """
    shares = [0] * len(useful_heights)
    reserved = sum(heights[-1] > 0 for heights in useful_heights) if allow_gaps and height > AIRY_LINES else 0
    free_lines = height - reserved
    for step in range(max(map(len, useful_heights))):
        for number, heights in enumerate(useful_heights):
            growth = max(0, heights[min(step, len(heights) - 1)] - shares[number])
            if step == 0:
                growth = min(growth, free_lines)
            if growth <= free_lines:
                shares[number] += growth
                free_lines -= growth
    free_lines += reserved
    gaps = sum(share > 0 for share in shares)
    has_gaps = allow_gaps and free_lines >= gaps
    shares[-1] = max(shares[-1], min(useful_heights[-1][-1], shares[-1] + free_lines - gaps * has_gaps))
    return shares, has_gaps


class Dashboard:
    """A snapshot as a rich renderable that fills the console, or its part of a layout."""

    def __init__(self, snapshot: ClusterSnapshot, view: View) -> None:
        self.snapshot = snapshot
        self.view = view

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Yield the dashboard's lines, drawn at the width and height that rich offers."""
        height = options.height or console.height
        yield RenderableLines(draw_screen(self.snapshot, options.max_width, height, self.view))


def render(snapshot: ClusterSnapshot, view: View | None = None) -> RenderableType:
    """Return the dashboard as an object for rich's `Console.print`. It depends only on the snapshot and the view."""
    return Dashboard(snapshot, view or View())
