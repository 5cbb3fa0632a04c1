"""One simulated machine: power, clock, kernel, the files on its disk and in its /run, and the agent's process.

A crash of the process does not change the kernel's gates and the boot record. A power cut deletes both; the disk stays.
"""

from __future__ import annotations

from collections.abc import Callable
from random import Random

from picluster.core.model.inventory import Configuration
from picluster.failover.effects import Effect
from picluster.failover.member import Member
from picluster.failover.voter import RememberedTerm, quarantine_ns
from picluster.lab.simulation.agent_process import Process
from picluster.lab.simulation.kernel import Kernel
from picluster.lab.simulation.services import Executor
from picluster.lab.simulation.surroundings import Packet, Surroundings
from picluster.lab.simulation.timeline import DriftingClock, draw_rate


class Machine:
    """One node, over all its boots. All times are true ones, except where a name says local."""

    def __init__(self, name: str, shared: Surroundings, configuration: Configuration, chance: Random) -> None:
        self.name = name
        self.on_disk = configuration
        """The configuration with which the next process starts."""
        self.terms_us: dict[str, int] = {}
        """The boot record: the longest term of each address; the empty name is for all addresses without an entry."""
        self.powered = True
        self.is_dead = False
        """Whether it stays off, whatever its outlet does."""
        self.process: Process | None = None
        self._shared = shared
        self._timeline = shared.timeline
        self._chance = chance
        self._runs = 0
        self._restart_after_ns = 0
        self._off_until_ns = 0
        """When its outlet is switched on again."""
        self._switched_on_ns = -chance.randrange(6_000_000_000, 100_000_000_000)
        self.clock = DriftingClock(self._switched_on_ns, draw_rate(chance))
        self.kernel = Kernel(self.clock)
        self.executor = Executor(
            name, self.clock, self._timeline, shared.oracle, Random(chance.getrandbits(64)), shared.executor_rules
        )
        self.executor.register_services(configuration)
        self.executor.note = self._write_transcript
        self.executor.on_left = self._on_services_stopped
        self.executor.on_reset = self._reset_board
        shared.post[name] = self.deliver

    @property
    def running(self) -> bool:
        return self.process is not None

    @property
    def settled(self) -> bool:
        """Whether the process runs and is not stopping."""
        return self.process is not None and not self.process.member.stopping

    @property
    def votes_from_ns(self) -> int:
        """The true time at which the quarantine of this machine's voter ends. The agent must be running."""
        assert self.process is not None
        return self.clock.true_ns(self.process.votes_from_local_ns)

    def deliver(self, packet: Packet) -> None:
        if self.process is not None:
            self.process.deliver(packet)

    def submit_order(self, name: str, apply: Callable[[Member, int], list[Effect]]) -> bool:
        """Pass a local request to the agent's process. Return False if none runs. The process calls `apply` with its member
        and the local time, and carries out the returned effects. `name` is for the transcript."""
        if self.process is not None:
            self.process.submit_order(name, apply)
        return self.process is not None

    def start(self) -> None:
        """Start the agent's process with the configuration on disk, and renew the boot record. All gates are closed before
        it sends its first datagram. Does nothing if the agent runs already or the machine has no power."""
        if self.process is not None or not self.powered:
            return
        for address in self.kernel.open_addresses(self._timeline.now_ns):
            self.kernel.let_go(address)
            self._shared.oracle.record_gate_closed(address, self.name)
        local_ns = self.clock.local_ns(self._timeline.now_ns)
        remembered = self._renew_boot_record(local_ns)
        self._runs += 1
        self._write_transcript(f"starts, run {self._runs}, epoch {self.on_disk.epoch}")
        self.process = Process(self, self._shared, self.on_disk, self._runs, remembered)
        self._shared.started(self.name)

    def _renew_boot_record(self, local_ns: int) -> dict[str, RememberedTerm]:
        """Update the boot record, and return by address the longest term and the end of quarantine for a voter that starts
        now. `local_ns` is the present time on this machine's clock. The recorded terms (`terms_us`) only grow; the empty
        name stands for the default timing."""
        timings = {
            "": self.on_disk.timing,
            **{address.name: address.timing for address in self.on_disk.addresses if address.timing},
        }
        previous_terms_us = dict(self.terms_us)
        records = {}
        for name in {**timings, **previous_terms_us}:
            earlier_us = max(previous_terms_us.get(name, 0), previous_terms_us.get("", 0)) or None
            if name in timings:
                self.terms_us[name] = max(previous_terms_us.get(name, 0), timings[name].lease_ms * 1_000)
            records[name] = RememberedTerm(self.terms_us[name], local_ns + quarantine_ns(earlier_us, local_ns))
        return records

    def _on_services_stopped(self, address: str, number: int) -> None:
        """Tell the agent, if it runs, that the executor has stopped the address's services. `number` identifies the stop
        request that this answers."""
        if self.process is not None:
            self.process.effects.on_services_stopped(address, number)

    def _reset_board(self) -> None:
        """Reset the board because a process survived SIGKILL. That has the effect of a power cut of one second."""
        self.cut_power()
        self._timeline.call_later(1_000_000_000, self.boot, 1_000_000_000)

    def crash(self) -> None:
        """Kill the agent's process. The kernel's gates stay open."""
        if self.process is not None:
            self._write_transcript("crashes")
            self.process.end()
            self.process = None

    def stop(self, restart_after_ns: int) -> None:
        """Stop the process cleanly, and start it again `restart_after_ns` after it has ended."""
        self._restart_after_ns = restart_after_ns
        self.submit_order("stop", lambda member, local_ns: member.stop(local_ns))

    def process_ended(self) -> None:
        """Record that the agent's process has stopped as requested, and schedule its restart."""
        self._write_transcript("has stopped")
        self.process = None
        self._timeline.call_later(self._restart_after_ns, self.start)

    def cut_power(self) -> None:
        """Cut the machine's power, which ends its agent, its services and its gates, and deletes its boot record."""
        self._write_transcript("loses power")
        if self.process is not None:
            self.process.end()
            self.process = None
        for address in self.kernel.open_addresses(self._timeline.now_ns):
            self._shared.oracle.record_gate_closed(address, self.name)
        self.powered = False
        self.terms_us = {}
        self.executor.power_off()

    def switch_off(self, duration_ns: int) -> None:
        """Switch the machine's outlet off for this long. A machine that had power boots afterwards."""
        self._off_until_ns = self._timeline.now_ns + duration_ns
        if self.powered:
            self.cut_power()
            self._timeline.call_later(duration_ns, self.boot, 1_000_000_000)

    def switch_on(self) -> None:
        """Switch the machine's outlet on, so that it may boot. This does not boot it."""
        self._off_until_ns = 0

    def boot(self, until_agent_ns: int) -> None:
        """Power the machine on with a new clock and kernel; the agent starts after a delay of `until_agent_ns`. Does nothing
        if it has power or is dead. While it must stay off, the boot is put off until that time ends. The new kernel keeps
        the old one's refusals to take or release addresses."""
        if self.powered or self.is_dead:
            return
        if self._timeline.now_ns < self._off_until_ns:
            self._timeline.call_at(self._off_until_ns, self.boot, until_agent_ns)
            return
        self._write_transcript(f"boots, {until_agent_ns / 1e6:.3f} ms until the agent starts")
        self.powered = True
        refuses_hold = self.kernel.refuses_hold
        refuses_let_go = self.kernel.refuses_let_go
        self.clock = DriftingClock(self._timeline.now_ns, draw_rate(self._chance))
        self.kernel = Kernel(self.clock)
        self.executor.power_on(self.clock)
        self.executor.register_services(self.on_disk)
        self.kernel.refuses_hold = refuses_hold
        self.kernel.refuses_let_go = refuses_let_go
        self._timeline.call_later(until_agent_ns, self.start)

    def _write_transcript(self, text: str) -> None:
        if self._shared.journal:
            self._shared.journal.write_line(self.name, f"■ {text}")
