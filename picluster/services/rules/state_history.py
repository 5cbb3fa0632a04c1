"""Turns what systemd shows of a service into its reported state, and remembers failures and the age of each state."""

from __future__ import annotations

from picluster.core.measures import NS_PER_S
from picluster.core.model.executor_messages import Task
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.services.rules.held_address import (
    FORGET_NS,
    HeldAddress,
)
from picluster.services.rules.unit_view import UnitView

STATES = {
    "active": ServiceState.RUNNING,
    "reloading": ServiceState.RUNNING,
    "inactive": ServiceState.STOPPED,
    "deactivating": ServiceState.STOPPING,
    "failed": ServiceState.FAILED,
}
"""The reported state for each ActiveState of systemd, for services that systemd alone starts and stops."""


def translate_unit_state(view: UnitView) -> ServiceState:
    return STATES.get(view.state, ServiceState.STARTING)


class StateHistory:
    def __init__(self) -> None:
        self._state_since: dict[str, tuple[ServiceState, int]] = {}
        self._failed_ns: dict[str, int] = {}
        """The time at which each service last failed to start or to keep running."""

    def forget_failure(self, service: str) -> None:
        self._failed_ns.pop(service, None)

    def forget_all_failures(self) -> None:
        self._failed_ns.clear()

    def restart_timer(self, service: str) -> None:
        self._state_since.pop(service, None)

    def record_state(self, service: str, state: ServiceState, now_ns: int) -> None:
        if service not in self._state_since or self._state_since[service][0] is not state:
            self._state_since[service] = (state, now_ns)

    def build_report(self, service: str, now_ns: int) -> ServiceReport:
        """The report has the state that was last recorded, and says how long that has lasted."""
        state, since_ns = self._state_since[service]
        return ServiceReport(service, state, (now_ns - since_ns) // NS_PER_S)

    def judge_state(self, task: Task, view: UnitView, held_address: HeldAddress | None, now_ns: int) -> ServiceState:
        """This is for a service that the executor starts and stops. A failure is remembered, and reported for a while
        (`FORGET_NS`), so that the address does not return here at once."""
        if task.stopped or (task.restart and (held_address is None or held_address.leaving)):
            self.forget_failure(task.name)
            return ServiceState.STOPPING if view.is_running_or_changing else ServiceState.STOPPED
        is_active = (view.state in ("active", "reloading") or view.resting) and not view.crashing
        if is_active and held_address is not None and not held_address.leaving:
            self.forget_failure(task.name)
            return ServiceState.RUNNING
        if held_address is not None and held_address.has_failed_to_run(task.name, view, now_ns):
            self._failed_ns[task.name] = now_ns
        if now_ns < self._failed_ns.get(task.name, -FORGET_NS) + FORGET_NS:
            return ServiceState.FAILED
        if held_address is None or held_address.leaving or view.state == "deactivating":
            return ServiceState.STOPPING if view.is_running_or_changing else ServiceState.STOPPED
        return ServiceState.STARTING
