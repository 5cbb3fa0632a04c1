"""A cluster's state in one sentence, and how many of its nodes are in which state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from picluster.core.model.snapshot import ClusterSnapshot, Health, NodeState, NodeView, QuorumView
from picluster.core.texts.amounts import number
from picluster.core.texts.maintenance import told_maintenance
from picluster.core.texts.services import running_notes, told_place

TROUBLE = (
    NodeState.SILENT,
    NodeState.NO_QUORUM,
    NodeState.DEGRADED,
    NodeState.LEFT,
    NodeState.STANDBY,
    NodeState.STARTING,
)
"""States that make a cluster less than healthy, the worst first."""


def sentence(snapshot: ClusterSnapshot) -> str:
    """The most important thing to know right now."""
    if snapshot.nodes and all(node.state is NodeState.STARTING for node in snapshot.nodes):
        return "waiting for the first heartbeats"
    if snapshot.health is Health.DOWN:
        return _what_is_down(snapshot)
    for state in TROUBLE:
        troubled = [node for node in snapshot.nodes if node.state is state]
        if troubled:
            words, notes = _troubled([node.name for node in troubled], state), {node.note for node in troubled}
            return (
                f"{words}: {notes.pop()}" if state is NodeState.DEGRADED and len(notes) == 1 and "" not in notes else words
            )
    for node in snapshot.nodes:
        if node.note:
            return f"{node.name}: {node.note}"
    if maintenance := told_maintenance(snapshot.nodes):
        return maintenance.partition(":")[0]
    for service in snapshot.services:
        if not service.runs_on:
            return f"{service.name} {'was ' if service.stopped else ''}{told_place(service)}"
    told = [f"{service.name}: {note}" for service in snapshot.services for note in running_notes(service)]
    if told:
        return told[0]
    count = snapshot.quorum.may_fail
    may_fail = f"{number(count)} voter{'' if count == 1 else 's'} may fail"
    return f"every address is held, {may_fail}" if snapshot.addresses else may_fail


def _what_is_down(snapshot: ClusterSnapshot) -> str:
    quorum = snapshot.quorum
    orphans = [floating.name for floating in snapshot.addresses if floating.holder is None]
    what = f"nobody answers for {_listed(orphans)}" if orphans else "no quorum"
    return what if quorum.held else f"{what}: {len(quorum.alive)} of {len(quorum.voters)} voters alive"


def _troubled(names: list[str], state: NodeState) -> str:
    be = "is" if len(names) == 1 else "are"
    phrases = {
        NodeState.STANDBY: f"{be} on standby",
        NodeState.LEFT: f"{'has' if len(names) == 1 else 'have'} left",
        NodeState.NO_QUORUM: f"{'reaches' if len(names) == 1 else 'reach'} no majority",
    }
    return f"{_listed(names)} {phrases.get(state, f'{be} {state.value}')}"


def _listed(names: list[str]) -> str:
    """`web`, `web and dns`, `pi1, pi2 and 4 more`."""
    if len(names) > 3:
        names = [*names[:2], f"{len(names) - 2} more"]
    return " and ".join(part for part in (", ".join(names[:-1]), names[-1]) if part)


def told_reserve(quorum: QuorumView) -> str:
    """How many more voters may fail: `one more may fail`."""
    if not quorum.held:
        return "no quorum"
    return f"{number(quorum.may_fail)} more may fail" if quorum.may_fail else "not one more may fail"


def tally(nodes: Iterable[NodeView]) -> str:
    """`1 silent, 6 ready`: how many nodes are in which state, the worst first."""
    counts = Counter(node.state for node in nodes)
    order = (*TROUBLE, *(state for state in NodeState if state not in TROUBLE))
    return ", ".join(f"{counts[state]} {state.value}" for state in order if counts[state])
