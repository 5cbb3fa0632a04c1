"""A card for each node: what runs on it, what its death would do, and its readings.

Cards grow with the screen. If they do not fit, the nodes are a table (`picluster.dashboard.panels.nodes`).
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rich.style import Style

from picluster.core.conditions.link_faults import NOT_SENDING_STATES
from picluster.core.conditions.survival import predict_failure_effects
from picluster.core.conditions.workloads import Workload, list_workloads
from picluster.core.console.canvas import Frame, Line, Panel, Piece, measure_text_width
from picluster.core.console.palette import BAD, CHOSEN, NAME, PLAIN, QUIET, SEVERITIES, STATES, STRONG, WARNING
from picluster.core.console.recent_history import JOBS, LOAD, MEMORY, TEMPERATURE, TRIP, Measure
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.texts.amounts import format_duration
from picluster.core.vitals.card_wear import describe_writes
from picluster.dashboard.panels import nodes
from picluster.dashboard.panels.columns import VERDICT_STYLES, NodeRow, choose_card_writes_style, describe_role
from picluster.dashboard.panels.graphs import LABEL_CELLS, LEAST_GRAPH_CELLS, describe_time_span, draw_labelled_graph
from picluster.dashboard.wording import name_service, name_services_in
from picluster.lights.lamp_glyphs import name_state, word_style

Row = list[Piece]
MIN_CARD_WIDTH = 25
MOST_CARDS = 12
GRAPH_HEIGHTS = (0, 1, 2, 3, 4, 5, 6)
"""The possible heights of a card's graphs, in lines. With 0 there are no graphs, and the readings share one line."""
GRAPHED = (TEMPERATURE, LOAD, MEMORY, TRIP)
TITLES = {TEMPERATURE: "temp"}
BORDERS = {NodeState.SILENT: BAD, NodeState.NO_QUORUM: BAD, NodeState.DEGRADED: WARNING, NodeState.STANDBY: WARNING}


def _wrap_pieces(pieces: Sequence[Piece], width: int, gap: int) -> list[Row]:
    """Arrange styled texts side by side, `gap` cells apart, in as many rows of this width as they need."""
    rows: list[Row] = []
    used_width = width
    for text, style in pieces:
        if used_width + gap + measure_text_width(text) > width:
            rows.append([(text, style)])
            used_width = measure_text_width(text)
        else:
            rows[-1].append((" " * gap + text, style))
            used_width += gap + measure_text_width(text)
    return rows


def _draw_workloads(entry: NodeRow, all_workloads: Sequence[Workload], width: int) -> list[Row]:
    """Return a card's rows with the services and jobs on its node, or with when an absent node was last heard."""
    node = entry.node
    if node.state in NOT_SENDING_STATES:
        last_heard = "not heard yet" if node.heard_s is None else f"last heard {format_duration(node.heard_s)} ago"
        return [[(last_heard, word_style(node.state))]]
    pieces = [
        (name_service(workload.name), NAME if workload.nodes[0] == node.name else PLAIN)
        if workload.is_running
        else (name_service(workload.name), SEVERITIES[workload.severity])
        for workload in all_workloads
        if node.name in workload.nodes
    ]
    if jobs := JOBS.read(node):
        pieces.append((f"{jobs:.0f} {'jobs' if jobs > 1 else 'job'}", PLAIN))
    if node.identifying:
        pieces.append(("(blinks)", QUIET))
    return _wrap_pieces(pieces or [("runs nothing", QUIET)], width, 2)


def _draw_if_it_dies(fate: tuple[str, Severity] | None, frame: Frame, width: int) -> list[Row]:
    """Return a card's rows "if it dies: …", which say what the node's failure would do; none if `fate` is None."""
    if fate is None:
        return []
    text, severity = fate
    return _wrap_pieces(
        [("if it dies:", QUIET), *((part, STATES[severity]) for part in frame.wrap(name_services_in(text), width))], width, 1
    )


def _format_reading(entry: NodeRow, measure: Measure[NodeView]) -> Piece | None:
    """Return the node's present value of a measure, coloured by its verdict, or None if the node has none."""
    value = measure.read(entry.node)
    return None if value is None else (measure.words(value), VERDICT_STYLES.get(entry.verdict_on(measure.title), PLAIN))


def _draw_readings(entry: NodeRow, frame: Frame, width: int, graph_height: int) -> Iterator[Row]:
    """Yield a card's rows with temperature, load, memory and ping, as far as the node reports them.

    Each gets a graph of `graph_height` lines. If that is 0, all share one row without graphs. `width` is the number of cells
    inside the card.
    """
    readings = {measure: value for measure in GRAPHED if (value := _format_reading(entry, measure))}
    if not graph_height:
        pieces = [
            (text if measure is TEMPERATURE else f"{TITLES.get(measure, measure.title)} {text}", style or QUIET)
            for measure, (text, style) in readings.items()
        ]
        yield from _wrap_pieces(pieces, width, 2)[:1]
        return
    for measure, value in readings.items():
        title = TITLES.get(measure, measure.title)
        yield from draw_labelled_graph(entry.node.name, measure, title, value, frame, (width, graph_height))


def _draw_sd_card_writes(entry: NodeRow) -> list[Row]:
    """Return the row that says how much is written to the node's SD card a day, or no row if that is unknown."""
    amount = describe_writes(entry.node.card_mb_a_day)
    return [[(f"card writes {amount}", choose_card_writes_style(entry))]] if amount else []


def _draw_details(entry: NodeRow, frame: Frame, width: int) -> list[Row]:
    """Return the row below the graphs: as many details as fit, and the time that the graphs span."""
    node = entry.node
    uptime = "" if node.uptime_s is None else f"up {format_duration(node.uptime_s)}"
    details = (node.endpoint.rpartition(":")[0], "" if node.voter else describe_role(node), uptime, node.version)
    span = "" if node.state in NOT_SENDING_STATES else f"  {describe_time_span(frame)}"
    rows = _wrap_pieces([(detail, QUIET) for detail in details if detail], width - len(span), 2) or [[]]
    return [[*_fit_row(rows[0], frame, width - len(span)), (span, QUIET)]]


def _fit_row(row: Row, frame: Frame, width: int) -> Row:
    """Return the row, cut or padded with spaces to exactly `width` cells."""
    pieces: Row = []
    for text, style in row:
        clean_text = frame.glyphs.clean(text)
        text_width = min(width, measure_text_width(clean_text))
        pieces.append((frame.fit(clean_text, text_width), style))
        width -= text_width
    return [*pieces, (" " * width, PLAIN)]


def _draw_border(entry: NodeRow, body: Sequence[Row], frame: Frame, width: int) -> list[Row]:
    """Return a card's rows within a border, whose top edge has the node's LEDs, name and state. Each is cut or padded to fit
    `width`."""
    node = entry.node
    rule = frame.glyphs.rule
    top_left, top_right, bottom_left, bottom_right, side = frame.glyphs.box
    border: Style = BORDERS.get(node.state, QUIET)
    leds = entry.draw_leds(frame)
    leds_width = len(leds) - 1
    state = name_state(node.state)
    name = frame.fit(node.name, width - len(state) - leds_width - 9).rstrip()
    top = [(f"{top_left} ", border), *leds, (name, CHOSEN if node.name == frame.chosen else STRONG)]
    top += [
        (f" {rule * (width - measure_text_width(name) - len(state) - leds_width - 7)} ", border),
        (state, word_style(node.state)),
    ]
    rows = [[(f"{side} ", border), *_fit_row(row, frame, width - 4), (f" {side}", border)] for row in body]
    return [[*top, (f" {top_right}", border)], *rows, [(bottom_left + rule * (width - 2) + bottom_right, border)]]


def _count_cards_per_row(count: int, frame: Frame) -> int:
    """Return how many cards stand side by side, so that all rows are about equally full; 0 if cards cannot be used."""
    max_per_row = frame.inner_width // MIN_CARD_WIDTH
    if not max_per_row or not 0 < count <= MOST_CARDS:
        return 0
    return -(-count // -(-count // max_per_row))


def _draw_cards(snapshot: ClusterSnapshot, frame: Frame, graph_height: int) -> list[Line]:
    """Return the lines of a grid with a card for each visible node, or no lines if cards cannot be used.

    `graph_height` is the number of lines of each graph. If it is 0 or the cards are too narrow, the graphs and the row of
    details are left out.
    """
    entries = nodes.list_visible_nodes(snapshot, frame)
    cards_per_row = _count_cards_per_row(len(entries), frame)
    all_workloads = list_workloads(snapshot)
    fates_by_node = predict_failure_effects(snapshot)
    lines: list[Line] = []
    for first in range(0, len(entries) if cards_per_row else 0, cards_per_row or 1):
        width = frame.inner_width // cards_per_row
        group = entries[first : first + cards_per_row]
        inner_width = width - 4
        if inner_width < LABEL_CELLS + LEAST_GRAPH_CELLS:
            graph_height = 0
        card_sections: list[tuple[list[Row], ...]] = [
            (
                _draw_workloads(entry, all_workloads, inner_width),
                _draw_if_it_dies(fates_by_node.get(entry.node.name), frame, inner_width),
                list(_draw_readings(entry, frame, inner_width, graph_height)),
                _draw_sd_card_writes(entry),
                _draw_details(entry, frame, inner_width) if graph_height else [],
            )
            for entry in group
        ]
        heights = [max(map(len, same_sections)) for same_sections in zip(*card_sections, strict=True)]
        bodies = [
            [
                row
                for section, section_height in zip(card, heights, strict=True)
                for row in (*section, *[[]] * (section_height - len(section)))
            ]
            for card in card_sections
        ]
        boxes = [_draw_border(entry, body, frame, width) for entry, body in zip(group, bodies, strict=True)]
        lines += [frame.draw_row(*(piece for row in rows for piece in row)) for rows in zip(*boxes, strict=True)]
    return lines


def _draw(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the nodes as the largest cards that fit into `height` lines, or as a table if none do."""
    sizes = zip(GRAPH_HEIGHTS, measure_cards(snapshot, frame), strict=True)
    fitting = [graph_height for graph_height, lines in sizes if 0 < lines <= height]
    return _draw_cards(snapshot, frame, fitting[-1]) if fitting else nodes.PANEL.draw(snapshot, frame, height)


def measure_cards(snapshot: ClusterSnapshot, frame: Frame) -> list[int]:
    """Return the lines that the cards take with each of `GRAPH_HEIGHTS`. Taller graphs add the same number each."""
    without, lowest, second = (len(_draw_cards(snapshot, frame, graph_height)) for graph_height in GRAPH_HEIGHTS[:3])
    return [without, *(lowest + (second - lowest) * (graph_height - 1) for graph_height in GRAPH_HEIGHTS[1:])]


def _list_heights(snapshot: ClusterSnapshot, frame: Frame) -> tuple[int, ...]:
    """Return the panel's useful heights in lines, from a compact list of nodes up to cards with the tallest graphs."""
    table_heights = nodes.PANEL.heights(snapshot, frame)
    card_heights = measure_cards(snapshot, frame)
    if not card_heights[0]:
        return table_heights
    least, compact, rows = (
        min(height, card_heights[0]) for height in (table_heights[0], table_heights[:3][-1], table_heights[-2:][0])
    )
    return least, compact, card_heights[0], rows, *card_heights[1:]  # the table is the second choice


PANEL = Panel(_draw, _list_heights)
