"""Asks the nodes for their facts, and makes the plan of a run from them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace

from picluster.agent.clients.cluster import Cluster
from picluster.agent.install.agent import INVENTORY
from picluster.controller.edits.guard import REFUSED, EditGuard
from picluster.controller.edits.holdings import FirstStart
from picluster.controller.plan.node_planner import NodePlanning
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import AccessError, PiclusterError, ProvisionError
from picluster.provision.facts import Facts
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S, ask_facts
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import NodePlan, Plan
from picluster.services.layers.update_notices import describe_left_files, list_recreated_services
from picluster.services.layers.usage import request_layer_usage
from picluster.services.mounted_folders.commands.delivery import FolderDelivery
from picluster.services.updates.deployment import Deployment
from picluster.services.updates.planner import UpdatePlanner, describe_effects


@frozen_dataclass
class Survey:
    """The nodes' facts, and the plan made from them."""

    facts: Mapping[str, Facts]
    plan: Plan
    only: tuple[str, ...] = ()
    """The parts to which the plan is limited; empty: all."""
    took_s: Mapping[str, float] = field(default_factory=dict)
    deployment: Deployment = field(default_factory=Deployment)
    """The operations for the apps that get a new version."""
    first_starts: tuple[FirstStart, ...] = ()

    def covers(self, part: str) -> bool:
        """Return whether the plan includes this part, such as `services`."""
        return not self.only or part in self.only


class Surveyor:
    """Surveys the nodes for one run, as often as that needs it."""

    def __init__(
        self,
        inventory: Inventory,
        pool: NodePool,
        cluster: Cluster,
        planner: NodePlanning,
        *,
        allow_downgrade: bool,
        update_planner: UpdatePlanner | None,
        edits: EditGuard | None,
        folders: FolderDelivery | None,
    ) -> None:
        self._inventory = inventory
        self._pool = pool
        self._cluster = cluster
        self._planner = planner
        self._allow_downgrade = allow_downgrade
        self._update_planner = update_planner
        self._edits = edits
        self._folders = folders

    def survey(self, nodes: Sequence[Node], only: tuple[str, ...] = ()) -> Survey:
        """Gather the nodes' facts, judge the edit, and return the facts with the plan. `only` limits the plan to these
        parts."""
        survey = self._gather_and_compare(nodes, only)
        if self._edits:
            plan = self._edits.review(survey.plan, survey.facts, only)
            survey = replace(survey, plan=plan, first_starts=self._edits.verdict.first_starts)
        survey = self._review_folders(self._plan_updates(survey))
        effects = describe_effects(self._inventory.services, survey.plan.nodes, survey.deployment.updates, survey.facts)
        notices = (*survey.plan.notices, *effects, *self._describe_left_files(survey))
        return replace(survey, plan=replace(survey.plan, notices=notices))

    def survey_again(self, names: Iterable[str], only: tuple[str, ...]) -> Survey:
        """Gather the facts of the named nodes and plan again within the run, without judging the edit anew.

        `only` limits the plan to these parts, such as `agent`; empty means all.
        """
        return self._plan_updates(self._gather_and_compare([get_node(self._inventory, name) for name in names], only))

    def plan_after_stop(self, survey: Survey) -> Survey:
        """Return a new survey after an edit has stopped services. These get their changes directly, since their old version
        could not come back.

        Moving the data has written the new inventory already, but the other apps still run by the earlier one.
        """
        if self._update_planner is not None and self._edits is not None:
            self._update_planner = self._update_planner.skip_trials_for(self._edits.verdict.stops)
        nodes = [get_node(self._inventory, plan.node) for plan in survey.plan.nodes if not plan.problem]
        new_survey = self._plan_updates(self._gather_and_compare(nodes, survey.only, earlier=survey))
        plans = {plan.node: plan for plan in (*survey.plan.nodes, *new_survey.plan.nodes)}
        return replace(new_survey, plan=Plan(tuple(plans.values())))

    def _review_folders(self, survey: Survey) -> Survey:
        """Return the survey with what happens to mounted folders, or without any changes if that is refused."""
        if self._folders is None or survey.plan.refusals or not survey.covers("services"):
            return survey
        notices, refusals = self._folders.review(survey.plan, survey.facts)
        if not refusals:
            return replace(survey, plan=replace(survey.plan, notices=(*survey.plan.notices, *notices)))
        nodes = tuple(NodePlan(node.node, problem=node.problem or REFUSED) for node in survey.plan.nodes)
        return replace(survey, plan=Plan(nodes, (), tuple(refusals)), deployment=Deployment(), first_starts=())

    def _describe_left_files(self, survey: Survey) -> Iterator[str]:
        """Ask the nodes that run the containers which the plan recreates what these have outside their mounts."""
        wanted = {service.name: service for service in self._inventory.services}
        for plan in survey.plan.nodes:
            recreated = list_recreated_services(change.version for change in plan.changes if change.version)
            agent = survey.facts[plan.node].agent if recreated else None
            if services := [service for service in recreated if agent and service.address in agent.holds]:
                nodes = [get_node(self._inventory, plan.node)]
                outcome = send_quietly(self._pool, nodes, request_layer_usage(services), FACTS_TIMEOUT_S)[plan.node]
                if not outcome.ok:
                    yield f"cannot check the recreated containers for files outside their mounts: {outcome.failure}"
                for name, usage in (outcome.value or {}).items():
                    yield from describe_left_files(wanted[name], usage)

    def _plan_updates(self, survey: Survey) -> Survey:
        """Return the survey with the changes of installed apps turned into updates that can be undone, if the run uses
        those."""
        if self._update_planner is None:
            return survey
        deployment = self._update_planner.plan(survey.plan.nodes, survey.facts)
        return replace(survey, plan=replace(survey.plan, nodes=deployment.describe()), deployment=deployment)

    def _gather_and_compare(self, nodes: Sequence[Node], only: tuple[str, ...], earlier: Survey | None = None) -> Survey:
        """Gather the nodes' facts, and plan the changes to their desired state. With `earlier`, the inventories of that
        survey count as installed.

        `only` limits the plan to these parts, unless it is empty. A node that fails, is the same machine as another, or
        would be downgraded without permission gets a problem as its plan.
        """
        outcomes = self._pool.run_on_each(nodes, self._gather_facts, FACTS_TIMEOUT_S, "asking")
        self._cluster.skip_nodes(name for name, outcome in outcomes.items() if isinstance(outcome.failure, AccessError))
        facts = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
        for name, before in earlier.facts.items() if earlier else ():
            if name in facts and INVENTORY in before.files:
                facts[name] = replace(facts[name], files={**facts[name].files, INVENTORY: before.files[INVENTORY]})
        software_problem = self._prepare_software(facts)
        problems = {
            **find_duplicate_nodes(facts),
            **{name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok},
        }
        plans = [self._plan_node(node, facts.get(node.name), problems.get(node.name, software_problem)) for node in nodes]
        plan = Plan(tuple(plans)).limit_to_parts(only) if only else Plan(tuple(plans))
        if not self._allow_downgrade:
            plan = plan.refuse_downgrades()
        took_s = {name: outcome.took_s for name, outcome in outcomes.items()}
        return Survey(facts, plan, only, took_s)

    def _gather_facts(self, node: Node, shell: Shell) -> Facts:
        return self._planner.gather(node, lambda question: ask_facts(shell, question))

    def _prepare_software(self, facts: Mapping[str, Facts]) -> str:
        """Get the software that these nodes need. Return the error message, or "" on success."""
        try:
            self._planner.prepare(facts)
        except ProvisionError as error:
            return str(error)
        return ""

    def _plan_node(self, node: Node, facts: Facts | None, problem: str) -> NodePlan:
        """Return the node's plan. It has only a problem if one is given, if the facts are missing, or if planning fails."""
        if facts is None or problem:
            return NodePlan(node.name, problem=problem)
        try:
            return self._planner.plan(node, facts)
        except PiclusterError as error:
            return NodePlan(node.name, problem=str(error))


def get_node(inventory: Inventory, name: str) -> Node:
    node = inventory.node(name)
    assert node is not None, f"{name} came from the inventory"
    return node


def find_duplicate_nodes(facts: Mapping[str, Facts]) -> dict[str, str]:
    """Return an error message for each node whose address leads to the same machine as another's, by its boot ID."""
    count = Counter(node_facts.boot_id for node_facts in facts.values() if node_facts.boot_id)
    return {
        name: f"{_join_duplicate_names(name, facts)} point to the same machine (host name {node_facts.host_name}); "
        "give each node its own address"
        for name, node_facts in facts.items()
        if count[node_facts.boot_id] > 1
    }


def _join_duplicate_names(name: str, facts: Mapping[str, Facts]) -> str:
    """Return the names of all nodes with the same boot ID as this one, as in "pi1 and pi2"."""
    return " and ".join(other for other, node_facts in facts.items() if node_facts.boot_id == facts[name].boot_id)
