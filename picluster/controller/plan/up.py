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

Each node has its own result; a failed node does not stop the others. `survey.py`, `applying.py` and `verification.py` have
the details of those stages.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from picluster.agent.clients.cluster import SETTLE_TIMEOUT_S, Cluster
from picluster.controller.edits.guard import EditGuard
from picluster.controller.plan.applying import AGENT_UNIT, STEPS_S, ChangeApplier
from picluster.controller.plan.node_planner import NodePlanning
from picluster.controller.plan.node_results import (
    add_apply_outcome,
    add_reboot_outcome,
    add_update_results,
    build_initial_report,
    judge_second_plan,
    list_unapplied_changes,
    subtract_skipped_changes,
)
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.survey import Survey, Surveyor, get_node
from picluster.controller.plan.verification import SETTLING_S, Reach, Verification
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.power.reboots import reboot
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change, ChangeTarget, NodePlan, Plan, TargetKind
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.steps import Step
from picluster.services.mounted_folders.commands.delivery import FILE_CONFLICT, FolderDelivery
from picluster.services.updates.deployment import DeploymentResult
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.update import UpdateContext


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
        self._pause = pause
        self._updates = updates
        self._edits = edits
        self._folders = folders
        self._cluster = Cluster(pool, inventory, pause, patience_s)
        self._surveyor = Surveyor(
            inventory,
            pool,
            self._cluster,
            planner,
            allow_downgrade=allow_downgrade,
            update_planner=updates.planner if updates else None,
            edits=edits,
            folders=folders,
        )
        self._applier = ChangeApplier(inventory, pool, self._cluster, who)
        self._verification = Verification(self._cluster, reach)
        self._began_s = time.monotonic()

    def survey(self, nodes: Sequence[Node], only: tuple[str, ...] = ()) -> Survey:
        """Return the nodes' facts with the plan. `only` limits the plan to these parts."""
        return self._surveyor.survey(nodes, only)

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
            survey = self._surveyor.plan_after_stop(survey)
        results = self._prepare_nodes(survey)
        ready = [name for name, result in results.items() if result.state is not State.FAILED]
        deployed = self._update_apps(survey, ready)
        for name, reason in (pair for ending in deployed.endings for pair in ending.unprepared.items()):
            results[name] = replace(results[name], state=State.FAILED, text=reason, awaits_reboot=False)
            ready.remove(name)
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

    def await_open_updates(self, survey: Survey) -> bool:
        """Let the nodes finish an earlier update before the plan changes them. Tell whether it has to be made again."""
        if self._updates is None or not any(plan.steps for plan in survey.plan.nodes):
            return False
        return self._updates.context.rollout.await_open_updates(survey.facts)

    def await_answers(self, services: Sequence[Service], informant: str) -> list[str]:
        """Wait until these services answer, as the node `informant` sees it. Return why any does not."""
        return self._verification.await_answers(services, informant) if services else []

    def write_only_files(self, names: Iterable[str], paths: tuple[str, ...]) -> dict[str, str]:
        """Bring the files up to date whose paths begin like these, and nothing else. Returns the failures by node."""

        def changes_wanted_file(change: Change) -> bool:
            """Return whether the change is to a file whose path begins with one of `paths`."""
            return change.target.kind is TargetKind.FILE and change.target.name.startswith(paths)

        survey = self._surveyor.survey_again(names, ())
        plans = (replace(plan, changes=tuple(filter(changes_wanted_file, plan.changes))) for plan in survey.plan.nodes)
        outcomes = self._applier.apply(replace(survey, plan=Plan(tuple(plans))))
        failures = {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}
        return failures | {plan.node: plan.problem for plan in survey.plan.nodes if plan.problem}

    def apply_only_part(self, names: Iterable[str], part: str) -> dict[str, str]:
        """Apply one part on these nodes, and wait for nothing. Returns the failures by node."""
        survey = self._surveyor.survey_again(names, (part,))
        failures = {name: str(outcome.failure) for name, outcome in self._applier.apply(survey).items() if not outcome.ok}
        return failures | {plan.node: plan.problem for plan in survey.plan.nodes if plan.problem}

    def _prepare_nodes(self, survey: Survey) -> dict[str, NodeReport]:
        """Apply all changes that do not wait for the update of an app, and return the report of each node."""
        results = {plan.node: build_initial_report(plan, survey.took_s.get(plan.node, 0.0)) for plan in survey.plan.nodes}
        postponed = {plan.node: survey.deployment.find_postponed_images(plan) for plan in survey.plan.nodes}
        if self._updates and any(postponed.values()):
            task = self._applier.make_apply_task(postponed, survey)
            self._updates.context.rollout.preparations = {node: task for node, changes in postponed.items() if changes}
        plans = (
            replace(plan, changes=tuple(change for change in plan.changes if change not in postponed[plan.node]))
            for plan in map(survey.deployment.plan_preparation, survey.plan.nodes)
        )
        outcomes = self._applier.apply(replace(survey, plan=Plan(tuple(plans))))
        return results | {name: add_apply_outcome(results[name], outcome) for name, outcome in outcomes.items()}

    def _update_apps(self, survey: Survey, ready: Collection[str]) -> DeploymentResult:
        """Carry out the planned updates of apps on the `ready` nodes, install the inventory where it waited for them, and
        return how they ended."""
        if self._updates is None:
            return DeploymentResult()
        deployed = survey.deployment.carry_out(self._updates.context, ready)
        if deployed.awaiting_inventory:
            self._applier.apply(
                self._surveyor.survey_again(deployed.awaiting_inventory, ("agent",))
            )  # the check finds what is left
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
                plan.node: deployed.drop_skipped_changes(plan)
                for plan in self._surveyor.survey_again(nodes, survey.only).plan.nodes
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
        waiting = [get_node(self._inventory, name) for name, result in results.items() if result.awaits_reboot]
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


def _is_proven_by_trials(survey: Survey, deployed: DeploymentResult) -> bool:
    """Tell whether the run has only brought new settings of apps, with the inventory that has them, and all has worked."""
    deployment = survey.deployment
    if not deployment.updates or deployment.held or deployed.failures or any(ending.failure for ending in deployed.endings):
        return False
    steps = (step for plan in survey.plan.nodes for step in deployment.plan_preparation(plan).steps)
    return all(update.only_changes_settings for update in deployment.updates) and all(map(_writes_or_reloads, steps))


def _writes_or_reloads(step: Step) -> bool:
    """Return whether the step only writes a file or a stamp, or reloads a unit."""
    return isinstance(step, Write | WriteStamp) or (isinstance(step, ChangeUnit) and step.state == "reloaded")
