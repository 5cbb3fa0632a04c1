"""Decides which changes of this node's services become events, and words these events."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence

from picluster.agent.hosting.paused_services import PausedServices
from picluster.core.conditions.reasons import Code
from picluster.core.model.events import Event, EventKind, Severity
from picluster.core.model.services import Exit, Service, ServiceReport, ServiceState
from picluster.core.texts.exits import describe_exit
from picluster.core.texts.maintenance import describe_change

NEW_EXIT_S = 30
"""An older exit was reported before this agent started."""


class ServiceEvents:
    """Remembers what was last reported about each service, so that each change becomes one event."""

    def __init__(self, node: str, paused: PausedServices) -> None:
        self._node = node
        self._paused = paused
        self._killed: list[str] = []
        """Services whose stop needed SIGKILL, until that has become an event."""
        self._restart_reasons: dict[str, str] = {}
        """Why picluster has restarted each service by itself, until that has become an event."""
        self._was_healthy: dict[str, bool | None] = {}
        """Whether each service was healthy here when it was last recorded; None if it did not run, and should not."""
        self._was_maintained = False
        self._last_exits_s: dict[str, float] = {}

    def record_slow_stops(self, previous: Sequence[ServiceReport], reports: Sequence[ServiceReport]) -> None:
        """Queue an event for each service whose stop needed SIGKILL, unless the previous reports said so already."""
        already_killed = {report.service for report in previous if report.find_reason(Code.NEEDED_SIGKILL)}
        self._killed += [
            report.service
            for report in reports
            if report.find_reason(Code.NEEDED_SIGKILL) and report.service not in already_killed
        ]

    def record_restart(self, service: str, reason: str) -> None:
        self._restart_reasons[service] = reason

    def report_restarts(self, addresses: Mapping[str, str]) -> Iterator[Event]:
        """Yield an event for each restart that picluster has decided on, also of a service that had not answered yet."""
        while self._restart_reasons:
            name, reason = self._restart_reasons.popitem()
            self._was_healthy[name] = None
            text = f"{name} is being restarted on {self._node}: {reason}"
            yield Event(EventKind.SERVICE_DOWN, Severity.BAD, text, addresses.get(name, ""), reason="restart", service=name)

    def record_health(self, report: ServiceReport) -> bool:
        """Remember the service's health, and return whether it has just come up, failed, or stopped after running well."""
        is_healthy: bool | None = None
        if report.state is ServiceState.RUNNING:
            is_healthy = True
        elif report.state.is_trouble:
            is_healthy = False
        was_healthy = self._was_healthy.get(report.service)
        self._was_healthy[report.service] = is_healthy
        return is_healthy is not was_healthy and (is_healthy is not None or bool(was_healthy))

    def report_exit(self, report: ServiceReport, address: str) -> Iterator[Event]:
        """Yield an event if the service has ended with a fault since the last call."""
        name = report.service
        if (ending := report.last_exit) is None or self._last_exits_s.get(name) == ending.at_s:
            return
        self._last_exits_s[name] = ending.at_s
        if ending.ago_s < NEW_EXIT_S and (ending.is_crash or ending.code):
            text = f"{name} {describe_exit(ending)} on {self._node}. See its last lines: picluster logs {name} --previous"
            severity = Severity.WARNING if ending.is_crash else Severity.INFO
            yield Event(EventKind.SERVICE_EXITED, severity, text, address, reason=_encode_cause(ending), service=name)

    def report_maintenance(self, *, maintained: bool) -> Iterator[Event]:
        """Yield an event if this node's maintenance has begun or ended since the last call."""
        if maintained is not self._was_maintained:
            self._was_maintained = maintained
            yield Event(EventKind.MAINTENANCE, Severity.INFO, describe_change(self._node, on=maintained), node=self._node)

    def report_removals(self, services: Collection[str]) -> Iterator[Event]:
        """Forget all services but the named ones, and yield an event for each forgotten one that was running."""
        for name in [name for name in self._was_healthy if name not in services]:
            if self._was_healthy.pop(name):
                text = f"{name} is no longer configured on {self._node}"
                yield Event(EventKind.SERVICE_DOWN, Severity.INFO, text, reason=ServiceState.STOPPED.value, service=name)

    def report_pauses(self, addresses: Mapping[str, str], why_late: str) -> Iterator[Event]:
        """Yield the events for services that were paused, resumed or killed for a late lease, and remember their health.

        `addresses` has the address of each service. `why_late` is the cause that the event of a pause names.
        """
        for event in self._paused.take_new_events(addresses, why_late):
            if event.kind is not EventKind.SERVICE_KILLED:
                self._was_healthy[event.service] = True if event.kind is EventKind.SERVICE_UP else None
            yield event

    def report_slow_stops(
        self, addresses: Mapping[str, str], services: Sequence[Service], app_parts: Collection[str]
    ) -> Iterator[Event]:
        """Yield a warning with advice for each service that was killed since the last call because it did not stop in time.

        `addresses` has the address of each service. Services named in `app_parts` get their advice in Compose's keys instead
        of the inventory's.
        """
        while self._killed:
            name = self._killed.pop()
            text = f"{name} did not stop in time on {self._node} and was killed. Give it a longer stop_s"
            if name in app_parts:
                text = f"{text.rpartition(' ')[0]} stop_grace_period, or init: true if it ignores SIGTERM"
            elif any(service.name == name and service.container for service in services):
                text += ', or options = ["--init"] if it ignores SIGTERM'
            yield Event(EventKind.SERVICE_KILLED, Severity.WARNING, text, addresses.get(name, ""), service=name)

    def build_state_event(self, report: ServiceReport, address: str, explain_stop: Callable[[], str]) -> Event:
        """Return the event which says that a service runs, is unhealthy, has failed or has stopped.

        `explain_stop` returns why picluster has stopped the service, or an empty string.
        """
        name = report.service
        state = report.state
        node = self._node
        if state is ServiceState.RUNNING:
            event = Event(EventKind.SERVICE_UP, Severity.INFO, f"{name} runs on {node}", address, service=name)
            return self._paused.explain_start(event)
        headline = {
            ServiceState.UNHEALTHY: f"{name} is unhealthy on {node}",
            ServiceState.FAILED: f"{name} has failed on {node}",
        }.get(state, f"{name} is no longer running on {node}")
        explanation = "" if state.is_trouble else explain_stop()
        is_restart = state is ServiceState.STARTING and bool(explanation)
        severity = Severity.INFO if is_restart or state in (ServiceState.STOPPING, ServiceState.STOPPED) else Severity.BAD
        cause = explanation or report.note
        text = f"{headline}: {cause or 'its program exited or was restarted'}"
        if not cause or report.find_reason(Code.KEEPS_CRASHING, Code.ENDED):
            text += f". See its log: picluster services logs {name}"
        return Event(EventKind.SERVICE_DOWN, severity, text, address, reason=state.value, service=name)


def _encode_cause(ending: Exit) -> str:
    if ending.is_out_of_memory:
        return "out-of-memory"
    if ending.signal:
        return f"signal-{ending.signal}"
    return "unknown" if ending.code is None else f"code-{ending.code}"
