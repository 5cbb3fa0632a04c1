"""Passes on to the next replicator until when each replica of an open volume has everything.

Without these times, no other node could take over from a restart of the replicator until its first transfer has ended. They
are on the clock of this boot, and their note ends with it. Its text is `TURN NODE=NS NODE=NS`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from picluster.core.model.containers import Volume
from picluster.core.model.volume_notes import confirmed_note_name
from picluster.volumes.daemon.node import LocalNode
from picluster.volumes.rules.record import Record


def write_confirmed_times(node: LocalNode, volume: Volume, turn: int, times_ns: Mapping[str, int]) -> None:
    words = (f"{peer}={time_ns}" for peer, time_ns in times_ns.items())
    try:
        node.write_note(confirmed_note_name(volume.name), " ".join((str(turn), *words)))
    except OSError as error:
        node.log(f"{volume.name}: its replicas will count as outdated until the next transfer: {error}")


def read_confirmed_times(node: LocalNode, volume: Volume, record: Record) -> dict[str, int]:
    """Return no times unless the volume is still mounted for the turn in which they were written."""
    turn, _, times = (node.read_note(confirmed_note_name(volume.name)) or "").partition(" ")
    if (turn, node.name) != (str(record.turn), record.writer) or not node.files.is_mounted(volume):
        return {}
    return {peer: int(time_ns) for peer, time_ns in re.findall(r"(\S+)=(\d+)", times)}
