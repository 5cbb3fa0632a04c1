"""A cluster's state in one sentence, and how many of its nodes are in which state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from picluster.core.conditions.cluster import list_cluster_problems, list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, QuorumView
from picluster.core.texts.amounts import spell_count

TROUBLE_STATES = (
    NodeState.SILENT,
    NodeState.NO_QUORUM,
    NodeState.DEGRADED,
    NodeState.LEFT,
    NodeState.STANDBY,
    NodeState.STARTING,
)
"""States that make a cluster less than healthy, the worst first."""


def describe_cluster_state(snapshot: ClusterSnapshot) -> str:
    """Return one sentence with the cluster's most important problem, or with how many voters may fail if it has none."""
    if snapshot.observer_fault:
        return snapshot.observer_fault
    if snapshot.is_waiting:
        return "waiting for the first heartbeats"
    causes = list_conditions_of_kind(
        snapshot, ConditionKind.NO_MAJORITY, ConditionKind.NODE_SILENT, ConditionKind.MAINTENANCE
    )
    if conditions := (
        *causes,
        *list_cluster_problems(snapshot),
        *list_conditions_of_kind(snapshot, ConditionKind.NODE_STARTING),
    ):
        return conditions[0].text if conditions[0].kind is ConditionKind.MAINTENANCE else str(conditions[0])
    count = snapshot.quorum.spare_votes
    may_fail = f"{spell_count(count)} voter{'' if count == 1 else 's'} may fail"
    return f"every address is held, {may_fail}" if snapshot.addresses else may_fail


def describe_reserve(quorum: QuorumView) -> str:
    """Return how many more voters may fail, such as `one more may fail`, or `no quorum`."""
    if not quorum.is_held:
        return "no quorum"
    return f"{spell_count(quorum.spare_votes)} more may fail" if quorum.spare_votes else "no more may fail"


def describe_state_counts(nodes: Iterable[NodeView]) -> str:
    """Return how many nodes are in which state, the worst first, such as `1 silent, 6 ready`."""
    counts = Counter(node.state for node in nodes)
    order = (*TROUBLE_STATES, *(state for state in NodeState if state not in TROUBLE_STATES))
    return ", ".join(f"{counts[state]} {state.value}" for state in order if counts[state])
