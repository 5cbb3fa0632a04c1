"""The disks on which a node has volumes: `disks` in `[volumes.NAME]`.

A disk gets its file system from `up`, and several volumes can share it. One that has any content is only formatted after the
user has typed its serial number; one that is in use never is.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import Service
from picluster.provision.facts import DiskFact, Facts, FactsQuery
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.remote.steps.disks import FormatDisk

NodeDisk = tuple[str, str]
"""The name of a node, and the serial number of one of its disks."""


@frozen_dataclass
class VolumeDisk:
    """A disk with the file system for volumes."""

    part: str
    serial: str

    @property
    def question(self) -> FactsQuery:
        """The facts that are needed from the node: those about this disk."""
        return FactsQuery(disks=(self.serial,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that formats the disk, unless it is ready for volumes."""
        for disk in _find_disks(facts, self.serial):
            if not disk.ready:
                reason = f"will be formatted: {disk.about}, with {disk.content or 'nothing on it'}"
                meaning = f"everything on it will be erased: {disk.content}" if disk.content else ""
                step = FormatDisk(disk.serial, disk.content)
                yield Change(self.part, f"disk {disk.serial}", reason, (step,), meaning=meaning)


def list_disk_serials(services: Sequence[Service], node: str) -> tuple[str, ...]:
    """Return the serial numbers of the disks that these services need on the node."""
    disk_serials = (volume.disk_on(node) for service in services for volume in service.volumes)
    return tuple(dict.fromkeys(serial for serial in disk_serials if serial))


def explain_unusable_disk(service: Service, context: NodeContext) -> str:
    """Return why the node has no usable disk for this service, or an empty string if it lacks none."""
    node = context.node.name
    for serial in list_disk_serials([service], node):
        disks = _find_disks(context.facts, serial)
        if not disks:
            attached_disks = ", ".join(f"{disk.serial} ({disk.about})" for disk in context.facts.disks) or "none"
            return f"it has no disk with the serial number {serial}. Its disks: {attached_disks}"
        if len(disks) > 1:
            return f"{len(disks)} of its disks have the serial number {serial}"
        [disk] = disks
        if not disk.ready and disk.refusal:
            return f"its disk {serial} ({disk.about}) will not be formatted: {disk.refusal}"
        if _needs_confirmation(node, disk, context.material.erasable):
            return (
                f"its disk {serial} ({disk.about}) contains {disk.content}. "
                f"To erase it: picluster up --erase {node}={serial}"
            )
    return ""


def list_unconfirmed_disks(
    services: Sequence[Service], node: str, facts: Facts, erasable: frozenset[NodeDisk]
) -> tuple[DiskFact, ...]:
    """Return the disks that could be formatted if the user agreed to lose what is on them."""
    disks_by_serial = (_find_disks(facts, serial) for serial in list_disk_serials(services, node))
    return tuple(
        disks[0]
        for disks in disks_by_serial
        if len(disks) == 1 and _needs_confirmation(node, disks[0], erasable) and not disks[0].refusal
    )


def _needs_confirmation(node: str, disk: DiskFact, erasable: frozenset[NodeDisk]) -> bool:
    """Return whether the disk has other content, which the user has not yet agreed to erase."""
    return bool(disk.content) and not disk.ready and (node, disk.serial) not in erasable


def _find_disks(facts: Facts, serial: str) -> list[DiskFact]:
    return [disk for disk in facts.disks if disk.serial == serial]
