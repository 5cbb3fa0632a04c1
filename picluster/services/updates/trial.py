"""Judges whether a service works after its start: it has to answer in time, and go on answering without a crash."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port
from picluster.core.model.service_notes import parse_noted_exit_code
from picluster.core.model.services import Check, CheckKind, Service
from picluster.services.health.known_checks import find_port_check
from picluster.services.rules.crash_loops import describe_result


def choose_port_check(service: Service, running: Service | None, ask: Callable[[Check], str]) -> Check | None:
    """Return a check of the service's first TCP port, unless the `running` version is known to be silent there too.

    Then another port at which that version answers takes its place, or else the result is None. The running version is asked
    at its own ports, which may be published under other numbers. `running` is None if the service is new, or if its present
    settings are unknown. `ask` returns the problem of a check, or an empty string.
    """
    ports = _list_tcp_ports(service)
    if not ports:  # the image's usual port is a guess, so it counts only if it answers
        usual = find_port_check(service)
        return usual if usual and not ask(usual) else None
    running_ports = {(port.inside, port.at): port for port in reversed(_list_tcp_ports(running))} if running else {}
    if (ports[0].inside, ports[0].at) not in running_ports:
        return _build_check(ports[0])
    for port in ports:
        if (before := running_ports.get((port.inside, port.at))) and not ask(_build_check(before)):
            return _build_check(port)
    return None


def _list_tcp_ports(service: Service) -> list[Port]:
    return [port for port in service.ports if port.protocol == "tcp"]


def _build_check(port: Port) -> Check:
    return Check(CheckKind.TCP, (str(port.number),), at=port.at)


CHECKED_S = 2
"""A database may still refuse clients for this long after its port has opened."""
UNCHECKED_S = 10
"""A database without a check may still refuse clients for this long after its start."""
FRESH_S = 2
"""How often a trial has a health check repeated, whatever its interval is."""
BRIEF_WATCH_S = 1
"""How long a rehearsal that somebody waits for goes on after the last first answer."""
NOTICING_S = 5
"""How long a program may take to end, after it did not reach its database."""
ERROR_PAGE_S = 60
"""How long a home page may answer with a server error that is no sign of a start, as while it waits for its database."""
ERROR_PAGE_SHARE = 5
"""It may take this part of a long `start_s`, so that the owner can give it more time."""


@frozen_dataclass
class UnitState:
    """Properties of a unit (man 5 org.freedesktop.systemd1)."""

    active: str = "inactive"
    sub: str = "dead"
    invocation: str = ""
    """The ID of the unit's run, which differs at each start."""
    result: str = ""
    status: str = ""
    can_reload: bool = False
    restarts: int = 0
    """How often systemd has started it again since its last start by request."""
    ending: str = ""
    """The last note about an end of its container (see `end_note_name`)."""

    @property
    def is_active(self) -> bool:
        return self.active in ("active", "reloading")

    @property
    def is_quiet(self) -> bool:
        """Whether the unit's program is not running: it has ended, checks its start conditions, or waits for a restart."""
        return self.active in ("inactive", "failed") or self.sub == "condition" or self.sub.startswith("auto-restart")


@dataclass(slots=True)
class Trial:
    """The observation of one service after its start. Call `observe` until it has passed or failed."""

    service: Service
    ask: Callable[[], str] | None
    """The function that runs the service's check and returns the problem, or an empty string; None without a check."""
    watch_s: float
    """The seconds for which the service has to go on answering."""
    before: str
    """The invocation that has to end first; empty if the present one counts."""
    needs: Sequence[Trial] = ()
    """The trials of the services in its `after`. The service may end while it waits for those that do not tell when they are
    ready. Any other crash counts, since a second start may skip the migration that has failed."""
    is_working: Callable[[float, float], bool] = lambda _waited_s, _limit_s: False
    """The function that decides whether a late service gets as long again, from the seconds waited and the limit."""
    renew_result: Callable[[float], float] = lambda _most_age_s: 0.0
    """For a check that runs by itself: asks for a new result if the last one is older than this, and returns its age."""
    has_error_page: Callable[[], bool] = lambda: False
    """Whether its home page answers with such an error."""
    crashes_allowed: int = 0
    ending: str = ""
    """The note of an ending that is known already."""
    has_passed: bool = False
    answers_s: float | None = None
    """The time of the service's first answer in its present run."""
    ready_s: float = math.inf
    """The time from which other services can count on this one."""
    _invocation: str = ""
    _has_ended: bool = False
    _is_done: bool = False
    _began_s: float | None = None
    _active_s: float | None = None
    _extra_s: float = 0.0
    _silent_s: float | None = None
    _error_page_s: float | None = None

    @property
    def has_begun(self) -> bool:
        """Whether the start of the service's present run has been observed."""
        return self._began_s is not None

    @property
    def is_starting(self) -> bool:
        """Whether the service has begun to start, and has neither answered nor ended yet."""
        return self.has_begun and self.answers_s is None and not self._has_ended

    @property
    def is_active(self) -> bool:
        """Whether the unit has become active in its present run, or has finished its work."""
        return self._active_s is not None or self._is_done

    @property
    def is_down(self) -> bool:
        """Whether the service has ended without failing the trial, and has not started again."""
        return self._has_ended or (self._began_s is None and parse_noted_exit_code(self.ending) is not None)

    @property
    def is_ready_when_active(self) -> bool:
        """Whether an active unit means that the container is ready, since it runs to its end or has a `ready` command.

        Other services are then started only after that, whatever the order in which polls notice it.
        """
        container = self.service.container
        return container is not None and bool(container.oneshot or container.ready)

    @property
    def can_be_asked(self) -> bool:
        return self.ask is not None or self.is_ready_when_active

    def shorten_watch(self) -> None:
        """Watch the service only for `BRIEF_WATCH_S`, unless only time can show that it works."""
        if self.can_be_asked:
            self.watch_s = min(self.watch_s, BRIEF_WATCH_S)

    def observe(self, now_s: float, unit: UnitState) -> str:
        """Advance the trial with the unit's present state, and run the service's check if it is active.

        Returns why the trial has failed, or an empty string while it has not. Success sets `has_passed`. The trial remembers
        when the run began, became active and first answered. A restart clears these times and `has_passed`.
        """
        has_new_ending = unit.ending != self.ending and unit.ending.split()[:1] != [self.before]
        self.ending = unit.ending
        if has_new_ending and (code := parse_noted_exit_code(unit.ending)) is not None:
            return self._judge_exit(now_s, code, unit.ending.split()[0])
        if not self._invocation and (unit.invocation in ("", self.before) or unit.sub == "condition"):
            return ""
        if self.service.restart and not self._invocation and unit.result == "exec-condition":
            return ""  # the replicator may learn of a new part a moment after the agent
        if self._is_done:
            return ""
        if self.service.restart and unit.active == "deactivating" and not self._has_ended:
            self.has_passed = False
            return ""  # its note follows
        has_ended = unit.active in ("inactive", "failed", "deactivating") or unit.sub.startswith("auto-restart")
        has_missed_run = bool(self.before and unit.restarts) and not self._invocation
        has_restarted = has_missed_run or (self._invocation not in ("", unit.invocation) and bool(unit.invocation))
        self._invocation = unit.invocation or self._invocation
        self.has_passed = False
        if (has_ended or has_restarted) and not self._has_ended and not self._excuse_crash(now_s):
            if unit.result == "exec-condition":
                return "was not started because its volume or its address is not available"
            return ("" if has_restarted else describe_result(unit.result, unit.status)) or "exited on its own"
        if has_restarted or self._began_s is None:
            self._began_s = now_s
            self._active_s = None
            self.answers_s = None
            self._silent_s = None
        self._has_ended = has_ended and not has_restarted
        if not unit.is_active:
            return self._check_deadline(now_s - self._began_s, self.service.start_s, "did not start within {} s")
        self._active_s = now_s if self._active_s is None else self._active_s
        if self.is_ready_when_active:
            self.ready_s = self._active_s
        overdue_s = -1.0 if self.answers_s is None else now_s - self.answers_s - self.watch_s
        age_s = self.renew_result(overdue_s if 0 <= overdue_s < FRESH_S and self.watch_s else FRESH_S)
        failure = self._judge_answer(now_s, self._active_s, self.ask() if self.ask else "")
        self.has_passed &= age_s <= overdue_s or not self.watch_s  # the result is from the end of the watch
        return failure

    def _judge_exit(self, now_s: float, code: int, invocation: str) -> str:
        """Note that an app's container has exited. Return why that fails the trial, or an empty string if it is excused.

        A container without clients passes if it exits with 0, since its work is done. `code` is the exit code, and
        `invocation` is systemd's ID of the run that has ended.
        """
        self._is_done = code == 0 and not self.service.is_used_by_clients
        self.has_passed = self._is_done
        if self._is_done:
            self._began_s = self._began_s or now_s
            self.answers_s = self.answers_s or now_s
            self.ready_s = min(self.ready_s, now_s)
        is_excused = self._is_done or self._has_ended or self._excuse_crash(now_s)
        self.before = invocation
        self._invocation = invocation if self._is_done else ""
        self._has_ended = False
        if not self._is_done:
            self._began_s = None
        return "" if is_excused else f"exited with code {code}"

    def _excuse_crash(self, now_s: float) -> bool:
        """Return whether a crash is tolerated: a needed service was not ready yet, or it uses up one of
        `crashes_allowed`."""
        ready_s = max((need.ready_s for need in self.needs if not need.is_ready_when_active), default=-math.inf)
        if (now_s if self._began_s is None else self._began_s) < ready_s and now_s < ready_s + NOTICING_S:
            return True
        self.crashes_allowed -= 1
        return self.crashes_allowed >= 0

    def _judge_answer(self, now_s: float, active_s: float, problem: str) -> str:
        """Note the result of one health check, and pass the trial once the service has answered for `watch_s`.

        Returns why the trial has failed if the service is too late or has stopped answering; otherwise an empty string.
        `problem` is the check's result, and is empty for a good answer. The time for the first answer counts from
        `active_s`, when the unit became active.
        """
        service = self.service
        if failure := self._judge_error_page(now_s, problem):
            return failure
        if not problem:
            self.answers_s = now_s if self.answers_s is None else self.answers_s
            self._silent_s = None
            if not self.is_ready_when_active:
                self.ready_s = self.answers_s + (CHECKED_S if self.ask else UNCHECKED_S)
            self.has_passed = now_s >= self.answers_s + self.watch_s
            return ""
        if self.answers_s is None:
            return self._check_deadline(
                now_s - active_s, service.answer_timeout_s, "did not respond within {} s", f" ({problem})"
            )
        self._silent_s = now_s if self._silent_s is None else self._silent_s
        allowed_s = service.check.failures * service.check.every_s if service.check else service.start_s
        return f"stopped responding ({problem})" if now_s >= self._silent_s + allowed_s else ""

    def _judge_error_page(self, now_s: float, problem: str) -> str:
        """Visitors see these errors, so they are not waited for as long as a start."""
        if not problem or any(now_s < need.ready_s for need in self.needs) or not self.has_error_page():
            self._error_page_s = None
            return ""
        self._error_page_s = now_s if self._error_page_s is None else self._error_page_s
        allowed_s = max(min(self.service.start_s, ERROR_PAGE_S), self.service.start_s // ERROR_PAGE_SHARE)
        is_over = now_s >= self._error_page_s + allowed_s
        return f"has answered only with errors for {allowed_s} s ({problem})" if is_over else ""

    def _check_deadline(self, waited_s: float, limit_s: int, template: str, detail: str = "") -> str:
        """Return a failure message made from `template` if the wait is over its limit; otherwise an empty string.

        The limit is first extended if the service is still making progress. Each extension adds `limit_s`, and is kept for
        later calls.
        """
        if waited_s > limit_s + self._extra_s and self.is_working(waited_s, limit_s):
            self._extra_s += limit_s
        message = f"{template.format(round(limit_s + self._extra_s))}{detail}. If it needs longer, raise its start_s"
        return message if waited_s > limit_s + self._extra_s else ""
