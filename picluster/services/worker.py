"""The part that runs the health checks of this node's services, and reports the results to the agent.

The agent receives every result. If the whole board hangs while its network still answers, the results stop, and the agent
treats that as a failure. A service that starts is checked often once its unit is active, so that it counts as running when
it does.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

from picluster.agent.companion.agent_client import AgentClient
from picluster.agent.companion.workers import CompanionPart, Worker
from picluster.agent.configuration import Mode, NodeSettings
from picluster.agent.requests import CheckResult, Updating
from picluster.core.conditions.reasons import Code
from picluster.core.model.containers import Port
from picluster.core.model.services import Check, Service, ServiceReport, ServiceState
from picluster.core.unit_steps import FIREWALL_REQUEST
from picluster.errors import ControlError
from picluster.services.system.answer_marks import mark_answered

ACTIVE = (ServiceState.STARTING, ServiceState.RUNNING, ServiceState.UNHEALTHY)
PORTS_S = 5
"""How often the ports of a service without a check are looked at."""
QUICK_S = 0.05
"""The first pause between two checks of a service that starts. It is short, since new clients wait until a check passes."""
SLOW_S = 0.5
"""The longest pause between two checks of a service that starts."""
IDLE_S = 60.0
LOST_S = 4.0
"""How long a published port may lead nowhere, as while a firewall is reloaded."""
RESTORING_S = 60.0
"""How long the address stays while the node restores Podman's rules, which it does for one container after the other."""


@dataclass(slots=True)
class _CheckState:
    service: Service
    run_dir: Path | None
    """Where its answers are marked."""
    due_s: float = 0.0
    failures: int = 0
    """Failed checks in a row, of those that were due."""
    lost_s: float | None = None
    """The time since which a published port leads nowhere, or None."""
    starting_s: float | None = None
    """The time since which the service is starting, or None."""
    retry_s: float = 0.0
    """When a service that is starting is checked again."""
    called_port: int = 0
    """The service's port, if the agent does not know it."""


def check_services(
    services: Sequence[Service],
    run_check: Callable[[Check], str],
    watch: AgentClient,
    leads_nowhere: Callable[[Port], bool] = lambda _port: False,
    run_dir: Path | None = None,
) -> None:
    """Run the services' health checks and send the results to the agent, until the companion stops.

    A service is checked only while it starts or runs on this node. The agent reports when that changes. `leads_nowhere`
    tells whether a published port has lost its firewall rules; if that lasts, the service is unhealthy. `run_check` runs one
    check, and returns its problem, or an empty string if it passes.
    """
    _run_checks([_CheckState(service, run_dir) for service in services], run_check, watch, leads_nowhere)


def check_called_ports(services: Sequence[Service], watch: AgentClient, run_dir: Path | None = None) -> None:
    """Like `check_services`, for the services of `picluster.services.health.called_ports`."""
    from picluster.services.system.health_checks import run_health_check  # noqa: PLC0415  saves memory on a Pi Zero

    states = [_CheckState(service, run_dir, called_port=service.tcp_port or 0) for service in services]
    _run_checks(states, run_health_check, watch, lambda _port: False)


def _run_checks(
    states: Sequence[_CheckState],
    run_check: Callable[[Check], str],
    watch: AgentClient,
    leads_nowhere: Callable[[Port], bool],
) -> None:
    while not watch.ended:
        due_times_s = [
            _check_if_due(state, _fetch_local_report(state.service.name, watch), run_check, leads_nowhere, watch)
            for state in states
        ]
        watch.wait(min(due_times_s) - time.monotonic())


def _compute_next_due_s(now_s: float, period_s: float) -> float:
    """Return when a check is due next, rounded to a multiple of its period.

    All checks with that period then run together, since each wake-up asks the agent. A `period_s` of 0 gives `now_s`.
    """
    return round(now_s / period_s + 1) * period_s if period_s else now_s


def _check_if_due(
    state: _CheckState,
    report: ServiceReport | None,
    run_check: Callable[[Check], str],
    leads_nowhere: Callable[[Port], bool],
    watch: AgentClient,
) -> float:
    """Check one service if it is starting or its check is due, and return the time at which to look at it again.

    The state of a service that is not active on this node is reset. `run_check` returns a check's problem, or an empty
    string; the result goes to the agent. If `leads_nowhere` says that a published port has lost its firewall rules, the
    check is skipped. `state` gets the next due time and the count of failures.
    """
    service = state.service
    began_s = time.monotonic()
    if report is None or not _awaits_results(state, report):
        state.failures = 0
        state.due_s = 0.0
        state.lost_s = None
        state.starting_s = None
        state.retry_s = 0.0
        return began_s + (SLOW_S if report is None or report.state in ACTIVE else IDLE_S)
    state.starting_s = (state.starting_s or began_s) if report.state is ServiceState.STARTING else None
    is_due = began_s >= state.due_s
    if state.starting_s is not None and not is_due and began_s < state.retry_s:
        return state.retry_s
    if is_due:
        state.due_s = _compute_next_due_s(began_s, service.check.every_s if service.check else PORTS_S)
    if is_due or state.starting_s is not None:
        with suppress(ControlError):
            if not _report_lost_ports(state, leads_nowhere, watch):
                _check_and_report(state, report, run_check, watch, is_due=is_due)
    if state.starting_s is None:
        return state.due_s
    now_s = time.monotonic()
    # A check that takes long would take the processor from the program that starts.
    state.retry_s = now_s + min(SLOW_S, max(QUICK_S, (now_s - state.starting_s) / 40, 4 * (now_s - began_s)))
    return state.retry_s


def _awaits_results(state: _CheckState, report: ServiceReport) -> bool:
    """Tell whether the agent has a use for a check. It ignores results until the unit is active, and then names what it
    waits for, unless it does not know the port."""
    if report.state is not ServiceState.STARTING:
        return report.state in ACTIVE
    if state.called_port:
        return not report.find_reason(Code.QUEUED, Code.AWAITS_MEMORY)
    return bool(report.find_reason(Code.CHECK_PENDING, Code.PORT_PENDING))


def _check_and_report(
    state: _CheckState, report: ServiceReport, run_check: Callable[[Check], str], watch: AgentClient, *, is_due: bool
) -> None:
    """Run the service's health check once, and send the result to the agent.

    The problem is named only after enough failures in a row. Without a check, the service's port is tried until it has
    answered once. `run_check` returns the problem, or an empty string. A failure adds to `state.failures` only with
    `is_due`, which is False for the extra checks during a start. A success clears that count.
    """
    service = state.service
    reported_problem = ""
    if service.check is not None:
        problem = run_check(service.check)
        state.failures = state.failures + is_due if problem else 0
        reported_problem = problem if state.failures >= service.check.failures else ""
    elif service.port_check and (report.passed_s is None or report.state is not ServiceState.RUNNING):
        check = replace(service.port_check, timeout_s=1)
        if (ports := service.select_running_ports(report.ports)) == service.open_tcp_ports:
            problem = run_check(check)
        else:
            problem = run_check(replace(check, target=(str(ports[0]),))) if ports else ""
    else:
        return
    if service.container and state.run_dir:
        mark_answered(state.run_dir, service.name, has_answered=not problem)
    watch.ask(CheckResult(service.name, reported_problem, passed=not problem, port=state.called_port))


def _report_lost_ports(state: _CheckState, leads_nowhere: Callable[[Port], bool], watch: AgentClient) -> bool:
    """Report a service whose published port keeps leading nowhere. Return whether a port leads nowhere now.

    That has to last for `LOST_S`. The unit must be active: before, Podman has reserved the port without the rules, for as
    long as a slow board needs.
    """
    service = state.service
    published_ports = service.ports if service.container and not service.container.uses_host_network else ()
    lost_port = next((port for port in published_ports if port.protocol == "tcp" and leads_nowhere(port)), None)
    state.lost_s = (state.lost_s or time.monotonic()) if lost_port else None
    if state.lost_s is not None and time.monotonic() >= state.lost_s + LOST_S:
        if time.monotonic() < state.lost_s + RESTORING_S:
            watch.ask(Updating(service.name, PORTS_S))
        problem = f"its port {lost_port} is unreachable because Podman's firewall rules are gone"
        watch.ask(CheckResult(service.name, problem, passed=False))
    return lost_port is not None


def _fetch_local_report(service: str, watch: AgentClient) -> ServiceReport | None:
    """Ask the agent for the service's state on this node. Return None if it has none, or does not answer."""
    try:
        return watch.get_own_services().get(service)
    except ControlError:
        return None


def create_service_threads(place: NodeSettings, watch: AgentClient) -> Iterator[CompanionPart]:
    """Yield the companion's threads that the services need: for the card, rehearsals, probes and checks."""
    if place.inventory.services:
        from picluster.services.card.worker import watch_card  # noqa: PLC0415  saves memory on a Pi Zero

        yield CompanionPart("card", partial(watch_card, watch))
    if any(service.volumes for service in place.inventory.services):
        from picluster.services.system.card_writes import report_card_writes  # noqa: PLC0415  as above

        yield CompanionPart("card writes", partial(report_card_writes, watch))
    if plain_volumes := {volume.name for one in place.inventory.services for volume in one.volumes if not volume.copy_s}:
        from picluster.services.system.only_copies import report_only_copies  # noqa: PLC0415  as above

        yield CompanionPart("set-aside data", partial(report_only_copies, plain_volumes, watch))
    if any(service.container and service.container.shares for service in place.inventory.services):
        from picluster.services.system.share_probes import watch_shares  # noqa: PLC0415  as above

        yield CompanionPart("shares", partial(watch_shares, place.inventory.services, place.run_dir, watch))
    if any(service.is_rehearsed for service in place.inventory.services):
        from picluster.services.rehearsals.system.record_file import read_machine_state, read_records  # noqa: PLC0415  as above
        from picluster.services.rehearsals.worker import RehearsalWorker  # noqa: PLC0415  as above

        yield CompanionPart("rehearsals", RehearsalWorker(place.node.name, watch, read_records, read_machine_state).work)
    if place.mode is not Mode.LOOPBACK and any(
        service.container or service.answers_at for service in place.inventory.services
    ):
        from picluster.services.probes.worker import watch_ways  # noqa: PLC0415  as above

        yield CompanionPart("witness", partial(watch_ways, place, watch))
    if any(service.container and service.container.network.links.calls for service in place.inventory.services):
        from picluster.services.health.called_ports import add_called_ports, list_proxy_calls  # noqa: PLC0415  as above

        if called_services := add_called_ports(place.inventory, list_proxy_calls(place.inventory)):
            yield CompanionPart("proxied ports", partial(check_called_ports, called_services, watch, place.run_dir))
    if checked_services := [service for service in place.inventory.services if service.check or service.tcp_port]:
        from picluster.services.system.health_checks import run_health_check  # noqa: PLC0415  saves memory on a Pi Zero
        from picluster.services.system.published_ports import PublishedPorts  # noqa: PLC0415  as above

        ports = PublishedPorts(on_loss=(place.run_dir / FIREWALL_REQUEST).touch)
        yield CompanionPart(
            "checks", partial(check_services, checked_services, run_health_check, watch, ports.leads_nowhere, place.run_dir)
        )


PART = Worker(create_service_threads)
