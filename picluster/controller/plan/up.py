"""Brings the nodes to the state that the inventory describes: survey, plan, apply, check, reboot, verify.

    survey      one request to each node, in parallel             a node that is not reached is a problem in the plan
    plan        a value; shown, and confirmed by the user. An edit that would lose data is refused; for some, services are
                stopped and their data is moved before anything is applied (`picluster.controller.edits`)
    apply       in parallel, except for running agents, and services that run on several nodes: these are restarted
                one after the other. Agents get a new epoch in the order in which no address is lost
    update      changes of installed services come last, and undo themselves if they fail (`picluster.services.updates`)
    folders     mounted folders reach their volumes before the starts that need them (`picluster.services.mounted_folders`)
    check       only after changes: the second plan has to be empty. New settings of apps need none, since they had a trial
    reboot      only with --reboot, and for changes that need it, one node after the other
    verify      a majority receives every agent, and every address is held and answers, and so does every service

Each node has its own result; a failed node does not stop the others.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace

from picluster.agent.clients.cluster import SETTLE_TIMEOUT_S, Cluster
from picluster.agent.install.agent import INVENTORY
from picluster.controller.cluster.epoch_order import group_into_epoch_waves
from picluster.controller.edits.guard import REFUSED, EditGuard
from picluster.controller.edits.holdings import FirstStart
from picluster.controller.plan.node_planner import NodePlanning
from picluster.controller.plan.node_results import (
    add_apply_outcome,
    add_reboot_outcome,
    build_initial_report,
    judge_second_plan,
    list_unapplied_changes,
    merge_outcomes,
    subtract_skipped_changes,
)
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.verification import SETTLING_S, Reach, Verification
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.errors import AccessError, PiclusterError, ProvisionError
from picluster.power.reboots import reboot
from picluster.provision.facts import Facts
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S, StepCounts, apply_steps, ask_facts, label_steps
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change, ChangeTarget, NodePlan, Plan, TargetKind
from picluster.provision.steps import ChangeUnit, Stamp, Step, Write
from picluster.services.layers.update_notices import describe_left_files, list_recreated_services
from picluster.services.layers.usage import GetLayerUsage
from picluster.services.mounted_folders.commands.delivery import FILE_CONFLICT, FolderDelivery
from picluster.services.orders.control import describe_broken_change
from picluster.services.updates.deployment import Deployment, DeploymentResult
from picluster.services.updates.planner import UpdatePlanner, describe_effects
from picluster.services.updates.rollout import UpdateOutcome
from picluster.services.updates.update import UpdateContext

AGENT_UNIT = "picluster.service"
STEPS_S = 1_800.0
"""How long a node may be silent while it applies steps: unpacking a large package takes minutes, and another process may
hold dpkg's lock."""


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


@frozen_dataclass
class Updates:
    """How a run plans and carries out the updates of installed apps."""

    planner: UpdatePlanner
    context: UpdateContext


class ClusterProvisioner:
    """Brings the nodes to the state of one inventory. Call `survey`, and then `apply`."""

    def __init__(
        self,
        inventory: Inventory,
        pool: NodePool,
        planner: NodePlanning,
        who: str,
        reach: Reach,
        pause: Callable[[float], None] = time.sleep,
        patience_s: float = SETTLE_TIMEOUT_S,
        *,
        allow_downgrade: bool = False,
        updates: Updates | None = None,
        edits: EditGuard | None = None,
        folders: FolderDelivery | None = None,
    ) -> None:
        """Prepare a run. Without `updates`, services get their changes directly, with no trial. Without `edits`, no edit is
        judged. Without `folders`, only the small mounted folders arrive."""
        self._inventory = inventory
        self._pool = pool
        self._planner = planner
        self._who = who
        self._pause = pause
        self._updates = updates
        self._edits = edits
        self._folders = folders
        self._allow_downgrade = allow_downgrade
        self._cluster = Cluster(pool, inventory, pause, patience_s)
        self._verification = Verification(self._cluster, reach)
        self._began_s = time.monotonic()

    # ── survey ──────────────────────────────────────────────────────────────────────────────────────────────────────────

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
                nodes = [self._node_named(plan.node)]
                outcome = send_quietly(self._pool, nodes, GetLayerUsage(services), FACTS_TIMEOUT_S)[plan.node]
                if not outcome.ok:
                    yield f"cannot check the recreated containers for files outside their mounts: {outcome.failure}"
                for name, usage in (outcome.value or {}).items():
                    yield from describe_left_files(wanted[name], usage)

    def _survey_again(self, names: Iterable[str], only: tuple[str, ...]) -> Survey:
        """Gather the facts of the named nodes and plan again within the run, without judging the edit anew.

        `only` limits the plan to these parts, such as `agent`; empty means all.
        """
        return self._plan_updates(self._gather_and_compare([self._node_named(name) for name in names], only))

    def _plan_updates(self, survey: Survey) -> Survey:
        """Return the survey with the changes of installed apps turned into updates that can be undone, if the run uses
        those."""
        if self._updates is None:
            return survey
        deployment = self._updates.planner.plan(survey.plan.nodes, survey.facts)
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
        """Ask one node for the facts that its plan needs."""
        return self._planner.gather(node, lambda question: ask_facts(shell, question))

    def _prepare_software(self, facts: Mapping[str, Facts]) -> str:
        """Get the software that these nodes need. Return the error message, or "" on success.

        `facts` maps the nodes' names to what the survey found on them.
        """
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

    # ── apply ───────────────────────────────────────────────────────────────────────────────────────────────────────────

    def apply(self, survey: Survey, *, with_reboots: bool = False, new: Collection[str] = ()) -> Report:
        """Apply the plan, with its moves of data and updates of apps, wait for the agents and services, and return the
        report. The first rehearsal of the `new` apps is waited for. With `with_reboots`, the nodes that need it reboot one
        at a time."""
        if any(refusal.code == FILE_CONFLICT for refusal in survey.plan.refusals):
            return Report(tuple(self._prepare_nodes(survey).values()), 0.0)
        folders = self._folders if survey.covers("services") and not survey.plan.refusals else None
        if folders:
            folders.send_ahead()
        has_moved_data = self._edits is not None and self._edits.begin()
        if has_moved_data:
            survey = self._plan_after_stop(survey)
        results = self._prepare_nodes(survey)
        ready = [name for name, result in results.items() if result.state is not State.FAILED]
        deployed = self._update_apps(survey, ready)
        unfinished = self._end_edit(deployed, ready)
        results |= self._check_changes(survey, deployed, {name: results[name] for name in ready})
        if with_reboots:
            results |= self._reboot_waiting_nodes(survey, deployed, results)
        report = Report(tuple(results.values()), 0.0, troubles=unfinished, is_unfinished=bool(unfinished))
        report = self._verification.check_agents(report, changed=report.changed or has_moved_data or bool(deployed.endings))
        if folders:
            report = replace(report, troubles=(*report.troubles, *folders.complete(self._cluster, ready)))
        report = self._verify_cluster(report, survey, deployed, new)
        failed = [name for ending in deployed.endings if ending.failure for name in ending.names]
        report = add_update_results(report, deployed.endings, folders.report(failed) if folders and ready else None)
        return replace(report, took_s=time.monotonic() - self._began_s)

    def await_answers(self, services: Sequence[Service], informant: str) -> list[str]:
        """Wait until these services answer, as the node `informant` sees it. Return why any does not."""
        return self._verification.await_answers(services, informant) if services else []

    def write_only_files(self, names: Iterable[str], paths: tuple[str, ...]) -> dict[str, str]:
        """Bring the files up to date whose paths begin like these, and nothing else. Returns the failures by node."""

        def changes_wanted_file(change: Change) -> bool:
            """Return whether the change is to a file whose path begins with one of `paths`."""
            return change.target.kind is TargetKind.FILE and change.target.name.startswith(paths)

        survey = self._survey_again(names, ())
        plans = (replace(plan, changes=tuple(filter(changes_wanted_file, plan.changes))) for plan in survey.plan.nodes)
        outcomes = self._apply_changes(replace(survey, plan=Plan(tuple(plans))))
        failures = {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}
        return failures | {plan.node: plan.problem for plan in survey.plan.nodes if plan.problem}

    def apply_only_part(self, names: Iterable[str], part: str) -> dict[str, str]:
        """Apply one part on these nodes, and wait for nothing. Returns the failures by node."""
        survey = self._survey_again(names, (part,))
        failures = {name: str(outcome.failure) for name, outcome in self._apply_changes(survey).items() if not outcome.ok}
        return failures | {plan.node: plan.problem for plan in survey.plan.nodes if plan.problem}

    def _plan_after_stop(self, survey: Survey) -> Survey:
        """Return a new survey after an edit has stopped services. These get their changes directly, since their old version
        could not come back.

        Moving the data has written the new inventory already, but the other apps still run by the earlier one.
        """
        if self._updates is not None and self._edits is not None:
            self._updates = replace(self._updates, planner=self._updates.planner.skip_trials_for(self._edits.verdict.stops))
        nodes = [self._node_named(plan.node) for plan in survey.plan.nodes if not plan.problem]
        new_survey = self._plan_updates(self._gather_and_compare(nodes, survey.only, earlier=survey))
        plans = {plan.node: plan for plan in (*survey.plan.nodes, *new_survey.plan.nodes)}
        return replace(new_survey, plan=Plan(tuple(plans.values())))

    def _prepare_nodes(self, survey: Survey) -> dict[str, NodeReport]:
        """Apply all changes that do not wait for the update of an app, and return the report of each node."""
        results = {plan.node: build_initial_report(plan, survey.took_s.get(plan.node, 0.0)) for plan in survey.plan.nodes}
        preparation = Plan(tuple(map(survey.deployment.plan_preparation, survey.plan.nodes)))
        outcomes = self._apply_changes(replace(survey, plan=preparation))
        return results | {name: add_apply_outcome(results[name], outcome) for name, outcome in outcomes.items()}

    def _update_apps(self, survey: Survey, ready: Collection[str]) -> DeploymentResult:
        """Carry out the planned updates of apps on the `ready` nodes, install the inventory where it waited for them, and
        return how they ended."""
        if self._updates is None:
            return DeploymentResult()
        deployed = survey.deployment.carry_out(self._updates.context, ready)
        if deployed.awaiting_inventory:
            self._apply_changes(self._survey_again(deployed.awaiting_inventory, ("agent",)))  # the check finds what is left
        return deployed

    def _end_edit(self, deployed: DeploymentResult, ready: Collection[str]) -> tuple[str, ...]:
        """Note which updates have failed, and start the services that the edit has stopped. Returns what went wrong.

        `ready` names the nodes that were prepared without failure. Nothing is done if this run does not guard edits.
        """
        if self._edits is None:
            return ()
        failed = [name for ending in deployed.endings if not ending.updated for name in ending.names]
        updated = [name for ending in deployed.endings if ending.updated for name in ending.names]
        if self._updates is None:
            updated = [service.name for service in self._inventory.services]
        if self._edits.notes:
            self._edits.notes.record_undone_updates(failed, updated)
        return self._edits.end(ready)

    def _apply_changes(self, survey: Survey) -> dict[str, Outcome[StepCounts]]:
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
        parallel_nodes = [self._node_named(name) for name, changes in at_once.items() if changes]
        outcomes: dict[str, Outcome[StepCounts]] = {}
        agents = {name: facts.agent for name, facts in survey.facts.items()}
        for wave in group_into_epoch_waves(parallel_nodes, agents, self._inventory.configuration):
            outcomes |= self._pool.run_on_each(wave, self._make_apply_task(at_once, survey), STEPS_S, "applying")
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
            outcomes = {name: self._cluster.report_node_failure(self._node_named(name), error) for name in rolling}
        nodes = [self._node_named(name) for name in changes if name not in outcomes]
        if nodes:
            keeping_agent = [name for name, node_changes in changes.items() if not any(map(stops_the_agent, node_changes))]
            task = self._add_wait_for_services(changes, self._make_apply_task(changes, survey))
            rolled = self._cluster.run_one_by_one(nodes, task, STEPS_S, "restarting", keeping_agent)
            outcomes |= {name: merge_outcomes(earlier_outcomes.get(name), outcome) for name, outcome in rolled.items()}
        return outcomes

    def _make_apply_task(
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

    # ── check ───────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _check_changes(
        self, survey: Survey, deployed: DeploymentResult, results: Mapping[str, NodeReport]
    ) -> dict[str, NodeReport]:
        """Return the results of these nodes, after finding out whether their changes are in effect."""
        changed = [name for name, result in results.items() if result.changes]
        results = {name: subtract_skipped_changes(results[name], len(deployed.left_out.get(name, ()))) for name in changed}
        if _is_proven_by_trials(survey, deployed) and self._have_agents_reloaded(survey):
            return results
        return self._check_by_planning_again(changed, survey, deployed, results)

    def _have_agents_reloaded(self, survey: Survey) -> bool:
        """Tell whether each agent that got other files runs with them. An agent that refuses them keeps the old ones."""
        statuses = self._cluster.fetch_statuses()
        for plan in survey.plan.nodes:
            if any(change.target == ChangeTarget(TargetKind.UNIT, AGENT_UNIT) for change in plan.changes):
                before = survey.facts[plan.node].agent
                if before is None or plan.node not in statuses or statuses[plan.node].configuration == before.configuration:
                    return False
        return True

    def _check_by_planning_again(
        self, names: Collection[str], survey: Survey, deployed: DeploymentResult, results: Mapping[str, NodeReport]
    ) -> dict[str, NodeReport]:
        """Plan again for the named nodes, and return their reports. A node fails if changes are left, other than those that
        need a reboot.

        `results` are the reports so far, by node, on which the new ones build. A node with changes left is planned once more
        after a pause.
        """

        def plan_again(nodes: Collection[str]) -> dict[str, NodePlan]:
            """Return a new plan for each of these nodes, without the changes that the updates have left out."""
            return {
                plan.node: deployed.drop_skipped_changes(plan) for plan in self._survey_again(nodes, survey.only).plan.nodes
            }

        plans = plan_again(names) if names else {}
        if late := [name for name, plan in plans.items() if list_unapplied_changes(plan)]:
            # A reload only sends a signal: the agent may not have loaded its files yet.
            self._pause(SETTLING_S)
            plans |= plan_again(late)
        return {
            name: judge_second_plan(results[name], plan, deployed.failures.get(name, "")) for name, plan in plans.items()
        }

    # ── reboot ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _reboot_waiting_nodes(
        self, survey: Survey, deployed: DeploymentResult, results: Mapping[str, NodeReport]
    ) -> dict[str, NodeReport]:
        """Reboot the nodes that need it one at a time, check their changes again, and return their new reports.

        `results` are the reports so far, by node, and tell which nodes await a reboot.
        """
        waiting = [self._node_named(name) for name, result in results.items() if result.awaits_reboot]
        if not waiting:
            return {}

        def reboot_node(node: Node, shell: Shell) -> None:
            reboot(self._pool, node, shell, self._pause)

        outcomes = self._cluster.run_one_by_one(waiting, reboot_node, STEPS_S, "rebooting")
        reports = {name: add_reboot_outcome(results[name], outcome) for name, outcome in outcomes.items()}
        return reports | self._check_by_planning_again(
            [name for name, outcome in outcomes.items() if outcome.ok], survey, deployed, reports
        )

    # ── verify ──────────────────────────────────────────────────────────────────────────────────────────────────────────

    def _verify_cluster(self, report: Report, survey: Survey, deployed: DeploymentResult, new: Collection[str]) -> Report:
        """Wait for the services and the rehearsals of the `new` apps, mark the folders with data, and return the report with
        any problems added. Services and rehearsals are awaited only if the survey covers services."""
        if survey.covers("services"):
            services = deployed.list_installed_services(self._inventory.services)
            untouched = survey.deployment.find_untouched(services) if _is_proven_by_trials(survey, deployed) else ()
            updated = [name for ending in deployed.endings if not ending.failure for name in ending.names]
            report = self._verification.await_services(report, services, survey.plan, untouched, updated)
        notes = self._edits.notes if self._edits else None
        marking_errors = notes.mark_folders_with_data(has_updated=bool(deployed.endings)) if notes else ()
        if notes and survey.covers("services"):
            report = self._verification.await_records(report, notes.fetch_unrecorded_volumes)
        if survey.covers("services"):
            report = self._verification.await_takeovers(report, new)
        if survey.covers("agent"):  # otherwise the nodes may not know of new LEDs or a new button
            report = self._verification.check_companions(report)
        return replace(report, new_apps=tuple(new), troubles=(*report.troubles, *marking_errors))

    def _node_named(self, name: str) -> Node:
        """Return the inventory's node with this name."""
        node = self._inventory.node(name)
        assert node is not None, f"{name} came from the inventory"
        return node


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


def find_duplicate_nodes(facts: Mapping[str, Facts]) -> dict[str, str]:
    """Return an error message for each node whose address leads to the same machine as another's, as their boot ID shows.

    `facts` maps the nodes' names to what the survey found on them.
    """
    count = Counter(node_facts.boot_id for node_facts in facts.values() if node_facts.boot_id)
    return {
        name: f"{_join_duplicate_names(name, facts)} point to the same machine (host name {node_facts.host_name}); "
        "give each node its own address"
        for name, node_facts in facts.items()
        if count[node_facts.boot_id] > 1
    }


def _join_duplicate_names(name: str, facts: Mapping[str, Facts]) -> str:
    """Return the names of all nodes with the same boot ID as this one, as in "pi1 and pi2".

    `facts` maps the nodes' names to what the survey found on them.
    """
    return " and ".join(other for other, node_facts in facts.items() if node_facts.boot_id == facts[name].boot_id)


def _is_proven_by_trials(survey: Survey, deployed: DeploymentResult) -> bool:
    """Tell whether the run has only brought new settings of apps, with the inventory that has them, and all has worked."""
    deployment = survey.deployment
    if not deployment.updates or deployment.held or deployed.failures or any(ending.failure for ending in deployed.endings):
        return False
    steps = (step for plan in survey.plan.nodes for step in deployment.plan_preparation(plan).steps)
    return all(update.only_changes_settings for update in deployment.updates) and all(map(_writes_or_reloads, steps))


def _writes_or_reloads(step: Step) -> bool:
    """Return whether the step only writes a file or a stamp, or reloads a unit."""
    return isinstance(step, Write | Stamp) or (isinstance(step, ChangeUnit) and step.state == "reloaded")


def stops_the_agent(change: Change) -> bool:
    """Return whether the change stops or restarts the agent."""
    units = [step for step in change.steps if isinstance(step, ChangeUnit)]
    return any(unit.name == AGENT_UNIT and unit.state in {"restarted", "stopped"} for unit in units)


def _restarts_unit(change: Change, unit: str) -> bool:
    """Return whether a step of the change restarts this systemd unit."""
    return any(isinstance(step, ChangeUnit) and (step.name, step.state) == (unit, "restarted") for step in change.steps)


def add_update_results(
    report: Report, endings: Sequence[UpdateOutcome], hidden: Mapping[str, Sequence[str]] | None = None
) -> Report:
    """Return the report with a line for each successful update of an app, and a problem for each failed one.

    `hidden` says by app which changed files its mounts hide. Such an app gets no ✓.
    """
    failures = ["\n".join((ending.failure, *ending.notes)) for ending in endings if ending.failure]
    unreported = dict(hidden or {})
    lines = []
    for ending in (ending for ending in endings if not ending.failure):
        found = [text for app in ending.subject.split(" and ") for text in unreported.pop(app, ())]
        notes = (note for note in ending.notes if not note.endswith(tuple(found)))  # the trial tells some of it too
        result = ending.describe()
        lines.append(f"! {result[2:]}, but it does not see all of your changes" if found else result)
        lines += [f"    {note}" for note in (*found, *notes)]
    for app, texts in unreported.items():
        lines += [f"! {app} does not see all of your changes", *(f"    {text}" for text in texts)]
    return replace(report, troubles=(*failures, *report.troubles), updates=tuple(lines), failed_updates=tuple(failures))
