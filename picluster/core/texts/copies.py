"""How many copies of a volume there are, how far the next one is, and how full the volume is."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from picluster.core.model.readable_sizes import size
from picluster.core.model.volume_space import Space
from picluster.core.texts.amounts import duration

__all__ = [
    "DAMAGE_FOUND",
    "LOST",
    "LOW_SPACE",
    "ONE_COPY",
    "told_copies",
    "told_damage",
    "told_lost",
    "told_sending",
    "told_space",
]

ONE_COPY = "one copy of its data"
DAMAGE_FOUND = "damaged data was found"
LOST = "its data is lost"
LOW_SPACE = r"volume (\S+) is (\d+ % )?full"
"""Matches what `told_space` returns."""


def told_copies(nodes: Sequence[str], state: Mapping[str, Any]) -> str:
    """`one copy of its data; pi2 gets one: 43 %`, for a volume that is in use. Empty where another node could go on with it.
    `state` is what the replicator tells of it (`picluster volumes --json`)."""
    if not state["open"] or len(nodes) == 1 or len(state["current"]) > 1:
        return ""
    others = [node for node in nodes if node not in state["current"]]
    coming = [f"{node} gets one: {told_sending(one)}" for node, one in state.get("sending", {}).items()]
    if state.get("done_percent") is not None:
        coming = [f"{others[0]} gets one: {state['done_percent']:.0f} %"]
    return "; ".join([ONE_COPY, *coming])


def told_lost(volume: str) -> str:
    """Short enough for the note of a service."""
    return f"{LOST}: picluster restore, or on its Pi: sudo picluster volumes start-empty {volume}"


def told_damage(nodes: Sequence[str]) -> str:
    """Empty without nodes."""
    return f"{DAMAGE_FOUND} on {' and '.join(nodes)}" if nodes else ""


def told_space(volume: str, space: Space) -> str:
    """`volume home is 85 % full`; empty if it has enough space."""
    if space.is_full:
        return f"volume {volume} is full"
    return f"volume {volume} is {space.percent} % full" if space.is_low else ""


def told_sending(sending: Mapping[str, Any]) -> str:
    """`43 %, 1.2 GB so far, 2 min left`."""
    percent, left_s = sending["percent"], sending["left_s"]
    words = [f"{percent:.0f} %"] if percent is not None else []
    words += [f"{size(sending['sent_bytes'])} so far"]
    words += [f"{duration(left_s)} left"] if left_s is not None else []
    return ", ".join(words)
