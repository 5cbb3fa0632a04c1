"""Nodes die, `picluster recover` gives them up, and they return with their old files, while the other faults go on.

Often they return together and out of the survivors' reach, so that they hold addresses and run services when they meet. One
lease after a node has heard a survivor, it must have stopped both; from then on the usual rules hold between the two sides.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import replace
from random import Random

from picluster.core.measures import NS_PER_MS
from picluster.core.model.timing import LONGEST_LEASE_MS, grant_length_ns
from picluster.failover.configuration_step import compute_recovery_epoch
from picluster.failover.retry_limits import DISCOVERY_NS
from picluster.lab.simulation.machine import Machine
from picluster.lab.simulation.reconfiguration import Controller
from picluster.lab.simulation.safety_checker import Breach, Violation
from picluster.lab.simulation.surroundings import Surroundings

NOT_WITH_RECOVERY = frozenset({"voters", "lease", "wild voters"})
"""The kinds of faults that are left out during a recovery, since a controller does one thing at a time."""
LONGEST_GRANT_NS = grant_length_ns(LONGEST_LEASE_MS * NS_PER_MS)


class LostMajority:
    """The scenario of a recovery. All times are true times. `done` counts its events beside the other faults."""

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
