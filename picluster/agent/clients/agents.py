"""Requests to the agents of a cluster, and waiting for their effects. `cluster.Cluster` reaches the agents over SSH."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from typing import Any

from picluster.agent.clients.waiting import Wait
from picluster.agent.requests import GetStatus, Move, Standby
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, FloatingView, ServiceNodeView
from picluster.core.model.status import AgentStatus, read_status
from picluster.core.portable.users import identify_user
from picluster.core.slow_starts import is_stuck_on_share
from picluster.core.stop_owners import StopOwner
from picluster.core.texts.amounts import join_first_few
from picluster.core.texts.services import describe_refusal, describe_state
from picluster.errors import ControlError, PiclusterError

Send = Callable[[str | None, Mapping[str, str]], Mapping[str, Any]]
"""Sends a request to the agent of a node, or with None to any agent, and returns the answer. Raises ControlError."""
Condition = Callable[[ClusterSnapshot], object]

RELEASE_TIMEOUT_S = 60.0
"""How long an agent may keep an address without reporting a handover."""
SERVICE_CHANGE_TIMEOUT_S = 90.0
"""How long a service may take to stop, or to begin its start."""
STALE_REPORT_S = 1.0
"""How long after a restart the agent may still report the service's old state."""
QUIET_S = 3.0
"""A wait that lasts longer says what it is for."""
CONFIRM_FAILURE_S = 5.0
"""How long a service has to stay failed: the report may be older than a restart, or its address may move on."""
LONGEST_START_S = 7_200.0
"""The agent tells when a service has taken too long to start; this is the most that `start_s` allows."""


def list_held_addresses(status: AgentStatus) -> tuple[str, ...]:
    return tuple(floating.name for floating in status.cluster.addresses if floating.holder == status.node)


def holder_of(snapshot: ClusterSnapshot, address: str | None) -> str | None:
    """Return the name of the node that holds the floating address; None if it is vacant or unknown."""
    return next((floating.holder for floating in snapshot.addresses if floating.name == address), None)


class Agents:
    """A client for the agents of a cluster.

    In its methods, `node` names the agent that is asked, and None means any agent. They raise ControlError if the agent
    refuses or does not answer.
    """

    identity = secrets.token_hex(8)
    """Tells the agents that requests are from this run of a command (`picluster.core.stop_owners`)."""

    def __init__(
        self, send: Send, pause: Callable[[float], None] = time.sleep, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        self.ask = send
        self.pause = pause
        self.now_s = now_s

    def make_stop_owner(self, command: str, *, pins_address: bool) -> StopOwner:
        return StopOwner(self.identity, command, identify_user()[:100], pins_address)

    def can_ask(self, node: str) -> bool:  # noqa: ARG002 (for subclasses)
        """Return False if a request to this node is known to fail."""
        return True

    def fetch_status(self, node: str | None = None) -> AgentStatus:
        """Ask the agent of the node, or any agent if `node` is None, for its status."""
        return read_status(self.ask(node, GetStatus()).get("status"))

    def fetch_snapshot(self, node: str | None = None) -> ClusterSnapshot:
        """Ask the agent of the node, or any agent if `node` is None, for its view of the cluster."""
        return self.fetch_status(node).cluster

    def make_wait(self, patience_s: float) -> Wait:
        """Return a polling loop that uses this client's clock and ends after `patience_s` without progress."""
        return Wait(patience_s, self.pause, self.now_s)

    def poll_snapshots(self, wait: Wait, node: str | None = None) -> Iterator[ClusterSnapshot]:
        """Yield a fresh snapshot of the cluster for each turn of the polling loop `wait`.

        The agent of a named node may be restarting, so ControlError is raised only if it does not answer in the last turn.
        """
        failure = None
        wait.is_quick = node is None  # a named node may be down, and each turn would then try to log in
        for _ in wait:
            try:
                snapshot = self.fetch_snapshot(node)
                failure = None
            except ControlError as error:
                if node is None:
                    raise
                failure = error
            else:
                yield snapshot
        if failure:
            raise failure

    def wait(
        self,
        condition: Condition,
        patience_s: float = SERVICE_CHANGE_TIMEOUT_S,
        node: str | None = None,
        *,
        busy: Condition | None = None,
    ) -> ClusterSnapshot:
        """Poll the agent of `node`, or any agent, until a snapshot meets the condition, and return that snapshot.

        After `patience_s` the last snapshot is returned instead. That timeout begins anew with each snapshot for which
        `busy` is true, until `LONGEST_START_S` have passed.
        """
        wait = self.make_wait(patience_s)
        for snapshot in self.poll_snapshots(wait, node):
            if condition(snapshot):
                break
            if busy and busy(snapshot) and wait.waited_s < LONGEST_START_S:
                wait.extend()
        return snapshot

    def wait_until_healthy(
        self,
        node: str,
        services: Collection[str],
        *,
        is_new: Callable[[str, ServiceNodeView], bool] = lambda _service, _report: True,
        patience_s: float = SERVICE_CHANGE_TIMEOUT_S,
        address: str | None = None,
        show: Callable[[str], None] = lambda _text: None,
    ) -> dict[str, str]:
        """Wait until the services have passed their checks on the node, one has failed, or `patience_s` is over.

        Returns the reason for each service that has not passed, by name, failures first. Stopped and unknown services are
        left out. The timeout begins anew while a service is starting, up to `LONGEST_START_S`. `is_new` rejects a report
        from before a restart. If the services move with an `address`, waiting ends when that address goes to another node.
        `show` is told what is waited for.
        """
        wait = self.make_wait(patience_s)
        started = set[str]()
        unhealthy: dict[str, ServiceNodeView | None] = {}
        for snapshot in self.poll_snapshots(wait, node):
            views = [view for view in snapshot.services if view.name in services and not view.stopped]
            reports = {view.name: next((report for report in view.nodes if report.node == node), None) for view in views}
            unhealthy = {
                name: report
                for name, report in reports.items()
                if report is None or report.state is not ServiceState.RUNNING or not is_new(name, report)
            }
            states = {name: report.state for name, report in unhealthy.items() if report}
            starting = {name for name, state in states.items() if state is ServiceState.STARTING}
            failed = {name for name, state in states.items() if state.is_trouble or (address and not state.can_run)}
            failed |= {name for name, report in unhealthy.items() if report and is_stuck_on_share(report)}
            has_left = holder_of(snapshot, address) not in (node, None)
            if not unhealthy or failed & started or ((failed or has_left) and wait.waited_s > CONFIRM_FAILURE_S):
                break
            if starting and wait.waited_s < LONGEST_START_S:
                wait.extend()
            started |= starting
            if wait.waited_s >= QUIET_S:
                name = next(iter(unhealthy))
                show(f"waiting for {name}: {_explain_unhealthy_service(node, unhealthy[name])}")
        failures_first = sorted(unhealthy.items(), key=lambda entry: not (entry[1] and entry[1].state.is_trouble))
        return {name: _explain_unhealthy_service(node, report) for name, report in failures_first}

    def wait_until_released(
        self, node: str | None, addresses: Collection[str], report: Callable[[str], None] = lambda _text: None
    ) -> None:
        """Wait until the node no longer holds the addresses that it was told to hand over.

        Waits as long as their data is copied, and passes the progress to `report`. Raises ControlError if an address stays.
        """
        wait = self.make_wait(RELEASE_TIMEOUT_S)
        for _ in wait:
            status = self.fetch_status(node)
            held = [address for address in list_held_addresses(status) if address in addresses]
            if not held:
                return
            for address in held:
                if address not in status.leaving and (reason := status.stayed.get(address)):
                    raise ControlError(f"{address} stays on {status.node} with all its data, because {reason}")
            if leaving := [address for address in held if address in status.leaving]:
                wait.extend()
                copying = next(filter(None, map(status.leaving.get, leaving)), "")
                report(copying or f"stopping the services of {join_first_few(leaving, 3)}")
        raise ControlError(f"{status.node} still holds {' and '.join(held)}; see picluster logs {status.node}")

    def wait_until_held(self, address: str | None, node: str) -> bool:
        """Wait until the node holds the floating address, and return whether it does so before the timeout."""
        return holder_of(self.wait(lambda snapshot: holder_of(snapshot, address) == node), address) == node

    def put_on_standby(self, node: str | None, report: Callable[[str], None], *, until_restart: bool = False) -> None:
        """Put the node on standby, and wait until its addresses have left.

        `report` is called with the progress as text. The standby lasts until the next boot, or with `until_restart` only
        until the agent restarts. Raises ControlError if an address stays.
        """
        self.ask(node, Standby("restart" if until_restart else "boot"))
        self.wait_until_released(node, list_held_addresses(self.fetch_status(node)), report)

    def prepare_restart(self, node: str, services: Collection[str]) -> None:
        """Move the addresses of these services off the node, unless a single-instance service would have to move too."""
        with suppress(ControlError):  # without an agent it holds nothing
            views = self.fetch_snapshot(node).services if services else ()
            pinned = {view.address for view in views if view.run is RunMode.ONCE and not view.stopped}
            self.move_addresses_away(node, {view.address for view in views if view.name in services} - pinned)

    def move_addresses_away(self, node: str, addresses: Collection[str | None], avoided: Collection[str] = ()) -> None:
        """Hand those of the addresses that the node holds to nodes on which their services answer already. An address stays
        if there is no such node.

        The nodes in `avoided` get no address. Each move is waited for, and a failed one is ignored.
        """
        for address in sorted(filter(None, addresses)):
            with suppress(ControlError):  # the work on the node is due in any case
                self._move_address_away(node, address, avoided)

    def _move_address_away(self, node: str, address: str, avoided: Collection[str]) -> None:
        """Move an address from the node to the first successor on which its services run, and wait until it is held again.

        Waits for successors whose services are still starting. Does nothing if no successor outside `avoided` is ready.
        """

        def find_successors(snapshot: ClusterSnapshot, *states: ServiceState) -> list[str]:
            """Return the acceptable successors of the node on which the address's services have one of these states."""
            held = (floating for floating in snapshot.addresses if (floating.name, floating.holder) == (address, node))
            return [
                successor
                for floating in held
                for successor in _find_successors_in_states(snapshot, floating, states)
                if successor not in avoided
            ]

        def find_active_successors(snapshot: ClusterSnapshot) -> list[str]:
            """Return the acceptable successors on which the address's services run or are starting."""
            return find_successors(snapshot, ServiceState.RUNNING, ServiceState.STARTING)

        snapshot = self.fetch_snapshot(node)
        if find_active_successors(snapshot) and not find_successors(snapshot, ServiceState.RUNNING):
            snapshot = self.wait(
                lambda latest: find_successors(latest, ServiceState.RUNNING) or not find_active_successors(latest),
                node=node,
                busy=find_active_successors,
            )
        if ready := find_successors(snapshot, ServiceState.RUNNING):
            self.ask(node, Move(address, ready[0]))
            self.wait_until_released(node, [address])
            self.wait(lambda latest: holder_of(latest, address), RELEASE_TIMEOUT_S, node)


def _find_successors_in_states(
    snapshot: ClusterSnapshot, floating: FloatingView, states: Collection[ServiceState]
) -> list[str]:
    """Return the successors that could take the address, and on which all of its services that run everywhere have one of
    these states."""
    views = (view for view in snapshot.services if view.address == floating.name and not view.stopped)
    services = [view for view in views if view.run is RunMode.EVERYWHERE]
    return [
        successor
        for successor in floating.successors
        if not describe_refusal(snapshot, floating.name, successor)
        and all(any(report.node == successor and report.state in states for report in view.nodes) for view in services)
    ]


def _explain_unhealthy_service(node: str, report: ServiceNodeView | None) -> str:
    """Return the reason why a service does not count as healthy on the node; `report` is None if the node sent none."""
    if report is None:
        return f"{node} does not report it"
    return "it has not passed its health check" if report.state is ServiceState.RUNNING else describe_state(report)


def bring_address(agents: Agents, address: str, node: str) -> None:
    """Move a floating address to the node, even if its services cannot run there yet, and wait until it is there.

    Raises PiclusterError if the address does not arrive.
    """
    holder = holder_of(agents.wait(lambda snapshot: holder_of(snapshot, address)), address)
    if holder not in (node, None):
        agents.ask(holder, Move(address, node, force=True, identity=agents.identity))
    if holder is None or not agents.wait_until_held(address, node):
        raise PiclusterError(f"the address {address} did not move to {node}. See picluster status")
