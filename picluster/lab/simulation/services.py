"""The executor of one simulated machine, with the real rules, and the services that it starts and stops.

A start takes a while, a stop takes longer, some programs ignore the request to stop, and sometimes one even survives
SIGKILL, like a process that waits for a disk that hangs: then the board is reset.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from random import Random

from picluster.core.measures import NS_PER_MS
from picluster.core.model.executor_messages import Extend, Hold, Leave, Left, Request, ServiceLease, Task
from picluster.core.model.inventory import Configuration
from picluster.lab.simulation.safety_checker import Oracle
from picluster.lab.simulation.timeline import NEVER_NS, DriftingClock, Timeline, describe_value
from picluster.services.rules.effects import Effect, Freeze, Kill, Permit, Reset, Start, Stop, Thaw
from picluster.services.rules.lifecycle import ServiceLifecycle
from picluster.services.rules.unit_view import UnitView

LONGEST_RESTART_MS = 900
"""The longest time until the watchdog has killed a hung executor, and the next one has started."""
NEVER_PAUSED = "dns"
"""The address whose service may not be paused."""


@dataclass(slots=True)
class Program:
    """A unit, and its processes."""

    state: str = "inactive"
    alive: bool = False
    immortal: bool = False
    """Whether the process survives SIGKILL."""
    frozen: bool = False
    killed: bool = False
    pid: int = 0
    change: int = 0
    """The number of requests to start or stop the program. Only the latest one has an effect."""


class Executor:
    """The executor of one machine, over all boots. Times are true ones, except where a name says local."""

    def __init__(
        self,
        name: str,
        clock: DriftingClock,
        timeline: Timeline,
        oracle: Oracle,
        chance: Random,
        rules: type[ServiceLifecycle] = ServiceLifecycle,
    ) -> None:
        """Create an executor without any services. `rules` lets a test replace the rules by broken ones."""
        self.name = name
        self.on_left: Callable[[str, int], None] = lambda _address, _number: None
        self.on_reset: Callable[[], None] = lambda: None
        self.note: Callable[[str], None] = lambda _text: None
        self._clock = clock
        self._timeline = timeline
        self._oracle = oracle
        self._chance = chance
        self._programs: dict[str, Program] = {}
        self._permits: dict[str, Permit] = {}
        self._leases: dict[str, ServiceLease] = {}
        """The leases that the agent has recorded for the executor, by address."""
        self._rules = rules
        self._lifecycle = rules()
        self._frozen_until_ns = 0
        self._waiting: list[Request] = []
        self._due_ns = 0
        self._unkillable_share = 0.02
        """The share of programs that survive SIGKILL."""
        self.copy_failures = 0.25
        """The share of transfers of data that fail."""

    def task_of(self, address: str) -> Task:
        """Return the task for an address's service. In simulations each address has at most one."""
        return Task(address, f"{address}.service", may_pause=address != NEVER_PAUSED)

    def list_paused_services(self) -> list[str]:
        return [name for name, program in self._programs.items() if program.frozen and program.alive]

    def end_faults(self) -> None:
        """Make every program end on SIGKILL, and every copy of data succeed, from now on."""
        self._unkillable_share = 0.0
        self.copy_failures = 0.0
        for program in self._programs.values():
            program.immortal = False

    def power_on(self, clock: DriftingClock) -> None:
        """Let the executor work again, with the clock of a new boot."""
        self._clock = clock
        self._frozen_until_ns = 0

    def power_off(self) -> None:
        """End all programs, delete all state, and handle no requests until the power returns."""
        for name, program in self._programs.items():
            self._mark_ended(name, program)
        self._programs = {}
        self._permits = {}
        self._waiting = []
        self._leases = {}
        self._lifecycle = self._rules()
        self._frozen_until_ns = NEVER_NS

    def submit_request(self, request: Request | None) -> None:
        """Queue a request of the agent, which is handled in order after a short delay. None is ignored. If this executor can
        pause services, a `Hold` updates the address's lease at once."""
        if isinstance(request, Hold):
            self._leases[request.address] = ServiceLease(request.until_ns, request.alone_since_ns)
        if request is not None:
            self._waiting.append(request)
            self._timeline.call_later(self._chance.randrange(10_000, 200_000), self._handle_requests)

    def restart(self, away_ms: int | None = None) -> None:
        """Let the executor hang for `away_ms` or a random time, and then restart with the recorded permits, as by its
        watchdog."""
        if self._frozen_until_ns == NEVER_NS:
            return
        self._frozen_until_ns = self._timeline.now_ns + (away_ms or self._chance.randrange(LONGEST_RESTART_MS)) * NS_PER_MS
        self.note("executor hangs")
        self._timeline.call_at(self._frozen_until_ns, self._finish_restart)

    def register_services(self, configuration: Configuration) -> None:
        """Add a stopped program for each address of the configuration whose service may not run twice, unless it has
        one."""
        for floating in configuration.addresses:
            if floating.once:
                self._programs.setdefault(floating.name, Program())

    # ── the executor ────────────────────────────────────────────────────────────────────────────────────────────────

    def _finish_restart(self) -> None:
        """Start the rules anew from the recorded permits, and drop the waiting requests, unless the executor still
        hangs."""
        if self._timeline.now_ns >= self._frozen_until_ns:
            life_ends_ns = {name: permit.life_end_ns for name, permit in self._permits.items()}
            self._lifecycle = self._rules(life_ends_ns, frozen=self.list_paused_services())
            self._waiting.clear()
            self._check_services()

    def _handle_requests(self) -> None:
        """Carry out the agent's waiting requests and check the services, unless the executor hangs."""
        if self._timeline.now_ns < self._frozen_until_ns:
            return
        requests = self._waiting
        self._waiting = []
        for request in requests:
            match request:
                case Hold():
                    self._carry_out(
                        self._lifecycle.hold(request.address, request.until_ns, request.tasks, request.alone_since_ns)
                    )
                case Extend():
                    self._carry_out(self._lifecycle.extend(request.address, request.until_ns))
                case Leave():
                    self._carry_out(self._lifecycle.leave(request.address, request.number, request.until_ns, request.tasks))
        self._check_services()

    def _check_services(self) -> None:
        now_ns = self._timeline.now_ns
        if now_ns < self._frozen_until_ns:
            return
        tasks = [self.task_of(address) for address in self._programs]
        self._carry_out(self._lifecycle.follow_leases(self._leases))
        self._carry_out(self._lifecycle.tick(self._clock.local_ns(now_ns), tasks, self._build_unit_views()))
        pause_ns = self._lifecycle.compute_tick_delay_ns(self._clock.local_ns(now_ns), self._build_unit_views())
        self._due_ns = now_ns + pause_ns + NS_PER_MS // 100
        self._timeline.call_at(self._due_ns, self._check_services_if_due, self._due_ns)

    def _check_services_if_due(self, due_ns: int) -> None:
        """Run the check that was scheduled for `due_ns`, unless another has replaced it."""
        if due_ns == self._due_ns:
            self._check_services()

    def _build_unit_views(self) -> dict[str, UnitView]:
        return {
            name: UnitView(program.state, frozenset({program.pid} if program.alive else ()), frozen=program.frozen)
            for name, program in self._programs.items()
        }

    def _carry_out(self, effects: list[Effect]) -> None:
        """Apply the effects of the executor's rules to the simulated programs, in order. A reset skips the rest."""
        for effect in effects:
            self.note(f"executor: {describe_value(effect)}")
            match effect:
                case Permit():
                    self._permits[effect.service] = effect
                case Start(task=task):
                    self._schedule_change(task, 1, 400, self._finish_start)
                case Stop(task=task):
                    self._programs[task.name].state = "deactivating"
                    self._schedule_change(task, 1, self._chance.choice((50, 1_000, 20_000)), self._finish_stop)
                case Kill(task=task):
                    self._kill(task)
                case Freeze(task=task):
                    self._programs[task.name].frozen = True
                    self._oracle.record_service_ended(task.name, self.name)
                case Thaw(task=task):
                    self._thaw(task.name)
                case Left():
                    self._timeline.call_later(
                        self._chance.randrange(10_000, 200_000), self.on_left, effect.address, effect.number
                    )
                case Reset():
                    self.on_reset()
                    return

    # ── the programs ────────────────────────────────────────────────────────────────────────────────────────────────

    def _kill(self, task: Task) -> None:
        """Simulate SIGKILL: the task's program ends within 20 ms, unless it is one that survives the signal."""
        program = self._programs[task.name]
        program.killed = program.alive
        program.frozen = False
        if not program.immortal:
            self._schedule_change(task, 0, 20, self._finish_stop)

    def _thaw(self, name: str) -> None:
        """Resume a paused program, and tell the safety checker unless the program has ended or was killed."""
        program = self._programs[name]
        program.frozen = False
        if program.alive and not program.killed:
            self._oracle.record_service_resumed(self._timeline.now_ns, name, self.name)

    def _schedule_change(
        self, task: Task, min_delay_ms: int, max_delay_ms: int, change: Callable[[str, Program, int], None]
    ) -> None:
        """Schedule a start or stop of the task's program after a random delay. That cancels any earlier scheduled change.
        `change` is called with the task's name, its program, and the number by which it can tell whether it is still the
        latest."""
        program = self._programs.setdefault(task.name, Program())
        program.change += 1
        delay_ns = self._chance.randint(min_delay_ms * NS_PER_MS, max_delay_ms * NS_PER_MS)
        self._timeline.call_later(delay_ns, change, task.name, program, program.change)

    def _finish_start(self, name: str, program: Program, change_number: int) -> None:
        """Start the program, if this is its latest change and its permit allows it, as systemd's start condition checks.
        `change_number` is the program's count of changes when the start was scheduled."""
        if program.change != change_number or self._programs.get(name) is not program:
            return
        permit = self._permits.get(name)
        if permit is None or self._clock.local_ns(self._timeline.now_ns) >= permit.until_ns:
            return
        program.state = "active"
        program.alive = True
        program.pid += 1
        program.immortal = self._chance.random() < self._unkillable_share
        program.killed = False
        self.note(f"{name} runs")
        self._oracle.record_service_started(self._timeline.now_ns, name, self.name)

    def _finish_stop(self, name: str, program: Program, change_number: int) -> None:
        """End the program, if this is its latest change and it is not one that survives SIGKILL."""
        if program.change == change_number and not program.immortal:
            self._mark_ended(name, program)

    def _mark_ended(self, name: str, program: Program) -> None:
        """Mark the program as inactive, cancel its scheduled changes, and tell the safety checker."""
        self.note(f"{name} has ended")
        program.state = "inactive"
        program.alive = False
        program.change += 1
        self._oracle.record_service_ended(name, self.name)
