"""Which services may be paused when their lease is late, and the events that tell of pauses and kills."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from picluster.core.conditions.reasons import Code
from picluster.core.frozen import replace
from picluster.core.measures import NS_PER_S
from picluster.core.model.events import AFTER_KILL, PAUSED, Event, EventKind, Severity
from picluster.core.model.services import RunMode, Service, ServiceReport, ServiceState
from picluster.core.texts.amounts import format_duration

STANDSTILL_NS = NS_PER_S // 2
RECENT_NS = 3 * NS_PER_S
"""How long a fault of the agent counts as the cause. The executor has reported a pause by then, also to an agent that has
just started."""


class LateRenewals:
    """Remembers the last restart or standstill of the agent, as a possible cause of a late lease."""

    def __init__(self, started_ns: int) -> None:
        self._own_fault = "the agent has restarted"
        self._own_fault_ns = started_ns

    def note_turn(self, now_ns: int, due_ns: int) -> None:
        """Remember that the agent stood still, if this turn of its loop begins at least half a second late.

        `due_ns` is when the turn should have begun. The standstill replaces the last known fault of this node.
        """
        if now_ns - due_ns >= STANDSTILL_NS:
            self._own_fault = f"the agent stalled for {(now_ns - due_ns) / NS_PER_S:.1f} s"
            self._own_fault_ns = now_ns

    def describe_cause(self, now_ns: int, unfit_note: str) -> str:
        """Return why leases are late: a recent restart or standstill of the agent, else `unfit_note`, else silent
        voters."""
        if now_ns < self._own_fault_ns + RECENT_NS:
            return self._own_fault
        return unfit_note or "a majority of the voters is not responding. Is the network down?"


def find_pausable(services: Collection[Service], on_trial: Collection[str] = ()) -> frozenset[str]:
    """Return the names of the services that can be paused, instead of killed, when their lease is late.

    The parts of an app, and the users of a volume, end together. A version `on_trial` is undone when its lease is late, so
    it must not go on.
    """
    pausable = {service.name: service for service in services if _is_safe_to_pause(service) and service.name not in on_trial}
    while True:
        killed = [service for service in services if service.run is RunMode.ONCE and service.name not in pausable]
        killed_apps = {service.app_name for service in killed}
        killed_volumes = {volume.name for service in killed for volume in service.volumes}
        still_pausable = {
            name: service
            for name, service in pausable.items()
            if service.app_name not in killed_apps and killed_volumes.isdisjoint(volume.name for volume in service.volumes)
        }
        if len(still_pausable) == len(pausable):
            return frozenset(still_pausable)
        pausable = still_pausable


def _is_safe_to_pause(service: Service) -> bool:
    """Return whether the service is a single-instance container without shares or mirrored volumes.

    A unit from elsewhere may work through the kernel, or have a watchdog. A frozen program would keep its locks on a share,
    and keep the other node from opening a mirror.
    """
    if service.run is not RunMode.ONCE or service.container is None:
        return False
    return not service.container.shares and not any(volume.mirrored for volume in service.volumes)


class PausedServices:
    """Tracks the pauses and kills of one node's services, by the reports of its executor."""

    def __init__(self, node: str) -> None:
        self.since_ns: dict[str, int] = {}
        """The time at which the pause began, for each service that is paused."""
        self._node = node
        self._killed: set[str] = set()
        self._kill_causes: dict[str, str] = {}
        """The cause of the kill, for each service that was killed and has run nowhere since."""
        self._pending_reports: list[tuple[ServiceReport, int]] = []
        """Reports that have not become events yet, each with the length of the pause that it ends."""

    def track_pauses(self, now_ns: int, reports: Sequence[ServiceReport]) -> list[str]:
        """Note which services the executor has paused, resumed or killed, and return those whose pause has ended.

        `since_ns` is replaced by the beginnings of the present pauses, and each change is queued for `take_new_events`.
        """
        before_ns = self.since_ns
        paused = (report.service for report in reports if report.find_reason(Code.PAUSED))
        self.since_ns = {name: before_ns.get(name, now_ns) for name in paused}
        killed = {report.service for report in reports if report.find_reason(Code.LEASE_KILL)}
        changed = (before_ns.keys() ^ self.since_ns.keys()) | (killed - self._killed)
        self._killed = killed
        for report in reports:
            if report.service in changed:
                self._pending_reports.append((report, now_ns - before_ns.get(report.service, now_ns)))
        return [name for name in before_ns if name not in self.since_ns]

    def forget_kill(self, service: str) -> None:
        """Forget why the service was killed, because another node has its address and the move is reported instead."""
        self._kill_causes.pop(service, None)

    def explain_start(self, event: Event) -> Event:
        """Return the event, with the cause of the kill in its text if it reports the first start of a killed service.

        The owner hears of a kill when the service is back, since the network is back too by then.
        """
        if event.kind is not EventKind.SERVICE_UP or event.service not in self._kill_causes:
            return event
        return replace(
            event, text=f"{event.service} is running again. It was {self._kill_causes.pop(event.service)}", reason=AFTER_KILL
        )

    def take_new_events(self, addresses: Mapping[str, str], why_late: str) -> Iterator[Event]:
        """Yield an event for each pause, kill and resumption since the last call.

        `addresses` has the address of each service. `why_late` tells what keeps this node from renewing leases. Iterating
        empties the queue of changes, and remembers the cause of each kill.
        """
        while self._pending_reports:
            report, paused_ns = self._pending_reports.pop(0)
            name = report.service
            address = addresses.get(name, "")
            if report.find_reason(Code.PAUSED):
                text = f"{name} is paused on {self._node} because its lease renewal is late: {why_late}"
                yield Event(EventKind.SERVICE_DOWN, Severity.WARNING, text, address, reason=PAUSED, service=name)
            elif kill := report.find_reason(Code.LEASE_KILL):
                self._kill_causes[name] = str(kill)
                text = f"{name} on {self._node} was {kill}"
                yield Event(EventKind.SERVICE_KILLED, Severity.WARNING, text, address, reason=kill.code.value, service=name)
            elif report.state is ServiceState.RUNNING:
                text = f"{name} resumed after a pause of {format_duration(paused_ns / NS_PER_S)} on {self._node}"
                yield Event(EventKind.SERVICE_UP, Severity.INFO, text, address, service=name)
