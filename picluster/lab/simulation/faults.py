"""The faults of a simulation: one method for each kind, drawn from the seed, each with a time at which it ends.

Faults may overlap. Most last from a tenth of a lease to a few leases, some much longer: in this range the failover rules
have decisions to make.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from random import Random

from picluster.core.majority import GATEWAY
from picluster.failover.effects import Effect
from picluster.failover.member import Member
from picluster.lab.simulation.fault_plan import Plan
from picluster.lab.simulation.machine import Machine
from picluster.lab.simulation.network import NetworkFaults
from picluster.lab.simulation.reconfiguration import Controller
from picluster.lab.simulation.surroundings import Surroundings
from picluster.lab.simulation.timeline import Timeline

OFF_NS = 5_000_000_000
LONGEST_SUPPLY_NS = 900_000_000
"""How long a board may continue to run after its outlet is off."""
DISCHARGE_WAIT_NS = 1_000_000_000
"""How long the companion waits after the outlet has reported that it is off."""
Link = tuple[str, str]


class Outlets:
    """The switched outlets of all machines. Times are true times."""

    def __init__(self, timeline: Timeline, machines: Mapping[str, Machine], chance: Random) -> None:
        self._timeline = timeline
        self._machines = machines
        self._chance = chance
        self._generation = 0
        """A counter whose increase cancels the requests in progress."""
        self._idle_until_ns = 0

    def switch_all_on(self) -> None:
        """Switch all outlets on. Requests in progress are cancelled, and so are those that come before all nodes receive
        each other's heartbeats again."""
        self._generation += 1
        self._idle_until_ns = self._timeline.now_ns + 2_000_000_000
        for machine in self._machines.values():
            machine.switch_on()

    def cut(self, node: str, done: Callable[[], None]) -> None:
        """Schedule the node's power cut and the call of `done`, after random delays. One time in ten, and while the outlets
        are idle, nothing happens and `done` is never called, as if the outlet could not be reached."""
        if self._chance.random() < 0.1 or self._timeline.now_ns < self._idle_until_ns:
            return
        reply_delay_ns = int(self._chance.uniform(0.01, 0.3) * 1_000_000_000)
        supply_ns = int(self._chance.random() ** 2 * LONGEST_SUPPLY_NS)
        self._timeline.call_later(reply_delay_ns + supply_ns, self._switch_off, node, OFF_NS - supply_ns, self._generation)
        self._timeline.call_later(reply_delay_ns + DISCHARGE_WAIT_NS, done)

    def _switch_off(self, node: str, duration_ns: int, generation: int) -> None:
        """Switch the node's outlet off for this long, unless the request was cancelled meanwhile. `generation` is the number
        of `switch_all_on` calls before the request; any further call cancels it."""
        if generation == self._generation:
            self._machines[node].switch_off(duration_ns)


class Faults:
    """The source of random faults, which ends them all when the simulation needs a time without faults.

    Each method that causes a kind of fault returns whether the fault happened, so that it can be counted.
    """

    def __init__(
        self,
        plan: Plan,
        shared: Surroundings,
        machines: dict[str, Machine],
        controller: Controller,
        outlets: Outlets,
        chance: Random,
    ) -> None:
        self.done: Counter[str] = Counter()
        self.last_refusal_ns = -1
        """When a kernel last refused an address, or a foreign machine last had one (true time). After that nodes do not
        claim the address for some seconds."""
        self._plan = plan
        self._shared = shared
        self._timeline = shared.timeline
        self._machines = machines
        self._names = list(machines)
        self._endpoints = [*machines, GATEWAY] if plan.configuration.tie_breaker else self._names
        """Both ends of all links."""
        self._controller = controller
        self._outlets = outlets
        self._chance = chance
        self._has_ended = False
        self._lease_ns = plan.longest_lease_ns
        self._injectors: dict[str, Callable[[], bool]] = {
            "pause": self._pause_agent,
            "crash": self._crash_agent,
            "power cut": self._cut_power,
            "one-way cut": self._cut_one_way,
            "link cut": self._cut_both_ways,
            "partial partition": self._cut_random_links,
            "partition": self._partition,
            "flapping": self._flap_links,
            "loss": self._lose_datagrams,
            "delay": self._delay_datagrams,
            "standby": self._put_on_standby,
            "move": self._request_move,
            "unfit": self._make_unfit,
            "restart": self._restart_agent,
            "foreign machine": self._add_foreign_machine,
            "kernel refuses": self._make_kernel_refuse,
            "stuck gate": self._jam_gates,
            "voters": controller.change_voters,
            "lease": controller.change_lease,
            "wild voters": controller.push_unsafe_voters,
            "executor restart": self._restart_executor,
            "switch": self._reboot_switch,
        }

    def begin(self) -> None:
        """Make the network unreliable and the processes slow, and start causing random faults."""
        self._shared.network.weather = self._plan.weather
        self._shared.sluggishness = self._plan.sluggishness
        self._inject_next_fault()

    def end(self) -> None:
        """End all faults now; faults that were about to begin are cancelled. Every machine that is not dead gets a running
        agent; one that is not settled is crashed first."""
        self._has_ended = True
        self._shared.network.repair_all()
        self._shared.network.weather = self._plan.weather.calm
        self._shared.sluggishness = 0.0
        self._shared.foreign.clear()
        self._outlets.switch_all_on()
        for machine in self._machines.values():
            machine.kernel.refuses_hold = False
            machine.kernel.refuses_let_go = False
            machine.executor.end_faults()
            machine.boot(0)
            if not machine.settled:
                machine.crash()
            if machine.process is not None:
                machine.process.thaw()
            machine.submit_order("active", end_standby)
            machine.submit_order("fit", clear_link_problem)
            machine.start()

    # ── drawing faults ──────────────────────────────────────────────────────────────────────────────────────────────

    def _inject_next_fault(self) -> None:
        """Cause one random fault, count it, and schedule the next, unless the time of faults has ended."""
        if self._has_ended:
            return
        weights = self._plan.faults
        if weights:
            kind = self._chance.choices(list(weights), list(weights.values()))[0]
            if self._injectors[kind]():
                self.done[kind] += 1
                if self._shared.journal:
                    self._shared.journal.write_line("", f"⚡ {kind}")
        self._timeline.call_later(int(self._chance.expovariate(1) * self._plan.fault_every_ns), self._inject_next_fault)

    def _draw_duration_ns(self) -> int:
        """Return a random duration for a fault: a tenth of a lease to three leases, and rarely up to nine."""
        return int(self._lease_ns * (0.1 + 3 * self._chance.random() ** 2 * (3 if self._chance.random() < 0.1 else 1)))

    def _schedule_undo(self, undo: Callable[[], object]) -> None:
        """Schedule a call of `undo`, which ends a fault, after a random duration. It is skipped if `end` has ended all
        faults by then."""
        self._timeline.call_later(self._draw_duration_ns(), self._run_unless_ended, undo)

    def _run_unless_ended(self, action: Callable[[], object]) -> None:
        if not self._has_ended:
            action()

    def _pick_machine(self) -> Machine:
        """Return a random machine. In half of the cases it is a holder, on which a fault has the most effect."""
        holders = [
            name
            for floating in self._plan.configuration.addresses
            if (name := self._shared.oracle.holder_of(self._timeline.now_ns, floating.name))
        ]
        names = holders if holders and self._chance.random() < 0.5 else self._names
        return self._machines[self._chance.choice(names)]

    # ── machines ────────────────────────────────────────────────────────────────────────────────────────────────────

    def _pause_agent(self) -> bool:
        """Freeze a random machine's agent for a while. Return False if no agent runs there."""
        process = self._pick_machine().process
        if process is not None:
            process.freeze(self._timeline.now_ns + self._draw_duration_ns())
        return process is not None

    def _crash_agent(self) -> bool:
        machine = self._pick_machine()
        machine.crash()
        self._timeline.call_later(self._draw_duration_ns() // self._chance.choice((4, 100)), machine.start)
        return True

    def _cut_power(self) -> bool:
        """Cut a random machine's power, and schedule its boot. Return False if it had no power."""
        machine = self._pick_machine()
        if not machine.powered:
            return False
        machine.cut_power()
        boot_ns = int(6_000_000_000 * self._chance.random() ** 3)
        self._schedule_undo(lambda: machine.boot(boot_ns))
        return True

    def _restart_agent(self) -> bool:
        """Ask a random machine's agent to stop cleanly and start again later. Return whether its process still runs."""
        machine = self._pick_machine()
        machine.stop(self._draw_duration_ns() // 4)
        return machine.running

    def _restart_executor(self) -> bool:
        self._pick_machine().executor.restart()
        return True

    def _make_kernel_refuse(self) -> bool:
        machine = self._pick_machine()

        def end_refusal() -> None:
            machine.kernel.refuses_hold = False
            self.last_refusal_ns = self._timeline.now_ns

        machine.kernel.refuses_hold = True
        self.last_refusal_ns = self._timeline.now_ns
        self._schedule_undo(end_refusal)
        return True

    def _jam_gates(self) -> bool:
        """Make a random machine's kernel refuse to give up addresses for a while. Return True."""
        machine = self._pick_machine()

        def end_refusal() -> None:
            machine.kernel.refuses_let_go = False

        machine.kernel.refuses_let_go = True
        self._schedule_undo(end_refusal)
        return True

    # ── network ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def _cut_links(self, links: Iterable[Link]) -> bool:
        """Cuts last longer than other faults, so that those happen while nodes have different information."""
        broken_links = list(links)
        self._shared.network.cut(broken_links)
        self._timeline.call_later(
            self._draw_duration_ns() * self._chance.choice((1, 5)),
            self._run_unless_ended,
            lambda: self._shared.network.repair(broken_links),
        )
        return True

    def _cut_one_way(self) -> bool:
        """Cut one direction of the link between two random nodes for a while."""
        return self._cut_links([self._pick_link()])

    def _cut_both_ways(self) -> bool:
        """Cut the link between two random nodes for a while; all others still reach both."""
        first, second = self._pick_link()
        return self._cut_links([(first, second), (second, first)])

    def _pick_link(self) -> Link:
        first = self._pick_machine().name
        return first, self._chance.choice([name for name in self._names if name != first])

    def _cut_random_links(self) -> bool:
        """Cut a random share of all links for a while, each direction separately."""
        share = self._chance.uniform(0.1, 0.6)
        return self._cut_links(link for link in self._list_links() if self._chance.random() < share)

    def _partition(self) -> bool:
        """Split the nodes for a while into two random groups without any link between them."""
        side = set(self._chance.sample(self._names, self._chance.randint(1, len(self._names) - 1)))
        return self._cut_links((first, other) for first, other in self._list_links() if (first in side) != (other in side))

    def _reboot_switch(self) -> bool:
        """Cut all links as a switch that reboots does, and restore its ports one by one. Return True."""
        outage_ns = self._draw_duration_ns()
        for name in self._names:
            links = [link for link in self._list_links() if name in link]
            self._shared.network.cut(links)
            self._timeline.call_later(
                outage_ns + self._draw_duration_ns() // 4,
                self._run_unless_ended,
                partial(self._shared.network.repair, links),
            )
        return True

    def _flap_links(self) -> bool:
        """Cut and restore all links of a random node several times. Return True."""
        name = self._pick_machine().name
        links = [link for link in self._list_links() if name in link]
        for _ in range(self._chance.randint(3, 8)):
            self._timeline.call_later(
                self._draw_duration_ns() // 2, self._run_unless_ended, lambda: self._cut_briefly(links)
            )
        return True

    def _cut_briefly(self, links: list[Link]) -> None:
        """Cut these links for a tenth of a fault's usual duration."""
        self._shared.network.cut(links)
        self._timeline.call_later(
            self._draw_duration_ns() // 10, self._run_unless_ended, lambda: self._shared.network.repair(links)
        )

    def _lose_datagrams(self) -> bool:
        """Let the network lose 10 to 60 % of the datagrams for a while. Return False if it is degraded already."""
        repeat = self._chance.choice((0.0, 0.3))
        return self._degrade_network(replace(self._plan.weather, loss=self._chance.uniform(0.1, 0.6), repeat=repeat))

    def _delay_datagrams(self) -> bool:
        """Let the network delay 10 to 50 % of the datagrams for a while. Return False if it is degraded already."""
        latest_ns = int(self._lease_ns * self._chance.choice((0.3, 1.0, 4.0)))
        return self._degrade_network(replace(self._plan.weather, late=self._chance.uniform(0.1, 0.5), latest_ns=latest_ns))

    def _degrade_network(self, network_faults: NetworkFaults) -> bool:
        """Give the network these faults for a while. Return False, and change nothing, if it is degraded already."""
        network = self._shared.network
        if network.weather is not self._plan.weather:
            return False

        def restore_network() -> None:
            network.weather = self._plan.weather

        network.weather = network_faults
        self._schedule_undo(restore_network)
        return True

    def _list_links(self) -> list[Link]:
        """Return all directed links between the nodes, and to and from the gateway if that breaks ties."""
        return [(end, other) for end in self._endpoints for other in self._endpoints if end != other]

    def _add_foreign_machine(self) -> bool:
        """Let a machine outside the cluster use a random floating address for a while."""
        address = self._chance.choice(self._plan.configuration.addresses).name

        def remove_foreign_machine() -> None:
            self._shared.foreign.discard(address)
            self.last_refusal_ns = self._timeline.now_ns

        self._shared.foreign.add(address)
        self.last_refusal_ns = self._timeline.now_ns
        self._schedule_undo(remove_foreign_machine)
        return True

    # ── users ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def _put_on_standby(self) -> bool:
        """Put a random node on standby for a while. Return False if its agent does not run."""
        machine = self._pick_machine()
        self._schedule_undo(lambda: machine.submit_order("active", end_standby))
        return machine.submit_order("standby", lambda member, local_ns: member.set_standby(local_ns, standby=True))

    def _make_unfit(self) -> bool:
        """Let a random node report a dead link for a while. Return False if its agent does not run."""
        machine = self._pick_machine()
        self._schedule_undo(lambda: machine.submit_order("fit", clear_link_problem))
        return machine.submit_order("unfit", lambda member, local_ns: member.set_problem(local_ns, "cable", "no link"))

    def _request_move(self) -> bool:
        """Ask the holder of a random address to hand it to a random candidate, and return whether it was asked.

        Every third move is made as if the holder had a lossy link.
        """
        floating = self._chance.choice(self._plan.configuration.addresses)
        holder = self._shared.oracle.holder_of(self._timeline.now_ns, floating.name)
        target = self._chance.choice(floating.candidate_names)
        if not holder or holder == target:
            return False
        if self.done["move"] % 3 == 2:
            name = f"lossy link: hand {floating.name} to {target}"
            return self._machines[holder].submit_order(
                name, lambda member, local_ns: member.hand_over_to_best(local_ns, floating.name, {target})
            )

        def try_move(member: Member, local_ns: int) -> list[Effect]:
            try:
                return member.move(local_ns, floating.name, target)
            except ValueError:
                return []

        return self._machines[holder].submit_order(f"move {floating.name} to {target}", try_move)


def end_standby(member: Member, local_ns: int) -> list[Effect]:
    return member.set_standby(local_ns, standby=False)


def clear_link_problem(member: Member, local_ns: int) -> list[Effect]:
    return member.set_problem(local_ns, "cable", "")
