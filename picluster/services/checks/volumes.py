"""Whether volumes have space left, and how much the cards of their nodes are written to."""

from __future__ import annotations

import re
from collections.abc import Iterator

from picluster.core.model.readable_sizes import size
from picluster.core.texts.copies import LOW_SPACE
from picluster.core.texts.services import running_notes
from picluster.core.units import DAY_S
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, bad, good, warning

__all__ = ["space", "wear"]

SHORTEST_UPTIME_S = 3_600
"""Sooner after a boot, the installation or an upgrade would be taken for the daily amount."""
HEAVY_BYTES = 20_000_000_000
"""A day. That overwrites a card of 32 GB more than 200 times a year."""


def space(evidence: Evidence) -> Iterator[Finding]:
    """As the services report it."""
    snapshots = [patient.snapshot for patient in evidence.patients if patient.snapshot is not None]
    notes = (note for snapshot in snapshots for service in snapshot.services for note in running_notes(service))
    low = {found[1]: found for note in notes for found in re.finditer(LOW_SPACE, note)}
    if snapshots and not low:
        yield good("no volume is reported as nearly full")
    for name, found in low.items():
        mend = f"Delete files, or write a larger size in [volumes.{name}]"
        yield (warning if found[2] else bad)(found[0], mend, f"picluster up {evidence.place}".strip())


def wear(evidence: Evidence) -> Iterator[Finding]:
    """The average since the boot."""
    for patient in evidence.patients:
        written, uptime_s = patient.signs.card_written_bytes, patient.facts.uptime_s
        if written is None or uptime_s < SHORTEST_UPTIME_S:
            continue
        daily = written * DAY_S / uptime_s
        told = f"the card of {patient.node} gets {size(daily)} a day"
        yield good(told) if daily < HEAVY_BYTES else warning(told, "Give its volumes a longer keep, or a disk")
