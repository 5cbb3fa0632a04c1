"""Stops, starts and restarts services: sends the request to an agent, and waits until the cluster reports the result.

Any agent takes a request to stop or start, and spreads it. A restart goes to the node on which the service runs.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import NamedTuple

from picluster.agent.clients.agents import QUIET_S, STALE_REPORT_S, Agents, holder_of
from picluster.agent.requests import RestartService, StartService, StopService
from picluster.core.app_marks import describe_refusal
from picluster.core.conditions.reasons import Code
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceNodeView, ServiceView
from picluster.core.slow_starts import is_stuck_on_share
from picluster.core.stop_owners import describe_busy_service
from picluster.core.texts.services import describe_place, describe_state
from picluster.errors import ControlError, PiclusterError

Show = Callable[[str], None]
"""Is told what a longer wait is for."""
Watch = Callable[[ServiceView], None]
"""Gets each state of a service that is waited for."""
ALIVE = (ServiceState.STARTING, ServiceState.RUNNING, ServiceState.UNHEALTHY, ServiceState.STOPPING)


class RestartOrder(NamedTuple):
    holder: str | None
    asked_s: float


def get_service_view(snapshot: ClusterSnapshot, service: str) -> ServiceView:
    """Return the snapshot's view of the named service. Raises ControlError if the agents do not know the service."""
    view = next((other for other in snapshot.services if other.name == service), None)
    if view is None:
        known_names = ", ".join(service.name for service in snapshot.services) or "none"
        raise ControlError(
            f"unknown service {service}; the cluster has: {known_names}. If it is new, run picluster up first"
        )
    return view


def list_service_nodes(service: ServiceView) -> tuple[str, ...]:
    """Return the nodes on which the service runs or, if it runs nowhere, those on which it tried to start."""
    nodes_that_tried = (node.node for node in service.nodes if node.state in (*ALIVE, ServiceState.FAILED))
    return service.runs_on or tuple(nodes_that_tried)


def has_stopped(service: ServiceView) -> bool:
    """Tell whether the service has ended on order, and nothing starts it again.

    An executor that still reports a failure has not heard of the order, and may restart the service at any moment.
    """
    pending_states = (*ALIVE, ServiceState.FAILED) if service.run is RunMode.ONCE else ALIVE
    return service.stopped and not any(report.state in pending_states for report in service.nodes)


def refuse_if_busy(snapshot: ClusterSnapshot, names: Iterable[str], identity: str) -> None:
    """Raise ControlError if a command without this identity has stopped a service, or a stopped one still has processes."""
    for view in (get_service_view(snapshot, name) for name in names):
        if view.stopped_for and view.stopped_for.identity != identity:
            raise ControlError(describe_busy_service(view.name, view.stopped_for))
        if view.stopped and not view.stopped_for and any(report.state is ServiceState.STOPPING for report in view.nodes):
            raise ControlError(
                f"{view.name} is still stopping, or a command runs on its data. Try again when that has ended"
            )


def await_stop(agents: Agents, name: str, show: Show) -> ServiceView:
    return _wait_for_service(agents, name, has_stopped, show)


def await_start(agents: Agents, name: str, show: Show, watch: Watch) -> ServiceView:
    return _wait_for_service(agents, name, lambda current: _is_running(current) or _has_failed(current), show, watch)


def change_service_state(
    agents: Agents,
    verb: str,
    name: str,
    *,
    lasting: bool = False,
    show: Show = lambda _text: None,
    watch: Watch = lambda _view: None,
) -> ServiceView:
    """Stop, start or restart the named service, as `verb` says, wait, and return its last state.

    The wait also ends at a failure or a timeout, so the state may not be the wanted one. A start of a failed service
    restarts it. A service on several nodes restarts on one after the other, each time when it answers again on the node
    before. Only a `lasting` stop still counts after all nodes were off. Raises ControlError if an agent refuses, the service
    is unknown, or one that is to restart is stopped, with Docker, runs nowhere, or has to leave a node with a full /run.
    """
    snapshot = agents.fetch_snapshot()
    view = get_service_view(snapshot, name)
    if verb == "stop":
        agents.ask(None, StopService(name, lasting))
        return await_stop(agents, name, show)
    failed_nodes = [report.node for report in view.nodes if report.state is ServiceState.FAILED]
    if verb == "start":
        agents.ask(None, StartService(name, agents.identity))
        if view.stopped_for and (latest := get_service_view(agents.fetch_snapshot(), name)).stopped:
            return latest  # the user has stopped it while this command worked
        if failed_nodes and not view.stopped and not view.runs_on:
            return change_service_state(agents, "restart", name, show=show, watch=watch)
        return await_start(agents, name, show, watch)
    _refuse_impossible_restart(view)
    holder = holder_of(snapshot, view.address)
    if view.run is RunMode.EVERYWHERE:
        return _restart_in_turn(agents, view, holder, show)
    # Only the holder starts it. The others forget that it has failed there, so that its address may return.
    asked_s = agents.now_s()
    for node in dict.fromkeys((*list_service_nodes(view), *failed_nodes)):
        try:
            agents.ask(node, RestartService(name))
        except PiclusterError:
            if node == (holder or node):
                raise
    if not all(map(_is_settled, view.nodes)):
        agents.pause(STALE_REPORT_S)
    return await_restart(agents, name, RestartOrder(holder, asked_s), show, watch)


def restart_together(agents: Agents, names: Sequence[str]) -> RestartOrder | None:
    """Order the restart of an app's containers, which are named in the order of their start, if all run on one node.

    The last is asked first, so that a program still has its database while it finishes its requests. Returns None, and
    orders nothing, if they have to restart one by one.
    """
    snapshot = agents.fetch_snapshot()
    views = [get_service_view(snapshot, name) for name in names]
    holder = holder_of(snapshot, views[0].address)
    for view in views:
        has_trouble = any(report.state.is_trouble for report in view.nodes)
        if view.run is not RunMode.ONCE or view.runs_on != (holder,) or view.stopped or view.stopped_for or has_trouble:
            return None
    order = RestartOrder(holder, agents.now_s())
    for name in reversed(names):
        agents.ask(holder, RestartService(name))
    if not all(_is_settled(report) for view in views for report in view.nodes):
        agents.pause(STALE_REPORT_S)
    return order


def await_restart(agents: Agents, name: str, order: RestartOrder, show: Show, watch: Watch) -> ServiceView:
    holder, asked_s = order

    def is_restarted(current: ServiceView) -> bool:
        """Tell whether the service runs, and has started since the restart was requested."""
        return any(report.node in current.runs_on and report.for_s <= agents.now_s() - asked_s for report in current.nodes)

    view = _wait_for_service(agents, name, lambda current: is_restarted(current) or _has_failed(current), show, watch)
    if (report := view.report_of(holder or "")) and report.find_reason(Code.RUN_FULL):
        problem = f"{name} could not start again on {holder}, whose /run is full"
        raise ControlError(f"{problem}. Now it {describe_place(view)}. Delete files in /run on {holder}, or reboot it")
    return view


def _is_settled(report: ServiceNodeView) -> bool:
    """Tell whether this report cannot be taken for the result of a restart that follows it."""
    return report.state is ServiceState.STOPPED or (report.state is ServiceState.RUNNING and report.for_s > STALE_REPORT_S)


def _refuse_impossible_restart(view: ServiceView) -> None:
    if view.absence:
        raise ControlError(describe_refusal(view.absence))
    if view.stopped_for:
        raise ControlError(describe_busy_service(view.name, view.stopped_for))
    if view.stopped:
        raise ControlError(f"{view.name} was stopped manually; start it: picluster services start {view.name}")
    if not list_service_nodes(view):
        raise ControlError(f"{view.name} is not running on any node; picluster services shows why")


def _restart_in_turn(agents: Agents, view: ServiceView, holder: str | None, show: Show) -> ServiceView:
    """Restart the service on one node after the other, and return its state afterwards.

    Nodes on which it is in trouble come first, and the holder of its address last. The restarts end at the first node on
    which it does not answer again. Raises ControlError if that node reports no failure either.
    """
    troubled_nodes = [report.node for report in view.nodes if report.state.is_trouble]
    for node in dict.fromkeys((*troubled_nodes, *sorted(list_service_nodes(view), key=lambda node: node == holder))):
        agents.prepare_restart(node, [view.name])
        asked_s = agents.now_s()
        agents.ask(node, RestartService(view.name))
        agents.pause(STALE_REPORT_S)

        def is_new(_name: str, report: ServiceNodeView, asked_s: float = asked_s) -> bool:
            """Tell whether the report is about the run after the restart. A service that still drains reports its old
            run."""
            return report.for_s <= agents.now_s() - asked_s

        if problems := agents.wait_until_healthy(node, [view.name], is_new=is_new, show=show):
            view = get_service_view(agents.fetch_snapshot(node), view.name)
            if not any(report.node == node and report.state.is_trouble for report in view.nodes):
                raise ControlError(
                    f"{view.name} has not restarted: {problems[view.name]}. See picluster services logs {view.name}"
                )
            return view
    return get_service_view(agents.fetch_snapshot(node), view.name)


def _wait_for_service(
    agents: Agents, name: str, is_done: Callable[[ServiceView], bool], show: Show, watch: Watch = lambda _view: None
) -> ServiceView:
    """Wait until `is_done` accepts the named service's state or the time is up, and return the last state."""
    quiet_until_s = agents.now_s() + QUIET_S

    def has_ended(snapshot: ClusterSnapshot) -> bool:
        view = get_service_view(snapshot, name)
        if is_done(view) or (not view.stopped and any(map(is_stuck_on_share, view.nodes))):
            return True
        if agents.now_s() >= quiet_until_s:
            watch(view)
            show(f"{name} {describe_place(view)}")
        return False

    def is_starting(snapshot: ClusterSnapshot) -> bool:
        """Tell whether the service is starting on some node, and was not stopped by hand."""
        view = get_service_view(snapshot, name)
        return not view.stopped and any(report.state is ServiceState.STARTING for report in view.nodes)

    return get_service_view(agents.wait(has_ended, busy=is_starting), name)


def _is_running(service: ServiceView) -> bool:
    pending_states = (ServiceState.STOPPED, ServiceState.STARTING, ServiceState.STOPPING)
    return bool(service.runs_on) and (
        service.run is RunMode.ONCE or all(node.state not in pending_states for node in service.nodes)
    )


def _has_failed(service: ServiceView) -> bool:
    states = {report.state for report in service.nodes}
    return any(state.is_trouble for state in states) and not {ServiceState.STARTING, ServiceState.STOPPING} & states


def describe_broken_change(
    snapshot: ClusterSnapshot, changing: Mapping[str, Collection[str]], asked_nodes: Collection[str]
) -> str:
    """Return why a change of services must not continue, or an empty string if it may.

    It must not if one of the `asked_nodes` already has the new files, and reports that the service has failed or is
    unhealthy. `changing` lists, by unit, the nodes that still need the change.
    """
    for service in snapshot.services:
        for report in service.nodes if service.unit in changing else ():
            is_troubled = report.state in (ServiceState.FAILED, ServiceState.UNHEALTHY)
            if is_troubled and report.node in asked_nodes and report.node not in changing[service.unit]:
                state = describe_state(report)
                return f"{service.name} with its new files: {state}. See picluster services logs {service.name}"
    return ""
