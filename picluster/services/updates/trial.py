"""Judges whether a service works after its start: it has to answer in time, and go on answering without a crash."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from picluster.core.model.services import Service
from picluster.services.rules.endings import told_result

__all__ = ["Trial", "UnitState"]


@dataclass(frozen=True, slots=True)
class UnitState:
    """Properties of a unit (man 5 org.freedesktop.systemd1)."""

    active: str = "inactive"
    sub: str = "dead"
    invocation: str = ""
    """Differs at each start."""
    result: str = ""
    status: str = ""
    can_reload: bool = False

    @property
    def is_active(self) -> bool:
        return self.active in ("active", "reloading")

    @property
    def is_quiet(self) -> bool:
        """Whether its program neither runs nor is about to."""
        return self.active in ("inactive", "failed") or self.sub == "condition" or self.sub.startswith("auto-restart")


@dataclass(slots=True)
class Trial:
    """Of one service. Call `look` until it has passed or failed."""

    service: Service
    ask: Callable[[], str]
    """Makes its check, and returns the problem."""
    watch_s: float
    before: str
    """The invocation that has to end first; empty if the present one counts."""
    crashes_allowed: int = 0
    """A service that depends on another one may end until that answers."""
    has_passed: bool = False
    _invocation: str = ""
    _began_s: float | None = None
    _active_s: float | None = None
    _answers_s: float | None = None
    _silent_s: float | None = None

    def look(self, now_s: float, unit: UnitState) -> str:
        """Why it has failed; empty while it has not."""
        if not self._invocation and (unit.invocation in ("", self.before) or unit.sub == "condition"):
            return ""
        has_ended = unit.active in ("inactive", "failed", "deactivating") or unit.sub.startswith("auto-restart")
        has_restarted = self._invocation not in ("", unit.invocation)
        self._invocation, self.has_passed = unit.invocation or self._invocation, False
        if has_restarted:
            self.crashes_allowed -= 1
            self._active_s = self._answers_s = self._silent_s = None
        if self.crashes_allowed < 0 or unit.active == "failed" or (has_ended and not self.crashes_allowed):
            if unit.result == "exec-condition":
                return "was not started, since its volume or its address is not available"
            return ("" if has_restarted else told_result(unit.result, unit.status)) or "ended by itself"
        if self._began_s is None or has_restarted:
            self._began_s = now_s
        if not unit.is_active:
            is_late = now_s > self._began_s + self.service.start_s
            return f"did not start within {self.service.start_s} s" if is_late else ""
        self._active_s = now_s if self._active_s is None else self._active_s
        return self._judge_answer(now_s, self._active_s, self.ask())

    def _judge_answer(self, now_s: float, active_s: float, problem: str) -> str:
        service = self.service
        if not problem:
            self._answers_s, self._silent_s = now_s if self._answers_s is None else self._answers_s, None
            self.has_passed = now_s >= self._answers_s + self.watch_s
            return ""
        if self._answers_s is None:
            is_late = now_s > active_s + service.patience_s
            return f"did not answer within {service.patience_s} s ({problem})" if is_late else ""
        self._silent_s = now_s if self._silent_s is None else self._silent_s
        allowed_s = service.check.failures * service.check.every_s if service.check else service.start_s
        return f"stopped answering ({problem})" if now_s >= self._silent_s + allowed_s else ""
