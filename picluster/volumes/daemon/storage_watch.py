"""Watches the storage of one volume for stalls and for damage, and tells the executor and the owner what it finds."""

from __future__ import annotations

from collections.abc import Callable

from picluster.core.conditions.reasons import Code, encode_reasons, make_reason
from picluster.core.conditions.volume_status import build_damage_reason
from picluster.core.model.containers import Volume
from picluster.core.model.volume_notes import fault_note_name, wear_note_name
from picluster.volumes.daemon.mirror_comparison import Blocks
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.daemon.scrub import DamageChecks
from picluster.volumes.daemon.stalls import StallDetector
from picluster.volumes.rules.damage import CopyHealth
from picluster.volumes.rules.messages import AskHealth, Digest, DigestBlock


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
