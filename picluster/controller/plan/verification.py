"""The end of `up`: finds out whether the agents, addresses, services and successors are well."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from picluster.agent.clients.cluster import SETTLE_TIMEOUT_S, Cluster
from picluster.agent.clients.health import ClusterHealth, build_agent_report, sees_all_well
from picluster.agent.clients.waiting import Wait
from picluster.agent.requests import RestartService
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.core.conditions.app_parts import merge_app_parts
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.rehearsals import Proof
from picluster.core.model.inventory import FloatingAddress, Inventory, Node
from picluster.core.model.services import Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.model.vitals import CompanionStatus
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.app_table import AppRow, build_app_row
from picluster.core.texts.links import find_app_address
from picluster.core.texts.node_failures import describe_failures_by_reason
from picluster.errors import ControlError
from picluster.lights.boards import wiring_of
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.plan import ChangeTarget, Plan, TargetKind
from picluster.services.health.failed_starts import LastLines
from picluster.services.health.readiness_wait import (
    GetLastLines,
    SilentService,
    fetch_last_lines,
    wait_until_services_answer,
)
from picluster.services.old_addresses.ports import is_only_passed_on
from picluster.services.rehearsals.waiting import format_takeover_lines, list_takeovers, wait_for_rehearsals
from picluster.services.updates.requests import IsAtWork
from picluster.services.updates.rollout import ANSWER_S
from picluster.sites.acme.waiting import wait_for_public_certificates
from picluster.sites.name_report import describe_site_links, list_name_warnings

QUICK_S = 0.3
REACH_S = 8.0
"""How long a floating address may take to answer. A reverse proxy that has just stopped keeps new connections waiting for 4
s, and TCP may not try again before the seventh second."""

Reach = Callable[[FloatingAddress, int, float], bool]
"""Whether the address accepts or refuses this machine's connection to this TCP port, within so many seconds."""


SETTLING_S = 1.0
RECORDS_S = 60.0
"""The holder of a volume compares the voters' records every 30 s."""
COMPANION_S = 20.0
"""How long a companion may take to start and to open its pins."""


class Verification:
    """Checks the cluster after a plan was applied, and adds what it finds to the report."""

    def __init__(self, cluster: Cluster, reach: Reach) -> None:
        self._cluster = cluster
        self._inventory = cluster.inventory
        self._pool = cluster.pool
        self._reach = reach

    def check_agents(self, report: Report, *, changed: bool) -> Report:
        """Return the report with the cluster's health: whether a majority receives every agent, and whether every address is
        held and answers.

        `changed` says that the run has changed something, and makes this wait for the agents to join. If all nodes have
        failed, the report is returned as it is.
        """
        if (health := self._ask_health(report.nodes, changed=changed)) is None:
            return report
        fresh = tuple(name for name in self._cluster.fresh_nodes if all(node.node != name for node in report.nodes))
        problems = self._list_problems(health, fresh)
        return replace(report, standing=health, troubles=(*report.troubles, *problems), fresh_nodes=fresh)

    def await_services(
        self,
        report: Report,
        services: Sequence[Service],
        plan: Plan,
        untouched: Collection[str],
        updated: Sequence[str] = (),
    ) -> Report:
        """Wait until these services have answered or failed, and return the report with the failures and the present
        holders, since addresses may move meanwhile. A report that has problems already is returned at once.

        Failed services that `plan` has changed are restarted first, except for apps, and public certificates are awaited
        too. `untouched` names the services that the updates have left alone, and `updated` those that have a new version.
        """
        if not services or report.troubles or report.failed or report.standing is None:
            return report
        node = report.nodes[0].node
        take_snapshot = partial(self._cluster.try_snapshot, node)
        show = self._cluster.make_stage_reporter(node)
        self._restart_failed_services(node, plan)
        last_lines = LastLines(partial(fetch_last_lines, self._cluster))
        silent = wait_until_services_answer(
            services,
            take_snapshot,
            lambda text: show(last_lines.add_to(text)),
            self._cluster.pause,
            time.monotonic,
            self._is_at_work,
            untouched,
            last_lines.watch,
        )
        uncertified = wait_for_public_certificates(self._inventory, take_snapshot, show, self._cluster.pause, time.monotonic)
        self._end_progress(node)
        addresses = snapshot.addresses if (snapshot := take_snapshot()) else ()
        holders = {floating.name: floating.holder for floating in addresses if floating.holder}
        targets = {change.target for node_plan in plan.nodes for change in node_plan.changes}
        changed = [service for service in services if ChangeTarget(TargetKind.UNIT, service.unit) in targets]
        app_lines = list(describe_app_addresses(snapshot, services, updated)) if snapshot else []
        site_links = "" if silent else describe_site_links(self._inventory, snapshot, changed if app_lines else services)
        minor_failures = (self._explain_silent_service(service) for service in silent if service.is_minor)
        return replace(
            report,
            standing=replace(report.standing, holders={**report.standing.holders, **holders}),
            troubles=(*(self._explain_silent_service(service) for service in silent if not service.is_minor), *uncertified),
            warnings=(*minor_failures, *list_name_warnings(snapshot, changed)),
            page="\n".join(dict.fromkeys((*site_links.splitlines(), *app_lines))),
        )

    def await_answers(self, services: Sequence[Service], informant: str) -> list[str]:
        """Wait until these services answer, as the node `informant` sees it. Return why any does not."""
        take_snapshot = partial(self._cluster.try_snapshot, informant)
        show = self._cluster.make_stage_reporter(informant)
        silent = wait_until_services_answer(
            services, take_snapshot, show, self._cluster.pause, time.monotonic, self._is_at_work
        )
        self._end_progress(informant)
        return [self._explain_silent_service(service) for service in silent if not service.is_minor]

    def await_records(self, report: Report, fetch_unrecorded: Callable[[], Mapping[str, Sequence[str]]]) -> Report:
        """Wait until each voter knows which replicas of the running services are current. Until then, one dead Pi could keep
        them down. Return the report with a warning for each voter that does not."""
        if report.failed or report.standing is None or not (unrecorded := fetch_unrecorded()):
            return report
        node = next(iter(unrecorded))
        snapshot = self._cluster.try_snapshot(node)
        idle = {view.name for view in snapshot.services if not view.runs_on} if snapshot else set()
        in_use = {
            volume.name for service in self._inventory.services if service.name not in idle for volume in service.volumes
        }
        show = self._cluster.make_stage_reporter(node)
        for _ in self._cluster.make_wait(RECORDS_S):
            lacking = {voter: names for voter, volumes in unrecorded.items() if (names := sorted(in_use & {*volumes}))}
            if not lacking:
                break
            show("waiting until it knows which replicas are current")
            self._cluster.pause(SETTLING_S)
            unrecorded = fetch_unrecorded()
        self._end_progress(node)
        warnings = (
            f"{voter} does not know yet which replicas of {join_with_and(names)} are current, so a failover may have to "
            "wait for the failed Pi. See picluster doctor"
            for voter, names in lacking.items()
        )
        return replace(report, warnings=(*report.warnings, *warnings))

    def await_takeovers(self, report: Report, new: Collection[str]) -> Report:
        """Wait for the first rehearsal of the `new` apps. Return the report with their successors, and with the apps that
        lack one.

        The report is returned at once if it has problems already, or if there are no apps or rehearsed services. A failed
        rehearsal counts as a problem only for a new app.
        """
        has_apps = any(service.app or service.is_rehearsed for service in self._inventory.services)
        if report.troubles or report.failed or not has_apps:
            return report
        node = report.nodes[0].node
        try:
            snapshot = wait_for_rehearsals(self._cluster, new, self._cluster.make_stage_reporter(node))
        except ControlError as error:
            doubt = (f"! cannot tell whether other Pis could take over: {error}",)
            return replace(report, takeovers=doubt, untried=doubt)
        finally:
            self._end_progress(node)
        lines: list[str] = []
        troubles: list[str] = []
        tried: list[AppRow] = []
        untried: list[str] = []
        for name, view, succession in list_takeovers(snapshot):
            description = list(format_takeover_lines(name, view, succession))
            if name in new and succession.verdict and succession.verdict.proof is Proof.FAILED:
                troubles.append("\n".join(line.strip() for line in description).removeprefix("✗ "))
            elif name in new or any(cause.code in (Code.NO_SHARE, Code.REHEARSAL_FAILED) for cause in succession.reasons):
                lines += description
                if succession.successor and succession.verdict and succession.verdict.proof is Proof.TRIED:
                    parts = [part for part in snapshot.services if part.app_name == name]
                    tried.append(build_app_row(snapshot, name, merge_app_parts(view, parts), succession))
                else:
                    untried += description
        return replace(report, takeovers=tuple(lines), tried=tuple(tried), untried=tuple(untried), troubles=tuple(troubles))

    def check_companions(self, report: Report) -> Report:
        """Return the report with a warning for each failed part of a companion. Nodes with wired LEDs or a button, or with a
        failure that this run may have fixed, are asked until their companion has tried the new settings."""
        names = [node.node for node in report.nodes if node.state is not State.FAILED]
        snapshot = self._cluster.try_snapshot(names[0]) if names and report.standing else None
        warnings: list[str] = []
        wait = self._cluster.make_wait(COMPANION_S)
        for view in snapshot.nodes if snapshot else ():
            parts = wiring_of(self._node_named(view.name)).wired_parts if view.name in names else ()
            failures = view.failed_parts
            if view.name in names and (parts or failures):
                if status := self._await_companion(view.name, parts, wait):
                    failures = status.failures
                elif not failures:
                    warnings.append(f"{view.name}: its companion does not report on its {' and '.join(parts)}")
            warnings += (f"{view.name}: {failure}" for failure in failures)
        return replace(report, warnings=(*report.warnings, *warnings))

    def _await_companion(self, node: str, parts: Collection[str], wait: Wait) -> CompanionStatus | None:
        """Return the companion's status once each of these parts works or has failed; None if `wait` ends first."""
        with suppress(ControlError):
            for _ in wait:
                status = self._cluster.fetch_status(node).companion
                if status and {*status.working, *(failure.part for failure in status.failures)}.issuperset(parts):
                    return status
        return None

    def _is_at_work(self, service: Service, node: str, within_s: float) -> bool:
        """Ask the node whether the starting service has written data or log lines within the last `within_s` seconds."""
        request = IsAtWork(service.unit, within_s, tuple(volume.path for volume in service.volumes))
        return bool(send_quietly(self._pool, [self._node_named(node)], request, ANSWER_S)[node].value)

    def _restart_failed_services(self, informant: str, plan: Plan) -> None:
        """Restart each failed service on the nodes on which the plan has changed it. For apps, the nodes do that themselves.
        `informant` is the node that is asked for the state."""
        changed = {(node.node, change.target) for node in plan.nodes for change in node.changes if change.steps}
        snapshot = self._cluster.try_snapshot(informant) if changed else None
        for view in (view for view in (snapshot.services if snapshot else ()) if not view.app):
            for report in view.nodes:
                if (
                    report.state is ServiceState.FAILED
                    and (report.node, ChangeTarget(TargetKind.UNIT, view.unit)) in changed
                ):
                    with suppress(ControlError):  # the wait for its answer tells the rest
                        self._cluster.ask(report.node, RestartService(view.name))

    def _explain_silent_service(self, silent: SilentService) -> str:
        """Return why the service does not answer, followed by the last lines of its log, which are fetched from its
        node."""
        nodes = [self._node_named(silent.node)] if silent.node else []
        outcomes = send_quietly(self._pool, nodes, GetLastLines(silent.service.unit), SETTLE_TIMEOUT_S)
        return "\n".join([silent.text, *(f"| {line}" for outcome in outcomes.values() for line in outcome.value or ())])

    def _ask_health(self, nodes: Sequence[NodeReport], *, changed: bool) -> ClusterHealth | None:
        """Ask the agents for the health of the cluster; return None if all nodes have failed.

        After changes, wait for the agents to join. Otherwise one agent that reports all nodes as healthy is enough.
        `changed` tells which case applies.
        """
        succeeded = [self._node_named(node.node) for node in nodes if node.state is not State.FAILED]
        if not succeeded:
            return None
        if not changed:
            snapshot = self._cluster.try_snapshot(succeeded[0].name)
            if snapshot is not None and sees_all_well(
                self._inventory, account := build_agent_report(succeeded[0].name, snapshot)
            ):
                return ClusterHealth({}, dict(account.holders), 1, 1)
            # An address may have been moving at that moment.
            self._cluster.pause(SETTLING_S)
            return self._cluster.fetch_health()
        return self._await_agents(succeeded)

    def _await_agents(self, nodes: Sequence[Node]) -> ClusterHealth:
        """Wait until the agents of these nodes have joined, or the time is up, and return the cluster's health."""
        show_progress = self._pool.prompts.watcher.handle_progress
        for node in nodes:
            show_progress(Progress(node.name, ProgressKind.STAGE, "waiting for its agent to join"))
        health = self._cluster.wait_until_well(nodes)
        for node in nodes:
            self._end_progress(node.name)
        return health

    def _list_problems(self, health: ClusterHealth, fresh: Sequence[str]) -> tuple[str, ...]:
        """Return the problems of the cluster: silent nodes, what the agents report, and held addresses that do not answer a
        probe from this machine. What merely follows from the `fresh` nodes is left out."""
        silent_nodes = {name: reason for name, reason in self._cluster.silent_nodes.items() if name not in fresh}
        problems = describe_failures_by_reason(silent_nodes)
        if fresh:
            problems.append(f"{join_with_and(fresh)} {'is' if len(fresh) == 1 else 'are'} not set up yet")
            configuration = self._inventory.configuration
            if not configuration.has_quorum([voter for voter in configuration.voters if voter not in fresh]):
                return (*problems[:-1], f"{problems[-1]}, so the cluster has no majority and cannot start")
            health = replace(health, unheard={name: count for name, count in health.unheard.items() if name not in fresh})
        holders = {address: node for address, name in health.holders.items() if (node := self._inventory.node(name or ""))}
        unreached = (
            f"{floating.name} ({floating.address}) is not reachable from this machine, "
            f"though {holders[floating.name].name} holds it"
            for floating in find_silent_addresses(self._inventory, holders, self._reach)
        )
        return (*problems, *health.describe_problems(), *unreached)

    def _end_progress(self, node: str) -> None:
        self._pool.prompts.watcher.handle_progress(Progress(node, ProgressKind.ENDED, ""))

    def _node_named(self, name: str) -> Node:
        return next(node for node in self._inventory.nodes if node.name == name)


def find_silent_addresses(inventory: Inventory, holders: Mapping[str, Node], reach: Reach) -> Iterator[FloatingAddress]:
    """`holders` are by the names of their addresses.

    A firewall may leave only SSH open. But sshd locks out a client that keeps connecting without a login (man 5 sshd_config,
    PerSourcePenalties), so behind a firewall one answer counts for all addresses of a holder's interface.
    """
    behind_firewall: set[tuple[str, str]] = set()
    for floating in inventory.configuration.addresses:
        holder = holders.get(floating.name)
        if holder is None:
            continue
        link = (holder.name, floating.interface)
        if is_only_passed_on(inventory, floating):  # also its SSH port
            if not reach(floating, holder.port, REACH_S):
                yield floating
        elif link not in behind_firewall and not reach(floating, holder.port, QUICK_S):
            if not reach(floating, holder.access.port, REACH_S):
                yield floating
            elif not reach(floating, holder.port, QUICK_S):  # the first try may have waited for ARP
                behind_firewall.add(link)


def describe_app_addresses(snapshot: ClusterSnapshot, services: Sequence[Service], updated: Sequence[str]) -> Iterator[str]:
    """Yield a line for each app of the `updated` services that clients can reach. The reverse proxy is no such app."""
    for app in dict.fromkeys(service.app_name for service in services if service.name in updated and not service.answers_at):
        if address := find_app_address(snapshot, services, app):
            yield f"{app} is at {address}"
