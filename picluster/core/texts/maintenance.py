"""Which nodes are in maintenance, since when, and how to end it."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from picluster.core.model.snapshot import NodeView
from picluster.core.texts.amounts import duration

__all__ = ["FORGOTTEN_S", "told_change", "told_maintenance"]

FORGOTTEN_S = 86_400
"""Maintenance that lasts longer may have been forgotten."""


def told_change(node: str, *, on: bool) -> str:
    return f"{node} is in maintenance: its services are left alone" if on else f"the maintenance of {node} is over"


def told_maintenance(nodes: Sequence[NodeView]) -> str:
    """Empty where no node is in maintenance."""
    since = {node.name: node.maintenance_s for node in nodes if node.maintenance_s is not None}
    if not since:
        return ""
    who = "all nodes have" if len(since) == len(nodes) > 1 else f"{_listed(since)} {'has' if len(since) == 1 else 'have'}"
    longest_s = max(since.values())
    forgotten = ", perhaps forgotten" if longest_s > FORGOTTEN_S else ""
    told = f"{who} been in maintenance for {duration(longest_s)}{forgotten}: picluster leaves the services there alone"
    return f"{told}. To end it: picluster maintenance off"


def _listed(names: Iterable[str]) -> str:
    return " and ".join(part for part in ", ".join(names).rsplit(", ", 1) if part)
