"""Applies the changes of a plan to the nodes: side by side where that is safe, and otherwise one node after the other."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence

from picluster.agent.clients.cluster import Cluster
from picluster.controller.cluster.epoch_order import group_into_epoch_waves
from picluster.controller.plan.node_results import (
    merge_outcomes,
)
from picluster.controller.plan.survey import Survey, get_node
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import ProvisionError
from picluster.provision.nodes.node_client import StepCounts, apply_steps, label_steps
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.services.orders.control import describe_broken_change

AGENT_UNIT = "picluster.service"
STEPS_S = 1_800.0
"""How long a node may be silent while it applies steps: unpacking a large package takes minutes, and another process may
hold dpkg's lock."""


class ChangeApplier:
    def __init__(self, inventory: Inventory, pool: NodePool, cluster: Cluster, who: str) -> None:
        self._inventory = inventory
        self._pool = pool
        self._cluster = cluster
        self._who = who

    def apply(self, survey: Survey) -> dict[str, Outcome[StepCounts]]:
        """Apply the changes in parallel, and return the outcome by node. Those that stop an agent or a service come last, on
        one node after the other.

        Nodes with a problem or without steps are skipped, and have no outcome. A node that fails in the parallel part gets
        no more changes.
        """
        at_once = {}
        later = {}
        for plan in survey.plan.nodes:
            if plan.problem or not plan.steps:
                continue
            has_agent = survey.facts[plan.node].agent is not None
            at_once[plan.node], later[plan.node] = (
                split_off_rolling_changes(plan.changes) if has_agent else (plan.changes, ())
            )
        parallel_nodes = [get_node(self._inventory, name) for name, changes in at_once.items() if changes]
        outcomes: dict[str, Outcome[StepCounts]] = {}
        agents = {name: facts.agent for name, facts in survey.facts.items()}
        for wave in group_into_epoch_waves(parallel_nodes, agents, self._inventory.configuration):
            outcomes |= self._pool.run_on_each(wave, self.make_apply_task(at_once, survey), STEPS_S, "applying")
        rolling_names = [name for name, changes in later.items() if changes and (name not in outcomes or outcomes[name].ok)]
        return outcomes | self._apply_one_by_one(survey, {name: later[name] for name in rolling_names}, outcomes)

    def _apply_one_by_one(
        self, survey: Survey, changes: Mapping[str, Sequence[Change]], earlier_outcomes: Mapping[str, Outcome[StepCounts]]
    ) -> dict[str, Outcome[StepCounts]]:
        """Change one node after the other. If an earlier run left a service broken on one of them, that change goes no
        further.

        Returns the outcome by node, merged with `earlier_outcomes` from the parallel part. A blocked node counts as failed.
        `changes` maps each node to the changes to apply there.
        """
        outcomes: dict[str, Outcome[StepCounts]] = {}
        if blocker := self._find_rollout_blocker(survey, changes):
            error = ProvisionError(f"left unchanged: {blocker}")
            rolling = [name for name, node_changes in changes.items() if any(change.rolls for change in node_changes)]
            outcomes = {name: self._cluster.report_node_failure(get_node(self._inventory, name), error) for name in rolling}
        nodes = [get_node(self._inventory, name) for name in changes if name not in outcomes]
        if nodes:
            keeping_agent = [name for name, node_changes in changes.items() if not any(map(stops_the_agent, node_changes))]
            task = self._add_wait_for_services(changes, self.make_apply_task(changes, survey))
            rolled = self._cluster.run_one_by_one(nodes, task, STEPS_S, "restarting", keeping_agent)
            outcomes |= {name: merge_outcomes(earlier_outcomes.get(name), outcome) for name, outcome in rolled.items()}
        return outcomes

    def make_apply_task(
        self, changes: Mapping[str, Sequence[Change]], survey: Survey
    ) -> Callable[[Node, Shell], StepCounts]:
        """Return a task for the pool that applies to a node its entry of `changes`."""

        def apply_node_changes(node: Node, shell: Shell) -> StepCounts:
            stored_blobs = survey.facts[node.name].blobs
            return apply_steps(
                shell, node.name, label_steps(changes[node.name]), stored_blobs, self._who, self._pool.prompts.emit
            )

        return apply_node_changes

    def _add_wait_for_services(
        self, changes: Mapping[str, Sequence[Change]], apply_task: Callable[[Node, Shell], StepCounts]
    ) -> Callable[[Node, Shell], StepCounts]:
        """Return a task that runs `apply_task` on a node, and then waits until the changed services are healthy again.

        `changes` are by node, and tell which services are changed or restarted there.
        """

        def apply_and_await_services(node: Node, shell: Shell) -> StepCounts:
            units = {change.rolls for change in changes[node.name]}
            restarted = {change.rolls for change in changes[node.name] if _restarts_unit(change, change.rolls)}
            services = [service for service in self._inventory.services if service.unit in units]
            with self._cluster.guard_restart(
                node.name, [service for service in services if service.unit in restarted], services
            ):
                return apply_task(node, shell)

        return apply_and_await_services

    def _find_rollout_blocker(self, survey: Survey, changes: Mapping[str, Sequence[Change]]) -> str:
        """Return why services must not be changed, or "" if they may: an earlier run stopped at a node whose service fails
        with its new files.

        `changes` are the pending ones, by node; only the units that they roll out count. If the first node gives no
        snapshot, nothing blocks.
        """
        nodes_by_unit: dict[str, set[str]] = {}
        for name, node_changes in changes.items():
            for change in node_changes:
                if change.rolls:
                    nodes_by_unit.setdefault(change.rolls, set()).add(name)
        if not nodes_by_unit:
            return ""
        snapshot = self._cluster.try_snapshot(next(iter(changes)))
        return describe_broken_change(snapshot, nodes_by_unit, survey.facts) if snapshot is not None else ""


def split_off_rolling_changes(changes: Sequence[Change]) -> tuple[tuple[Change, ...], tuple[Change, ...]]:
    """Split the changes into those for all nodes at once, and those for one node after the other: changes to services, from
    the first one on for a service that runs on several nodes; and everything from the first change on that stops a running
    agent."""
    index = next((index for index, change in enumerate(changes) if stops_the_agent(change)), len(changes))
    first = changes[:index]
    rest = changes[index:]
    first_rolling = next((index for index, change in enumerate(first) if change.rolls), len(first))
    later = [change for change in first[first_rolling:] if change.part == first[first_rolling].part]
    return tuple(change for change in first if change not in later), (*later, *rest)


def stops_the_agent(change: Change) -> bool:
    """Return whether the change stops or restarts the agent."""
    units = [step for step in change.steps if isinstance(step, ChangeUnit)]
    return any(unit.name == AGENT_UNIT and unit.state in {"restarted", "stopped"} for unit in units)


def _restarts_unit(change: Change, unit: str) -> bool:
    """Return whether a step of the change restarts this systemd unit."""
    return any(isinstance(step, ChangeUnit) and (step.name, step.state) == (unit, "restarted") for step in change.steps)
