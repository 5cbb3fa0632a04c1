"""Whether volumes have space left, and how much the cards of their nodes are written to."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.conditions.cluster import of_kind
from picluster.core.conditions.condition import Kind
from picluster.core.conditions.reasons import Code, describe_reasons
from picluster.core.model.readable_sizes import size
from picluster.core.texts.amounts import listed
from picluster.core.units import DAY_S, MEGABYTE
from picluster.monitoring.doctor.evidence import Evidence
from picluster.monitoring.doctor.findings import Finding, finding_of, good, latest_snapshot, warning

SHORTEST_UPTIME_S = 3_600
"""Sooner after a boot, the installation or an upgrade would be taken for the daily amount."""
HEAVY_BYTES = 20_000_000_000
"""A day. That overwrites a card of 32 GB more than 200 times a year."""


def space(evidence: Evidence) -> Iterator[Finding]:
    """As the services report it."""
    if seen := latest_snapshot(evidence):
        findings = [
            finding_of(found, evidence, describe_reasons(found.reasons)) for found in of_kind(seen, Kind.VOLUME_SPACE)
        ]
        yield from findings or [good("no volume is reported as nearly full")]


def wear(evidence: Evidence) -> Iterator[Finding]:
    """The average since the boot."""
    for patient in evidence.patients:
        written, uptime_s = patient.signs.card_written_bytes, patient.facts.uptime_s
        if written is None or uptime_s < SHORTEST_UPTIME_S:
            continue
        daily = written * DAY_S / uptime_s
        text = f"the card of {patient.node} gets {size(daily)} a day"
        text += f". Its busiest volumes: {listed(most)}" if (most := _writers(evidence, patient.node)) else ""
        yield good(text) if daily < HEAVY_BYTES else warning(text, "Give its volumes a longer keep, or a disk")


def _writers(evidence: Evidence, node: str) -> list[str]:
    """Of the apps that it runs or has copies of, each with its amount on the node that runs it."""
    seen, amounts = latest_snapshot(evidence), dict[str, int]()
    for view in seen.services if seen else ():
        has_copy = any(one.node == node and not one.because(Code.DATA_ONLY_ON) for one in view.nodes)
        if has_copy and view.data and view.data.written_mb_a_day:
            amounts[view.app or view.name] = view.data.written_mb_a_day * MEGABYTE
    return [f"{name} ({size(amounts[name])})" for name in sorted(amounts, key=amounts.__getitem__, reverse=True)[:3]]
