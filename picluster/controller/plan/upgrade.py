"""Upgrades the software of a running cluster of a neighbouring release: one node after the other, until the first that is
unhealthy afterwards, or after which a service does not answer again.

`up` does the same for the agents, but in a looser order: it installs in parallel and only restarts in turn. Here a node
also keeps its old software until its turn: so if the new software is faulty, only one node has it.

Unhealthy nodes go first: they have nothing to lose, and the upgrade may fix them. Then nodes that do not vote, then voters,
then holders of addresses. No voter restarts while a majority needs it (`Cluster.run_one_by_one`). The nodes
report their versions, so an interrupted or stopped run is simply repeated.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace

from picluster.agent.clients.agents import bring_address
from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import ClusterHealth
from picluster.agent.clients.restart_order import sort_for_restart
from picluster.agent.install.agent import UNIT
from picluster.controller.plan.local_layers import read_unit
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.survey import Survey
from picluster.controller.plan.up import ClusterProvisioner
from picluster.core.conditions.working import observe_containers
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import RunMode, Service
from picluster.errors import PiclusterError
from picluster.provision.plan import NodePlan, Plan
from picluster.services.containers.container_mounts import parse_local_data_paths


class Upgrade:
    """One rolling upgrade of the cluster. `up` has made the survey, and applies it to each node."""

    def __init__(self, inventory: Inventory, up: ClusterProvisioner, cluster: Cluster) -> None:
        self._inventory = inventory
        self._up = up
        self._cluster = cluster

    def apply(self, survey: Survey) -> Report:
        """Apply the plan to one node after the other, and report the results.

        Nodes without an agent are refused. Once a node does not come back well, the rest stay as they are. At the end, apps
        with files outside of their volumes are moved back to their nodes.
        """
        began_s = time.monotonic()
        survey = _refuse_nodes_without_agent(survey)
        if not any(plan.steps for plan in survey.plan.nodes if not plan.problem):
            return self._up.apply(survey)
        before = self._cluster.fetch_health()
        progress = _UpgradeProgress(self._up, survey, before, self._list_working_services(before))
        for node in self._sort_for_upgrade(survey, before):
            progress.process_node(node)
        nodes = tuple(progress.reports[plan.node] for plan in survey.plan.nodes)
        troubles = self._return_apps_to_their_files(survey, before)
        has_stranded_files = bool(troubles)
        if informant := next((report.node for report in nodes if report.state is State.CHANGED), ""):
            troubles += progress.await_services(informant)
        report = Report(nodes, time.monotonic() - began_s, progress.standing, (*progress.troubles, *troubles))
        return replace(report, is_unfinished=has_stranded_files or bool(progress.stopped))

    def _list_working_services(self, health: ClusterHealth) -> list[Service]:
        """Those that are down already must not hold up the upgrade, which may be their fix."""
        informants = sorted(self._inventory.node_names, key=health.unheard.__contains__) if self._inventory.services else ()
        snapshot = next(filter(None, map(self._cluster.try_snapshot, informants)), None)
        works = observe_containers(snapshot.services if snapshot else ())
        return [service for service in self._inventory.services if works.get(service.name)]

    def _return_apps_to_their_files(self, survey: Survey, before: ClusterHealth) -> list[str]:
        """Move each app with files outside of its volume back to the node that ran it before the upgrade. Return the errors.

        Until `up` takes them into its volume, a container of 0.9.0 has the VOLUME of its image on its node.
        """
        troubles = []
        for service in (one for one in self._inventory.services if one.container and one.run is RunMode.ONCE):
            node = before.holders.get(str(service.address)) or ""
            unit = read_unit(survey.facts.get(node), service)
            if parse_local_data_paths(service.name, unit):
                try:
                    bring_address(self._cluster, str(service.address), node)
                except PiclusterError as error:
                    troubles.append(
                        f"{service.app_name} has files that exist only on {node}. Move it there before picluster up: {error}"
                    )
        return troubles

    def _sort_for_upgrade(self, survey: Survey, before: ClusterHealth) -> list[Node]:
        """Return the nodes in the order of their upgrade: unhealthy ones, those without a vote, voters, and holders of
        addresses."""
        nodes = [node for plan in survey.plan.nodes if (node := self._inventory.node(plan.node)) is not None]
        ordered = sort_for_restart(self._inventory, nodes, before.holders.values())
        return sorted(ordered, key=lambda node: node.name not in before.unheard)


@dataclass
class _UpgradeProgress:
    """The results of an upgrade so far, and the reason why it has stopped, if it has."""

    up: ClusterProvisioner
    survey: Survey
    before: ClusterHealth
    working: Sequence[Service]
    """The services that have to answer after each node."""
    reports: dict[str, NodeReport] = field(default_factory=dict)
    standing: ClusterHealth | None = None
    troubles: tuple[str, ...] = ()
    stopped: str = ""

    def __post_init__(self) -> None:
        """Begin with the health from before, and stop the upgrade at once if an already upgraded node is unhealthy."""
        self.standing = self.before
        self.troubles = self.before.describe_problems()
        upgraded = [plan.node for plan in self.survey.plan.nodes if not plan.problem and not plan.steps]
        if broken := [name for name in upgraded if name in self.before.unheard]:
            self.stopped = f"the new software is unhealthy on {' and '.join(broken)}; see picluster logs {broken[0]}"

    def process_node(self, node: Node) -> None:
        """Upgrade the node and record its report. Skip it if it has a problem or no changes, or if the upgrade has
        stopped."""
        [plan] = [plan for plan in self.survey.plan.nodes if plan.node == node.name]
        took_s = self.survey.took_s.get(node.name, 0.0)
        if plan.problem:
            self.reports[node.name] = NodeReport(node.name, State.FAILED, took_s, text=plan.problem)
        elif not plan.steps:
            self.reports[node.name] = NodeReport(node.name, State.NOTHING, took_s, text="; ".join(plan.notes))
        elif self.stopped:
            self.reports[node.name] = NodeReport(node.name, State.FAILED, took_s, text=f"left unchanged: {self.stopped}")
        else:
            self._upgrade_node(plan)

    def _upgrade_node(self, plan: NodePlan) -> None:
        """Apply one node's plan and record the result. If the node is unhealthy afterwards, stop the upgrade of the others.

        An unhealthy node's report is marked as failed. If the cluster's health was checked, it replaces the stored
        `standing` and `troubles`.
        """
        report = self.up.apply(replace(self.survey, plan=Plan((plan,))))
        [self.reports[plan.node]] = report.nodes
        if report.standing is not None:
            self.standing = report.standing
            self.troubles = report.troubles
        if failure := self._describe_failure(report, plan.node):
            self.stopped = f"{plan.node} did not recover"
            failed_report = replace(self.reports[plan.node], state=State.FAILED, text=failure)
            self.reports[plan.node] = failed_report
        elif silent := self.await_services(plan.node):
            self.stopped = f"an app does not answer since the upgrade of {plan.node}. To continue anyway, run this again"
            self.troubles += tuple(silent)

    def await_services(self, informant: str) -> list[str]:
        """Return why services that worked before the upgrade do not answer. After a failure, nothing is waited for."""
        return [] if self.stopped else self.up.await_answers(self.working, informant)

    def _describe_failure(self, report: Report, node: str) -> str:
        """Return why the node's upgrade counts as failed, or "" if it does not. Addresses that had no holder before do not
        count."""
        if report.failed:
            return report.failed[0].text
        if report.standing is None:
            return ""
        if node in report.standing.unheard:
            return f"its agent cannot reach a majority; see picluster logs {node}"
        lost = [name for name in _list_vacant_addresses(report.standing) if name not in _list_vacant_addresses(self.before)]
        return f"no node holds {' and '.join(lost)} any more" if lost else ""


def _list_vacant_addresses(health: ClusterHealth) -> Collection[str]:
    """Return the floating addresses that no node holds."""
    return [name for name, holder in health.holders.items() if holder is None]


def _refuse_nodes_without_agent(survey: Survey) -> Survey:
    """Return the survey with a problem as the plan of each node without an agent. These need `picluster up`, not only
    software."""
    plans: Sequence[NodePlan] = [
        NodePlan(plan.node, problem="no agent is installed there yet; run picluster up")
        if _lacks_agent(survey, plan)
        else plan
        for plan in survey.plan.nodes
    ]
    return replace(survey, plan=Plan(tuple(plans)))


def _lacks_agent(survey: Survey, plan: NodePlan) -> bool:
    """Return whether the plan's node has answered, and has no unit for the agent."""
    facts = survey.facts.get(plan.node)
    return facts is not None and UNIT in facts.units and facts.units[UNIT].load == "not-found"
