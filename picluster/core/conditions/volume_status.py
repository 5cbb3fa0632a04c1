"""How many copies of a volume there are, how far the next one is, and how full the volume is."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from picluster.core.conditions.reasons import Code, Reason, make_reason
from picluster.core.model.containers import Volume
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.volume_space import Space, SpaceLimit
from picluster.core.texts.amounts import format_duration

OVERHEAD_BYTES = 30_000_000
"""The most space that a volume uses for itself."""


def build_copy_reasons(nodes: Sequence[str], state: Mapping[str, Any]) -> list[Reason]:
    """Return the reasons that say that an open volume has only one current copy, and how far the next copies have come.

    They read `one copy of its data; pi2 gets one: 43 %`. If another node could go on with the volume, the only reason is a
    trial that has lasted longer than `keep`. `state` is what the replicator tells of it (`picluster volumes --json`).
    """
    if state.get("lacks_trial"):
        return [Reason(Code.TRIAL_NOT_COPIED)]
    if not state["open"] or len(nodes) == 1 or len(state["current"]) > 1:
        return []
    progress_by_node = {node: describe_sending(sending) for node, sending in state.get("sending", {}).items()}
    if state.get("done_percent") is not None:
        progress_by_node = {next(node for node in nodes if node not in state["current"]): f"{state['done_percent']:.0f} %"}
    return [Reason(Code.ONE_COPY), *(make_reason(Code.COPY_UNDER_WAY, *progress) for progress in progress_by_node.items())]


def describe_lost(volume: str) -> str:
    """Say that the volume's data is lost, with the commands to restore it or to start empty."""
    return str(make_reason(Code.DATA_LOST, volume))


def build_damage_reason(nodes: Sequence[str]) -> Reason | None:
    """Return the reason that says that damaged data was found on these nodes, or None if there are no nodes."""
    return make_reason(Code.DAMAGE_FOUND, " and ".join(nodes)) if nodes else None


def build_space_reason(
    volume: str, space: Space, limit: SpaceLimit = SpaceLimit.SIZE, app_bytes: int | None = None
) -> Reason | None:
    """Return the reason that says that the volume is full or nearly full, or None if it has room. The values that its
    sentence leaves out are for `advise_on_space`.

    `app_bytes` is the size of the app's own data, if known. It is added to those values, as is the rest of the used space if
    that is considerable.
    """
    if not space.is_low:
        return None
    sizes = [] if app_bytes is None else [format_size(app_bytes)]
    if app_bytes is not None and (other_bytes := space.used_bytes - app_bytes) > max(space.used_bytes // 10, OVERHEAD_BYTES):
        sizes.append(format_size(round(other_bytes, -7)))
    return make_reason(Code.VOLUME_FULL if space.is_full else Code.VOLUME_LOW, volume, space.percent, limit.value, *sizes)


def advise_on_space(cause: Reason, section: str) -> tuple[str, str]:
    """Return advice and a command for a volume that is low on space. `cause` has one of the `SPACE_CODES`, and `section`
    is the volume's section in the inventory."""
    if cause.code is Code.LAYER_LARGE:
        advice = "picluster doctor names the directory. To delete everything outside its mounts"
        return advice, f"picluster up --force-recreate {cause.value(2)} --delete-layer"
    limit, app_size, other_size = (cause.value(index) for index in (2, 3, 4))
    usage_text = f"The app's files take {app_size}. " if app_size else ""
    if other_size:
        usage_text += f"Snapshots and set-aside data (picluster services kept) take about {other_size}. "
    if limit in (SpaceLimit.CARD.value, SpaceLimit.DISK.value):
        return (
            f"{usage_text}Its {limit} is nearly full. Delete files, or see what else is using the space",
            "picluster doctor",
        )
    if limit == SpaceLimit.SIZE.value:
        return f"{usage_text}To let it grow automatically, remove size from [{section}] and run", "picluster up"
    return f"{usage_text}Delete files, or set a larger size in [{section}] and run", "picluster up"


def advise_on_room(volume: Volume) -> str:
    """Return what to do about data that does not fit into this volume."""
    if volume.grows or not volume.is_copied:
        return "Free up space on its Pis, or give it a larger disk with the `disks` key"
    return f"{'Increase' if volume.mirrored else 'Remove or increase'} its size in the inventory and run picluster up"


def describe_sending(sending: Mapping[str, Any]) -> str:
    """Describe the progress of a volume's transfer, such as `43 %, 1.2 GB so far, 2 min left`.

    `sending` has `sent_bytes`, `percent` and `left_s`. Each of the last two is left out if it is None.
    """
    percent = sending["percent"]
    left_s = sending["left_s"]
    parts = [f"{percent:.0f} %"] if percent is not None else []
    parts += [f"{format_size(sending['sent_bytes'])} so far"]
    parts += [f"{format_duration(left_s)} left"] if left_s is not None else []
    return ", ".join(parts)
