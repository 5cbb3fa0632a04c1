"""One simulation from one seed: a first election, then faults for some dozen lease terms, then a time without faults.

    world = World(seed)
    outcome = world.run()
    assert not outcome.violations

The same seed gives the same history on every machine. Each part has a random generator of its own, so that a change in one
part does not change the random numbers of the others.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from random import Random
from typing import cast

from picluster.core.frozen import frozen_dataclass
from picluster.failover.member import Member
from picluster.lab.simulation.fault_plan import KINDS, Plan, draw_plan
from picluster.lab.simulation.faults import Faults, Outlets
from picluster.lab.simulation.machine import Machine
from picluster.lab.simulation.network import Network
from picluster.lab.simulation.reconfiguration import NOT_WITH_RECOVERY, Controller, LostMajority
from picluster.lab.simulation.recovery_check import RecoveryCheck
from picluster.lab.simulation.safety_checker import Oracle, Violation
from picluster.lab.simulation.surroundings import ReportingMember, Surroundings
from picluster.lab.simulation.timeline import Timeline, Transcript
from picluster.services.rules.lifecycle import ServiceLifecycle


@frozen_dataclass
class Outcome:
    """The result of one simulation. Times are true nanoseconds."""

    seed: int
    lasted_ns: int
    faults: Counter[str]
    moves: Counter[str]
    dark_ns: int
    """The longest time after the faults in which an address had no holder."""
    promised_ns: int
    """The promised limit of that time."""
    violations: tuple[Violation, ...]


class World:
    """A simulated cluster and its faults."""

    def __init__(
        self,
        seed: int,
        *,
        member_kind: type[Member] = Member,
        write: Callable[[str], None] | None = None,
        only: Iterable[str] | None = None,
        services: bool = False,
        gateway: bool = False,
        recovery: bool = False,
        executor_rules: type[ServiceLifecycle] = ServiceLifecycle,
        plan: Plan | None = None,
    ) -> None:
        """Build the cluster, the network and the faults that the seed gives.

        `member_kind` and `executor_rules` let a test break a rule. `write` receives the transcript, line by line. `only`
        restricts the kinds of faults (`picluster.lab.simulation.fault_plan.KINDS`). With `recovery` a majority dies, is
        given up, and returns. A `plan` replaces the one of the seed.
        """
        self.seed = seed
        kinds = None if only is None else frozenset(only)
        if recovery:
            kinds = frozenset(KINDS if kinds is None else kinds) - NOT_WITH_RECOVERY
        self._has_recovery = recovery
        self.plan: Plan = plan or draw_plan(self._create_random("plan"), kinds, services=services, gateway=gateway)
        timeline = Timeline()
        self.shared = Surroundings(
            timeline=timeline,
            network=Network(self._create_random("network"), self.plan.weather.calm),
            oracle=Oracle(),
            chance=self._create_random("processes"),
            member_kind=make_reporting_class(member_kind),
            executor_rules=executor_rules,
            journal=None if write is None else Transcript(timeline, write),
        )
        configuration = self.plan.configuration
        machine_chance = self._create_random("machines")
        self.machines = {name: Machine(name, self.shared, configuration, machine_chance) for name in self.plan.nodes}
        outlets = Outlets(timeline, self.machines, self._create_random("outlets"))
        self.shared.cut_power = outlets.cut
        self.controller = Controller(timeline, self.machines, configuration, self._create_random("controller"))
        self.faults = Faults(self.plan, self.shared, self.machines, self.controller, outlets, self._create_random("faults"))
        self.calm = RecoveryCheck(
            self.plan, self.shared, self.machines, self.controller, self.faults, self._create_random("calm")
        )

    def run(self) -> Outcome:
        """Run the simulation until its end or its first violation, and return the outcome."""
        timeline = self.shared.timeline
        lease_ns = self.plan.longest_lease_ns
        self.start()
        if self.plan.quiet_start:
            self._run_until(self.calm.first_election_deadline_ns())
            self.calm.check_spread()
        self.faults.begin()
        self._run_until(timeline.now_ns + self.plan.terms_of_faults * lease_ns)
        if self._has_recovery:
            scenario = LostMajority(
                self.shared, self.machines, self.controller, self.faults.done, self._create_random("recovery")
            )
            for pause_ns in scenario.play(lease_ns):
                self._run_until(timeline.now_ns + pause_ns)
                if self.shared.oracle.violations:
                    break
        if not self.shared.oracle.violations:
            self._run_without_faults()
        return Outcome(
            seed=self.seed,
            lasted_ns=timeline.now_ns,
            faults=self.faults.done,
            moves=self.shared.moves,
            dark_ns=self.calm.dark_ns,
            promised_ns=self.calm.promised_ns,
            violations=tuple(self.shared.oracle.violations),
        )

    def _run_without_faults(self) -> None:
        """End all faults, run on, and check that the addresses are held in time and then stay where they are."""
        self.calm.begin()
        self._run_until(self.calm.compute_deadline_ns())
        self._run_until(self.calm.extend_deadline_ns())
        if not self.shared.oracle.violations:
            self.calm.check_held()
        rest_ns = self.plan.terms_of_calm * self.plan.longest_lease_ns + self.calm.longest_drain_ns
        self._run_until(self.shared.timeline.now_ns + rest_ns)
        if not self.shared.oracle.violations:
            self.calm.check_rest()

    def _create_random(self, part: str) -> Random:
        return Random(f"{self.seed} {part}")

    def start(self) -> None:
        """Start the agents on all machines: all at once with `quiet_start`, else one after the other."""
        chance = self._create_random("start")
        lease_ns = self.plan.configuration.timing.lease_ns
        for machine in self.machines.values():
            delay_ns = 0 if self.plan.quiet_start else int(chance.random() * lease_ns)
            self.shared.timeline.call_at(delay_ns, machine.start)

    def _run_until(self, true_ns: int) -> None:
        """Run the events up to this true time, and stop as soon as there is a violation."""
        if not self.shared.oracle.violations:
            violations = self.shared.oracle.violations
            self.shared.timeline.run_until(true_ns, stop=lambda: bool(violations))


def make_reporting_class(member_kind: type[Member]) -> type[ReportingMember]:
    """Return a subclass of this kind of member that also reports its votes to the safety checker."""
    if member_kind is Member:
        return ReportingMember
    return cast("type[ReportingMember]", type(f"Reporting{member_kind.__name__}", (ReportingMember, member_kind), {}))
