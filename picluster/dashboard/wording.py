"""The dashboard's words: for the names that JSON, commands and the inventory use, and for how many nodes may still fail."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable

from picluster.core.model.snapshot import NodeState, NodeView, QuorumView
from picluster.core.texts.amounts import spell_count
from picluster.lights.lamp_glyphs import name_state

TROUBLE_STATES = (
    NodeState.SILENT,
    NodeState.NO_QUORUM,
    NodeState.DEGRADED,
    NodeState.LEFT,
    NodeState.STANDBY,
    NodeState.STARTING,
)
"""States that make a cluster less than healthy, the worst first."""
REVERSE_PROXY = "front-door"
OUTSIDE_COMMANDS = re.compile(rf"(picluster(?: [\w/=-]+)+)|(?<![\w/.-]){REVERSE_PROXY}(?![\w/-])")


def describe_reserve(quorum: QuorumView) -> str:
    """Return how many more voters may fail, such as `one more may fail`, or `too few Pis`."""
    if not quorum.is_held:
        return "too few Pis"
    return f"{spell_count(quorum.spare_votes)} more may fail" if quorum.spare_votes else "no more may fail"


def describe_state_counts(nodes: Iterable[NodeView]) -> str:
    """Return how many nodes are in which state, the worst first, such as `1 silent, 6 ready`."""
    counts = Counter(node.state for node in nodes)
    order = (*TROUBLE_STATES, *(state for state in NodeState if state not in TROUBLE_STATES))
    return ", ".join(f"{counts[state]} {name_state(state)}" for state in order if counts[state])


def name_service(name: str) -> str:
    return "reverse proxy" if name == REVERSE_PROXY else name


def name_services_in(sentence: str) -> str:
    """Apply `name_service` to a sentence, except to the commands in it, which have to work as they are shown."""
    return OUTSIDE_COMMANDS.sub(lambda match: match[1] or name_service(match[0]), sentence)
