"""Waits until all services answer, and tells why one does not, with the last lines that its program wrote."""

from __future__ import annotations

import math
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from picluster.agent.clients.agents import CONFIRM_FAILURE_S
from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.waiting import Wait
from picluster.core.conditions.cluster import find_failure_by_name
from picluster.core.conditions.condition import Condition
from picluster.core.conditions.judgements import Effect, judge_reasons
from picluster.core.conditions.reasons import Code
from picluster.core.conditions.services import SEE_LOG_FIX
from picluster.core.console.log_lines import clean_log_line
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import CHANGING_STATES, ClusterSnapshot, ServiceView
from picluster.core.slow_starts import is_stuck_on_share, may_continue_start
from picluster.core.texts.services import describe_place
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.runtime.places import LOGS
from picluster.services.health.known_checks import advise_on_setup
from picluster.services.logs.program_log import SEARCHED_LINES, extract_program_lines
from picluster.services.logs.remote.reader import Query
from picluster.services.logs.requests import format_reader_command

ABSENT_S = 30.0
"""How long a service may start nowhere: its address has to find a node, and the copies of its data are checked."""
JOINING_S = 10.0
"""How long a new executor may take to report a service. Until then its node could not take the service over."""
MARGIN_S = 30.0
CRASHING_S = 45.0
"""How long an app's container may go on crashing."""
SIDE_CHECK_S = 60.0
"""How long the check of a side container is waited for, if that runs and nothing waits for it."""
JOURNAL_S = 30.0


@frozen_dataclass
class SilentService:
    service: Service
    text: str
    """A sentence that says what is wrong, and what fixes it."""
    node: str
    """The node that last tried to run the service, or an empty string if none did."""
    is_minor: bool = False
    """Whether the service's app works in spite of this."""


def wait_until_services_answer(
    services: Sequence[Service],
    snapshot: Callable[[], ClusterSnapshot | None],
    report: Callable[[str], None],
    pause: Callable[[float], None],
    now_s: Callable[[], float],
    is_at_work: Callable[[Service, str, float], bool] = lambda _service, _node, _within_s: False,
    untouched: Collection[str] = (),
    watch: Callable[[ServiceView], None] = lambda _view: None,
) -> list[SilentService]:
    """Poll until every service answers or has used up its time, reporting progress, and return those that do not answer.

    Services that a user has stopped or maintains are skipped. `is_at_work` tells whether a service has made progress on a
    node in the last seconds. A failure of an `untouched` service is returned without a wait, since nothing was done that
    could fix it. `snapshot` fetches the cluster's state for each poll, and `pause` sleeps between polls. `watch` gets
    each state of a service that does not answer.
    """
    late_starts = _LateStarts(is_at_work)
    last_busy_s = {service.name: 0.0 for service in services}
    """When each service was last seen starting or stopping."""
    longest_s = sum(service.answer_timeout_s + service.stop_s for service in services) * 2 + MARGIN_S
    wait = Wait(math.inf, pause, now_s)
    silent: list[SilentService] = []
    for _ in wait:
        cluster = snapshot()
        waiting = []
        given_up = {entry.service.name for entry in silent}
        silent = []
        views = {view.name: view for view in cluster.services} if cluster else {}
        maintained = {node.name for node in cluster.nodes if node.maintenance_s is not None} if cluster else set()
        for service in services:
            view = views.get(service.name, ServiceView(service.name, service.unit, service.run, service.address))
            if view.stopped or any(node_view.node in maintained for node_view in view.nodes):
                continue
            if _is_answering(view):
                if wait.waited_s < JOINING_S and any(node_view.find_reason(Code.NO_EXECUTOR) for node_view in view.nodes):
                    waiting.append(service.name)
                continue
            watch(view)
            states = {node_view.state for node_view in view.nodes}
            is_due = wait.waited_s >= (JOINING_S if ServiceState.UNHEALTHY in states else SIDE_CHECK_S)
            if is_due and _lacks_only_a_side_check(view, services):
                silent.append(replace(_build_silent_service(service, view, None), is_minor=True))
                continue
            is_blocked = not given_up.isdisjoint(service.after)
            is_blocked |= bool(view.nodes) and all(
                Effect.NEEDS_OWNER in judge_reasons(node_view.reasons).effects for node_view in view.nodes
            )
            is_blocked |= any(map(is_stuck_on_share, view.nodes))
            is_busy = bool(states & {ServiceState.STARTING, ServiceState.STOPPING})
            if service.app:
                is_busy = late_starts.is_worth_waiting_for(service, view, views, wait.waited_s)
            if is_busy and not is_blocked:
                last_busy_s[service.name] = wait.waited_s
            patience_s = CONFIRM_FAILURE_S if is_blocked or any(state.is_trouble for state in states) else ABSENT_S
            if service.app and not is_blocked:
                patience_s = max(patience_s, late_starts.allow_crashes_for_s(view, wait.waited_s))
            stays_down = service.name in untouched and _has_failed(states)
            deadline_s = min(last_busy_s[service.name] + patience_s, math.inf if service.app else longest_s)
            if not stays_down and wait.waited_s < deadline_s:
                waiting.append(service.name)
            else:
                failure = find_failure_by_name(cluster, service.name) if cluster else None
                silent.append(_build_silent_service(service, view, failure))
        if not waiting:
            break
        report(_describe_wait([service for service in services if service.name in waiting], services, views))
    return silent


def _describe_wait(awaited: Sequence[Service], services: Sequence[Service], views: Mapping[str, ServiceView]) -> str:
    names = list(dict.fromkeys(service.app_name for service in awaited))
    count = f"{len(names)} of {len({service.app_name for service in services})} apps and services"
    text = f"waiting until {' and '.join(names) if len(names) <= 3 else count} answer{'s' * (len(names) == 1)}"
    reports = (report for service in awaited if service.name in views for report in views[service.name].nodes)
    shares = dict.fromkeys(str(reason) for report in reports if (reason := report.find_reason(Code.AWAITS_SHARE)))
    return "; ".join((text, *shares, *filter(None, map(advise_on_setup, awaited))))


@dataclass
class _LateStarts:
    """Decides how long to wait for the containers of apps, whose start has no timeout of its own."""

    is_at_work: Callable[[Service, str, float], bool]
    _deadlines_s: dict[str, float] = field(default_factory=dict)
    _given_up: set[str] = field(default_factory=set)
    _ended_early: set[str] = field(default_factory=set)
    _unhealthy_from_start: set[str] = field(default_factory=set)
    """The services whose check has failed from the beginning. They are not starting, whatever they write."""

    def allow_crashes_for_s(self, view: ServiceView, waited_s: float) -> float:
        """Return the seconds for which the service may go on crashing before it is given up.

        A service that has once ended early is remembered, and gets twice the time: after a long wait for its database, the
        pause before its restart is a minute. So does one that runs again, since that run may still succeed. `waited_s` is
        how long the wait has lasted. Any other service gets `CRASHING_S`, or 0 if it is not crashing or was already crashing
        that long before the wait.
        """
        self._ended_early |= {view.name for node_view in view.nodes if node_view.find_reason(Code.ENDS_EARLY)}
        crash_ages_s = [node_view.for_s for node_view in view.nodes if node_view.find_reason(Code.KEEPS_CRASHING)]
        if view.name in self._ended_early or any(node_view.find_reason(Code.RUNS_AGAIN) for node_view in view.nodes):
            return 2 * CRASHING_S
        return CRASHING_S if any(for_s < waited_s + CRASHING_S for for_s in crash_ages_s) else 0.0

    def is_worth_waiting_for(
        self, service: Service, view: ServiceView, views: Mapping[str, ServiceView], waited_s: float
    ) -> bool:
        """Tell whether a service that starts, stops or is unhealthy still has time.

        When its deadline passes, the deadline is extended if the service makes progress. Otherwise the service is given up.
        That is remembered for all later calls. One that was unhealthy from the start gets no extension. `waited_s` is how
        long the wait has lasted. `views` has all services by name: while a dependency does not run yet, the lack of
        progress does not count.
        """
        nodes = [node_view.node for node_view in view.nodes if node_view.state in (*CHANGING_STATES, ServiceState.UNHEALTHY)]
        if not nodes or service.name in self._given_up:
            return False
        if any(name in views and not views[name].runs_on and not views[name].stopped for name in service.after):
            return may_continue_start(waited_s, service.start_s)  # its own time has not begun
        is_unhealthy = any(node_view.state is ServiceState.UNHEALTHY for node_view in view.nodes)
        if waited_s >= self._deadlines_s.setdefault(
            service.name, waited_s + (ABSENT_S if is_unhealthy else service.start_s)
        ):
            has_progressed = partial(self.is_at_work, service, nodes[0])
            if service.name not in self._unhealthy_from_start and may_continue_start(
                waited_s, service.start_s, has_progressed
            ):
                self._deadlines_s[service.name] += service.start_s
            else:
                self._given_up.add(service.name)
        if is_unhealthy and waited_s < JOINING_S:
            self._unhealthy_from_start.add(service.name)
        return service.name not in self._given_up


def _lacks_only_a_side_check(view: ServiceView, services: Sequence[Service]) -> bool:
    """Tell whether this is a running side container whose check does not pass, and for which no service waits."""
    is_running = any(node_view.find_reason(Code.CHECK_PENDING, Code.CHECK_FAILED) for node_view in view.nodes)
    return view.is_side_part and is_running and not any(view.name in service.after for service in services)


def _has_failed(states: set[ServiceState]) -> bool:
    return any(state.is_trouble for state in states) and states.isdisjoint(CHANGING_STATES)


def _is_answering(view: ServiceView) -> bool:
    """Tell whether the service runs on all nodes on which it should and can run."""
    accepted_states = (ServiceState.RUNNING, ServiceState.MISSING)
    return bool(view.runs_on) and (
        view.run is RunMode.ONCE or all(node_view.state in accepted_states for node_view in view.nodes)
    )


def _build_silent_service(service: Service, view: ServiceView, failure: Condition | None) -> SilentService:
    """Build the report about a service that does not answer: its state, the fix, and the node that tried last.

    The advice to read the log is left out, since the end of the log is shown anyway.
    """
    attempts = [
        node_view for node_view in view.nodes if node_view.state.is_trouble or node_view.state is ServiceState.STARTING
    ]
    last_attempt = min(attempts, key=lambda node_view: node_view.for_s, default=None)
    fix = f". {failure.fix}" if failure and failure.fix and failure.advice != SEE_LOG_FIX[0] else ""
    if any(node_view.find_reason(Code.PORT_PENDING) for node_view in view.nodes) and (advice := advise_on_setup(service)):
        fix += f"; {advice}"
    return SilentService(service, f"{service.name} {describe_place(view)}{fix}", last_attempt.node if last_attempt else "")


class GetLastLines(CommandRequest[list[str]]):
    """Get the end of what a unit's program has logged since the boot."""

    rights = Rights.JOURNAL
    timeout_s = JOURNAL_S
    unit: str

    def command(self) -> str:
        query = Query(LOGS, (self.unit,), SEARCHED_LINES, only_this_boot=True, with_managers=True, with_timers=False)
        return format_reader_command(query)

    def read(self, reply: Reply) -> list[str]:
        return extract_program_lines([clean_log_line(line) for line in reply.lines])


def fetch_last_lines(cluster: Cluster, node: str, unit: str) -> list[str]:
    """Return nothing if the node does not answer."""
    nodes = [candidate for candidate in cluster.inventory.nodes if candidate.name == node]
    outcomes = send_quietly(cluster.pool, nodes, GetLastLines(unit), JOURNAL_S)
    return [line for outcome in outcomes.values() for line in outcome.value or ()]
