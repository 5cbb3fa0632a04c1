"""How many copies of a volume there are, how far the next one is, and how full the volume is."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from picluster.core.conditions.reasons import Code, Reason, reason
from picluster.core.model.readable_sizes import size
from picluster.core.model.volume_space import Space
from picluster.core.texts.amounts import duration


def copy_reasons(nodes: Sequence[str], state: Mapping[str, Any]) -> list[Reason]:
    """`one copy of its data; pi2 gets one: 43 %`, for a volume that is in use. Empty where another node could go on with it.
    `state` is what the replicator tells of it (`picluster volumes --json`)."""
    if not state["open"] or len(nodes) == 1 or len(state["current"]) > 1:
        return []
    coming = {node: describe_sending(sending) for node, sending in state.get("sending", {}).items()}
    if state.get("done_percent") is not None:
        coming = {next(node for node in nodes if node not in state["current"]): f"{state['done_percent']:.0f} %"}
    return [Reason(Code.ONE_COPY), *(reason(Code.COPY_UNDER_WAY, *progress) for progress in coming.items())]


def describe_lost(volume: str) -> str:
    return str(reason(Code.DATA_LOST, volume))


def damage_reason(nodes: Sequence[str]) -> Reason | None:
    return reason(Code.DAMAGE_FOUND, " and ".join(nodes)) if nodes else None


def space_reason(volume: str, space: Space) -> Reason | None:
    if space.is_full:
        return reason(Code.VOLUME_FULL, volume)
    return reason(Code.VOLUME_LOW, volume, space.percent) if space.is_low else None


def describe_sending(sending: Mapping[str, Any]) -> str:
    """`43 %, 1.2 GB so far, 2 min left`."""
    percent, left_s = sending["percent"], sending["left_s"]
    words = [f"{percent:.0f} %"] if percent is not None else []
    words += [f"{size(sending['sent_bytes'])} so far"]
    words += [f"{duration(left_s)} left"] if left_s is not None else []
    return ", ".join(words)
