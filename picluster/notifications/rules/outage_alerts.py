"""When the owner hears of the conditions of nodes, services and addresses, and in which words. An app has one name."""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator

from picluster.core.conditions.cluster import advise_on_lost_node, is_off_for_a_day, list_conditions_of_kind
from picluster.core.conditions.condition import Condition, ConditionKind
from picluster.core.conditions.older_copies import ACCEPT_COMMAND
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.service_health import list_unknown_nodes
from picluster.core.conditions.services import RECOVER_COMMAND
from picluster.core.conditions.sites import EVERY_SITE
from picluster.core.conditions.successors import predict_service_succession
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView, ServiceView
from picluster.core.texts.amounts import format_duration, format_milliseconds, join_with_and
from picluster.core.texts.maintenance import FORGOTTEN_S
from picluster.core.texts.services import describe_stop
from picluster.notifications.rules.alert import PLANNED_S, Alert, Topic, join_sentences
from picluster.notifications.rules.alert_timers import Absences, absent_nodes, is_alive
from picluster.notifications.rules.ledger import Ledger
from picluster.sites.outages import DOWN_S as SITE_DOWN_S

DOWN_S = 10.0
TAKEOVER_S = 8.0
"""The message about a node waits so much longer for its services to run elsewhere."""
BACK_S = 10.0
SERVICE_DOWN_S = 30.0
DEGRADED_S = 120.0
NO_AGENT_S = 300.0
IDLE = (ConditionKind.SERVICE_DOWN, ConditionKind.SERVICE_CHANGING)


def group_services_by_app(snapshot: ClusterSnapshot) -> dict[str, list[ServiceView]]:
    """Return the snapshot's services by the name of their app. A service without an app stands under its own name."""
    services_by_app: dict[str, list[ServiceView]] = {}
    for service in snapshot.services:
        services_by_app.setdefault(service.app_name, []).append(service)
    return services_by_app


def find_apps_with_successor(snapshot: ClusterSnapshot) -> set[str]:
    """Return the names of the apps and services that another node could take over.

    While nobody holds a service's address, it neither has a successor nor lacks one.
    """
    names = {service.app_name for service in snapshot.services if predict_service_succession(snapshot, service).successor}
    return names - _conditions_by_app(snapshot, ConditionKind.NO_SUCCESSOR).keys()


def describe_protection(snapshot: ClusterSnapshot) -> str:
    """Return a sentence for the end of an outage: which nodes are still down, or whether all services have a successor.

    It is empty if all nodes are back but a service is down, or all services are stopped.
    """
    if absent_names := [node.name for node in absent_nodes(snapshot)]:
        return f"{join_with_and(absent_names)} {'is' if len(absent_names) == 1 else 'are'} still down"
    if _conditions_by_app(snapshot, *IDLE) or all(service.stopped for service in snapshot.services):
        return ""
    unprotected = _conditions_by_app(snapshot, ConditionKind.NO_SUCCESSOR)
    return (
        f"All services are running, but there is no successor for {join_with_and(unprotected)}"
        if unprotected
        else "All services have a successor again"
    )


def _conditions_by_app(snapshot: ClusterSnapshot, *kinds: ConditionKind) -> dict[str, Condition]:
    """Return the service conditions of these kinds, by the name of their app or service."""
    return {condition.subject: condition for condition in list_conditions_of_kind(snapshot, *kinds) if condition.services}


def make_no_agent_alert(node: str) -> Alert:
    advice = "See why: picluster logs"
    return Alert(Topic.MAJORITY.key(), f"The agent on {node} is not running", NO_AGENT_S, Severity.BAD, advice=advice)


def list_lost_nodes(snapshot: ClusterSnapshot, ledger: Ledger) -> Iterator[tuple[Alert, str]]:
    """Yield an alert for each node that a spare one could replace by now, and a name for this outage of it."""
    for node in absent_nodes(snapshot):
        outage = ledger.entry(Topic.NODE.key(node.name))
        if outage.is_open and is_off_for_a_day(node, snapshot) and (fix := advise_on_lost_node(node, snapshot)):
            title = f"{node.name} has been down for a day"
            yield (
                Alert(Topic.LOST.key(node.name), title, 0.0, Severity.WARNING, advice=": ".join(fix)),
                f"{outage.since_s:.0f}",
            )


class Outages:
    """Makes the alerts about the majority, nodes, services and addresses from one snapshot.

    `protected` are the services that have had a successor; others are not meant to have one. `ledger` has what the owner
    knows.
    """

    def __init__(
        self,
        snapshot: ClusterSnapshot,
        inventory: Inventory,
        absences: Absences,
        protected: Collection[str],
        ledger: Ledger,
    ) -> None:
        entries = {node.name: ledger.entry(Topic.NODE.key(node.name)) for node in snapshot.nodes}
        self._announced_down = [name for name, entry in entries.items() if entry.is_open and not entry.flapping]
        self._ledger = ledger
        self._idle = _conditions_by_app(snapshot, *IDLE)
        self._snapshot = snapshot
        self._inventory = inventory
        self._protected = protected
        self._absent = absent_nodes(snapshot)
        self._excused_s = {node.name: absences.excused_s(node.name) for node in self._absent}
        self._unprotected = _conditions_by_app(snapshot, ConditionKind.NO_SUCCESSOR)

    def judge_majority(self) -> Alert:
        """Return the alert that the cluster has lost its majority, or that it has one.

        The loss counts as planned, and is told later, if no node is missing unexpectedly except those that the owner knows
        of.
        """
        key = Topic.MAJORITY.key()
        lost = next(iter(list_conditions_of_kind(self._snapshot, ConditionKind.NO_MAJORITY)), None)
        if lost is None:
            return Alert(key, "The cluster has a majority again", BACK_S)
        missing = lost.nodes
        alive = [node.name for node in self._snapshot.nodes if is_alive(node)]
        excused_s = min(
            (self._excused_s.get(name, 0.0) for name in missing if name not in self._announced_down), default=0.0
        )
        return Alert(
            key,
            f"No majority, {join_with_and(alive)} cannot reach {join_with_and(missing)}",
            excused_s or DOWN_S,
            Severity.BAD,
            "Unless the others can still reach each other, all floating addresses and services are down",
            f"Check the switch and the Pis' power and cables. {lost.fix}",
        )

    def generate_alerts(self, with_notifier: Collection[str], wall_s: float) -> Iterator[Alert]:
        """Yield the alerts, good or bad, for each node, each app and its failover, and each address.

        `with_notifier` are the nodes whose notifier is heard.
        """
        for node in self._snapshot.nodes:
            if node in self._absent:
                yield self._make_node_down_alert(node, has_power=node.name in with_notifier)
            elif is_alive(node):
                yield Alert(Topic.NODE.key(node.name), f"{node.name} is back", BACK_S)
        protected = find_apps_with_successor(self._snapshot)
        doubted = _conditions_by_app(self._snapshot, ConditionKind.SUCCESSOR_DOUBTED)
        for name, parts in group_services_by_app(self._snapshot).items():
            yield (alert := self._judge_service(name, parts, wall_s))
            if doubt := doubted.get(name):
                delay_s = max(DEGRADED_S, self._planned_work_delay_s())
                yield Alert(
                    Topic.FAILOVER.key(name),
                    f"The failover of {name} may fail",
                    delay_s,
                    doubt.severity,
                    doubt.text,
                    doubt.fix,
                )
            elif name in protected:
                yield Alert(Topic.FAILOVER.key(name), f"{name} has a successor again", BACK_S)
            elif name in self._unprotected and name in self._protected:
                yield self._make_no_failover_alert(name, parts, is_explained=alert.is_problem or bool(self._absent))
        yield from self._judge_addresses()

    def _make_node_down_alert(self, node: NodeView, *, has_power: bool) -> Alert:
        """Return the alert that a node is down, with what has moved, what does not run, and what the owner should do.
        `has_power` means that its notifier is still heard; the advice is then to read the agent's log, and no recovery is
        suggested."""
        name = node.name
        excused_s = self._excused_s[node.name]
        idle_conditions = self._idle.values()
        down_conditions = [condition for condition in idle_conditions if condition.kind is ConditionKind.SERVICE_DOWN]
        consequences = [*self._describe_moves(node), *(condition.text for condition in idle_conditions)]
        if has_power:
            advice = f"It has power and network, but its agent is not running. See why: picluster logs {name}"
        elif excused_s >= PLANNED_S:
            advice = "It was stopped on purpose, or is not set up yet. Start it, or remove it: picluster node remove " + name
        else:
            replacement = ": ".join(advise_on_lost_node(node, self._snapshot) or ())
            advice = ". ".join(filter(None, ("Check its power supply and network cable", replacement)))
        fixes = [
            condition.fix
            for condition in down_conditions
            if condition.command == RECOVER_COMMAND and not has_power and excused_s < PLANNED_S
        ]
        fixes += [condition.fix for condition in down_conditions if condition.command.startswith(ACCEPT_COMMAND)]
        return Alert(
            Topic.NODE.key(name),
            f"{name} is down",
            excused_s or DOWN_S,
            Severity.BAD,
            join_sentences(*consequences, self._describe_remaining_failover(name)),
            ". ".join(dict.fromkeys([advice, *fixes])),
            TAKEOVER_S if idle_conditions else 0.0,
            tuple(Topic.SERVICE.key(condition.subject) for condition in down_conditions),
        )

    def _describe_moves(self, node: NodeView) -> Iterator[str]:
        """Yield a sentence for each app or address that has moved off the node since it was last heard, with its
        downtime."""
        for floating in self._snapshot.addresses:
            move = floating.last_move
            if move is None or move.previous != node.name or node.heard_s is None or move.ago_s > node.heard_s:
                continue
            apps_at_address = {
                name: parts
                for name, parts in group_services_by_app(self._snapshot).items()
                if parts[0].address == floating.name
            }
            for name, parts in apps_at_address.items():
                reports = [report for part in parts for report in part.nodes if report.node == move.holder]
                if reports and all(report.state is ServiceState.RUNNING for report in reports):
                    answers_s = min(report.for_s for report in reports)
                    restarted = parts[0].run is RunMode.ONCE
                    outage = format_duration(node.heard_s - answers_s) if restarted else format_milliseconds(move.outage_ms)
                    yield f"{name} moved to {move.holder} and was down for {outage}"
            if not apps_at_address:
                outage_duration = format_milliseconds(move.outage_ms)
                yield f"The address {floating.name} moved to {move.holder} and was down for {outage_duration}"

    def _describe_remaining_failover(self, node: str) -> str:
        """Return a sentence that says whether failover still works while this node is down."""
        quorum = self._snapshot.quorum
        if node in quorum.voters and not quorum.spare_votes:
            return f"No failover left until {node} is back"
        unprotected = [name for name in self._unprotected if name in self._protected]
        return (
            f"No failover for {join_with_and(unprotected)} until {node} is back" if unprotected else "Failover still works"
        )

    def _judge_service(self, name: str, parts: list[ServiceView], wall_s: float) -> Alert:
        """Return the alert for an app: it or its site is down, it was stopped, fails on some nodes, or runs."""
        key = Topic.SERVICE.key(name)
        runs_on = join_with_and(dict.fromkeys(node for part in parts for node in part.runs_on))
        if idle := self._idle.get(name):
            advice = idle.fix or f"See its log: picluster services logs {idle.services[0]}"
            is_unknown = all(list_unknown_nodes(part, self._snapshot) and not part.down_sites for part in parts)
            title = f"The state of {name} is unknown" if is_unknown else f"{name} is down"
            return Alert(key, title, self._service_down_delay_s(idle), Severity.BAD, idle.text, advice)
        if site := _conditions_by_app(self._snapshot, ConditionKind.SITE_DOWN).get(name):
            urls = [url for part in parts for url in part.down_sites]
            title = "Every site is down" if EVERY_SITE in urls else f"{name} is down"
            delay_s = max(SERVICE_DOWN_S - SITE_DOWN_S, self._planned_work_delay_s())
            return Alert(key, title, delay_s, Severity.BAD, site.text, site.fix, unseen_s=SITE_DOWN_S)
        if all(part.stopped for part in parts):
            return Alert(key, f"{name} {describe_stop(parts[0])}", BACK_S)
        degraded = _conditions_by_app(self._snapshot, ConditionKind.SERVICE_DEGRADED).get(name)
        failing = [(part, report) for part in parts for report in part.nodes if report.state.is_trouble]
        if degraded and failing and not (parts[0].run is RunMode.ONCE and self._was_announced_down(key, degraded, wall_s)):
            title = f"{name} is failing on {join_with_and(dict.fromkeys(report.node for _, report in failing))}"
            text = join_sentences(*(f"{part.name} {report}" for part, report in failing), f"It runs on {runs_on}")
            return Alert(key, title, max(DEGRADED_S, self._planned_work_delay_s()), Severity.WARNING, text, degraded.fix)
        return Alert(key, f"{name} is running again on {runs_on}", BACK_S)

    def _was_announced_down(self, key: str, failure: Condition, wall_s: float) -> bool:
        """Return whether the owner was told that the service is down since this failure began.

        A node remembers its failure for an hour, which must not hold back the message that the service runs again.
        """
        entry = self._ledger.entry(key)
        if entry.is_open:
            return entry.severity is Severity.BAD
        return any(wall_s - begin_s <= (failure.since_s or 0) for begin_s in entry.begins_s)

    def _service_down_delay_s(self, idle: Condition) -> float:
        """Return how many seconds a service may be down before the owner is told.

        A start or stop may take as long as the inventory allows, twice, since a move or an update has both.
        """
        parts = [service for service in self._inventory.services if service.name in idle.services]
        under_way_s = (
            sum(2 * (part.start_s + part.stop_s) for part in parts) if idle.kind is ConditionKind.SERVICE_CHANGING else 0.0
        )
        return max(SERVICE_DOWN_S, under_way_s, self._planned_work_delay_s())

    def _planned_work_delay_s(self) -> float:
        """Return how many seconds alerts should wait because of maintenance or a planned absence, or 0 if there is neither.

        While the owner works on a node, its services may have nowhere to run.
        """
        if any(node.maintenance_s is not None for node in self._snapshot.nodes):
            return FORGOTTEN_S
        return max((time_s for node, time_s in self._excused_s.items() if node not in self._announced_down), default=0.0)

    def _make_no_failover_alert(self, name: str, parts: list[ServiceView], *, is_explained: bool) -> Alert:
        """Return the warning that an app has no successor. It never becomes due if another message explains the cause: if
        the caller says so with `is_explained`, or a rehearsal has failed."""
        condition = self._unprotected[name]
        if is_explained or condition.find_reason(Code.REHEARSAL_FAILED):
            delay_s = math.inf  # the message about the cause says it
        elif any(node.state is NodeState.STANDBY for node in self._snapshot.nodes):
            delay_s = FORGOTTEN_S
        else:
            # An update reaches the successor only after its trial.
            is_under_way = condition.find_reason(Code.COPY_UNDER_WAY, Code.OUTDATED)
            delay_s = max(PLANNED_S if is_under_way else DEGRADED_S, self._planned_work_delay_s())
        part = next(part for part in parts if part.name in condition.services)
        hindrance = predict_service_succession(self._snapshot, part).hindrance
        text = f"{name} would go down if {part.runs_on[0]} failed: {hindrance}"
        advice = condition.fix or "See why: picluster doctor"
        return Alert(Topic.FAILOVER.key(name), f"No failover for {name}", delay_s, Severity.WARNING, text, advice)

    def _judge_addresses(self) -> Iterator[Alert]:
        """Yield an alert for each floating address: it is held, lies outside the network, or has no holder without a known
        cause."""
        conditions_by_address = {
            condition.subject: condition
            for condition in list_conditions_of_kind(
                self._snapshot, ConditionKind.ADDRESS_OUTSIDE, ConditionKind.ADDRESS_VACANT
            )
        }
        for floating in self._snapshot.addresses:
            name = floating.name
            key = Topic.ADDRESS.key(floating.name)
            condition = conditions_by_address.get(floating.name)
            delay_s = max(SERVICE_DOWN_S, self._planned_work_delay_s())
            if condition is None:
                yield Alert(key, f"{name} is reachable again on {floating.holder}", BACK_S)
            elif condition.kind is ConditionKind.ADDRESS_OUTSIDE:
                yield Alert(
                    key, f"{name} lies outside the network", delay_s, condition.severity, condition.text, condition.fix
                )
            elif not condition.explained:
                text = f"No node holds {floating.address}"
                advice = "See why: picluster status"
                yield Alert(key, f"{name} is unreachable", delay_s, condition.severity, text, advice)
