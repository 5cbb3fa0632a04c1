"""Everything that is wrong in a cluster, from one snapshot. Whatever shows, sends or waits for that filters this list."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from functools import lru_cache, partial

from picluster.core.conditions.boards import list_board_conditions, merge_board_warnings
from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.judgements import Effect, judge_condition, make_condition
from picluster.core.conditions.link_faults import describe_link_faults
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.conditions.services import RECOVER_COMMAND, UP_COMMAND, list_service_conditions
from picluster.core.frozen import replace
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Role
from picluster.core.model.serialization import Plain, to_plain
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, ServiceView
from picluster.core.only_copy_kinds import OnlyCopyKind
from picluster.core.texts.amounts import format_duration, join_with_and
from picluster.core.texts.maintenance import FORGOTTEN_S, describe_maintenance_duration

INFO, WARNING, BAD = Severity
MAX_LINK_FAULTS = 3
"""The most broken links between nodes that are listed singly. One bad switch causes many."""
_latest_result: deque[tuple[ClusterSnapshot, tuple[Condition, ...]]] = deque(maxlen=1)
"""Callers ask many times about one snapshot, and `lru_cache` would hash all of it each time."""

LOST_S = 86_400.0
ELSEWHERE_CODES = (Code.DATA_ONLY_ON, Code.DATA_ELSEWHERE)
ONLY_COPY_CONTENTS = {
    OnlyCopyKind.NOT_COPIED.value: "changes that never reached the other Pis",
    OnlyCopyKind.FAILED_UPDATE.value: "what a failed update wrote",
    OnlyCopyKind.ROLLED_BACK.value: "the changes that a rollback undid",
}


def list_conditions(snapshot: ClusterSnapshot) -> tuple[Condition, ...]:
    """Return everything that is wrong in the cluster, the worst first. If `snapshot.is_waiting`, all conditions but those of
    single nodes and boards are marked as explained.

    Among equals, nodes come before services, since they are usually the cause.
    """
    if _latest_result:
        known_snapshot, conditions = _latest_result[0]
        if known_snapshot is snapshot:
            return conditions
    conditions = _collect_conditions(snapshot)
    _latest_result.append((snapshot, conditions))
    return conditions


@lru_cache(maxsize=4)
def _collect_conditions(snapshot: ClusterSnapshot) -> tuple[Condition, ...]:
    all_conditions = [
        condition
        for node in snapshot.nodes
        for condition in (*_check_node(node, snapshot), *list_board_conditions(node, snapshot))
    ]
    cluster_conditions = [
        *_check_majority(snapshot),
        *_check_maintenance(snapshot),
        *_check_addresses(snapshot),
        *list_service_conditions(snapshot),
        *_list_only_copy_conditions(snapshot),
        *_check_links(snapshot),
    ]
    all_conditions += (
        [replace(condition, explained=True) for condition in cluster_conditions]
        if snapshot.is_waiting
        else cluster_conditions
    )
    return tuple(sorted(all_conditions, key=lambda condition: (BAD, WARNING, INFO).index(condition.severity)))


def list_cluster_problems(snapshot: ClusterSnapshot) -> tuple[Condition, ...]:
    """Return the conditions that the owner should see: warnings and faults that no other condition explains. Equal
    warnings of several boards are merged."""
    problems = (
        condition for condition in list_conditions(snapshot) if condition.severity is not INFO and not condition.explained
    )
    return tuple(merge_board_warnings(problems, snapshot))


def list_conditions_of_kind(snapshot: ClusterSnapshot, *kinds: ConditionKind) -> tuple[Condition, ...]:
    return tuple(condition for condition in list_conditions(snapshot) if condition.kind in kinds)


def list_conditions_with(snapshot: ClusterSnapshot, effect: Effect) -> tuple[Condition, ...]:
    return tuple(condition for condition in list_conditions(snapshot) if effect in judge_condition(condition).effects)


def list_unsettled_conditions(snapshot: ClusterSnapshot) -> tuple[Condition, ...]:
    """Return the conditions that planned work waits for: nodes, addresses, services and copies that are not back yet.

    Some never end, such as a node that lacks a device, so compare their keys with those from before the work.
    """
    return list_conditions_with(snapshot, Effect.UNSETTLED)


def find_failure_by_name(snapshot: ClusterSnapshot, name: str) -> Condition | None:
    """Return the condition that says why the named app or service is down or degraded, or None."""
    failures = list_conditions_of_kind(snapshot, ConditionKind.SERVICE_DOWN, ConditionKind.SERVICE_DEGRADED)
    return next((failure for failure in failures if name in (failure.subject, *failure.services)), None)


def build_status_json(snapshot: ClusterSnapshot) -> dict[str, Plain]:
    """Return health, conditions and snapshot as the JSON data of `status`, `watch` and the status page."""
    return {
        "health": snapshot.health.value,
        "conditions": to_plain(list_conditions(snapshot)),
        "cluster": to_plain(snapshot),
    }


def _check_majority(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield a condition if too few voters are alive for a majority."""
    quorum = snapshot.quorum
    if quorum.is_held:
        return
    missing_voters = tuple(voter for voter in quorum.voters if voter not in quorum.alive)
    since_s = min((node.heard_s for node in snapshot.nodes if node.name in missing_voters and node.heard_s), default=None)
    text = f"No majority without {join_with_and(missing_voters)}"
    advice = f"If {'it is' if len(missing_voters) == 1 else 'they are'} permanently lost"
    # Without any voter, it is more likely that this machine is cut off, or that nothing is set up yet.
    yield make_condition(
        ConditionKind.NO_MAJORITY,
        "",
        text,
        advice,
        RECOVER_COMMAND,
        since_s=since_s,
        nodes=missing_voters,
        explained=not quorum.alive,
    )


def _check_node(node: NodeView, snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield a condition if the node is silent, cut off, shut down, starting, on standby or degraded, or has a warning."""
    name = node.name
    reasons = tuple(cause for cause in node.reasons if cause.code is not Code.ADDRESS_OUTSIDE)
    note = f": {describe_reasons(reasons)}" if reasons else ""
    kind = node.condition_kind or (ConditionKind.NODE_WARNING if reasons else None)
    if kind is None:
        return
    build = partial(make_condition, kind, name, reasons=reasons, nodes=(name,))
    match kind:
        case ConditionKind.NODE_SILENT:
            silence = "does not answer" if node.heard_s is None else f"has been silent for {format_duration(node.heard_s)}"
            advice, command = advise_on_lost_node(node, snapshot) or ("", "")
            advice = ". ".join(filter(None, ("Check its power and network cable", advice)))
            yield build(f"{name} {silence}{note}", advice, command, since_s=node.heard_s)
        case ConditionKind.NODE_CUT_OFF:
            yield build(f"{name} cannot reach a majority{note}", explained=not snapshot.quorum.is_held)
        case ConditionKind.NODE_LEFT:
            fix = advise_on_lost_node(node, snapshot) or ("", "")
            yield build(f"{name} has left: it was shut down, or its agent was stopped", *fix, since_s=node.heard_s)
        case ConditionKind.NODE_STARTING:
            yield build(f"{name} is starting", since_s=node.uptime_s)
        case ConditionKind.NODE_STANDBY:
            yield build(f"{name} is on standby{note}", "To end it", f"picluster active {name}")
        case ConditionKind.NODE_UNFIT:
            yield build(f"{name} is degraded{note}")
        case _:
            yield build(f"{name}{note}", "Check its cable" if node.has_reason(Code.LINK_LOSSY) else "")


def _check_maintenance(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield one condition for all nodes in maintenance. It becomes a warning when maintenance seems forgotten."""
    if durations_s := {node.name: node.maintenance_s for node in snapshot.nodes if node.maintenance_s is not None}:
        since_s = max(durations_s.values())
        text = describe_maintenance_duration(snapshot.nodes)
        fix = ("To end it", "picluster maintenance off")
        is_forgotten = since_s > FORGOTTEN_S
        yield make_condition(
            ConditionKind.MAINTENANCE, "", text, *fix, is_severe=is_forgotten, since_s=since_s, nodes=tuple(durations_s)
        )


def _check_addresses(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield a condition for each floating address that has no holder, or lies outside a node's network.

    If a service of a vacant address does not run, that service's condition explains the vacancy.
    """
    idle_addresses = {service.address for service in snapshot.services if not service.runs_on}
    for floating in snapshot.addresses:
        name = floating.name
        address = floating.address
        if floating.holder is None:
            text = f"{name} is down: no node holds {address}"
            explained = name in idle_addresses or not snapshot.quorum.is_held
            yield make_condition(ConditionKind.ADDRESS_VACANT, name, text, explained=explained)
        causes = {
            node.name: cause
            for node in snapshot.nodes
            for cause in node.reasons
            if cause.code is Code.ADDRESS_OUTSIDE and cause.value() == name
        }
        if causes:
            network = next(iter(causes.values())).value(1)
            text = f"{name} ({address}) lies outside the network of {join_with_and(causes)}, {network}"
            advice = f"Set an address from that network in [addresses.{name}] and run"
            reasons = tuple(dict.fromkeys(causes.values()))
            yield make_condition(
                ConditionKind.ADDRESS_OUTSIDE, name, text, advice, UP_COMMAND, reasons=reasons, nodes=tuple(causes)
            )


def _check_links(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield a warning for each of the first broken links between nodes, and one that counts the others."""
    texts = describe_link_faults(snapshot)
    if omitted_texts := texts[MAX_LINK_FAULTS:]:
        texts = (*texts[:MAX_LINK_FAULTS], f"{len(omitted_texts)} more links between nodes are down")
    yield from (make_condition(ConditionKind.LINK_BROKEN, "", text) for text in texts)


def advise_on_lost_node(node: NodeView, snapshot: ClusterSnapshot) -> tuple[str, str] | None:
    """Return the advice and its command if a spare Pi could take the replicas or the vote of a node that has fallen silent.

    One that was shut down, or never heard, gets a day first. A node cannot be removed without a majority, or while it has
    the only copy of any data.
    """
    has_fallen_silent = node.state is NodeState.SILENT and node.heard_s is not None
    if not snapshot.quorum.is_held or not (has_fallen_silent or is_off_for_a_day(node, snapshot)):
        return None
    if any(_has_only_copy(node.name, service) for service in snapshot.services):
        return None
    well = [one for one in snapshot.nodes if one.role is Role.MEMBER and one.state in (NodeState.READY, NodeState.HOLDER)]
    for_replicas = any(_could_stand_in(one.name, node.name, view, snapshot) for one in well for view in snapshot.services)
    for_vote = node.voter and any(not one.voter for one in well)
    if not (for_replicas or for_vote):
        return None
    duties = join_with_and([duty for duty, applies in (("replicas", for_replicas), ("vote", for_vote)) if applies])
    return f"If it is permanently off, hand its {duties} to the other Pis", f"picluster node remove {node.name} --gone"


def is_off_for_a_day(node: NodeView, snapshot: ClusterSnapshot) -> bool:
    """Agents that have restarted since then have never heard it. Only for a voter does each heartbeat show that."""
    if node.state not in (NodeState.SILENT, NodeState.LEFT):
        return False
    if node.heard_s is not None:
        return node.heard_s >= LOST_S
    return node.voter and min((one.uptime_s for one in snapshot.nodes if one.uptime_s is not None), default=0.0) >= LOST_S


def _has_only_copy(node: str, service: ServiceView) -> bool:
    reasons = (reason for report in service.nodes for reason in report.reasons)
    return any(
        reason.code is Code.NEWEST_DATA_LOST or (reason.code in ELSEWHERE_CODES and reason.value() == node)
        for reason in reasons
        if not service.runs_on
    )


def _could_stand_in(spare: str, dead: str, service: ServiceView, snapshot: ClusterSnapshot) -> bool:
    """Tell whether the service lacks its replica on the dead node, and the spare one lacks only a place in its `nodes`."""
    floating = snapshot.find_address(service.address)
    has_one_copy = any(reason.code is Code.ONE_COPY for reason in service.running_reasons)
    is_copied = has_one_copy or bool(service.data and service.data.copied)
    if floating is None or dead not in floating.candidates or not is_copied:
        return False
    if spare not in floating.candidates:
        return bool(service.app)
    report = service.report_of(spare)
    homes = report.find_reason(Code.DATA_ONLY_ON) if report else None
    return homes is not None and dead in homes.value().split(" and ")


def _list_only_copy_conditions(snapshot: ClusterSnapshot) -> Iterator[Condition]:
    """Yield one condition for each app with data that was set aside and exists nowhere else, until the owner deletes it.

    It is a warning unless the owner's own commands set it all aside.
    """
    kinds_by_app: dict[str, dict[str, list[str]]] = {}
    for node in snapshot.nodes:
        for only_copy in node.only_copies:
            kinds_by_app.setdefault(only_copy.app, {}).setdefault(node.name, []).append(only_copy.kind)
    for app, kinds_by_node in kinds_by_app.items():
        holdings = (
            f"{node} has set aside {join_with_and([ONLY_COPY_CONTENTS.get(kind, 'data') for kind in kinds])}"
            for node, kinds in kinds_by_node.items()
        )
        yield make_condition(
            ConditionKind.DATA_SET_ASIDE,
            app,
            f"{app}: {'; '.join(holdings)}",
            "To restore or delete that data",
            f"picluster services kept {app}",
            is_severe=any(OnlyCopyKind.NOT_COPIED.value in kinds for kinds in kinds_by_node.values()),
            nodes=tuple(kinds_by_node),
        )
