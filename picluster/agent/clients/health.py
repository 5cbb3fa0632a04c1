"""Judges the cluster's health from the reports of all agents. Pure: `agent_client` collects them.

One report is not enough: an isolated node still reports that it runs. So a node counts as healthy if a majority of the
voters receive its heartbeats, and an address as held if its holder and a majority of the voters report that.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.core.majority import is_majority, votes_needed
from picluster.core.model.inventory import Configuration, Inventory
from picluster.core.model.snapshot import ClusterSnapshot, NodeState

NOT_HEARD = frozenset({NodeState.STARTING, NodeState.LEFT, NodeState.SILENT})


@frozen_dataclass
class AgentReport:
    """The report of one agent."""

    node: str
    hears: frozenset[str]
    """The nodes whose heartbeats it receives, and itself."""
    holders: Mapping[str, str]
    """The holder of each address, as it knows it."""
    maintained: bool = False
    """Whether its node is in maintenance."""


@frozen_dataclass
class ClusterHealth:
    """The cluster's health, from all reports."""

    unheard: Mapping[str, int]
    """The nodes whose heartbeats do not reach a majority, each with the number of voters that they reach."""
    holders: Mapping[str, str | None]
    """The holder of each floating address; None if it has no holder, or no majority agrees on one."""
    needed: int
    """How many voters have to receive a node's heartbeats."""
    accounts: int
    """How many agents have answered."""

    @property
    def is_well(self) -> bool:
        """Whether a majority hears every node, and every address has a holder."""
        return not self.unheard and None not in self.holders.values()

    def describe_unheard(self, node: str) -> str:
        return f"{node} reaches {self.unheard.get(node, 0)} of the {self.needed} voters needed"

    def describe_problems(self) -> tuple[str, ...]:
        """Return a sentence for each node that reaches no majority, and for each address without a holder."""
        nodes = map(self.describe_unheard, self.unheard)
        addresses = [f"{address} has no holder" for address, holder in self.holders.items() if holder is None]
        return (*nodes, *addresses)


def build_agent_report(node: str, cluster: ClusterSnapshot) -> AgentReport:
    """Reduce the snapshot of the node's agent to the nodes that it hears, the holders, and its maintenance state."""
    hears = frozenset(node.name for node in cluster.nodes if node.state not in NOT_HEARD) | {node}
    holders = {floating.name: floating.holder for floating in cluster.addresses if floating.holder}
    maintained = any(view.name == node and view.maintenance_s is not None for view in cluster.nodes)
    return AgentReport(node, hears, holders, maintained)


def judge_cluster_health(inventory: Inventory, reports: Mapping[str, AgentReport]) -> ClusterHealth:
    """Compute which nodes no majority hears, and who holds each address, from the agents' reports by node."""
    configuration = inventory.configuration
    voters_by_node = {name: _list_voters_hearing(configuration, reports, name) for name in inventory.node_names}
    return ClusterHealth(
        unheard={
            name: len(voters) for name, voters in voters_by_node.items() if not is_majority(voters, configuration.voters)
        },
        holders={
            floating.name: _find_agreed_holder(configuration, reports, floating.name) for floating in configuration.addresses
        },
        needed=votes_needed(configuration.voters),
        accounts=len(reports),
    )


def sees_all_well(inventory: Inventory, report: AgentReport) -> bool:
    """Return whether one agent hears all nodes and knows a holder of every address."""
    all_held = all(floating.name in report.holders for floating in inventory.configuration.addresses)
    return all_held and report.hears.issuperset(inventory.node_names)


def explain_missing_holder(reports: Mapping[str, AgentReport], address: str) -> str:
    """Say why no holder of the address can be asked, if `judge_cluster_health` has found none."""
    holders = {report.holders.get(address) for report in reports.values()}
    if not reports:
        return f"no agent can be asked for the holder of {address}"
    if unasked := sorted(holder for holder in holders if holder and holder not in reports):
        return f"{unasked[0]} holds {address}, but its agent cannot be asked"
    if any(holders):
        return f"too few agents confirm the holder of {address}"
    return f"{address} has no holder, according to the reachable agents"


def explain_majority_loss(inventory: Inventory, reports: Mapping[str, AgentReport], missing: Collection[str]) -> str:
    """Return a sentence which says that no majority of the voters is left without the `missing` nodes.

    Returns an empty string if a majority would be left, and if there is no majority now either. `reports` are the agents'
    answers by node, which tell who is alive now.
    """
    configuration = inventory.configuration
    health = judge_cluster_health(inventory, reports)
    live_voters = [voter for voter in configuration.voters if voter not in health.unheard]
    remaining_voters = [voter for voter in live_voters if voter not in missing]
    if configuration.has_quorum(remaining_voters) or not configuration.has_quorum(live_voters):
        return ""
    names = " and ".join(voter for voter in live_voters if voter in missing)
    others = f"only {', '.join(remaining_voters)}" if remaining_voters else "none"
    needed = configuration.majority
    return f"without {names} there is no majority: {needed} voters are needed, but {others} would remain"


def explain_stranded_services(inventory: Inventory, reports: Mapping[str, AgentReport], node: str) -> str:
    """Return a sentence if the services of an address that the node holds would run nowhere without it, because all other
    candidates are in maintenance. Returns an empty string otherwise.

    `reports` are the agents' answers by node; candidates without one do not count.
    """
    for floating in inventory.configuration.addresses:
        successors = [name for name in floating.candidate_names if name != node and name in reports]
        holds = node in reports and reports[node].holders.get(floating.name) == node
        if floating.once and holds and successors and all(reports[name].maintained for name in successors):
            return f"{' and '.join(successors)} would not start the services of {floating.name}: maintenance is on"
    return ""


def _list_voters_hearing(configuration: Configuration, reports: Mapping[str, AgentReport], name: str) -> list[str]:
    """Return the voters that receive the heartbeats of the named node.

    `reports` are the agents' answers by node; voters without one are left out.
    """
    return [voter for voter in configuration.voters if voter in reports and name in reports[voter].hears]


def _find_agreed_holder(configuration: Configuration, reports: Mapping[str, AgentReport], address: str) -> str | None:
    """Return the node that holds the address according to itself and a majority of the voters, or None.

    `reports` are the agents' answers by node; a voter without one does not agree.
    """
    for name, report in reports.items():
        if report.holders.get(address) != name:
            continue
        agreeing = [node for node, other in reports.items() if other.holders.get(address) == name]
        if is_majority(agreeing, configuration.voters):
            return name
    return None
