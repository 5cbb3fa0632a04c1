"""The sizes of copied volumes on a node: `up` enlarges them while they are in use, where their files can grow."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from picluster.core.model.containers import VOLUME_CLIENT, Volume
from picluster.core.model.readable_sizes import size
from picluster.core.model.volume_notes import NOTES_DIR, size_note
from picluster.core.model.volume_space import LEAST_GROWN_MB
from picluster.core.units import MEGABYTE
from picluster.provision import steps
from picluster.provision.facts import Facts, Question
from picluster.provision.plan import Change


@dataclass(frozen=True, slots=True)
class VolumeSize:
    """It follows the replicator, which has read the inventory by then."""

    part: str
    volume: Volume

    @property
    def question(self) -> Question:
        return Question(files=(_note(self.volume),))

    def changes(self, facts: Facts) -> Iterator[Change]:
        volume = self.volume
        if volume.grows:
            return
        if 0 < (present_mb := _present_mb(volume, facts)) < volume.size_mb and not why_it_stays(volume, present_mb):
            reason = f"grows from {size(present_mb * MEGABYTE)} to {size(volume.size_mb * MEGABYTE)}"
            yield Change(
                self.part, f"volume {volume.name}", reason, (steps.Run(*VOLUME_CLIENT.split(), "grow", volume.name),)
            )


def why_it_stays(volume: Volume, present_mb: int) -> str:
    """Why its file cannot get the size that the inventory names; empty if it can."""
    if volume.grows:
        return ""
    if present_mb > volume.size_mb:
        return "a volume cannot shrink"
    if volume.mirrored:
        return 'keep = "every write" cannot grow'
    return f"btrfs cannot grow to less than {LEAST_GROWN_MB} MB" if volume.size_mb < LEAST_GROWN_MB else ""


def _note(volume: Volume) -> str:
    return f"{NOTES_DIR}/{size_note(volume.name)}.note"


def _present_mb(volume: Volume, facts: Facts) -> int:
    """0 if it has no file here."""
    file = facts.files.get(_note(volume))
    content = (file.content if file else None) or b""
    return int(content) if content.isdigit() else 0
