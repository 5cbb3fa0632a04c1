"""One turn of the executor: read the agent's requests and the state of all services, then act by the rules of
`picluster.services`.

It never waits for a service, a disk or systemd: it sends requests to systemd, and reads the results in a later turn. Only
the kernel has to work.

When idle, it checks its services when systemd or the replicator notifies it, and every two seconds to report their state. In
between, it checks only leases and stray processes, twice a second. It polls every 50 ms while a service stops; during a
start, it polls only that unit, and checks everything every 250 ms. Because it has real-time priority, it sleeps for up to
250 ms after a long pass, unless a lease is about to expire. It keeps its view of a container until the unit's state changes,
for two seconds at most. Free space, hung storage, sensors and health checks are polled too.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from picluster.core.frozen import replace
from picluster.core.model.executor_messages import (
    Drain,
    Drained,
    Extend,
    Guard,
    Hold,
    Leave,
    Left,
    Request,
    Restart,
    SendData,
    Task,
)
from picluster.core.model.service_notes import end_note_name
from picluster.services.daemon.service_monitor import ASK_NS, STATUS_NS, ServiceMonitor
from picluster.services.daemon.status_reporter import StatusReporter
from picluster.services.daemon.world import ExecutorDependencies
from picluster.services.rules.effects import Effect, Freeze, Kill, Permit, Reset, Start, Stop, Thaw
from picluster.services.rules.lifecycle import BUSY_POLL_NS, IDLE_NS, ServiceLifecycle
from picluster.services.rules.pauses import KillCause
from picluster.services.rules.unit_view import GONE, UNKNOWN, UnitView

REST_FACTOR = 5
"""After a pass the executor rests so many times as long. With its real-time priority, it would otherwise take the processor
from the many starts and stops that it waits for."""
LONGEST_REST_NS = 250_000_000


class Executor:
    """Starts, stops, pauses and kills this node's services as their leases require.

    Call `turn` whenever a descriptor is readable, and `pause_s` after the last turn at the latest.
    """

    def __init__(self, world: ExecutorDependencies) -> None:
        """Take over the permits and the frozen services that an earlier executor has left in this boot."""
        self._world = world
        permits = dict(world.permits.read())
        pausable = {name for name, lease in world.leases().items() if lease.may_pause}
        self._tasks = {task.name: replace(task, may_pause=task.name in pausable) for task in permits}
        """Every service that may not run twice, by name."""
        life_ends_ns = {task.name: life_end_ns for task, life_end_ns in permits.items()}
        self._inherited = {name for name, end_ns in life_ends_ns.items() if end_ns}
        """The services with a permit of an earlier executor, until their first renewal."""
        frozen = [name for name in self._tasks if world.freezer and world.freezer.is_frozen(name)]
        self._lifecycle = ServiceLifecycle(life_ends_ns, world.queue(), frozen)
        self._monitor = ServiceMonitor(world, self._lifecycle, self._tasks)
        self._reporter = StatusReporter(world, self._lifecycle, self._tasks, self._monitor)
        self._draining: dict[str, Drain] = {}
        """The requests to drain an address that are under way, by address."""
        self._knows_all_services = False
        """Whether the agent has named all services. The agent would consider those missing that a report lacks."""
        self._maintenance = False
        self._last_guard: Guard | None = None
        self._quiet_until_ns = 0
        """No pass is needed before then, unless something happens. It is 0 while services start or stop."""
        self._starting_units: list[str] = []
        self._polls_until_ns = 0
        """Until then it is enough to ask systemd about `_starting_units`. An answer with news causes a pass."""
        self._notes_stamp = 0
        self._watched: Mapping[str, UnitView] = {}
        """The last views of the services that need a lease."""
        self._due_ns = 0
        self._rested_ns = 0
        self.pause_s = 0.0

    def catch_up(self) -> None:
        """Handle the requests that the agent sent while no executor ran.

        A renewal keeps a running service alive, but starts none: the request that has ended the lease may have found the
        socket full.
        """
        for request in self._world.agent.requests():
            if not isinstance(request, Hold):
                self._carry_out(self._handle_request(request))
            elif not request.alone_since_ns:  # no other node can have held the address
                self._carry_out(
                    self._lifecycle.prolong_inherited_permits(self._world.now_ns(), request.until_ns, request.tasks)
                )
        self._knows_all_services = False  # before systemd's first answer, a report would say that nothing runs

    def close(self) -> None:
        """Kill all paused services before the executor exits. Nothing would thaw them, and systemd would hang at their
        stop."""
        for name in self._lifecycle.pauses:
            self._lifecycle.pauses.mark_for_kill(name, KillCause.STOPPED)
            self._kill_service(Kill(self._tasks[name], KillCause.STOPPED))

    def turn(self) -> None:
        """Run one pass of the main loop: handle requests, observe the services, act by the rules, and report to the agent.

        A pass that is not due yet ends after the requests, if these only repeat earlier ones and systemd has no news. While
        all is quiet, a pass is due only for the next report. While services start, only their units are polled between two
        passes. Afterwards `pause_s` says how long the next turn can wait.
        """
        world = self._world
        has_news = world.systemd.read()
        requests = world.agent.requests()
        for request in requests:
            has_news = has_news or not self._is_renewal(request)
            self._carry_out(self._handle_request(request))
        if has_news:
            self._due_ns = min(self._due_ns, self._rested_ns)
            self._quiet_until_ns = 0
            self._polls_until_ns = 0
        elif self._due_ns <= (now_ns := world.now_ns()) < self._polls_until_ns:
            world.systemd.request_states(self._starting_units)
            self._due_ns = min(now_ns + BUSY_POLL_NS, self._polls_until_ns)
        elif self._due_ns <= now_ns and self._is_still_quiet(now_ns):
            self._due_ns = min(now_ns + IDLE_NS, self._quiet_until_ns)
        if (remaining_ns := self._due_ns - world.now_ns()) > 0:
            # systemd also sends signals about units that a query made it load. To query again after each signal would be an
            # endless loop, in a process with real-time priority.
            self.pause_s = remaining_ns / 1e9
        else:
            self._run_pass()

    def _run_pass(self) -> None:
        world = self._world
        began_ns = world.now_ns()
        self._notes_stamp = world.notes_stamp()
        views = self._monitor.observe_services([drain.unit for drain in self._draining.values()])
        now_ns = world.now_ns()
        self._carry_out(self._lifecycle.follow_leases(world.leases()))  # Read after the clock, as this process may stall.
        guarded = [task for task in self._tasks.values() if task.once or task.name in self._lifecycle.pauses]
        effects = self._lifecycle.tick(now_ns, guarded, views)
        self._carry_out(effects)
        for started in (effect.task for effect in effects if isinstance(effect, Start)):
            # After a kill it has been `failed`: that is not the result of this start.
            world.systemd.forget(started.unit)
            views[started.name] = replace(views.get(started.name, GONE), state=UNKNOWN)
        self._finish_drains()
        if self._knows_all_services:
            self._reporter.report_if_due(now_ns, list(self._tasks.values()), views)
        # systemd alone looks after services that run on every node, so they need no polling.
        watched = {task.name: views[task.name] for task in guarded}
        now_ns = world.now_ns()
        pause_ns = min(self._lifecycle.compute_tick_delay_ns(now_ns, watched), ASK_NS if self._draining else STATUS_NS)
        is_quiet = pause_ns == IDLE_NS and not (effects or any(self._lifecycle.pauses)) and self._are_at_rest(views)
        self._quiet_until_ns = self._reporter.due_ns if is_quiet else 0
        self._watched = watched
        rest_ns = min(REST_FACTOR * (now_ns - began_ns), LONGEST_REST_NS)
        if is_urgent := self._lifecycle.has_deadline_before(now_ns + 2 * LONGEST_REST_NS, watched):
            rest_ns = 0
        self._starting_units = [
            task.unit for task in guarded if self._monitor.has_started(task.name) and not views[task.name].is_settled
        ]
        is_ending = is_urgent or self._draining or self._lifecycle.is_leaving or any(self._lifecycle.pauses)
        self._polls_until_ns = now_ns + LONGEST_REST_NS if self._starting_units and not is_ending else 0
        pause_ns = max(pause_ns, rest_ns)
        self._rested_ns = now_ns + rest_ns
        self._due_ns = now_ns + pause_ns
        self.pause_s = pause_ns / 1e9

    def _are_at_rest(self, views: Mapping[str, UnitView]) -> bool:
        """Tell whether the services that should run here do, and no other one starts or stops."""
        held = self._lifecycle.list_held_services()
        return all(
            view.state == "active" and view.has_processes and not view.crashing
            if name in held and not self._tasks[name].stopped
            else view.state in ("active", "inactive", "failed")
            for name, view in views.items()
        )

    def _is_still_quiet(self, now_ns: int) -> bool:
        """Tell whether no lease is about to end, no service has got a process, and no note of the replicator has changed."""
        return (
            now_ns < self._quiet_until_ns
            and not self._lifecycle.has_deadline_before(now_ns + IDLE_NS, self._watched)
            and self._world.notes_stamp() == self._notes_stamp
            and not any(self._world.processes.pids(name) for name, view in self._watched.items() if not view.has_processes)
        )

    def _is_renewal(self, request: Request) -> bool:
        """Tell whether the request only prolongs a lease, or repeats the list of services. These come all the time, and need
        no look at services."""
        if isinstance(request, Extend) or (self._knows_all_services and request == self._last_guard):
            return True
        if not isinstance(request, Hold) or request.maintenance != self._maintenance:
            return False
        return self._lifecycle.is_renewal(request.address, request.tasks)

    def _handle_request(self, request: Request) -> Collection[Effect]:
        match request:
            case Guard():
                self._knows_all_services = True
                self._last_guard = request
                self._set_maintenance(on=request.maintenance)
                self._guard_services(request.tasks)
                for removed in set(self._lifecycle.pauses) - {task.name for task in request.tasks}:
                    self._lifecycle.pauses.mark_for_kill(removed, KillCause.STOPPED)
                return ()
            case Hold():
                self._set_maintenance(on=request.maintenance)
                self._guard_services(request.tasks)
                already_wanted = self._lifecycle.list_wanted_services(request.address)
                for task in (task for task in request.tasks if task.name not in already_wanted and not task.stopped):
                    self._monitor.forget_failures(task.name)
                self._adopt_inherited_containers(request.tasks)
                return self._lifecycle.hold(request.address, request.until_ns, request.tasks, request.alone_since_ns)
            case Extend():
                return self._lifecycle.extend(request.address, request.until_ns)
            case Leave():
                self._guard_services(request.tasks)
                return self._lifecycle.leave(
                    request.address, request.number, request.until_ns, request.tasks, is_taken=request.is_taken
                )
            case Drain():
                self._world.emit(f"draining requests to {request.address}")
                self._world.systemd.stop(request.unit)
                self._world.systemd.forget(request.unit)
                self._draining[request.address] = request
                return ()
            case Restart():
                return self._restart_service(request.service)
            case SendData():
                return ()  # This request is meant for the replicator.

    def _adopt_inherited_containers(self, tasks: Collection[Task]) -> None:
        """Begin to watch those of these containers that an earlier executor has started, also if they have ended since."""
        for task in tasks:
            if task.name in self._inherited:
                self._inherited.remove(task.name)
                if not task.stopped and (note := self._world.permits.read_start(task.name)) is not None:
                    self._monitor.adopt(task.name, note)

    def _write_start_record(self, task: Task, last_end_note: str | None) -> None:
        """Record for the next executor that the service was started, or with None that it was stopped. A failure is logged.

        `last_end_note` is the service's end note from before this start, so that another note shows an exit.
        """
        try:
            self._world.permits.note_start(task.name, last_end_note)
        except OSError as error:
            self._world.emit(f"cannot record the start of {task.name}: {error}")

    def _set_maintenance(self, *, on: bool) -> None:
        if on != self._maintenance:
            self._world.emit("maintenance began: services will not be started or stopped" if on else "maintenance ended")
        self._maintenance = on
        self._monitor.is_in_maintenance = on
        self._lifecycle.set_maintenance(on=on)

    def _guard_services(self, tasks: Collection[Task]) -> None:
        """Add these services to the guarded ones, and stop those that run everywhere and that a user has ordered to stop.

        A service that has left the inventory stays guarded until the next boot, since it may still run.
        """
        self._tasks.update((task.name, task) for task in tasks)
        for task in () if self._maintenance else tasks:
            if task.stopped and not task.once and self._world.systemd.state(task.unit) == "active":
                self._world.emit(f"stopping {task.name} ({task.unit}): requested by a user")
                self._world.systemd.stop(task.unit)

    def _finish_drains(self) -> None:
        """Tell the agent of each drain whose unit has stopped, and start that unit again for the next drain."""
        for drain in list(self._draining.values()):
            if self._world.systemd.state(drain.unit) in ("inactive", "failed"):
                del self._draining[drain.address]
                self._world.agent.say(Drained(drain.address, drain.number))
                self._world.systemd.start(drain.unit)

    def _restart_service(self, service: str) -> Collection[Effect]:
        """Restart the service on request and forget its failures, unless it is unknown, stopped or in maintenance.

        A single-instance service is restarted through the returned effects, any other directly by systemd.
        """
        task = self._tasks.get(service)
        if task is None or task.stopped or self._maintenance:
            return ()
        self._monitor.forget_failures(service)
        if task.once:
            return self._lifecycle.restart(service, self._world.now_ns())
        self._world.emit(f"restarts {service} ({task.unit})")
        self._monitor.expect_restart(task)
        self._world.systemd.restart(task.unit)
        return ()

    def _carry_out(self, effects: Collection[Effect]) -> None:
        world = self._world
        for effect in effects:
            match effect:
                case Permit():
                    self._write_permit(effect)
                case Start(task=task):
                    world.emit(f"starts {task.name} ({task.unit})")
                    last_end_note = world.own_note(end_note_name(task.name))
                    self._write_start_record(task, last_end_note)
                    world.systemd.start(task.unit)
                    self._monitor.record_start(task.name, last_end_note)
                    self._reporter.forget_kill(task.name)
                case Stop(task=task):
                    if self._monitor.has_started(task.name) and world.systemd.state(task.unit) in ("", "inactive"):
                        world.systemd.forget(task.unit)  # Its start may have begun since the last query.
                    self._monitor.record_stop(task.name)
                    self._write_start_record(task, None)
                    world.emit(f"stops {task.name} ({task.unit})")
                    world.systemd.stop(task.unit)
                case Kill():
                    self._kill_service(effect)
                case Freeze(task=task) | Thaw(task=task):
                    self._set_frozen(task.name, frozen=isinstance(effect, Freeze))
                case Reset():
                    world.emit(f"resetting this board: {effect.reason}")
                    world.reset(effect.reason)
                case Left():
                    world.agent.say(effect)
        self._release_writes([effect.task for effect in effects if isinstance(effect, Kill)])

    def _kill_service(self, kill: Kill) -> None:
        """Kill all processes of the service, and log and remember why. The kill does not count as a crash."""
        name = kill.task.name
        now_ns = self._world.now_ns()
        self._world.processes.kill(name)
        self._monitor.endings[name].excuse_kill(now_ns)
        if kill.task.once:  # systemd starts the others again, so nothing would end the excuse
            self._monitor.exits[name].record_stop()
        cause = self._reporter.record_kill(kill, now_ns)
        self._world.emit(f"kills {name}: {cause.value}")

    def _set_frozen(self, service: str, *, frozen: bool) -> None:
        """Freeze or thaw the service, and log that. If a freeze fails, the next turn kills the service."""
        world = self._world
        world.emit(f"pausing {service}: its lease is late" if frozen else f"resuming {service}")
        try:
            if world.freezer is not None:
                world.freezer.set_frozen(service, frozen=frozen)
        except OSError as error:
            world.emit(f"cannot {'freeze' if frozen else 'thaw'} {service}: {error}")

    def _release_writes(self, killed: Collection[Task]) -> None:
        """Release the writes that wait for a silent mirror in the volumes of the `killed` services, so that these can end.

        A volume is skipped while another program uses it, which could be told of a write that the other node lacks.
        """
        for volume in {volume for task in killed for volume in task.volumes}:
            other_users = (task for task in self._tasks.values() if volume in task.volumes and task not in killed)
            if not any(self._world.processes.pids(task.name) for task in other_users):
                self._world.end_wait(volume)

    def _write_permit(self, permit: Permit) -> None:
        """Write the service's permit file, and delete its start record if the permit is withdrawn. A failure is logged."""
        if not permit.life_end_ns:
            self._write_start_record(self._tasks[permit.service], None)
        try:
            self._world.permits.write(permit, self._tasks[permit.service])
        except OSError as error:
            self._world.emit(f"cannot record the lease of {permit.service}: {error}")
