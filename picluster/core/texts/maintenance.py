"""Which nodes are in maintenance, since when, and how to end it."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.model.snapshot import NodeView
from picluster.core.texts.amounts import format_duration, join_with_and

FORGOTTEN_S = 86_400
"""Maintenance that lasts longer may have been forgotten."""


def describe_change(node: str, *, on: bool) -> str:
    """Say that the node's maintenance has begun, or is over.

    `on` means that it has begun. The sentence is returned, and not printed.
    """
    return f"{node} is in maintenance: its services are left alone" if on else f"{node} is no longer in maintenance"


def describe_maintenance(nodes: Sequence[NodeView]) -> str:
    """Say which nodes are in maintenance, for how long, and how to end it. Return "" if none is."""
    summary = describe_maintenance_duration(nodes)
    return summary and f"{summary}: picluster is not managing the services there. To end it: picluster maintenance off"


def describe_maintenance_duration(nodes: Sequence[NodeView]) -> str:
    """Say which nodes have been in maintenance for how long. Return "" if none is."""
    durations_s = {node.name: node.maintenance_s for node in nodes if node.maintenance_s is not None}
    if not durations_s:
        return ""
    subject = (
        "all nodes have"
        if len(durations_s) == len(nodes) > 1
        else f"{join_with_and(durations_s)} {'has' if len(durations_s) == 1 else 'have'}"
    )
    longest_s = max(durations_s.values())
    forgotten = " (forgotten?)" if longest_s > FORGOTTEN_S else ""
    return f"{subject} been in maintenance for {format_duration(longest_s)}{forgotten}"
