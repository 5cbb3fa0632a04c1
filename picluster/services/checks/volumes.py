"""Checks whether volumes have space left, and how much is written to the cards of their nodes."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.conditions.cluster import list_conditions_of_kind
from picluster.core.conditions.condition import ConditionKind
from picluster.core.conditions.reasons import describe_reasons
from picluster.core.measures import DAY_S, MEGABYTE
from picluster.core.model.readable_sizes import format_size
from picluster.core.texts.amounts import join_with_and
from picluster.core.vitals.card_wear import is_heavy
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, choose_best_snapshot, condition_to_finding, good, warning

SHORTEST_UPTIME_S = 3_600
"""The uptime from which the average is used. Sooner, the installation or an upgrade would pass for the daily amount."""


def check_volume_space(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each volume that services report as nearly full, or a good finding if there is none. Without a
    snapshot there are no findings."""
    if snapshot := choose_best_snapshot(evidence):
        findings = [
            condition_to_finding(condition, evidence, describe_reasons(condition.reasons))
            for condition in list_conditions_of_kind(snapshot, ConditionKind.VOLUME_SPACE)
        ]
        yield from findings or [good("no volume is reported as nearly full")]


def check_card_wear(evidence: Evidence) -> Iterator[Finding]:
    """Yield for each node how much is written to its card a day, as the kernel counts it, and by which apps. Heavy wear is a
    warning. A node whose figure is not known yet is left out."""
    for examined in evidence.patients:
        if (mb_a_day := _find_card_writes(evidence, examined)) is None:
            continue
        text = f"the card of {examined.node} gets {format_size(mb_a_day * MEGABYTE)} a day"
        text += (
            f". Its busiest volumes: {join_with_and(busiest_apps)}"
            if (busiest_apps := _describe_busiest_apps(evidence, examined.node))
            else ""
        )
        yield warning(text, "Increase keep for its volumes, or move them to an SSD") if is_heavy(mb_a_day) else good(text)


def _find_card_writes(evidence: Evidence, examined: ExaminedNode) -> float | None:
    """Return the MB that are written to the node's card a day, or None if that is not known yet.

    The average since the boot is the second choice after the agent's figure, since it hides a change for weeks.
    """
    snapshot = choose_best_snapshot(evidence)
    for node in snapshot.nodes if snapshot else ():
        if node.name == examined.node and node.card_mb_a_day is not None:
            return node.card_mb_a_day
    if examined.signs.card_written_bytes is None or examined.facts.uptime_s < SHORTEST_UPTIME_S:
        return None
    return examined.signs.card_written_bytes / MEGABYTE * DAY_S / examined.facts.uptime_s


def _describe_busiest_apps(evidence: Evidence, node: str) -> list[str]:
    """Return the three apps on the node that write most to their volumes, each with its daily amount.

    Only apps that run there are named, since a copy costs another amount than the original.
    """
    snapshot = choose_best_snapshot(evidence)
    daily_bytes = dict[str, int]()
    for view in snapshot.services if snapshot else ():
        if node in view.runs_on and view.data and view.data.written_mb_a_day:
            daily_bytes[view.app_name] = view.data.written_mb_a_day * MEGABYTE
    return [
        f"{name} ({format_size(daily_bytes[name])})"
        for name in sorted(daily_bytes, key=daily_bytes.__getitem__, reverse=True)[:3]
    ]
