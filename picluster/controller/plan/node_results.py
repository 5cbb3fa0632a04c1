"""Turns the plans of nodes, and the outcomes of applying them, into the entries of a report. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from picluster.controller.plan.report import LEFT_UNCHANGED, NodeReport, Report, State
from picluster.provision.nodes.node_client import StepCounts
from picluster.provision.nodes.pool import Outcome
from picluster.provision.plan import NodePlan
from picluster.services.updates.rollout import UpdateOutcome


def build_initial_report(plan: NodePlan, took_s: float) -> NodeReport:
    """Return the node's report as its plan predicts it, before anything is applied.

    `took_s` is the time spent on the node so far. A plan with a problem gives a failed report.
    """
    if plan.problem:
        return NodeReport(plan.node, State.FAILED, took_s, text=plan.problem)
    state = State.CHANGED if plan.steps else State.NOTHING
    changes = sum(bool(change.steps) for change in plan.changes)
    unmet = tuple(change.unmet for change in plan.changes if change.unmet and not change.steps)
    return NodeReport(plan.node, state, took_s, changes, "; ".join(plan.notes), awaits_reboot=plan.needs_reboot, unmet=unmet)


def subtract_skipped_changes(report: NodeReport, left_out: int) -> NodeReport:
    """Return the node's report with `left_out` fewer changes. If none remains, the node counts as left unchanged."""
    changes = max(0, report.changes - left_out)
    return (
        replace(report, changes=changes) if changes else replace(report, changes=0, state=State.NOTHING, text=LEFT_UNCHANGED)
    )


def merge_outcomes(before: Outcome[StepCounts] | None, after: Outcome[StepCounts]) -> Outcome[StepCounts]:
    """Add up the outcomes of a node's parallel changes and its rolling ones. Return `after` alone unless both have
    succeeded."""
    if before is None or before.value is None or after.value is None:
        return after
    applied = StepCounts(before.value.done + after.value.done, before.value.changed + after.value.changed)
    return Outcome(after.node, before.took_s + after.took_s, applied)


def add_apply_outcome(report: NodeReport, outcome: Outcome[StepCounts]) -> NodeReport:
    """Return the node's report with the duration of its changes added, and marked as failed if they have failed."""
    took_s = report.took_s + outcome.took_s
    if outcome.failure is not None:
        return replace(report, state=State.FAILED, took_s=took_s, text=str(outcome.failure), awaits_reboot=False)
    return replace(report, took_s=took_s)


def add_reboot_outcome(report: NodeReport, outcome: Outcome[None]) -> NodeReport:
    took_s = report.took_s + outcome.took_s
    if outcome.failure is not None:
        return replace(report, state=State.FAILED, took_s=took_s, text=str(outcome.failure))
    return replace(report, took_s=took_s, rebooted=True, awaits_reboot=False)


def judge_second_plan(report: NodeReport, second_plan: NodePlan, failure: str) -> NodeReport:
    """Return the node's report, marked as failed if the plan made after applying has a problem or still has changes.

    `failure` is the error of the node's clean-up after the updates.
    """
    if second_plan.problem:
        return replace(report, state=State.FAILED, text=f"the final check failed: {second_plan.problem}")
    if unapplied := list_unapplied_changes(second_plan):
        text = f"changed, but not in effect: {', '.join(unapplied)}"
        return replace(report, state=State.FAILED, text=f"{text}\n{failure}" if failure else text)
    unmet = tuple(change.unmet for change in second_plan.changes if change.unmet)
    return replace(report, awaits_reboot=second_plan.needs_reboot, unmet=unmet)


def list_unapplied_changes(plan: NodePlan) -> list[str]:
    """Describe the changes that should have been applied, but are still in the plan."""
    return [f"{change.what} ({change.reason})" for change in plan.changes if change.steps and not change.unmet]


def add_update_results(
    report: Report, endings: Sequence[UpdateOutcome], hidden: Mapping[str, Sequence[str]] | None = None
) -> Report:
    """Return the report with a line for each successful update of an app, and a problem for each failed one.

    `hidden` says by app which changed files its mounts hide. Such an app gets no ✓.
    """
    failed = [ending for ending in endings if ending.failure]
    failures = ["\n".join((ending.failure, *ending.notes)) for ending in failed]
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
    undone = tuple(text for ending, text in zip(failed, failures, strict=True) if ending.is_undone)
    told = {f"{ending.subject} is at {ending.address}" for ending in endings if ending.is_announced}
    page = "\n".join(line for line in report.page.splitlines() if line not in told)
    report = replace(report, updates=tuple(lines), failed_updates=tuple(failures), undone_updates=undone, page=page)
    return replace(report, troubles=(*failures, *report.troubles))
