"""The order in which nodes get a new epoch, so that no address is lost.

A voter with the newer epoch refuses to renew the lease of a holder with the older one; the reverse works
(docs/project/protocol.md). So holders get the epoch before the other voters, and keep their addresses even if the step is
interrupted. New voters get it before the holders: a holder needs a majority of the new voters at once, and these only
answer once they know that they vote.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from picluster.core.model.inventory import Configuration, Node
from picluster.provision.facts import AgentFact


def group_into_epoch_waves(
    nodes: Iterable[Node], agents: Mapping[str, AgentFact | None], configuration: Configuration
) -> tuple[tuple[Node, ...], ...]:
    """Return the groups in which the nodes get a new epoch: first new voters, then holders of addresses, then the rest.

    There is a single group if no holder has an older epoch. `agents` has the agents that run now, by node.
    """
    nodes = tuple(nodes)
    if not any(agent is not None and agent.holds and agent.epoch < configuration.epoch for agent in agents.values()):
        return (nodes,)
    wave_by_node = {node.name: _choose_wave(node.name, agents.get(node.name), configuration) for node in nodes}
    groups = (tuple(node for node in nodes if wave_by_node[node.name] == wave) for wave in range(3))
    return tuple(group for group in groups if group)


def _choose_wave(name: str, agent: AgentFact | None, configuration: Configuration) -> int:
    """Return the wave in which a node gets the new epoch: 0 for a new voter, 1 for a holder of an address, otherwise 2."""
    if name in configuration.voters and (agent is None or name not in agent.voters):
        return 0
    return 1 if agent is not None and agent.holds else 2
