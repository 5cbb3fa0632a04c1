"""Whether services run, are healthy, and have a second node that could run them."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.maintenance import FORGOTTEN_S, told_maintenance
from picluster.core.texts.services import severity, told_place, told_successor
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, bad, good, hint, warning
from picluster.services.install.desired_services import needed_modules

__all__ = ["kernels", "maintenance", "running", "spare"]


def running(evidence: Evidence) -> Iterator[Finding]:
    """As the agent with the most living voters reports them."""
    seen = _seen(evidence)
    for service in seen.services if seen else ():
        on = f" -i {evidence.place}" if evidence.place else ""
        told = f"{service.name} {told_place(service)}"
        if service.stopped:
            yield hint(told, "Start it when you need it again", f"picluster services start {service.name}{on}")
        elif severity(service) is Severity.INFO:
            yield good(told)
        else:
            log = f"picluster services logs {service.name}{on}" if evidence.place else f"journalctl -u {service.unit}"
            yield (warning if service.runs_on else bad)(told, "Its log has the reason", log)


def maintenance(evidence: Evidence) -> Iterator[Finding]:
    """Which nodes are in maintenance, and whether it may have been forgotten."""
    seen = _seen(evidence)
    nodes = seen.nodes if seen else ()
    if told := told_maintenance(nodes):
        long = any((node.maintenance_s or 0) > FORGOTTEN_S for node in nodes)
        on = f" -i {evidence.place}" if evidence.place else ""
        yield (warning if long else hint)(
            told.partition(":")[0], "End it when the work is done", f"picluster maintenance off{on}"
        )
    elif nodes:
        yield good("no node is in maintenance")


def spare(evidence: Evidence) -> Iterator[Finding]:
    """Whether another node would take over each service."""
    seen = _seen(evidence)
    for service in seen.services if seen else ():
        successor = told_successor(seen, service) if seen else ""
        if successor.startswith("nobody"):
            why = successor.partition(": ")[2]
            yield warning(
                f"{service.name} would run nowhere if {service.runs_on[0]} failed: {why}", "Fix that, or add a candidate"
            )
        elif successor:
            yield good(f"{service.name}: {successor}")


def kernels(evidence: Evidence) -> Iterator[Finding]:
    """Whether the kernels have what copied and mirrored volumes need."""
    nodes = {node.name: node for node in evidence.inventory.nodes} if evidence.inventory else {}
    for patient in evidence.patients:
        if evidence.inventory is None or patient.node not in nodes:
            continue
        needed = needed_modules(evidence.inventory, nodes[patient.node])
        if lacking := [name for name in needed if name in patient.facts.missing_modules]:
            told = f"the kernel of {patient.node} has no module {' and no '.join(lacking)}"
            yield bad(told, "Use a kernel that has it, as Raspberry Pi OS does, or choose other nodes for the volume")
        elif needed:
            yield good(f"{patient.node} has {', '.join(needed)}")


def _seen(evidence: Evidence) -> ClusterSnapshot | None:
    snapshots = [patient.snapshot for patient in evidence.patients if patient.snapshot is not None]
    return max(snapshots, key=lambda one: len(one.quorum.alive), default=None)
