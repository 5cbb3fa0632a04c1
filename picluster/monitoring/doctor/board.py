"""Checks of sensor readings: supply, heat, card, memory, link, clock, the agent's punctuality.

`picluster.core.vitals` judges the readings; a check combines those that have one cause. Readings without a sensor are left
out. A board without any readings gets one finding, from `sensors`.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.model.timing import Timing
from picluster.core.vitals import Reading, Verdict, judge, troubles
from picluster.core.vitals.card_usage import describe_users
from picluster.core.vitals.thresholds import DISK
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, Look, each, good, unknown


def readings(*names: str) -> Look:
    """A check of the readings of these names."""

    def look(patient: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
        known = [
            reading
            for reading in _judged(patient, evidence)
            if reading.name in names and reading.verdict is not Verdict.UNKNOWN
        ]
        unwell = troubles(known)
        yield from (_finding(reading, patient) for reading in unwell)
        if known and not unwell:
            yield good("; ".join(map(str, known)))

    return each(look)


@each
def sensors(patient: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Whether a companion reads the sensors."""
    if not patient.sensed:
        yield unknown("no companion reads them, so heat, voltage and memory could not be checked", command=evidence.up())
    else:
        yield good("are read")


def _judged(patient: ExaminedNode, evidence: Evidence) -> tuple[Reading, ...]:
    timing = evidence.inventory.configuration.timing if evidence.inventory is not None else Timing()
    return judge(patient.vitals, timing.slack_ms)


def _finding(reading: Reading, patient: ExaminedNode) -> Finding:
    users = describe_users(patient.signs.card_users, patient.node) if reading.name == DISK.name else ""
    return Finding(reading.verdict, f"{reading}; {reading.reason}", users or reading.mend)
