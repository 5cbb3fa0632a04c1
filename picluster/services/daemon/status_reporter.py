"""Tells the agent the state of each service on this node, with its reasons and its installed version."""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.conditions.reasons import Code, Reason, make_reason, parse_reasons
from picluster.core.frozen import replace
from picluster.core.model.containers import copies_note_name
from picluster.core.model.executor_messages import (
    Status,
    Task,
)
from picluster.core.model.service_notes import layer_note_name, port_note_name
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.model.volume_notes import wear_note_name
from picluster.services.daemon.service_monitor import STATUS_NS, ServiceMonitor
from picluster.services.daemon.world import ExecutorDependencies
from picluster.services.rules.effects import Kill
from picluster.services.rules.lifecycle import ServiceLifecycle
from picluster.services.rules.pauses import KillCause
from picluster.services.rules.unit_view import UNKNOWN, UnitView

MOST_DEVICES = 4
KILL_NOTE_NS = 30_000_000_000
"""How long a service's report says why it was killed, unless it is started again."""


class StatusReporter:
    """Builds the executor's `Status` messages, and decides when one is sent."""

    def __init__(
        self, world: ExecutorDependencies, lifecycle: ServiceLifecycle, tasks: Mapping[str, Task], monitor: ServiceMonitor
    ) -> None:
        """Begin with nothing reported. `tasks` are the services by name, which the executor keeps up to date."""
        self._world = world
        self._lifecycle = lifecycle
        self._tasks = tasks
        self._monitor = monitor
        self._kills: dict[str, tuple[KillCause, int]] = {}
        """The cause and time of the last kill of each service that was killed for its lease."""
        self._digests: dict[str, str] = {}
        self._full_volume_warnings: dict[str, list[Reason]] = {}
        """The warnings of each service that a volume was full when it was last open."""
        self._sent: dict[str, ServiceReport] = {}
        """The reports of the last `Status`, by service."""
        self._sources: dict[str, tuple[Task, UnitView, ServiceState, Reason | None]] = {}
        """The task, view, state and reason for a wait in the queue with which each was last compared."""
        self._last_report_ns = 0
        """When all reports were last built anew."""
        self._first_due_ns = 0

    @property
    def due_ns(self) -> int:
        """When the next report is due, even if nothing changes."""
        return self._last_report_ns + STATUS_NS

    def record_kill(self, kill: Kill, now_ns: int) -> KillCause:
        """Remember for the reports why the service was killed, and return that cause.

        After a kill systemd runs the commands of a stop, which are killed too. So the cause of a recent kill stays.
        """
        cause = self._get_recent_kill_cause(kill.task.name) or kill.cause
        if cause is not KillCause.SLOW_STOP:  # A slow stop is reported as the service's own fault.
            self._kills[kill.task.name] = (cause, now_ns)
        return cause

    def forget_kill(self, service: str) -> None:
        """Stop mentioning the service's last kill in its reports."""
        self._kills.pop(service, None)

    def report_if_due(self, now_ns: int, tasks: list[Task], views: dict[str, UnitView]) -> None:
        """Send the agent the state of all services, if one has changed, and every two seconds.

        In between, only the reports of the apps that have changed are renewed. The report is put off while it needs an
        answer that systemd has not given yet. `views` has the observed state and processes of each service's unit, by name.
        """
        unexplained = [
            task for task in tasks if views[task.name].state == "failed" and not self._monitor.fetch_failure_reason(task)
        ]
        if unexplained and now_ns < self._last_report_ns + 2 * STATUS_NS:
            return  # systemd's answer causes the next turn
        if not self._last_report_ns and self._awaits_first_states(now_ns, views):
            return
        if is_due := now_ns >= self.due_ns:
            self._last_report_ns = now_ns
            self._sources.clear()
        queue_reasons = self._lifecycle.get_queue_reasons()
        states = self._lifecycle.judge_states(now_ns, tasks, views)
        renewed = {}
        for task in tasks:
            name = task.name
            last = self._sources.get(name)
            # The monitor returns the same object for as long as it has not looked at the service again.
            source = self._sources[name] = task, views[name], states[name], queue_reasons.get(name)
            if last is None or last[1] is not source[1] or last != source or name in self._lifecycle.pauses:
                renewed[name] = self._build_report(now_ns, name)
        changed_apps = {self._tasks[name].app or name for name, report in renewed.items() if is_due or self._is_news(report)}
        for task in tasks if changed_apps else ():
            if (task.app or task.name) in changed_apps:  # an update changes the versions of all parts
                self._sent[task.name] = self._add_history(
                    now_ns, renewed.get(task.name) or self._build_report(now_ns, task.name)
                )
        if is_due or changed_apps:
            self._world.agent.say(Status(tuple(self._sent[task.name] for task in tasks)))

    def _awaits_first_states(self, now_ns: int, views: Mapping[str, UnitView]) -> bool:
        """Tell whether a service may have run before this executor, and would seem to start again.

        Only the processes of single-instance services are known, so for others the wait is limited.
        """
        self._first_due_ns = self._first_due_ns or now_ns + STATUS_NS
        return any(
            view.has_processes or (now_ns < self._first_due_ns and not self._monitor.has_started(name))
            for name, view in views.items()
            if view.state == UNKNOWN
        )

    def _is_news(self, report: ServiceReport) -> bool:
        sent = self._sent.get(report.service)
        return sent is None or (sent.state, sent.note) != (report.state, report.note)

    def _build_report(self, now_ns: int, service: str) -> ServiceReport:
        report = self._lifecycle.build_report(now_ns, service)
        if report.find_reason(Code.PAUSED):
            return report
        *_, queue_reason = self._sources[service]
        if queue_reason and not self._monitor.obstacles[service].cause:
            return report.with_state(report.state, queue_reason)
        return self._add_reasons(report)

    def _add_history(self, now_ns: int, report: ServiceReport) -> ServiceReport:
        """Return the report with the service's installed version, and that version's restarts and last exit. If the version
        has changed while the service is reported as failed, its failures are forgotten, and it may start again."""
        number, digest, ports, is_removal = self._world.version(name := report.service)
        exits = self._monitor.exits[name]
        if digest and self._digests.get(name, "") not in ("", digest):
            exits.forget()
        if self._digests.setdefault(name, digest) != digest and report.state is ServiceState.FAILED:
            self._monitor.forget_failures(name)
            self._lifecycle.unblock(name)
        self._digests[name] = digest
        last_exit = exits.report(now_ns, self._world.memory_kills_ns.get(name, 0))
        report = replace(report, version=number, digest=digest, ports=ports, is_removal=is_removal)
        return replace(report, restarts=exits.restarts, last_exit=last_exit)

    def _add_reasons(self, report: ServiceReport) -> ServiceReport:
        """Return the report with the reasons for its state, and with warnings such as that its data has only one copy.

        The state becomes `MISSING` if something keeps the service from running on this node.
        """
        kill_cause = self._get_recent_kill_cause(report.service) if report.state is not ServiceState.RUNNING else None
        kill_reason = make_reason(Code.LEASE_KILL, kill_cause.value) if kill_cause else None
        if cause := self._monitor.obstacles[report.service].cause:
            return report.with_state(ServiceState.MISSING, cause, kill_reason)
        if kill_reason:
            return report.with_state(report.state, kill_reason)
        volumes = self._tasks[report.service].volumes if report.state is not ServiceState.STOPPED else ()
        notes = (
            self._world.volume_note(name_note(volume))
            for name_note in (copies_note_name, wear_note_name)
            for volume in volumes
        )
        warnings = [warning for note in notes for warning in parse_reasons(note or "")]
        return report.with_state(report.state, *self._list_reasons(report, warnings))

    def _list_reasons(self, report: ServiceReport, warnings: list[Reason]) -> list[Reason | None]:
        """Return the reasons and warnings that belong to the report's state. An entry is None if it does not apply.

        `warnings` are those of the replicator. It knows a volume's space only while that is open, so a full volume is
        remembered.
        """
        name = report.service
        if full_warnings := [warning for warning in warnings if warning.code is Code.VOLUME_FULL]:
            self._full_volume_warnings[name] = full_warnings
        elif report.state is ServiceState.RUNNING and report.for_s > 2 * STATUS_NS / 1e9:
            self._full_volume_warnings.pop(name, None)
        if report.state is ServiceState.RUNNING:
            work_done = Reason(Code.WORK_DONE) if self._monitor.restarts[name].is_resting else None
            own_reasons = parse_reasons(self._world.own_note(name))
            devices = self._world.used_devices(name)[:MOST_DEVICES] if self._tasks[name].image else ()
            device_reasons = (make_reason(Code.USES_DEVICE, path) for path in devices)
            silent_shares = filter(self._world.is_share_silent, self._tasks[name].shares)
            own_reasons += tuple(make_reason(Code.SHARE_SILENT, share) for share in silent_shares)
            return [work_done, *warnings, *own_reasons, *self._monitor.list_card_damage(name)[:1], *device_reasons]
        needed_sigkill = (
            Reason(Code.NEEDED_SIGKILL) if self._monitor.endings[name].was_killed and name not in self._kills else None
        )
        if (delay := self._monitor.obstacles[name].delay) and (
            report.state is ServiceState.STARTING or (report.state is ServiceState.FAILED and delay.code is Code.AWAITS_UNIT)
        ):
            return [delay]
        if report.state is not ServiceState.FAILED:
            return [needed_sigkill, *self._monitor.list_card_damage(name)[:1]]
        runs_again = Reason(Code.RUNS_AGAIN) if self._monitor.restarts[name].has_run else None
        notes = (port_note_name(name), layer_note_name(name)) if self._tasks[name].image or self._tasks[name].restart else ()
        return [
            needed_sigkill or self._monitor.failure_reasons.get(name),
            runs_again,
            *(reason for note in notes for reason in parse_reasons(self._world.own_note(note))),
            *self._full_volume_warnings.get(name, ()),
        ]

    def _get_recent_kill_cause(self, service: str) -> KillCause | None:
        """Return why the service was killed within the last 30 seconds, or None if no such kill is recorded."""
        cause, killed_ns = self._kills.get(service, (None, 0))
        return cause if self._world.now_ns() < killed_ns + KILL_NOTE_NS else None
