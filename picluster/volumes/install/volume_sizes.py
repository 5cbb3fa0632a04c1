"""The sizes of copied volumes on a node: `up` enlarges them while they are in use, where their files can grow."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import VOLUME_CLIENT, Volume
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.volume_notes import NOTES_DIR, size_note_name
from picluster.core.model.volume_space import LEAST_GROWN_MB
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.plan import Change
from picluster.provision.remote.steps.system import Run


@frozen_dataclass
class VolumeSize:
    """The configured size of a volume. This resource follows the replicator, which has read the inventory by then."""

    part: str
    volume: Volume

    @property
    def question(self) -> FactsQuery:
        """The facts that are needed from the node: the note with the volume's present size."""
        return FactsQuery(files=(_build_size_note_path(self.volume),))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        """Yield the change that enlarges the volume, if it is smaller than its configured size and can grow."""
        volume = self.volume
        if volume.grows:
            return
        if 0 < (present_mb := _read_present_mb(volume, facts)) < volume.size_mb and not explain_resize_refusal(
            volume, present_mb
        ):
            reason = f"grows from {format_size(present_mb * MEGABYTE)} to {format_size(volume.size_mb * MEGABYTE)}"
            yield Change(self.part, f"volume {volume.name}", reason, (Run(*VOLUME_CLIENT.split(), "grow", volume.name),))


def explain_resize_refusal(volume: Volume, present_mb: int) -> str:
    """Return why the volume's file cannot get the size that the inventory names, or an empty string if it can.

    `present_mb` is the file's size now. Shrinking is refused, as is growing a mirror, or growing to less than
    `LEAST_GROWN_MB`. A volume that grows by itself is never refused.
    """
    if volume.grows:
        return ""
    if present_mb > volume.size_mb:
        return "a volume cannot shrink"
    if volume.mirrored:
        return 'a volume with keep = "every write" cannot grow'
    return f"btrfs cannot grow to less than {LEAST_GROWN_MB} MB" if volume.size_mb < LEAST_GROWN_MB else ""


def _build_size_note_path(volume: Volume) -> str:
    """Return the path of the note in which the replicator states the volume's present size."""
    return f"{NOTES_DIR}/{size_note_name(volume.name)}.note"


def _read_present_mb(volume: Volume, facts: Facts) -> int:
    """Return the volume's present size from the node's facts, or 0 if it has no file there."""
    file = facts.files.get(_build_size_note_path(volume))
    content = (file.content if file else None) or b""
    return int(content) if content.isdigit() else 0
