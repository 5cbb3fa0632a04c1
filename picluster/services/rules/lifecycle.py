"""Decides when a service that may never run twice may run on this node, and when to start, stop, pause or kill it.

The lease of its address decides. With each renewal the agent sends the lease's end to the executor, and until then no other
node holds the address. So all processes of the service have to be frozen (`pauses`) or dead by that time, even if the agent
hangs, systemd is busy or the network is down:

    ├──────────── may run ─────────────┤ paused or killed ──┤ board reset ──┤ lease ends
                                       KILL_NS              RESET_NS

A process that waits for a disk that hangs does not react to SIGKILL; then only a reset of the board ends it in time.

Times are CLOCK_BOOTTIME in nanoseconds. The caller passes in the state of units and processes, and gets back effects, which
it has to carry out in their order.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.measures import NS_PER_MS
from picluster.core.model.executor_messages import Left, ServiceLease, Task
from picluster.core.model.services import ServiceReport, ServiceState
from picluster.core.model.timing import STOPPING_MS
from picluster.services.rules.effects import Effect, Freeze, Kill, Permit, Reset, Start, Stop, Thaw
from picluster.services.rules.held_address import (
    GRACE_NS,
    UNSET,
    HeldAddress,
    request_from_systemd,
    sort_by_start_order,
    start_due_services,
    stop_in_reverse_order,
)
from picluster.services.rules.pauses import DYING_NS, KillCause, Pauses
from picluster.services.rules.queues import StartQueue, StopQueue
from picluster.services.rules.state_history import StateHistory, translate_unit_state
from picluster.services.rules.unit_view import GONE, UnitView

KILL_NS = STOPPING_MS * NS_PER_MS
"""Services that still run are paused or killed this long before the lease ends."""
RESET_NS = 400_000_000
"""The board is reset this long before the lease ends, if a process has survived SIGKILL."""
BUSY_POLL_NS = 50_000_000
"""Polling interval while services start or stop; a kill is repeated as often."""
IDLE_NS = 450_000_000
"""Polling interval while nothing changes: twice within the watchdog's time."""
STRAY_NS = 1_000_000_000
"""A process that runs without any lease is killed after this long. It is not killed at once, because systemd's start
condition runs as a process of the service, too."""
SIGKILL_TIMEOUT_NS = 900_000_000
"""A process that still exists this long after SIGKILL is blocked in the kernel, such as by a disk that hangs."""
CARD_PAUSE_NS = 25_000_000_000
"""A worn card may pause for so long. While the lease lasts, a killed process gets this time to finish its write."""
NEVER_NS = 1 << 63


class ServiceLifecycle:
    """The state machine for all addresses of one node whose services may not run twice."""

    kill_ns = KILL_NS
    reset_ns = RESET_NS

    def __init__(
        self, life_ends_ns: Mapping[str, int] | None = None, queue: StartQueue | None = None, frozen: Iterable[str] = ()
    ) -> None:
        """Begin with what an earlier executor has left: the time at which each service has to end, and the `frozen`
        services."""
        self.pauses = Pauses()
        for service in frozen:
            self.pauses.begin(service)
            self.pauses[service].was_frozen = True
        self._queue = queue or StartQueue()
        self._stop_queue = StopQueue(self._queue.cores)
        self._addresses: dict[str, HeldAddress] = {}
        self._life_ends_ns = dict(life_ends_ns or {})
        self._interrupted: set[str] = set()
        """Services whose old permit stands in the way of a new lease."""
        self._history = StateHistory()
        self._overdue_processes: dict[str, dict[int, int]] = {}
        """The processes of each service that should not exist, and when each was first seen."""
        self._maintenance = False
        self._renamed: list[Task] = []
        """Services whose unit has changed, with the old unit, which is stopped outside maintenance."""

    # ── requests of the agent ───────────────────────────────────────────────────────────────────────────────────────

    def set_maintenance(self, *, on: bool) -> None:
        """Begin or end maintenance. During it services are stopped only where their lease ends, and none is started. After
        it running services are adopted, and earlier failures are forgotten."""
        if self._maintenance and not on:
            self._history.forget_all_failures()
            for held_address in self._addresses.values():
                held_address.asked.clear()
        self._maintenance = on

    def holds(self, address: str) -> bool:
        """Tell whether this node holds the address, or is still ending the services that ran with it."""
        return address in self._addresses

    @property
    def is_leaving(self) -> bool:
        """Whether the services of any address are being stopped."""
        return any(held_address.leaving for held_address in self._addresses.values())

    def list_wanted_services(self, address: str) -> set[str]:
        return {task.name for task in self._addresses[address].tasks if not task.stopped} if self.holds(address) else set()

    def hold(self, address: str, until_ns: int, tasks: Iterable[Task], alone_since_ns: int = 0) -> list[Effect]:
        """Record that the address is held here until `until_ns` with these services, and return their new permits.

        This cancels a departure of the address. Services that have left the inventory are marked as stopped. Outside
        maintenance, the result also stops the old unit of a service whose unit has changed. No other node has held the
        address since `alone_since_ns`: until what is left of an earlier lease has ended, the hold is not recorded and the
        result is empty. A lease is never shortened. If the address is newly held, its services' old failures are forgotten.
        """
        ordered = sort_by_start_order(tasks)
        if not self._may_prolong_permits(address, ServiceLease(until_ns, alone_since_ns), ordered):
            return []
        for task in () if self.holds(address) else ordered:
            self._history.forget_failure(task.name)  # an old failure says nothing about a new start
        held_address = self._addresses.setdefault(address, HeldAddress(ordered, until_ns))
        if held_address.leaving:
            held_address.leaving = UNSET
            held_address.asked.clear()
        if ordered != held_address.tasks:
            self._change_tasks(held_address, ordered)
        held_address.until_ns = max(held_address.until_ns, until_ns)
        life_end_ns = self._compute_life_end_ns(held_address)
        permits: list[Effect] = [
            # In maintenance users may start services that they have stopped.
            self._issue_permit(task, 0 if task.stopped and not self._maintenance else life_end_ns, life_end_ns)
            for task in held_address.tasks
        ]
        if self._maintenance:
            return permits
        renamed = self._renamed
        self._renamed = []
        return [*permits, *map(Stop, renamed)]

    def _change_tasks(self, held_address: HeldAddress, ordered: tuple[Task, ...]) -> None:
        """A service that has left the inventory is stopped with its own `stop_s`, and stays stopped here; but its unit is
        spared if that goes on under another name. What still runs under the old name is killed when its last permit ends."""
        units = {task.name: task.unit for task in ordered}
        at_other_addresses = {
            task.name for other in self._addresses.values() if other is not held_address for task in other.tasks
        }
        remaining_names = at_other_addresses | units.keys()
        removed_tasks = (task for task in held_address.tasks if task.name not in remaining_names)
        units_in_use = {
            task.unit for other in self._addresses.values() for task in other.tasks if task.name in at_other_addresses
        }
        units_in_use.update(units.values())
        tasks_to_stop = [replace(task, stopped=True) for task in removed_tasks if task.unit not in units_in_use]
        self._renamed += [task for task in held_address.tasks if units.get(task.name, task.unit) != task.unit]
        held_address.tasks = (*ordered, *tasks_to_stop)

    def _may_prolong_permits(self, address: str, lease: ServiceLease, tasks: Sequence[Task]) -> bool:
        """Tell whether this lease may prolong the permits of the address's services and of `tasks`.

        It may not if another node may have held the address in between, or a paused service is being killed. Such a gap is
        recorded, and a paused service that comes from another address is marked for a kill.
        """
        names = {task.name for task in tasks}
        for name in filter(self.pauses.is_paused, names):
            others = (other for other_address, other in self._addresses.items() if other_address != address)
            if any(task.name == name for other in others for task in other.tasks):
                self.pauses.mark_for_kill(name, KillCause.STOPPED)  # the history of this address says nothing about it
        names.update(task.name for task in (self._addresses[address].tasks if self.holds(address) else ()))
        interrupted = [name for name in names if (end_ns := self._life_ends_ns.get(name)) and not lease.continues(end_ns)]
        self._interrupted.update(interrupted)
        for name in interrupted:
            self.pauses.await_proof(name, lease.until_ns)
        return not interrupted and not any(map(self.pauses.is_ending, names))

    def follow_leases(self, leases: Mapping[str, ServiceLease]) -> list[Effect]:
        """Move the services' deadlines by the agent's record of leases, and return the permits that need to be rewritten.

        So services live on whose renewals this executor has missed. This starts and thaws none.
        """
        for held_address in self._addresses.values():
            if not any(task.name in self.pauses for task in held_address.tasks):
                names = [task.name for task in held_address.tasks if not task.stopped]  # a removed one is not renewed
                end_ns = self._compute_life_end_ns(held_address)
                ends_ns = (leases[name].prolong(end_ns) if name in leases else end_ns for name in names)
                held_address.until_ns = min(ends_ns, default=end_ns) + self.kill_ns
        held_services = self._map_services_to_addresses()
        effects: list[Effect] = []
        for name, end_ns in self._life_ends_ns.items():
            if (
                name in leases
                and name not in held_services
                and name not in self.pauses
                and leases[name].prolong(end_ns) > end_ns
            ):
                self._life_ends_ns[name] = leases[name].prolong(end_ns)
                effects.append(Permit(name, 0, self._life_ends_ns[name]))
        return effects

    def prolong_inherited_permits(self, now_ns: int, until_ns: int, tasks: Iterable[Task]) -> list[Effect]:
        """Return permits that let services of an earlier executor keep running, but not start, under a lease until
        `until_ns`.

        A service with volumes whose permit has ended gets none, since the replicator closes its volumes then.
        """
        ends_ns = ((task, self._life_ends_ns.get(task.name, 0)) for task in tasks)
        return [
            self._issue_permit(task, 0, max(end_ns, until_ns - self.kill_ns))
            for task, end_ns in ends_ns
            if end_ns > (now_ns if task.volumes else 0)
        ]

    def extend(self, address: str, until_ns: int) -> list[Effect]:
        """Prolong the lease of an address whose services are stopping, and return permits that allow no new start.

        Nothing changes, and the list is empty, if the address is unknown or one of its services is paused.
        """
        held_address = self._addresses.get(address)
        if held_address is None or any(task.name in self.pauses for task in held_address.tasks):
            return []
        held_address.until_ns = max(held_address.until_ns, until_ns)
        return [self._issue_permit(task, 0, self._compute_life_end_ns(held_address)) for task in held_address.tasks]

    def leave(
        self, address: str, number: int, until_ns: int, tasks: Iterable[Task], *, is_taken: bool = False
    ) -> list[Effect]:
        """Begin to give the address up, and return permits that forbid new starts of its services.

        `tick` then stops them in order, before the lease ends, and answers `Left`. The services are arguments, because an
        executor that has just started may not know the address, while its services run. Only then is `until_ns` used, as the
        end of the lease. `number` identifies the request, and is repeated in `Left`. Paused services are marked to be
        killed; `is_taken` says that another node holds the address already, and makes the cause `SUCCESSOR` instead of
        `STOPPED`.
        """
        held_address = self._addresses.setdefault(address, HeldAddress(sort_by_start_order(tasks), until_ns))
        held_address.leaving = number
        for task in held_address.tasks:
            self.pauses.mark_for_kill(task.name, KillCause.SUCCESSOR if is_taken else KillCause.STOPPED)
        return [self._issue_permit(task, 0, self._compute_life_end_ns(held_address)) for task in held_address.tasks]

    def restart(self, service: str, now_ns: int) -> list[Effect]:
        """Forget the service's failures, and return the `Stop` that begins a restart ordered by a user.

        `tick` starts it again, without a wait in the start queue. The result is empty if its address is not held here, or is
        leaving.
        """
        self._history.forget_failure(service)
        for address, held_address in self._addresses.items():
            for task in held_address.tasks:
                if task.name == service and not held_address.leaving:
                    self._queue.let_pass(address, task)
                    held_address.retries.pop(service, None)
                    held_address.asked[service] = (Stop, now_ns, 1)
                    return [Stop(task)]
        return []

    def unblock(self, service: str) -> None:
        """Forget the service's failure and the attempts to start it, so that the next attempt is made at once."""
        self._history.forget_failure(service)
        for held_address in self._addresses.values():
            held_address.retries.pop(service, None)
            if held_address.asked.get(service, (None,))[0] is Start:
                del held_address.asked[service]

    # ── time ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def tick(self, now_ns: int, guarded: Sequence[Task], views: Mapping[str, UnitView]) -> list[Effect]:
        """Advance the state of the addresses and the start queue, and return the effects that the leases require now. These
        are starts, stops, pauses, kills and the release of addresses, and as a last resort a reset of the board.

        `guarded` are all services of this node that may not run twice, and `views` their present state.
        """
        effects = list(self._resume_or_kill_paused(now_ns, guarded, views))
        self._update_start_queue(now_ns, views)
        leaving = (task for held_address in self._addresses.values() if held_address.leaving for task in held_address.tasks)
        self._stop_queue.admit(now_ns, [task for task in leaving if views.get(task.name, GONE).is_running_or_changing])
        for address, held_address in list(self._addresses.items()):
            if now_ns >= self._compute_life_end_ns(held_address):
                effects += self._handle_expiring_lease(address, held_address, now_ns, views)
            elif held_address.leaving:
                effects += self._continue_leaving(address, held_address, now_ns, views)
            elif not self._maintenance:
                held_address.forget_starts_of_stopped_services(views)
                effects += start_due_services(held_address, now_ns, views, self._queue.waiting)
                stopped = [
                    task
                    for task in held_address.tasks
                    if task.stopped and (view := views.get(task.name, GONE)).is_running_or_changing
                    if view.state not in ("inactive", "failed")  # then its processes are those of `services run`
                ]
                if stopped:
                    effects += stop_in_reverse_order(held_address, stopped, now_ns)
        return [*effects, *self._end_services_without_lease(now_ns, guarded, views)]

    def _update_start_queue(self, now_ns: int, views: Mapping[str, UnitView]) -> None:
        """Let the start queue decide which apps may start now, and restart the state's timer of those that it admits."""
        active_addresses = {
            address: held_address
            for address, held_address in self._addresses.items()
            if not (held_address.leaving or self._maintenance)
        }
        queued_before = self.get_queue_reasons()
        self._queue.admit(
            now_ns,
            {
                address: [task for task in held_address.tasks if not task.stopped]
                for address, held_address in active_addresses.items()
            },
            {name for name, view in views.items() if view.has_processes},
            {name for name, view in views.items() if view.is_settled or view.resting},
        )
        for name in queued_before.keys() - self.get_queue_reasons().keys():
            self._history.restart_timer(name)  # its start begins only now

    def get_queue_reasons(self) -> dict[str, Reason]:
        """Return, for each service that waits in the start queue, why it is not its turn."""
        held_services = self._map_services_to_addresses() if self._queue.waiting else {}
        return {name: reason for name, reason in self._queue.waiting.items() if name in held_services}

    def is_renewal(self, address: str, tasks: Iterable[Task]) -> bool:
        """Tell whether `hold` with these tasks would only move the end of the address's lease."""
        held_address = self._addresses.get(address)
        if held_address is None or held_address.leaving or any(task.name in self.pauses for task in held_address.tasks):
            return False
        return {*held_address.tasks} == {*tasks}

    def list_safely_leased_services(self, now_ns: int) -> set[str]:
        """Return the services that should run, and whose lease is far from its end."""
        return {
            task.name
            for held_address in self._addresses.values()
            if now_ns + IDLE_NS < self._compute_life_end_ns(held_address)
            for task in held_address.tasks
            if not task.stopped and (not held_address.leaving or task.name in self._stop_queue.waiting)
        }

    def has_deadline_before(self, time_ns: int, views: Mapping[str, UnitView]) -> bool:
        """Tell whether a lease ends by then, or a process has no permit that lasts so long."""
        ends_ns = [self._life_ends_ns.get(name, 0) for name, view in views.items() if view.has_processes]
        return any(end_ns < time_ns for end_ns in (*ends_ns, *map(self._compute_life_end_ns, self._addresses.values())))

    def get_life_end_ns(self, service: str) -> int:
        """Return when the service is or was to be paused or killed, or 0 if it has no permit."""
        return self._life_ends_ns.get(service, 0)

    def list_held_services(self) -> Collection[str]:
        return self._map_services_to_addresses().keys()

    def compute_tick_delay_ns(self, now_ns: int, views: Mapping[str, UnitView]) -> int:
        """Return how long the next `tick` can wait. That is short while services start or stop, or a lease nears its end."""
        ends_ns = [self._compute_life_end_ns(held_address) for held_address in self._addresses.values()]
        paused = {name for name, view in views.items() if view.frozen and self.pauses.is_paused(name)}
        unpaused_addresses = [
            held_address
            for held_address in self._addresses.values()
            if paused.isdisjoint(task.name for task in held_address.tasks)
        ]
        is_busy = any(
            held_address.leaving or now_ns >= self._compute_life_end_ns(held_address) for held_address in unpaused_addresses
        )
        tasks = [task for held_address in unpaused_addresses for task in held_address.tasks]
        wanted_names = {task.name for task in tasks if self._maintenance or not task.stopped}
        awaiting_memory = {name for name, reason in self.get_queue_reasons().items() if reason.code is Code.AWAITS_MEMORY}
        is_changing = any(not views.get(name, GONE).is_settled for name in wanted_names - awaiting_memory)
        is_busy = is_busy or (is_changing and not self._maintenance)
        is_busy = is_busy or any(
            view.has_processes for name, view in views.items() if name not in wanted_names and name not in paused
        )
        return max(
            0, min([BUSY_POLL_NS if is_busy else IDLE_NS, *(end_ns - now_ns for end_ns in ends_ns if end_ns > now_ns)])
        )

    def judge_states(self, now_ns: int, tasks: Sequence[Task], views: Mapping[str, UnitView]) -> dict[str, ServiceState]:
        """Return the state of each task, and remember new states and failures. A paused service counts as stopped."""
        held_services = self._map_services_to_addresses()
        states = {}
        for task in tasks:
            view = views.get(task.name, GONE)
            if self.pauses.is_paused(task.name):  # its state lasts across the pause
                states[task.name] = ServiceState.STOPPED
                continue
            if task.once:
                state = self._determine_state(task, view, held_services.get(task.name), now_ns)
            else:
                state = ServiceState.FAILED if view.crashing else translate_unit_state(view)
            self._history.record_state(task.name, state, now_ns)
            states[task.name] = state
        return states

    def build_report(self, now_ns: int, service: str) -> ServiceReport:
        """Return the state that `judge_states` has found, and how long it has lasted, or else the reason `PAUSED`."""
        if self.pauses.is_paused(service):
            return ServiceReport(service, ServiceState.STOPPED, reasons=(Reason(Code.PAUSED),))
        return self._history.build_report(service, now_ns)

    def build_reports(self, now_ns: int, tasks: Sequence[Task], views: Mapping[str, UnitView]) -> list[ServiceReport]:
        return [self.build_report(now_ns, name) for name in self.judge_states(now_ns, tasks, views)]

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _determine_state(self, task: Task, view: UnitView, held_address: HeldAddress | None, now_ns: int) -> ServiceState:
        if self.pauses.is_ending(task.name):
            return ServiceState.STOPPING
        if task.name in self._stop_queue.waiting and view.state == "active" and not (task.stopped or view.crashing):
            return ServiceState.RUNNING
        is_inherited = held_address is None and view.has_processes and now_ns < self._life_ends_ns.get(task.name, 0)
        is_maintained = self._maintenance and held_address is not None and not held_address.leaving and not view.resting
        if is_inherited or is_maintained:
            return translate_unit_state(view)
        return self._history.judge_state(task, view, held_address, now_ns)

    def _compute_life_end_ns(self, held_address: HeldAddress) -> int:
        """Return the time, shortly before the address's lease ends, at which its services are paused or killed."""
        return held_address.until_ns - self.kill_ns

    def _issue_permit(self, task: Task, until_ns: int, life_end_ns: int) -> Permit:
        """Record the time at which the service has to end, and return the effect that writes its permit.

        It may be started until `until_ns`, or not at all if that is 0, and has to end at `life_end_ns`.
        """
        self._life_ends_ns[task.name] = life_end_ns
        self._interrupted.discard(task.name)
        return Permit(task.name, until_ns, life_end_ns)

    def _map_services_to_addresses(self) -> dict[str, HeldAddress]:
        return {task.name: held_address for held_address in self._addresses.values() for task in held_address.tasks}

    def _resume_or_kill_paused(
        self, now_ns: int, guarded: Sequence[Task], views: Mapping[str, UnitView]
    ) -> Iterable[Effect]:
        """Yield the effects that thaw paused services whose lease is renewed, and kill those that may never run again.

        The cause of a kill is stored in the pause, and a process that survives the kill leads to a reset of the board.
        """
        for task in (task for task in guarded if task.name in self.pauses):
            view = views.get(task.name, GONE)
            pause = self.pauses[task.name]
            held_address = self._map_services_to_addresses().get(task.name)
            is_paused = view.frozen and view.has_processes
            pause.was_frozen = pause.was_frozen or is_paused
            # The replicator's kill looks like a stop until it has thawed the service, and the processes have ended.
            stop_cause = view.replicator_kill or KillCause.STOPPED
            if pause.cause is None and pause.was_frozen and not is_paused:
                pause.cause = stop_cause
                if not view.has_processes:
                    yield Kill(task, pause.cause)  # This only reports the cause.
            if not view.has_processes:
                self.pauses.forget(task.name)
                if view.frozen:
                    yield Thaw(task)
                continue
            if pause.cause is None and not view.frozen:
                pause.cause = KillCause.NOT_FROZEN
                pause.reset_ns = self._life_ends_ns.get(task.name, 0) + self.kill_ns - self.reset_ns
            is_renewed = held_address is not None and now_ns < self._compute_life_end_ns(held_address)
            is_stopping = task.stopped or view.blocks_systemd or view.state == "deactivating"
            if not task.may_pause or (is_stopping and not is_renewed):
                self.pauses.mark_for_kill(task.name, stop_cause)
            if pause.cause is not None:
                pause.reset_ns = pause.reset_ns or now_ns + DYING_NS
                yield from self._kill_or_reset([task], pause.cause, pause.reset_ns, now_ns, views)
                if held_address:
                    yield from request_from_systemd(held_address, Stop, [task], now_ns)
            elif is_renewed:
                self.pauses.forget(task.name)
                yield Thaw(task)

    def _pause_services(self, tasks: Iterable[Task], views: Mapping[str, UnitView]) -> Iterable[Effect]:
        """Yield a `Freeze` for each of these services that can be paused safely, and is not about to end anyway."""
        for task in tasks:
            view = views[task.name]
            is_killed = not view.pids.isdisjoint(self._overdue_processes.get(task.name, ()))
            is_ending = task.stopped or is_killed or view.state in ("deactivating", "inactive", "failed")
            if task.may_pause and not is_ending and task.name not in self.pauses:
                self.pauses.begin(task.name)
                yield Freeze(task)

    def _handle_expiring_lease(
        self, address: str, held_address: HeldAddress, now_ns: int, views: Mapping[str, UnitView]
    ) -> Iterable[Effect]:
        """Yield the effects that pause or kill the services of an address whose lease is about to end. If a kill does not
        work in time, they reset the board.

        Once none has a process, their permits are withdrawn and the address is given up.
        """
        alive = [task for task in held_address.tasks if views.get(task.name, GONE).has_processes]
        if not alive:
            starting = [
                task for task in held_address.tasks if held_address.may_be_starting(task.name, views.get(task.name, GONE))
            ]
            yield from request_from_systemd(held_address, Stop, starting, now_ns)
            del self._addresses[address]
            yield from (self._issue_permit(task, 0, 0) for task in held_address.tasks)
            yield Left(address, held_address.leaving)
            return
        yield from self._pause_services(() if held_address.leaving else alive, views)
        running = [task for task in alive if task.name not in self.pauses]
        for task in running:
            yield from self._kill_or_reset(
                [task], _choose_late_kill_cause(task), held_address.until_ns - self.reset_ns, now_ns, views
            )
        yield from request_from_systemd(held_address, Stop, running, now_ns)  # or systemd would start them again and again

    def _continue_leaving(
        self, address: str, held_address: HeldAddress, now_ns: int, views: Mapping[str, UnitView]
    ) -> Iterable[Effect]:
        """Yield the effects that stop a leaving address's services in reverse order, and kill those that take too long.

        Once all have stopped and their data is sent, their permits are withdrawn and the address is given up. A process that
        survives its kill leads to a reset of the board.
        """
        running = [
            task
            for task in held_address.tasks
            if (view := views.get(task.name, GONE)).is_running_or_changing or held_address.may_be_starting(task.name, view)
        ]
        if not running and not any(views.get(task.name, GONE).sending for task in held_address.tasks):
            del self._addresses[address]
            yield from (self._issue_permit(task, 0, 0) for task in held_address.tasks)
            yield Left(address, held_address.leaving)
        yield from stop_in_reverse_order(held_address, running, now_ns, self._stop_queue.waiting)
        # systemd kills a service that exceeds its `stop_s`. A process that survives this is blocked by a disk that hangs,
        # and would keep the address here.
        for task in running:
            overdue_ns = held_address.measure_stop_ns(task.name, now_ns) - task.stop_s * 1_000_000_000 - GRACE_NS
            if overdue_ns > 0:
                yield from self._kill_or_reset(
                    [task], KillCause.SLOW_STOP, now_ns - overdue_ns + CARD_PAUSE_NS, now_ns, views
                )

    def _end_services_without_lease(
        self, now_ns: int, guarded: Sequence[Task], views: Mapping[str, UnitView]
    ) -> Iterable[Effect]:
        """Yield the effects that pause or kill services which run without a lease.

        That happens if the agent or an earlier executor has ended, or a user started them without systemd.
        """
        held_services = self._map_services_to_addresses()
        for task in guarded:
            life_end_ns = self._life_ends_ns.get(task.name, 0)
            if task.name in held_services or task.name in self.pauses or now_ns < life_end_ns:
                continue
            if not views.get(task.name, GONE).has_processes:
                if task.name in self._interrupted:
                    yield self._issue_permit(task, 0, 0)
            elif life_end_ns:
                reset_at_ns = life_end_ns + self.kill_ns - self.reset_ns
                freezes = list(self._pause_services([task], views))
                yield from freezes or self._kill_or_reset([task], _choose_late_kill_cause(task), reset_at_ns, now_ns, views)
            elif any(now_ns >= since_ns + STRAY_NS for since_ns in self._track_overdue_processes(task, now_ns, views)):
                yield Kill(task, KillCause.NO_LEASE)

    def _kill_or_reset(
        self, tasks: Sequence[Task], cause: KillCause, reset_at_ns: int, now_ns: int, views: Mapping[str, UnitView]
    ) -> Iterable[Effect]:
        """Yield a `Kill` for each service and, from `reset_at_ns` on, a `Reset` of the board if a process has survived
        SIGKILL.

        `views` has each service's processes, by service name. They are remembered, and one has survived if it is still there
        after `SIGKILL_TIMEOUT_NS`.
        """
        for task in tasks:
            overdue = self._track_overdue_processes(task, now_ns, views)
            if now_ns >= reset_at_ns and any(now_ns >= since_ns + SIGKILL_TIMEOUT_NS for since_ns in overdue):
                yield Reset(f"{task.name} survived SIGKILL")
            yield Kill(task, cause)

    def _track_overdue_processes(self, task: Task, now_ns: int, views: Mapping[str, UnitView]) -> Iterable[int]:
        """Record the processes of a service that should have ended, and return when each was first seen."""
        first_seen_ns = self._overdue_processes.get(task.name, {})
        self._overdue_processes[task.name] = {pid: first_seen_ns.get(pid, now_ns) for pid in views[task.name].pids}
        return self._overdue_processes[task.name].values()


def _choose_late_kill_cause(task: Task) -> KillCause:
    """Return why a service is killed instead of paused at the end of its lease: it was stopping, or cannot be paused."""
    return KillCause.WHILE_STOPPING if task.may_pause else KillCause.NOT_PAUSABLE
