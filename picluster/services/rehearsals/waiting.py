"""Waits for the verdicts on rehearsed takeovers, and describes them."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence

from picluster.agent.clients.agents import Agents
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.conditions.rehearsals import Proof
from picluster.core.conditions.services import advise_on_failed_rehearsal
from picluster.core.conditions.successors import Succession, predict_service_succession
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.services import describe_takeover
from picluster.services.rehearsals.schedule import (
    explain_delay,
    find_app_holder,
    group_rehearsed_services,
    has_pending_verdict,
    list_nodes_without_verdict,
)

STALLED_S = 90.0
"""The wait ends when no node has worked on any rehearsal for this long."""
LONGEST_S = 3_600.0
TEMPORARY_REASONS = (
    Code.ONE_COPY,
    Code.COPY_UNDER_WAY,
    Code.TRIAL_NOT_COPIED,
    Code.COPY_UNCHECKED,
    Code.COPY_INCOMPLETE,
    Code.DATA_ELSEWHERE,
    Code.DATA_WAITS,
)
"""The reasons for which a new app has no successor until its first copy is made, or until restarted replicators have found
each other."""


def wait_for_rehearsals(agents: Agents, names: Collection[str], report: Callable[[str], None]) -> ClusterSnapshot:
    """Wait until these apps have the verdicts of their rehearsals or nothing progresses, and return the last snapshot.

    `report` receives progress messages. Raises ControlError.
    """
    wait = agents.make_wait(STALLED_S)
    for snapshot in agents.poll_snapshots(wait):
        parts_by_app = group_rehearsed_services(snapshot)
        pending_apps = [
            name for name in names if name in parts_by_app and _is_verdict_expected(snapshot, parts_by_app[name])
        ]
        if not pending_apps:
            break
        apps_by_node = {node: name for name, parts in parts_by_app.items() for node in parts[0].rehearsing_on}
        if apps_by_node and wait.waited_s < LONGEST_S:
            wait.extend()
        steps = [f"{node} rehearses {name}" for node, name in apps_by_node.items()]
        waiting = f"waiting for the rehearsal of {join_with_and(pending_apps)}"
        report(join_with_and(steps) or f"{waiting}: {_explain_wait(snapshot, parts_by_app[pending_apps[0]])}")
    return snapshot


def _explain_wait(snapshot: ClusterSnapshot, parts: Sequence[ServiceView]) -> str:
    if start := _describe_start(parts):
        return start
    for node in list_nodes_without_verdict(parts):
        return explain_delay(snapshot, parts, node) or f"{node} has not started it"
    main_part = next(part for part in parts if not part.is_side_part)
    return describe_reasons(predict_service_succession(snapshot, main_part).reasons)


def _describe_start(parts: Sequence[ServiceView]) -> str:
    """Return which main part of the app is starting, perhaps after a crash, or an empty string if none is."""
    reports = ((part, report) for part in parts if not part.is_side_part for report in part.nodes)
    starts = (
        f"{part.name} is starting on {report.node}" for part, report in reports if report.state is ServiceState.STARTING
    )
    return next(starts, "")


def list_takeovers(snapshot: ClusterSnapshot) -> Iterator[tuple[str, ServiceView, Succession]]:
    """Yield the name, a main part and the expected takeover of each running app, and of other services that are
    rehearsed."""
    main_parts = {view.app_name: view for view in snapshot.services if view.runs_on and not view.is_side_part}
    return (
        (name, view, predict_service_succession(snapshot, view))
        for name, view in main_parts.items()
        if view.is_rehearsed is not None
    )


def format_takeover_lines(
    name: str, view: ServiceView, takeover: Succession, app_lines: Sequence[str] = ()
) -> Iterator[str]:
    """Yield the lines on an app's takeover: its verdict, the app's output, and the fix of a failure.

    Only a takeover that has passed a rehearsal gets a ✓. `app_lines` is the output to quote below the verdict.
    """
    verdict = takeover.verdict
    sign = {Proof.TRIED: "✓", Proof.FAILED: "✗"}.get(verdict.proof, "!") if verdict and not takeover.doubts else "!"
    yield f"{sign} {name}: {describe_takeover(takeover)}"
    yield from (f"    | {line}" for line in app_lines)
    if verdict and verdict.proof is Proof.FAILED and verdict.rehearsal:
        yield f"    {': '.join(advise_on_failed_rehearsal(view, verdict.rehearsal))}"


def _is_verdict_expected(snapshot: ClusterSnapshot, parts: Sequence[ServiceView]) -> bool:
    """Return whether a verdict on the app is worth waiting for: its start, its rehearsal or its first copy is pending."""
    if not find_app_holder(parts):
        return bool(_describe_start(parts))
    takeover = predict_service_succession(snapshot, next(part for part in parts if not part.is_side_part))
    reasons = {cause.code for cause in takeover.reasons} - {Code.DATA_ONLY_ON}
    return has_pending_verdict(parts) or (bool(reasons) and reasons <= {*TEMPORARY_REASONS})
