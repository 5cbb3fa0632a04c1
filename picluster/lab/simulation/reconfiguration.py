"""Changes the configuration during a simulation: one voter at a time, and each step is confirmed before the next.

A step from epoch e to e + 1 is followed by one to e + 2 only when a majority of the voters of e and a majority of those of
e + 1 run with e + 1 or later, and the longest lease with its margin has passed since. Then no node can hold an address by
the votes of epoch e any more, and only adjacent epochs are in use. A node that missed a step is restarted with the newest
configuration.

Sometimes the controller of a simulation is *wild*: it pushes configurations that differ by two voters. Nodes refuse them.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from random import Random

from picluster.core.model.inventory import Configuration
from picluster.core.model.timing import grant_length_ns
from picluster.errors import TransitionError
from picluster.failover.effects import Effect
from picluster.failover.member import Member
from picluster.lab.simulation.fault_plan import retime
from picluster.lab.simulation.machine import Machine
from picluster.lab.simulation.timeline import NEVER_NS, Timeline


class Controller:
    """The user's controller. All times are true ones."""

    def __init__(
        self, timeline: Timeline, machines: Mapping[str, Machine], configuration: Configuration, chance: Random
    ) -> None:
        self.newest = configuration
        self.longest_lease_ns = configuration.timing.lease_ns
        self._before = configuration
        self._timeline = timeline
        self._machines = machines
        self._chance = chance
        self._confirmed_ns: int | None = -NEVER_NS

    def step(self) -> bool:
        """Push the next configuration, if the last step is confirmed."""
        if not self._may_step():
            return False
        chance = self._chance
        changed = self._other_voters(1)
        changed = retime(chance, changed) if chance.random() < 0.3 else changed
        changed = self._accompany(changed)
        self._before = self.newest
        self._confirmed_ns = None
        self._issue(replace(changed, epoch=self.newest.epoch + 1))
        return True

    def change_lease(self) -> bool:
        """Change the lease. This needs no new epoch, since each claim contains its term."""
        self._issue(retime(self._chance, self.newest))
        return True

    def _issue(self, configuration: Configuration) -> None:
        self.newest = configuration
        self.longest_lease_ns = max(self.longest_lease_ns, configuration.timing.lease_ns)
        for machine in self._machines.values():
            self._push_soon(machine)

    def go_wild(self) -> bool:
        """Push a configuration to some nodes that differs from theirs by two voters."""
        wild = replace(self._other_voters(2), epoch=self.newest.epoch + 1)
        if len(set(wild.voters) ^ set(self.newest.voters)) < 2:
            return False
        for machine in self._machines.values():
            if self._chance.random() < 0.5:
                self._timeline.after(self._soon_ns(), self._push, machine, wild)
        return True

    def push_all(self) -> None:
        """Push the newest configuration to all nodes at once, for the time without faults at the end."""
        for machine in self._machines.values():
            self._push(machine, self.newest)

    def _may_step(self) -> bool:
        if self._confirmed_ns is None:
            newest = self.newest.epoch
            current = {name for name, machine in self._machines.items() if machine.on_disk.epoch >= newest}
            if all(
                2 * len(current.intersection(configuration.voters)) > len(configuration.voters)
                for configuration in (self._before, self.newest)
            ):
                self._confirmed_ns = self._timeline.now_ns
            return False
        # Twice the margin: once for the grant, once for the controller's own clock.
        return self._timeline.now_ns >= self._confirmed_ns + grant_length_ns(grant_length_ns(self.longest_lease_ns))

    def _other_voters(self, steps: int) -> Configuration:
        """The newest configuration with `steps` voters added, removed or exchanged."""
        voters = list(self.newest.voters)
        for _ in range(steps):
            outside = [name for name in self._machines if name not in voters and name not in self.newest.voters]
            leaving = [name for name in voters if name in self.newest.voters]
            if outside and (len(voters) < 3 or self._chance.random() < 0.5):
                voters.append(self._chance.choice(outside))
            elif len(leaving) > 2:
                voters.remove(self._chance.choice(leaving))
        return replace(self.newest, voters=tuple(voters))

    def _accompany(self, configuration: Configuration) -> Configuration:
        """In worlds with services, one more address may get a service. It has the lease of another such address."""
        alone = [floating for floating in configuration.addresses if not floating.once]
        accompanied = [floating for floating in configuration.addresses if floating.once]
        if not alone or not accompanied:
            return configuration
        chosen = self._chance.choice(alone)
        with_service = replace(chosen, once=True, timing=accompanied[0].timing)
        addresses = tuple(with_service if floating is chosen else floating for floating in configuration.addresses)
        return replace(configuration, addresses=addresses)

    def _push_soon(self, machine: Machine) -> None:
        self._timeline.after(self._soon_ns(), self._push_until_it_arrives, machine, self.newest)

    def _push_until_it_arrives(self, machine: Machine, configuration: Configuration) -> None:
        if configuration is self.newest and not self._push(machine, configuration):
            self._push_soon(machine)

    def _push(self, machine: Machine, configuration: Configuration) -> bool:
        """Write the configuration to the machine's disk and apply it; False where no process can take it."""
        process = machine.process
        if process is None or not machine.settled or machine.on_disk.epoch > configuration.epoch:
            return False
        if configuration is self.newest and configuration.epoch > machine.on_disk.epoch + 1:
            machine.on_disk = configuration
            machine.stop(self._soon_ns() // 10)
            return True

        def reconfigure(member: Member, local_ns: int) -> list[Effect]:
            try:
                effects = member.reconfigure(local_ns, configuration)
            except TransitionError:
                return []
            machine.on_disk = configuration
            return effects

        process.order(f"reconfigure to epoch {configuration.epoch}, voters {' '.join(configuration.voters)}", reconfigure)
        return machine.on_disk is configuration

    def _soon_ns(self) -> int:
        return int(self._chance.random() ** 2 * 3 * self.newest.timing.lease_ns)
