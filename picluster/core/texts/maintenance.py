"""Which nodes are in maintenance, since when, and how to end it."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.model.snapshot import NodeView
from picluster.core.texts.amounts import duration, listed

FORGOTTEN_S = 86_400
"""Maintenance that lasts longer may have been forgotten."""


def describe_change(node: str, *, on: bool) -> str:
    return f"{node} is in maintenance: its services are left alone" if on else f"the maintenance of {node} is over"


def describe_maintenance(nodes: Sequence[NodeView]) -> str:
    """Empty where no node is in maintenance."""
    since = describe_since(nodes)
    return since and f"{since}: picluster leaves the services there alone. To end it: picluster maintenance off"


def describe_since(nodes: Sequence[NodeView]) -> str:
    since = {node.name: node.maintenance_s for node in nodes if node.maintenance_s is not None}
    if not since:
        return ""
    who = "all nodes have" if len(since) == len(nodes) > 1 else f"{listed(since)} {'has' if len(since) == 1 else 'have'}"
    longest_s = max(since.values())
    forgotten = ", perhaps forgotten" if longest_s > FORGOTTEN_S else ""
    return f"{who} been in maintenance for {duration(longest_s)}{forgotten}"
