"""Stops, starts and restarts services: sends the request to an agent, and waits until the cluster reports the result.

Any agent takes a request to stop or start, and spreads it. A restart goes to the node on which the service runs.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Protocol, TypeVar

from picluster.agent.clients.agent_client import ask_agent, ask_status
from picluster.agent.clients.handover import RELEASE_S
from picluster.core.model.inventory import Node
from picluster.core.model.services import Run, Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceNodeView, ServiceView
from picluster.core.texts.services import told_refusal, told_state
from picluster.errors import ControlError, PiclusterError, ProvisionError
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell

__all__ = [
    "Cluster",
    "OneAgent",
    "Remote",
    "broken",
    "change",
    "move_address_away",
    "places",
    "until",
    "until_back",
    "view_of",
]

Value = TypeVar("Value")

ASK_S = 60.0
"""How long a node may be silent after a request."""
LOOK_S = 0.5
NOTICE_S = 1.0
"""How long after a restart request the agent may still report the service's old state."""
PATIENCE_S = 90.0
"""How long one service may take to stop."""
STARTING_S = 7_200.0
"""The agent tells when a service has taken too long to start; this is the most that `start_s` allows."""
ALIVE = (ServiceState.STARTING, ServiceState.RUNNING, ServiceState.UNWELL, ServiceState.STOPPING)


class Cluster(Protocol):
    """Access to the agents of a cluster."""

    def snapshot(self) -> ClusterSnapshot: ...

    def ask(self, node: str | None, request: Mapping[str, str]) -> None:
        """Send the request to that node's agent; None: to any."""
        ...


class Remote:
    """Access over SSH, through one of the reached agents: the one that knows most services, then the one with most living
    voters. Agents of 0.1.0 know no services."""

    def __init__(self, pool: NodePool, nodes: Sequence[Node]) -> None:
        """Raises ControlError if no agent answers."""
        self._pool = pool
        self._nodes = {node.name: node for node in nodes}
        outcomes = pool.each(nodes, lambda _, shell: ask_status(shell).cluster, ASK_S)
        known = {name: one.value for name, one in outcomes.items() if one.value is not None}
        if not known:
            reasons = "; ".join(f"{name}: {one.failure}" for name, one in outcomes.items())
            raise ControlError(f"no agent answers: {reasons}")
        self._node = max(known, key=lambda name: (len(known[name].services), len(known[name].quorum.alive)))

    def snapshot(self) -> ClusterSnapshot:
        return self._each(self._node, lambda _, shell: ask_status(shell).cluster)

    def ask(self, node: str | None, request: Mapping[str, str]) -> None:
        self._each(node or self._node, lambda _, shell: ask_agent(shell, **request))

    def _each(self, name: str, task: Callable[[Node, Shell], Value]) -> Value:
        outcome = self._pool.each([self._nodes[name]], task, ASK_S, quietly=True)[name]
        if outcome.value is None:
            raise ControlError(f"{name}: {outcome.failure}")
        return outcome.value


class OneAgent:
    """Access through the agent of one node, in that node's thread."""

    def __init__(self, shell: Shell) -> None:
        self._shell = shell

    def snapshot(self) -> ClusterSnapshot:
        return ask_status(self._shell).cluster

    def ask(self, node: str | None, request: Mapping[str, str]) -> None:  # noqa: ARG002  there is only one
        ask_agent(self._shell, **request)


def view_of(snapshot: ClusterSnapshot, service: str) -> ServiceView:
    """Raises ControlError if the agents do not know the service."""
    found = next((one for one in snapshot.services if one.name == service), None)
    if found is None:
        there = ", ".join(one.name for one in snapshot.services) or "none"
        raise ControlError(f"the agents know no service {service}, only: {there}. For a new one, run picluster up first")
    return found


def places(service: ServiceView) -> tuple[str, ...]:
    """The nodes on which it runs; otherwise those on which it tried to start."""
    tried = (node.node for node in service.nodes if node.state in (*ALIVE, ServiceState.FAILED))
    return service.runs_on or tuple(tried)


def change(cluster: Cluster, deed: str, name: str, pause: Callable[[float], None] = time.sleep) -> ServiceView:
    """`stop`, `start` or `restart` the service, and wait until that is done; returns its state then. Several nodes restart
    it one after the other, each when it runs again on the one before. Raises ControlError if an agent refuses."""
    snapshot = cluster.snapshot()
    view = view_of(snapshot, name)
    request = {"do": f"{deed}-service", "service": name}
    if deed == "stop":
        cluster.ask(None, request)
        return _await(cluster, name, lambda now: now.stopped and not any(one.state in ALIVE for one in now.nodes), pause)
    if deed == "start":
        cluster.ask(None, request)
        if any(one.state is ServiceState.FAILED for one in view.nodes) and not view.stopped and not view.runs_on:
            return change(cluster, "restart", name, pause)
        return _await_start(cluster, name, lambda now: _runs(now) or _failed(now), pause)
    if view.stopped:
        raise ControlError(f"{name} was stopped by hand; start it: picluster services start {name}")
    if not places(view):
        raise ControlError(f"{name} runs nowhere; see the reason with picluster services")
    if view.run is Run.ONCE:
        # Only the holder starts it. The others forget that it has failed there, so that its address may return.
        for node in dict.fromkeys((*places(view), *(one.node for one in view.nodes if one.state is ServiceState.FAILED))):
            try:
                cluster.ask(node, request)
            except PiclusterError:
                if node == (_holder(snapshot, view) or node):
                    raise
        pause(NOTICE_S)
        return _await_start(cluster, name, lambda now: bool(now.runs_on) or _failed(now), pause)
    holder_last = sorted(places(view), key=lambda node: node == _holder(snapshot, view))
    for node in dict.fromkeys((*(one.node for one in view.nodes if one.state.is_trouble), *holder_last)):
        move_address_away(cluster, name, node, pause)
        cluster.ask(node, request)
        asked_s = time.monotonic()
        pause(NOTICE_S)
        view = _await_start(cluster, name, partial(_settled, node, asked_s), pause)
        if node not in view.runs_on:
            break
    return view


def move_address_away(cluster: Cluster, name: str, node: str, pause: Callable[[float], None]) -> None:
    """Before a service that runs everywhere restarts on the holder of its address: hand the address to a node on which the
    service answers. It stays if there is none, or if a service that runs once would have to move with it."""
    with suppress(ControlError):  # the restart is due in any case
        snapshot = cluster.snapshot()
        view = view_of(snapshot, name)
        floating = next((one for one in snapshot.addresses if one.name == view.address and one.holder == node), None)
        if floating is None or any(one.run is Run.ONCE and one.address == view.address for one in snapshot.services):
            return
        answering = {one.node for one in view.nodes if one.state is ServiceState.RUNNING}
        heirs = (one for one in floating.successors if one in answering and not told_refusal(snapshot, floating.name, one))
        if heir := next(heirs, None):
            cluster.ask(node, {"do": "move", "address": floating.name, "to": heir})
            until(cluster.snapshot, lambda now: _holder(now, view) not in (node, None), pause, RELEASE_S)


def _runs(service: ServiceView) -> bool:
    """Whether it runs on all nodes on which it should, healthy or not."""
    waiting = (ServiceState.STOPPED, ServiceState.STARTING, ServiceState.STOPPING)
    return bool(service.runs_on) and (service.run is Run.ONCE or all(node.state not in waiting for node in service.nodes))


def _settled(node: str, asked_s: float, service: ServiceView) -> bool:
    """A service whose requests are still ending reports its old run."""
    is_new = any(one.node == node and one.for_s <= time.monotonic() - asked_s for one in service.nodes)
    return (node in service.runs_on and is_new) or _failed(service, node)


def _failed(service: ServiceView, node: str | None = None) -> bool:
    """Whether it has failed or is unwell, and does not start any more."""
    states = [one.state for one in service.nodes if node in (None, one.node)]
    return any(state.is_trouble for state in states) and not {ServiceState.STARTING, ServiceState.STOPPING} & set(states)


def _holder(snapshot: ClusterSnapshot, service: ServiceView) -> str | None:
    return next((floating.holder for floating in snapshot.addresses if floating.name == service.address), None)


def _await_start(
    cluster: Cluster, name: str, done: Callable[[ServiceView], bool], pause: Callable[[float], None]
) -> ServiceView:
    """As `_await`, and longer while the service starts."""
    deadline = time.monotonic() + STARTING_S
    while not done(view := _await(cluster, name, done, pause)) and time.monotonic() < deadline:
        if not any(one.state is ServiceState.STARTING for one in view.nodes):
            break
    return view


def _await(cluster: Cluster, name: str, done: Callable[[ServiceView], bool], pause: Callable[[float], None]) -> ServiceView:
    return until(lambda: view_of(cluster.snapshot(), name), done, pause, PATIENCE_S)


def until(
    look: Callable[[], Value], done: Callable[[Value], bool], pause: Callable[[float], None], patience_s: float
) -> Value:
    """The last value of `look`: the first one that is `done`, or the one after `patience_s`."""
    deadline = time.monotonic() + patience_s
    while not done(seen := look()) and time.monotonic() < deadline:
        pause(LOOK_S)
    return seen


def broken(snapshot: ClusterSnapshot, changing: Mapping[str, Collection[str]], asked: Collection[str]) -> str:
    """Why a change of services must not continue: a node that already has the new files, and was `asked`, reports that its
    copy failed or is unhealthy. `changing`: the nodes that still need the change, by unit. Empty if there is none."""
    for service in snapshot.services:
        for one in service.nodes if service.unit in changing else ():
            troubled = one.state in (ServiceState.FAILED, ServiceState.UNWELL)
            if troubled and one.node in asked and one.node not in changing[service.unit]:
                return f"{service.name} with its new files: {told_state(one)}. See picluster services logs {service.name}"
    return ""


def until_back(shell: Shell, node: str, service: Service, pause: Callable[[float], None]) -> None:
    """After a restart: wait until the service runs and has passed a new check. Raises ProvisionError if it fails or takes
    too long."""
    began_s, check = time.monotonic(), service.check

    def look() -> ServiceNodeView | None:
        try:
            view = view_of(ask_status(shell).cluster, service.name)
        except ControlError:
            return None  # the agent may be restarting too
        return next((one for one in view.nodes if one.node == node), None)

    def well(seen: ServiceNodeView | None) -> bool:
        if seen is None or seen.state is not ServiceState.RUNNING:
            return False
        return check is None or (seen.passed_s is not None and seen.passed_s < time.monotonic() - began_s - NOTICE_S)

    pause(NOTICE_S)
    patience_s = service.start_s + (check.failures * check.every_s if check else LOOK_S)
    seen = until(look, lambda one: well(one) or (one is not None and one.state is ServiceState.FAILED), pause, patience_s)
    if not well(seen):
        why = told_state(seen) if seen else "the agent there does not report it"
        if seen and seen.state is ServiceState.RUNNING:
            why = "it has not passed its check"
        see = f"See picluster services logs {service.name}"
        raise ProvisionError(f"{service.name} is not healthy after its restart: {why}. {see}")
