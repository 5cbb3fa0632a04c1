"""Watches the storage of one volume for stalls and for damage, and tells the executor and the owner what it finds.

If the storage hangs or has turned read-only, the node gives way: its note makes the address move, and the copies that were
current when the storage last worked stay current (`picluster.volumes.daemon.current_copies`). Nothing has reached the disk
since, so they lack no more than after a power cut at that moment.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from picluster.core.conditions.reasons import Code, encode_reasons, make_reason
from picluster.core.conditions.volume_status import build_damage_reason
from picluster.core.model.containers import Volume
from picluster.core.model.volume_notes import fault_note_name, wear_note_name
from picluster.errors import VolumeError
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.scrub import Blocks, DamageChecks
from picluster.volumes.rules.damage import CopyHealth
from picluster.volumes.rules.messages import AskHealth, Digest, DigestBlock

TICK_S = 1.0
HANGING_TICKS = 25
"""A worn card pauses for up to ten seconds and goes on. Ticks are counted, not seconds: a replicator that was stopped for a
while knows nothing about that time."""


class Probe(Protocol):
    """A probe of one volume's storage: `picluster.volumes.system.storage_probe`."""

    def is_writable(self) -> bool:
        """Return whether the file system accepts writes. This hangs while it is blocked. Raises OSError or VolumeError if it
        is not mounted."""
        ...

    def is_waiting(self) -> bool:
        """Return whether the device has requests, and has completed none since the last call."""
        ...


class StallDetector:
    """Detects that the storage of one volume hangs or is read-only. Two threads call `tick` and `probe` equally often."""

    def __init__(self, probe: Probe, now_ns: Callable[[], int]) -> None:
        self._probe = probe
        self._now_ns = now_ns
        self._ticks = 0
        """The number of ticks in doubt since the storage last worked."""
        self._is_in_doubt = False
        """Whether a probe has not returned yet, or has found the device stuck."""
        self._worked_ns = now_ns()
        self._is_read_only = False

    @property
    def fault(self) -> str:
        """What is wrong with the storage, such as "hangs"; empty while it works."""
        if self._is_read_only:
            return "has become read-only"
        return "hangs" if self._ticks >= HANGING_TICKS else ""

    @property
    def failed_since_ns(self) -> int | None:
        """When the storage last worked, or None if it has not failed."""
        return self._worked_ns if self.fault else None

    def tick(self) -> None:
        """Count one tick, unless the next probe still waits for its turn, as on an overloaded node. This never blocks."""
        self._ticks += self._is_in_doubt

    def probe(self) -> None:
        """Probe the storage once, and reset the count of ticks unless it is read-only or stuck. This may block.

        The detector remembers whether the storage is read-only, and when it last worked. An error of the probe counts as
        working.
        """
        self._is_in_doubt = True
        try:
            self._is_read_only = not self._probe.is_writable()
            if self._is_read_only or self._probe.is_waiting():
                return
        except (OSError, VolumeError):
            self._is_read_only = False  # the volume's own note tells why it is not mounted
        self._is_in_doubt = False
        self._ticks = 0
        self._worked_ns = self._now_ns()


class StorageWatch:
    def __init__(
        self,
        node: LocalNode,
        volume: Volume,
        stall: StallDetector,
        checks: DamageChecks,
        blocks: Blocks,
        report_failure: Callable[[str], None],
    ) -> None:
        self.stall = stall
        self.checks = checks
        self._node = node
        self._volume = volume
        self._report_failure = report_failure
        self._blocks = blocks
        self._fault = ""
        self._noted: tuple[object, ...] = ()
        """What the notes on faults and wear say."""

    def answer(self, request: AskHealth | DigestBlock) -> CopyHealth | Digest:
        """Answer another node with the health of this node's copy, or with the digest of a block. Raises OSError."""
        if isinstance(request, AskHealth):
            return self.checks.health(verify=request.verify)
        return Digest(self._blocks.digest(request.block))

    def tick(self) -> None:
        """Advance the stall detection, report a new failure, and update the volume's notes on faults and wear. This never
        blocks."""
        node = self._node
        name = self._volume.name
        self.stall.tick()
        previous_fault = self._fault
        self._fault = self.stall.fault
        if self._fault and not previous_fault:
            storage = "disk" if self._volume.disk_on(node.name) else "card"
            advice = f"Check the power supply of {node.name}, reboot it, and replace that {storage} if it happens again"
            self._report_failure(f"The storage of {name} {self._fault} on {node.name}. {advice}")
        findings = (self._fault, self.checks.gives_way, self.checks.worn_nodes)
        if findings == self._noted:
            return
        self._noted = findings
        damage = make_reason(Code.COPY_DAMAGED, name) if self.checks.gives_way else None
        node.write_note(
            fault_note_name(name), encode_reasons(make_reason(Code.STORAGE_FAILED, self._fault) if self._fault else damage)
        )
        node.write_note(wear_note_name(name), encode_reasons(build_damage_reason(self.checks.worn_nodes)))
