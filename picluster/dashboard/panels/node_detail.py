"""The page of one node: its state, graphs of its readings, its links and its events."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.conditions.link_faults import NOT_SENDING_STATES, PathState, judge_paths
from picluster.core.console.canvas import Frame, Line, Panel, Piece
from picluster.core.console.palette import BAD, GOOD, PLAIN, QUIET, STRONG
from picluster.core.console.recent_history import MEASURES
from picluster.core.model.snapshot import ClusterSnapshot, NodeView
from picluster.core.texts.amounts import format_duration
from picluster.core.vitals import Rating, judge
from picluster.core.vitals.card_wear import describe_writes
from picluster.core.vitals.verdicts import ESSENTIAL
from picluster.dashboard.panels import events
from picluster.dashboard.panels.columns import VERDICT_STYLES, NodeRow, build_node_rows
from picluster.dashboard.panels.graphs import LEAST_GRAPH_CELLS, describe_time_span, draw_graph
from picluster.lights.lamp_glyphs import draw_state_lamp, name_state, word_style

TERM_CELLS = 14
VALUE_CELLS = 8
MAX_GRAPH_HEIGHT = 4
LINES_FOR_OTHERS = 9
"""The lines that the graphs leave to the events, and to the gaps between the sections."""


def draw_node_page(snapshot: ClusterSnapshot, frame: Frame, height: int) -> list[Line]:
    """Return the selected node's page in at most `height` lines: its state, readings, links and events."""
    node = _find_selected_node(snapshot, frame)
    if node is None:
        return [frame.draw_row(("no node is selected: select one with the arrow keys", QUIET))][:height]
    entry = build_node_rows(snapshot)[snapshot.nodes.index(node)]
    facts = [list(_draw_summary(entry, frame)), list(_draw_bad_readings(entry, frame))]
    links = list(_draw_links(snapshot, node, frame))
    graphs = list(_draw_graphs(node, frame, height - sum(map(len, (*facts, links))) - LINES_FOR_OTHERS))
    lines = [line for section in (*facts, graphs, links) if section for line in (*section, frame.draw_blank_row())][:-1]
    events_height = height - len(lines) - 1
    if events_height < 3:
        return [line for line in lines if any(text.strip() for text, _, _ in line)][:height]
    return [*lines, frame.draw_blank_row(), *events.draw_events_about(snapshot, node.name, frame, events_height)]


def _draw_summary(entry: NodeRow, frame: Frame) -> Iterator[Line]:
    node = entry.node
    glyph, light = draw_state_lamp(node.state, entry.light, frame)
    yield frame.draw_heading(node.name)
    is_away = node.state in NOT_SENDING_STATES
    last_heard = f"last heard {format_duration(node.heard_s)} ago" if is_away and node.heard_s is not None else ""
    holds = f"serves {', '.join(node.holds)}" if node.holds else ""
    indent = len(name_state(node.state)) + 4
    first, *rest = frame.wrap("; ".join(filter(None, (holds, node.note, last_heard))), max(8, frame.inner_width - indent))
    yield frame.draw_row((f"{glyph} ", light), (name_state(node.state), word_style(node.state)), (f"  {first}", PLAIN))
    yield from (frame.draw_row((" " * indent + text, PLAIN)) for text in rest)
    vote = "votes" if node.voter else "does not vote"
    facts = (
        f"{node.role.value}, {vote}",
        f"at {node.endpoint}" if node.endpoint else "",
        f"version {node.version}" if node.version else "",
        f"agent up for {format_duration(node.uptime_s)}" if node.uptime_s is not None else "",
        f"card writes {describe_writes(node.card_mb_a_day)}" if node.card_mb_a_day is not None else "",
    )
    texts = f" {frame.glyphs.dot} ".join(filter(None, facts))
    yield from (frame.draw_row((text, QUIET)) for text in frame.wrap(texts, frame.inner_width))


def _draw_bad_readings(entry: NodeRow, frame: Frame) -> Iterator[Line]:
    """Yield a heading and the board's bad sensor readings, each with its reason and its fix, or a line that all are good.
    Yield nothing if the node reports no readings."""
    if entry.node.vitals is None:
        return
    yield frame.draw_heading("its board")
    readings = judge(entry.node.vitals)
    unknown = [reading.name for reading in readings if reading.name in ESSENTIAL and reading.verdict is Rating.UNKNOWN]
    yield from (frame.draw_row((f"{name}: unknown", QUIET)) for name in unknown)
    if not entry.troubles:
        yield frame.draw_row((f"all {'other ' if unknown else ''}readings are good", GOOD))
    for reading in entry.troubles:
        explanation = frame.wrap(f"{reading.reason}: {reading.mend}", max(10, frame.inner_width - 2))
        yield frame.draw_row((str(reading), VERDICT_STYLES[reading.verdict]))
        yield from (frame.draw_row((f"  {text}", QUIET)) for text in explanation)


def _draw_graphs(node: NodeView, frame: Frame, room: int) -> Iterator[Line]:
    """Yield a title and a graph for each measure that the node has reported, as tall as `room` lines allow."""
    measures = [measure for measure in MEASURES if frame.past.find_peak(node.name, measure) is not None]
    if not measures or frame.inner_width < TERM_CELLS + VALUE_CELLS + 2 + LEAST_GRAPH_CELLS:
        return
    yield frame.draw_heading(describe_time_span(frame))
    height = max(1, min(MAX_GRAPH_HEIGHT, (room - 1) // len(measures)))
    for measure in measures:
        value = measure.read(node)
        label = [
            (frame.fit(measure.title, TERM_CELLS), STRONG),
            (frame.fit("" if value is None else measure.words(value), VALUE_CELLS, "right") + "  ", PLAIN),
        ]
        *upper_rows, last_row = draw_graph(
            node.name, measure, frame, frame.inner_width - TERM_CELLS - VALUE_CELLS - 2, height
        )
        yield from (frame.draw_row((" " * (TERM_CELLS + VALUE_CELLS + 2), PLAIN), *row) for row in upper_rows)
        yield frame.draw_row(*label, *last_row)


def _draw_links(snapshot: ClusterSnapshot, node: NodeView, frame: Frame) -> Iterator[Line]:
    """Yield a title, a line with the nodes that this node receives from, and a line with those that receive it."""
    link_states = judge_paths(snapshot)
    index = snapshot.nodes.index(node)
    yield frame.draw_heading("links")
    yield from _draw_peers_line("receives from", [*link_states[index]], snapshot, frame)
    yield from _draw_peers_line("received by", [row[index] for row in link_states], snapshot, frame)


def _draw_peers_line(title: str, link_states: list[PathState], snapshot: ClusterSnapshot, frame: Frame) -> Iterator[Line]:
    """Yield one line with the title, the running nodes whose link works, and then those whose link does not."""
    running_names = [node.name for node in snapshot.nodes if node.state not in NOT_SENDING_STATES]
    states_by_node = {
        node.name: link_state
        for node, link_state in zip(snapshot.nodes, link_states, strict=True)
        if node.name in running_names
    }
    reachable = [name for name, link_state in states_by_node.items() if link_state in (PathState.GOOD, PathState.LOSSY)]
    unreachable = [
        name for name, link_state in states_by_node.items() if link_state in (PathState.ONE_WAY, PathState.BROKEN)
    ]
    pieces: list[Piece] = [(frame.fit(title, TERM_CELLS), STRONG), (", ".join(reachable) or "none", PLAIN)]
    if unreachable:
        pieces.append((f"  {frame.glyphs.bad} not {', '.join(unreachable)}", BAD))
    yield frame.draw_row(*pieces)


def _find_selected_node(snapshot: ClusterSnapshot, frame: Frame) -> NodeView | None:
    return next((node for node in snapshot.nodes if node.name == frame.chosen), None)


PANEL = Panel(draw_node_page, lambda _snapshot, _frame: (30,))
