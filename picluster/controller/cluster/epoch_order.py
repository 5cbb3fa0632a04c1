"""The order in which nodes get a new epoch, so that no address is lost.

A voter with the newer epoch refuses to renew the lease of a holder with the older one; the reverse works
(docs/concepts/failover.md). So holders get the epoch before the other voters, and keep their addresses even if the step is
interrupted. New voters get it before the holders: a holder needs a majority of the new voters at once, and these only
answer once they know that they vote.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from picluster.core.model.inventory import Configuration, Node
from picluster.provision.facts import AgentFact


def waves(
    nodes: Iterable[Node], agents: Mapping[str, AgentFact | None], configuration: Configuration
) -> tuple[tuple[Node, ...], ...]:
    """The nodes in groups, to be done one after the other; a single group if no holder has an older epoch. `agents`: the
    agents that run now, by node."""
    nodes = tuple(nodes)
    if not any(agent is not None and agent.holds and agent.epoch < configuration.epoch for agent in agents.values()):
        return (nodes,)
    turns = {node.name: _turn(node.name, agents.get(node.name), configuration) for node in nodes}
    groups = (tuple(node for node in nodes if turns[node.name] == turn) for turn in range(3))
    return tuple(group for group in groups if group)


def _turn(name: str, agent: AgentFact | None, configuration: Configuration) -> int:
    if name in configuration.voters and (agent is None or name not in agent.voters):
        return 0
    return 1 if agent is not None and agent.holds else 2
