"""Checks recovery once faults stop: every address that can be held is held within the promised time, and does not move.

After the faults either everything works, or a minority of the voters stays off or cut off. The promised time, with lease T,
drift margin m, round trip r:

    T (1 + m)          until the grants to a failed holder have expired, or those that a restarted voter forgot (quarantine)
    + T (1 + m)        where the candidates have just started: a new one first waits for the length of one grant
    + T / 3            since a candidate that has been refused for long asks only so often
    + probe            where no previous holder is known
    + a few r, retries and steps of rank; twelve retries, since two candidates may collide once, and withdraw

and, where a kernel has refused an address or a foreign machine had one, the pause that follows. A candidate that was cut off
waits for the last holder of a service first.

An address that goes back to a preferred node may take longer: its holder may offer it to a node that has just failed, and
whose last heartbeats still count. Such addresses only have to be held at the end.
"""

from __future__ import annotations

from collections import Counter
from random import Random

from picluster.core.majority import GATEWAY
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Configuration, FloatingAddress
from picluster.core.model.timing import grant_length_ns
from picluster.failover.effects import Effect
from picluster.failover.leaving import LONGEST_DRAIN_NS
from picluster.failover.member import Member
from picluster.failover.retry_limits import BARRED_NS, FOREIGN_PAUSE_NS
from picluster.lab.simulation.fault_plan import Plan
from picluster.lab.simulation.faults import Faults
from picluster.lab.simulation.machine import Machine
from picluster.lab.simulation.reconfiguration import Controller
from picluster.lab.simulation.safety_checker import Breach, Violation
from picluster.lab.simulation.surroundings import Surroundings

LONGEST_STOP_NS = 25_000_000_000
"""How long the services of an address may take to stop cleanly (`picluster.lab.simulation.services`)."""


class RecoveryCheck:
    """The second half of a simulation, without faults. All times are true ones."""

    def __init__(
        self,
        plan: Plan,
        shared: Surroundings,
        machines: dict[str, Machine],
        controller: Controller,
        faults: Faults,
        chance: Random,
    ) -> None:
        self.dark_ns = 0
        self.promised_ns = 0
        self._plan = plan
        self._shared = shared
        self._machines = machines
        self._controller = controller
        self._faults = faults
        self._chance = chance
        self._began_ns = 0
        self._was_any_agent_delayed = False
        self._available_nodes = list(machines)
        self._holders: dict[str, tuple[str, int]] = {}
        self._requested_moves: dict[str, str] = {}

    # ── the first election ──────────────────────────────────────────────────────────────────────────────────────────

    def first_election_deadline_ns(self) -> int:
        """Return the time by which all addresses must be held after a start without faults."""
        return self._longest_election_ns(self._plan.configuration)

    def check_spread(self) -> None:
        """Report a violation for each address without a holder. If all addresses have the same candidates, all of one
        priority, also report one if a node holds at least two more addresses than another."""
        addresses = self._plan.configuration.addresses
        holders = {floating.name: self._holder_of(floating) for floating in addresses}
        for name, holder in holders.items():
            if not holder:
                self._report_violation(Breach.DARK, f"{name} is not held after a first election without faults")
        priorities = {candidate.priority for floating in addresses for candidate in floating.candidates}
        if len(priorities) == 1 and len({floating.candidate_names for floating in addresses}) == 1:
            counts = Counter(dict.fromkeys(addresses[0].candidate_names, 0))
            counts.update(holders.values())
            if max(counts.values()) - min(counts.values()) > 1:
                self._report_violation(Breach.UNEVEN, f"addresses are spread unevenly: {dict(counts)}")

    # ── after the faults ────────────────────────────────────────────────────────────────────────────────────────────

    def begin(self) -> None:
        """Begin the calm period: drop the datagrams in flight, end all faults, and give all nodes the newest configuration.
        In half of the cases, a random minority of the voters and some other nodes are then lost until the end."""
        self._began_ns = self._shared.timeline.now_ns
        self._shared.timeline.cancel(self._shared.post.values())
        self._faults.end()
        self._catch_up()
        if self._chance.random() < 0.5:
            self._lose_a_minority()
        if self._shared.journal:
            self._shared.journal.write_line("", f"☼ calm; present: {' '.join(self._available_nodes)}")

    def compute_deadline_ns(self) -> int:
        """Return the time by which every address that can be held must be held after the faults, and update
        `promised_ns`."""
        newest = self._controller.newest
        voters = [self._machines[name] for name in newest.voters if name in self._available_nodes]
        # If both voters answer, both votes are needed: the gateway replaces a silent voter, not one in quarantine.
        needed_votes = len(voters) if newest.tie_breaker else newest.majority
        quarantine_end_ns = sorted(machine.votes_from_ns for machine in voters)[needed_votes - 1]
        self._was_any_agent_delayed = self._is_any_agent_delayed()
        delay_ns = self._controller.longest_lease_ns if self._was_any_agent_delayed else 0
        pause_ns = max(BARRED_NS, FOREIGN_PAUSE_NS) if self._faults.last_refusal_ns >= 0 else 0
        if self._is_any_handover_running():
            delay_ns = max(delay_ns, LONGEST_STOP_NS)
        begin_ns = max(
            self._began_ns + delay_ns, quarantine_end_ns, _add_drift_margin(self._faults.last_refusal_ns + pause_ns)
        )
        deadline_ns = begin_ns + self._longest_election_ns(newest)
        self.promised_ns = deadline_ns - self._began_ns
        return deadline_ns

    def extend_deadline_ns(self) -> int:
        """Return the deadline for holding all addresses, extended for candidates that wait for a last holder that does not
        return, and for a handover that a delayed agent has begun only after the faults.

        This also updates `promised_ns`.
        """
        deadline_ns = self._shared.timeline.now_ns
        if self._was_any_agent_delayed and self._is_any_handover_running():
            deadline_ns += LONGEST_STOP_NS + self._longest_election_ns(self._controller.newest)
        for machine in (self._machines[name] for name in self._available_nodes):
            if machine.process is not None and (until_ns := machine.process.member.awaits_holders_until_ns):
                deadline_ns = max(
                    deadline_ns, machine.clock.true_ns(until_ns) + self._longest_election_ns(self._controller.newest)
                )
        self.promised_ns = deadline_ns - self._began_ns
        return deadline_ns

    def check_held(self) -> None:
        """Report a violation for each address that could be held and is not, and record the holders of the others. `dark_ns`
        is raised to the longest wait for a holder, or set to the promised limit if one is missing.

        Addresses with failback are left out. Sometimes this also asks for a move, which `check_rest` checks.
        """
        for floating in self._controller.newest.addresses:
            if not self._can_be_held(floating):
                continue
            holder = self._holder_of(floating)
            taken_ns = self._shared.oracle.taken_ns.get(floating.name, 0)
            if floating.failback:
                continue
            if holder:
                self.dark_ns = max(self.dark_ns, taken_ns - self._began_ns)
                self._holders[floating.name] = (holder, taken_ns)
            else:
                self.dark_ns = self.promised_ns
                text = f"{floating.name} has no holder {self.promised_ns / 1e6:.3f} ms after the last fault"
                self._report_violation(Breach.DARK, text)
        self._maybe_request_move()

    @property
    def longest_drain_ns(self) -> int:
        """How long the move that `check_held` asked for may wait for requests to the address."""
        drained = [floating.name for floating in self._controller.newest.addresses if floating.drained]
        return _add_drift_margin(LONGEST_DRAIN_NS) if self._requested_moves.keys() & drained else 0

    def check_rest(self) -> None:
        """Report a violation for each address that has moved unasked since `check_held`, or has not moved as requested. An
        address with failback only needs a holder, if it can be held."""
        for floating in self._controller.newest.addresses:
            if floating.failback and self._can_be_held(floating) and not self._holder_of(floating):
                self._report_violation(Breach.DARK, f"{floating.name} has no holder at the end of the fault-free time")
            if floating.name not in self._holders:
                continue
            earlier_holding = self._holders[floating.name]
            holder = self._holder_of(floating)
            target = self._requested_moves.get(floating.name)
            if target is not None and holder != target:
                self._report_violation(
                    Breach.MOVE_LOST,
                    f"{floating.name} was to move from {earlier_holding[0]} to {target}, and is at {holder or 'nobody'}",
                )
            taken_ns = self._shared.oracle.taken_ns[floating.name]
            if target is None and (holder, taken_ns) != earlier_holding:
                self._report_violation(
                    Breach.RESTLESS, f"{floating.name} went from {earlier_holding[0]} to {holder or 'nobody'} in calm"
                )

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _longest_election_ns(self, configuration: Configuration) -> int:
        """Return the longest true time that an election may take with this configuration, including the expiry of old
        grants."""
        timing = configuration.timing
        node_count = len(self._machines)
        # Leases that are renewed late get longer, and a voter that restarts waits for the longest that it may have granted.
        terms_ns = [term_us * 1_000 for machine in self._machines.values() for term_us in machine.terms_us.values()]
        grant_ns = grant_length_ns(max(self._controller.longest_lease_ns, self._plan.longest_lease_ns, *terms_ns))
        steps_ns = (node_count + 1) * timing.rank_step_ns + 12 * timing.retry_ns
        slowest_ns = grant_ns + timing.lease_ns // 3 + timing.probe_ns + steps_ns
        if configuration.tie_breaker:
            slowest_ns += grant_ns + timing.lease_ns  # the other voter has to be silent for so long first
        return _add_drift_margin(slowest_ns) + 6 * self._plan.weather.round_trip_ns

    def _catch_up(self) -> None:
        """Give all nodes the newest configuration; those that missed more than one step are restarted with it."""
        newest = self._controller.newest
        for machine in self._machines.values():
            if newest.epoch > machine.on_disk.epoch + 1:
                machine.crash()
                machine.on_disk = newest
                machine.start()
        self._controller.push_all()

    def _lose_a_minority(self) -> None:
        """Switch off or cut off a random minority of the voters, and some other nodes, for the rest of the simulation."""
        voters = self._controller.newest.voters
        tie_breaker = self._controller.newest.tie_breaker
        lost_nodes = self._chance.sample(voters, self._chance.randint(0, (len(voters) + tie_breaker - 1) // 2))
        lost_nodes += [name for name in self._machines if name not in voters and self._chance.random() < 0.3]
        self._available_nodes = [name for name in self._machines if name not in lost_nodes]
        if self._chance.random() < 0.5:
            for name in lost_nodes:
                self._machines[name].cut_power()
        else:
            ends = [*self._machines, GATEWAY] if tie_breaker else list(self._machines)
            links = [(end, other) for end in ends for other in ends]
            self._shared.network.cut(link for link in links if (link[0] in lost_nodes) != (link[1] in lost_nodes))

    def _maybe_request_move(self) -> None:
        """Schedule, in half of the cases, the move of a random address to another available candidate."""
        movable = [
            floating
            for floating in self._controller.newest.addresses
            if floating.name in self._holders and len(self._available_candidates_of(floating)) > 1
        ]
        if movable and self._chance.random() < 0.5:
            floating = self._chance.choice(movable)
            holder = self._holders[floating.name][0]
            target = self._chance.choice([name for name in self._available_candidates_of(floating) if name != holder])
            self._requested_moves[floating.name] = target
            after_ns = 4 * self._controller.newest.timing.heartbeat_ns
            self._shared.timeline.call_later(after_ns, self._order_move, floating.name, holder, target)

    def _order_move(self, address: str, holder: str, target: str) -> None:
        """Order the holder to move the address to `target`, and report a violation if it refuses."""
        process = self._machines[holder].process
        assert process is not None

        def try_move(member: Member, local_ns: int) -> list[Effect]:
            try:
                return member.move(local_ns, address, target)
            except ValueError as error:
                self._report_violation(Breach.MOVE_LOST, str(error))
                return []

        process.submit_order(f"move {address} to {target}", try_move)

    def _is_any_handover_running(self) -> bool:
        """Return whether any node holds an address only until its services have stopped."""
        return any(
            machine.process is not None and machine.process.member.is_handing_over for machine in self._machines.values()
        )

    def _is_any_agent_delayed(self) -> bool:
        return any(machine.process is not None and machine.process.busy for machine in self._machines.values())

    def _available_candidates_of(self, floating: FloatingAddress) -> list[str]:
        """Return the address's candidates that stay available until the end of the simulation."""
        return [name for name in floating.candidate_names if name in self._available_nodes]

    def _can_be_held(self, floating: FloatingAddress) -> bool:
        return bool(self._available_candidates_of(floating))

    def _holder_of(self, floating: FloatingAddress) -> str:
        """Return the node that answers for the address now, or an empty string."""
        return self._shared.oracle.holder_of(self._shared.timeline.now_ns, floating.name)

    def _report_violation(self, breach: Breach, text: str) -> None:
        self._shared.oracle.violations.append(Violation(breach, self._shared.timeline.now_ns, text))


def _add_drift_margin(duration_ns: int) -> int:
    """Return the longest true time that a duration on any machine's clock can take, with a reserve for rounding."""
    return duration_ns + duration_ns // 150 + NS_PER_MS // 100
