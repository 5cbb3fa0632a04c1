"""Changes the configuration during a simulation: one voter at a time, and each step is confirmed before the next.

A step from epoch e to e + 1 is followed by one to e + 2 only when a majority of the voters of e and a majority of those of
e + 1 run with e + 1 or later, and the longest lease with its margin has passed since. Then no node can hold an address by
the votes of epoch e any more, and only adjacent epochs are in use. A node that missed a step is restarted with the newest
configuration.

Sometimes the controller of a simulation is *wild*: it pushes configurations that differ by two voters. Nodes refuse them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from random import Random

from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Configuration
from picluster.core.model.timing import LONGEST_LEASE_MS, grant_length_ns
from picluster.errors import TransitionError
from picluster.failover.configuration_step import compute_recovery_epoch
from picluster.failover.effects import Effect
from picluster.failover.member import Member
from picluster.failover.retry_limits import DISCOVERY_NS
from picluster.lab.simulation.fault_plan import redraw_lease
from picluster.lab.simulation.machine import Machine
from picluster.lab.simulation.safety_checker import Breach, Violation
from picluster.lab.simulation.surroundings import Surroundings
from picluster.lab.simulation.timeline import NEVER_NS, Timeline

NOT_WITH_RECOVERY = frozenset({"voters", "lease", "wild voters"})
"""The kinds of faults that are left out during a recovery, since a controller does one thing at a time."""
LONGEST_GRANT_NS = grant_length_ns(LONGEST_LEASE_MS * NS_PER_MS)


class Controller:
    """The user's controller. All times are true ones."""

    def __init__(
        self, timeline: Timeline, machines: Mapping[str, Machine], configuration: Configuration, chance: Random
    ) -> None:
        self.newest = configuration
        self.longest_lease_ns = configuration.timing.lease_ns
        self._previous = configuration
        self._timeline = timeline
        self._machines = machines
        self._chance = chance
        self._confirmed_ns: int | None = -NEVER_NS

    def change_voters(self) -> bool:
        """Push the next epoch, with a random voter added or removed where possible, and return True. It may also change the
        lease, and give one more address a service. Return False, and push nothing, until a lease after the last step was
        confirmed."""
        if not self._may_step():
            return False
        chance = self._chance
        changed = self._draw_other_voters(1)
        changed = redraw_lease(chance, changed) if chance.random() < 0.3 else changed
        changed = self._add_service_to_address(changed)
        self._previous = self.newest
        self._confirmed_ns = None
        self._publish(replace(changed, epoch=self.newest.epoch + 1))
        return True

    def change_lease(self) -> bool:
        """Push a configuration with another random lease, and return True. This needs no new epoch, since each claim
        contains its term."""
        self._publish(redraw_lease(self._chance, self.newest))
        return True

    def _publish(self, configuration: Configuration) -> None:
        """Make this the newest configuration, and schedule its push to every machine."""
        self.newest = configuration
        self.longest_lease_ns = max(self.longest_lease_ns, configuration.timing.lease_ns)
        for machine in self._machines.values():
            self._push_soon(machine)

    def push_unsafe_voters(self) -> bool:
        """Push to some nodes a configuration that differs from theirs by two voters. Return False if none could be
        drawn."""
        unsafe = replace(self._draw_other_voters(2), epoch=self.newest.epoch + 1)
        if len(set(unsafe.voters) ^ set(self.newest.voters)) < 2:
            return False
        for machine in self._machines.values():
            if self._chance.random() < 0.5:
                self._timeline.call_later(self._draw_delay_ns(), self._push, machine, unsafe)
        return True

    def push_all(self) -> None:
        """Push the newest configuration to all nodes at once, for the time without faults at the end."""
        for machine in self._machines.values():
            self._push(machine, self.newest)

    def _may_step(self) -> bool:
        """Return whether the last change of voters was confirmed by both majorities more than a lease ago.

        The call that first sees the confirmation records its time.
        """
        if self._confirmed_ns is None:
            newest_epoch = self.newest.epoch
            updated_nodes = {name for name, machine in self._machines.items() if machine.on_disk.epoch >= newest_epoch}
            if all(
                2 * len(updated_nodes.intersection(configuration.voters)) > len(configuration.voters)
                for configuration in (self._previous, self.newest)
            ):
                self._confirmed_ns = self._timeline.now_ns
            return False
        # Twice the margin: once for the grant, once for the controller's own clock.
        own_leases_ns = [floating.timing.lease_ns for floating in self.newest.addresses if floating.timing]
        lease_ns = max([self.longest_lease_ns, *own_leases_ns])
        return self._timeline.now_ns >= self._confirmed_ns + grant_length_ns(grant_length_ns(lease_ns))

    def _draw_other_voters(self, steps: int) -> Configuration:
        """Return the newest configuration with up to `steps` random voters added or removed."""
        voters = list(self.newest.voters)
        for _ in range(steps):
            non_voters = [name for name in self._machines if name not in voters and name not in self.newest.voters]
            removable = [name for name in voters if name in self.newest.voters]
            if non_voters and (len(voters) < 3 or self._chance.random() < 0.5):
                voters.append(self._chance.choice(non_voters))
            elif len(removable) > 2:
                voters.remove(self._chance.choice(removable))
        return replace(self.newest, voters=tuple(voters))

    def _add_service_to_address(self, configuration: Configuration) -> Configuration:
        """Return the configuration with a service on one more address, if some addresses have one and some do not.

        The address gets the lease of another address with a service.
        """
        plain_addresses = [floating for floating in configuration.addresses if not floating.once]
        service_addresses = [floating for floating in configuration.addresses if floating.once]
        if not plain_addresses or not service_addresses:
            return configuration
        chosen = self._chance.choice(plain_addresses)
        with_service = replace(chosen, once=True, timing=service_addresses[0].timing)
        addresses = tuple(with_service if floating is chosen else floating for floating in configuration.addresses)
        return replace(configuration, addresses=addresses)

    def _push_soon(self, machine: Machine) -> None:
        self._timeline.call_later(self._draw_delay_ns(), self._push_until_it_arrives, machine, self.newest)

    def _push_until_it_arrives(self, machine: Machine, configuration: Configuration) -> None:
        """Push the configuration, and schedule another try if that fails. Do nothing if there is a newer configuration."""
        if configuration is self.newest and not self._push(machine, configuration):
            self._push_soon(machine)

    def _push(self, machine: Machine, configuration: Configuration) -> bool:
        """Apply the configuration on the machine and write it to its disk, unless the agent refuses it. Return whether the
        disk has it now.

        Does nothing and returns False if the agent is not running or not settled, or the disk has a later epoch. A machine
        that has missed an epoch is restarted with the configuration, if that is the newest.
        """
        process = machine.process
        if process is None or not machine.settled or machine.on_disk.epoch > configuration.epoch:
            return False
        if configuration is self.newest and configuration.epoch > machine.on_disk.epoch + 1:
            machine.on_disk = configuration
            machine.stop(self._draw_delay_ns() // 10)
            return True

        def reconfigure(member: Member, local_ns: int) -> list[Effect]:
            """Apply the configuration and store it on disk, unless the member refuses it. Return the effects."""
            try:
                effects = member.reconfigure(local_ns, configuration)
            except TransitionError:
                return []
            machine.on_disk = configuration
            return effects

        process.submit_order(
            f"reconfigure to epoch {configuration.epoch}, voters {' '.join(configuration.voters)}", reconfigure
        )
        return machine.on_disk is configuration

    def _draw_delay_ns(self) -> int:
        """Return a random delay of up to three leases, mostly short."""
        return int(self._chance.random() ** 2 * 3 * self.newest.timing.lease_ns)


class LostMajority:
    """Nodes die, `picluster recover` gives them up, and they return with their old files, while the other faults go
    on.

    Often they return together and out of the survivors' reach, so that they hold addresses and run services when they
    meet. One lease after a node has heard a survivor, it must have stopped both; from then on the usual rules hold
    between the two sides.

    All times are true times. `done` counts its events beside the other faults.
    """

    def __init__(
        self,
        shared: Surroundings,
        machines: Mapping[str, Machine],
        controller: Controller,
        done: Counter[str],
        chance: Random,
    ) -> None:
        self._shared = shared
        self._machines = machines
        self._controller = controller
        self._done = done
        self._chance = chance
        voters = controller.newest.voters
        min_deaths = min(len(voters) // 2 + 1, len(voters) - 1) if chance.random() < 0.8 else 1
        self._dead = chance.sample(voters, chance.randint(min_deaths, len(voters) - 1))
        self._survivors = [name for name in machines if name not in self._dead]
        self._meetings: dict[str, object] = {}
        """A token of the meeting for each node that has met a survivor since its agent started."""

    def play(self, lease_ns: int) -> Iterator[int]:
        """Kill voters, recover without them, and bring them back. After each step, yield the ns that the simulation must
        run. `lease_ns`, the length of a lease, scales these waits. The voters often return behind a partition at first. From
        then on, the simulation's `meet` and `started` callbacks are replaced to watch them."""
        shared = self._shared
        chance = self._chance
        discovery_ns = DISCOVERY_NS if self._controller.newest.tie_breaker else 0
        self._record_event("deaths", self._dead)
        for name in self._dead:
            self._machines[name].is_dead = True
            self._machines[name].cut_power()
        yield LONGEST_GRANT_NS
        yield from self._recover(lease_ns)
        links = [link for dead in self._dead for other in self._survivors for link in ((dead, other), (other, dead))]
        links = links if chance.random() < 0.7 else []
        shared.network.cut(links)
        yield 4 * lease_ns
        self._record_event("return", self._dead)
        shared.meet = self._record_meeting
        shared.started = self._on_agent_started
        shared.oracle.apart.update(self._dead)
        for name in self._dead:
            self._machines[name].is_dead = False
            self._machines[name].boot(chance.randrange(lease_ns))
        yield discovery_ns + LONGEST_GRANT_NS + chance.randrange(3 * lease_ns, 10 * lease_ns)
        shared.network.repair(links)
        yield LONGEST_GRANT_NS + 4 * lease_ns

    def _recover(self, lease_ns: int) -> Iterator[int]:
        """Restart the survivors without the dead voters, at random times and in random order. Yield the ns to wait in
        between. Their configuration, with a recovery epoch and no tie-breaker, replaces the controller's newest and that on
        their disks."""
        old_configuration = self._controller.newest
        voters = tuple(voter for voter in old_configuration.voters if voter not in self._dead)
        new_configuration = replace(
            old_configuration, epoch=compute_recovery_epoch(old_configuration.epoch, 0), voters=voters, tie_breaker=False
        )
        self._controller.newest = new_configuration
        self._record_event("recovery", self._survivors)
        machines = [self._machines[name] for name in self._chance.sample(self._survivors, len(self._survivors))]
        for machine in machines:
            machine.on_disk = new_configuration
            machine.stop(self._chance.randrange(lease_ns))
            yield self._chance.randrange(2 * lease_ns)
        while any(machine.process and machine.process.member.configuration is not new_configuration for machine in machines):
            yield lease_ns

    def _on_agent_started(self, node: str) -> None:
        """Record that a node's agent has started: with the new files it counts as having met a survivor.

        An agent with the old files has forgotten whom it met, and is apart from the survivors again.
        """
        if self._machines[node].on_disk is self._controller.newest:
            self._record_meeting(node)
        else:
            self._meetings.pop(node, None)
            self._shared.oracle.apart.add(node)

    def _record_meeting(self, node: str) -> None:
        """Record that a node that was given up has first heard a survivor, and schedule the check that it stops serving."""
        if node in self._dead and node not in self._meetings:
            meeting = object()
            self._meetings[node] = meeting
            if self._shared.oracle.list_activities(self._shared.timeline.now_ns, node):
                self._record_event("meeting in service", [node])
            self._shared.timeline.call_later(LONGEST_GRANT_NS, self._check_node_stopped, node, meeting)

    def _check_node_stopped(self, node: str, meeting: object) -> None:
        """Report a violation if a node with the old files still holds an address or runs a service after this meeting.

        From now on the usual rules hold between the node and the survivors. An outdated `meeting` is ignored.
        """
        oracle = self._shared.oracle
        now_ns = self._shared.timeline.now_ns
        if self._meetings.get(node) is not meeting:
            return
        oracle.apart.discard(node)
        is_old = self._machines[node].on_disk is not self._controller.newest
        if is_old and (activities := oracle.list_activities(now_ns, node)):
            text = f"{node} has found a survivor, and continues with {', '.join(activities)}"
            oracle.violations.append(Violation(Breach.STAYS_ON, now_ns, text))

    def _record_event(self, kind: str, nodes: list[str]) -> None:
        self._done[kind] += 1
        if self._shared.journal:
            self._shared.journal.write_line("", f"⚡ {kind}: {' '.join(nodes)}")
