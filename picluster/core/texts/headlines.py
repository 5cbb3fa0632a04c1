"""The first lines of the dashboard and the status page: what has happened, and then whether another Pi may fail.

They follow from one snapshot, so whoever looks an hour after a failover reads the same as whoever watched it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import NamedTuple

from picluster.core.conditions.survival import Outlook, judge_survival
from picluster.core.conditions.workloads import STOPPED, Workload, list_workloads
from picluster.core.model.events import Severity
from picluster.core.model.messages import Cause
from picluster.core.model.services import RunMode
from picluster.core.model.snapshot import ClusterSnapshot, MoveView, NodeState, NodeView
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.exits import describe_exit
from picluster.core.texts.services import format_gap, measure_gap_ms

RECENT_S = 60.0
"""How long a move stays in the headline if its previous holder is there."""
ABSENCE_SLACK_S = 15.0
"""How long before its last heartbeat a node may have given up an address, as it does when it shuts down."""
AGE_TOLERANCE_S = 0.5
MOST_NAMES = 4
MOST_CRASHES = 2
"""Of more apps, the headline has only the names."""
ABSENCES = {NodeState.SILENT: "down", NodeState.NO_QUORUM: "cut off", NodeState.LEFT: "stopped"}


class _Move(NamedTuple):
    view: MoveView
    previous: NodeView
    gap_ms: float | None


@lru_cache(maxsize=4)
def list_headlines(snapshot: ClusterSnapshot) -> tuple[Outlook, ...]:
    """Return one or two headlines. If a Pi is away, or something has just moved or crashed, the first says so.

    It is green only while everything runs and nothing has just crashed, and red only while something is down.
    """
    outlook = judge_survival(snapshot)
    if snapshot.outdated or snapshot.observer_fault or snapshot.is_waiting:
        return (outlook,)
    workloads = [workload for workload in list_workloads(snapshot) if workload.state != STOPPED]
    moves = _find_moves(snapshot, workloads)
    # Without any voter, it is more likely that this machine is cut off.
    causes = _describe_states(_find_node_states(snapshot, moves)) if snapshot.quorum.alive else []
    settled = {name: f"now on {move.view.holder}" for name, move in moves.items() if _has_returned(move)}
    moves = {name: move for name, move in moves.items() if name not in settled}
    story = [*causes, *_describe_moves(moves), *_describe_states(settled)]
    if outlook.severity is Severity.BAD or outlook.word == "UNKNOWN":
        first = Outlook(outlook.severity, outlook.word, " ".join([*story, outlook.text]))
        return (first, outlook.risk) if outlook.risk else (first,)
    waiting = {row.name: " on ".join((row.state, *row.nodes[:1])) for row in workloads if not row.is_running}
    if (crashes := _describe_crashes(workloads)) and not (story and waiting):
        return Outlook(Severity.WARNING, "CRASHED", " ".join([*story, crashes])), outlook
    if not story:
        return (outlook,)
    if waiting:
        first = Outlook(Severity.WARNING, "WAIT", " ".join([*story, *_describe_states(waiting)]))
        return (first,) if outlook.word == first.word else (first, outlook)
    is_all_running = not settled and 0 < len(workloads) == len(list_workloads(snapshot))
    if moves:
        return Outlook(Severity.INFO, "MOVED", " ".join(story)), outlook
    sentences = [*story, "Everything is running."] if is_all_running else story
    return Outlook(Severity.INFO, "OK", " ".join(sentences)), outlook


def find_main_headline(snapshot: ClusterSnapshot) -> Outlook:
    """Return the headline that is drawn largest. Good news never is while the other one warns."""
    headlines = list_headlines(snapshot)
    return next((headline for headline in headlines if headline.severity is not Severity.INFO), headlines[0])


def _describe_crashes(workloads: Sequence[Workload]) -> str:
    crashes = {row.name: ending for row in workloads if row.service and (ending := row.service.recent_crash)}
    if len(crashes) > MOST_CRASHES:
        return f"{_join_names(list(crashes))} have crashed."
    return " ".join(f"{name} {describe_exit(ending)}." for name, ending in crashes.items())


def _find_moves(snapshot: ClusterSnapshot, workloads: Sequence[Workload]) -> dict[str, _Move]:
    """Return the moves that are news, by the name of what moved. They count once everything at their address runs.

    A service that runs everywhere does not move, so there the address is named.
    """
    nodes = {node.name: node for node in snapshot.nodes}
    unfinished = {workload.floating.name for workload in workloads if workload.floating and not workload.is_running}
    moves = {}
    for workload in workloads:
        floating = workload.floating
        if not floating or floating.name in unfinished or not (view := floating.last_move):
            continue
        if view.previous == view.holder or not (previous := nodes.get(view.previous)):
            continue
        move = _Move(view, previous, None if _may_be_rival(previous, view) else measure_gap_ms(floating))
        if _is_news(move):
            is_app = workload.service is not None and workload.service.run is RunMode.ONCE
            moves[workload.name if is_app else floating.name] = move
    return moves


def _may_be_rival(previous: NodeView, move: MoveView) -> bool:
    """Tell whether a node that lost an address by silence was heard afterwards.

    Then it may only have claimed the address, and the gap began earlier than the new holder has measured.
    """
    if move.cause != Cause.SILENCE.value or previous.state in (NodeState.NO_QUORUM, NodeState.STARTING):
        return False
    return previous.state is not NodeState.SILENT or (previous.heard_s or move.ago_s) < move.ago_s - AGE_TOLERANCE_S


def _is_news(move: _Move) -> bool:
    """Tell whether the move is recent, or belongs to the absence or the return of its previous holder."""
    previous = move.previous
    if previous.state in (NodeState.SILENT, NodeState.LEFT) and previous.heard_s is not None:
        return move.view.ago_s < previous.heard_s + ABSENCE_SLACK_S
    return move.view.ago_s < RECENT_S or _has_returned(move)


def _has_returned(move: _Move) -> bool:
    """Tell whether the previous holder's agent has just started, and did so after the move."""
    node = move.previous
    return node.state not in ABSENCES and node.uptime_s is not None and node.uptime_s < min(RECENT_S, move.view.ago_s)


def _find_node_states(snapshot: ClusterSnapshot, moves: Mapping[str, _Move]) -> dict[str, str]:
    """Return a word or two for each node that is away, and for each previous holder that is on standby, starting or back."""
    states = {}
    for node in snapshot.nodes:
        own_moves = [move for move in moves.values() if move.previous is node]
        if node.state is NodeState.NO_QUORUM and not snapshot.quorum.is_held:
            continue  # the fault is with the others
        if node.state in ABSENCES:
            states[node.name] = ABSENCES[node.state]
        elif own_moves and node.state in (NodeState.STANDBY, NodeState.STARTING):
            states[node.name] = "on standby" if node.state is NodeState.STANDBY else "starting"
        elif any(map(_has_returned, own_moves)):
            states[node.name] = "back"
    return states


def _describe_moves(moves: Mapping[str, _Move]) -> Iterator[str]:
    """Yield a sentence for each new holder, or one for all if there are many. A time is given only if all were measured."""
    holders = list(dict.fromkeys(move.view.holder for move in moves.values()))
    for group in [holders] if holders[2:] else [[holder] for holder in holders]:
        gaps_ms = {name: move.gap_ms for name, move in moves.items() if move.view.holder in group}
        measured_ms = [gap_ms for gap_ms in gaps_ms.values() if gap_ms is not None]
        time = ""
        if len(measured_ms) == len(gaps_ms):
            time = f" {'within' if len(set(map(format_gap, measured_ms))) > 1 else 'in'} {format_gap(max(measured_ms))}"
        yield f"{_join_names(list(gaps_ms))} moved to {_join_names(group)}{time}."


def _describe_states(states: Mapping[str, str]) -> Iterator[str]:
    """Yield a sentence for each of the states, which are given by name: `wiki and photos are starting on pi3.`"""
    for state in dict.fromkeys(states.values()):
        names = [name for name in states if states[name] == state]
        yield f"{_join_names(names)} {'are' if names[1:] else 'is'} {state}."


def _join_names(names: Sequence[str]) -> str:
    shown = MOST_NAMES - 1
    return join_with_and([*names[:shown], f"{len(names) - shown} more"] if len(names) > MOST_NAMES else names)
