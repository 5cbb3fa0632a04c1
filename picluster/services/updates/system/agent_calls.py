"""What a trial asks of its node's agent: the state of services, their restart, and to keep their address on the node."""

from __future__ import annotations

import time
from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path

from picluster.agent.requests import CheckResult, RestartService, Updating
from picluster.agent.system.control import ask, fetch_local_status
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ServiceView
from picluster.core.system.clock import BootClock
from picluster.errors import ControlError, ProvisionError
from picluster.runtime.system.service_leases import lease_end_ns
from picluster.services.updates.system.units import (
    systemctl,
)

AGENT = Path("/run/picluster")
AGENT_S = 30.0
POLL_S = 0.2
HOLD_S = 60
"""The agent keeps the address on this node for this long after each poll."""
ADDRESS_LEFT = "its address left the node during the trial"


def fetch_service_views() -> tuple[ServiceView, ...] | None:
    """Return the services as the agent sees them, or None if it does not answer."""
    with suppress(ControlError):
        return fetch_local_status(AGENT).cluster.services
    return None


def fetch_holder_versions(units: Collection[str]) -> set[str]:
    """Return the installed versions of these units' services on the nodes that run them, as `ServiceNodeView` has them."""
    views = (view for view in fetch_service_views() or () if view.unit in units)
    return {report.version for view in views for report in view.nodes if report.node in view.active_on}


def await_service_views() -> tuple[ServiceView, ...]:
    """Return the services as the agent sees them. It may be restarting. Raises ProvisionError if it stays silent."""
    deadline_s = time.monotonic() + AGENT_S
    while (views := fetch_service_views()) is None:
        if time.monotonic() > deadline_s:
            raise ProvisionError(
                "its agent does not respond, so it is unknown which services are stopped. See picluster doctor"
            )
        time.sleep(POLL_S)
    return views


def fetch_container_names(app: str) -> set[str]:
    """Return the names of the app's containers that this node's agent knows. Raises ProvisionError if it stays silent."""
    return {view.name for view in await_service_views() if view.app == app}


def has_executor_taken_up(names: Collection[str]) -> bool:
    """Tell whether each of these services is starting or has started, unless the owner has stopped it."""
    idle_states = (ServiceState.STOPPED, ServiceState.MISSING)
    return set(names) <= {
        view.name
        for view in fetch_service_views() or ()
        if view.stopped or any(report.state not in idle_states for report in view.nodes)
    }


def restart_services(services: Sequence[Service]) -> None:
    """Ask the agent to restart each service, without waiting. If it refuses or does not answer, ask systemd directly.

    `services` are in the order of their start. The last is asked first, so that a program still has its database while it
    finishes its requests.
    """
    for service in reversed(services):
        try:
            ask(AGENT, RestartService(service.name))
        except ControlError:  # as in maintenance
            with suppress(ProvisionError):
                systemctl("reset-failed", service.unit)
            systemctl("restart", "--no-block", service.unit)


def renew_hold_and_check_lease(services: Sequence[Service]) -> str:
    """Ask the agent again to keep the services' address on this node, and check that it is still here.

    Returns the message `ADDRESS_LEFT` if all of them have lost their lease, and otherwise an empty string.
    """
    hold_address(services, HOLD_S)
    has_left = all(service.run is RunMode.ONCE and lease_end_ns(service.name) < BootClock().now_ns() for service in services)
    return ADDRESS_LEFT if has_left and services else ""


def hold_address(services: Sequence[Service], time_s: float) -> None:
    """Ask the agent to keep the address of these services on this node for `time_s`, even if they fail. 0 ends that.

    The address of a service that runs everywhere is not held: it may leave for a node with the old version.
    """
    for service in services:
        if service.run is RunMode.ONCE:
            with suppress(ControlError):
                ask(AGENT, Updating(service.name, time_s))


def release_hold(services: Sequence[Service], *, answer: bool) -> None:
    """Let the agent move the services' address again. With `answer`, first tell it that their checks pass.

    After a start that took longer than `start_s`, the agent finds a service unhealthy until its next check, and would give
    its address away.
    """
    for service in services:
        if answer and service.check:
            with suppress(ControlError):
                ask(AGENT, CheckResult(service.name, ""))
    hold_address(services, 0)
