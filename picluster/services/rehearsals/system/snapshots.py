"""The data for a rehearsal: writable snapshots of volumes, which are deleted afterwards."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from picluster.core.model.containers import Volume
from picluster.core.system.programs import run
from picluster.inventory.groups import ServiceGroup
from picluster.services.updates.node_paths import RUN
from picluster.volumes.remote.copies import find_newest_data
from picluster.volumes.system.btrfs import PLACE

SCRATCH = Path(RUN, "rehearsal")


def find_rehearsal_obstacle(group: ServiceGroup) -> str:
    """Return why no second copy of the group can run on any node, or an empty string if one can. The obstacles are a
    dependency outside the group, a device, and a volume that is not copied by snapshots."""
    names = {service.name for service in group.services}
    if not all(names.issuperset(service.after) for service in group.services):
        return "it needs services that do not move with it"
    if any(service.devices for service in group.services):
        return "it needs a device"
    if not all(volume.copy_s for volume in group.volumes):
        return "rehearsals need volumes with snapshot copies"
    return ""


@contextmanager
def create_temporary_snapshots(volumes: Sequence[Volume]) -> Iterator[str]:
    """Make writable snapshots of the volumes for the block, and yield a folder below which their paths lead to these.

    They have the data that a start on this node would get. After a power cut the replicator deletes them. Raises VolumeError
    or OSError.
    """
    snapshots = {volume: PLACE / volume.name / "kept" / "rehearsal" for volume in volumes}

    def clean_up() -> None:
        """Delete the rehearsal's snapshots, and the folder with the links to them."""
        shutil.rmtree(SCRATCH, ignore_errors=True)
        for snapshot in snapshots.values():
            if snapshot.exists():
                run("btrfs", "subvolume", "delete", str(snapshot))

    clean_up()
    try:
        for volume, snapshot in snapshots.items():
            run("btrfs", "subvolume", "snapshot", _find_newest_subvolume(volume), str(snapshot))
            link = Path(f"{SCRATCH}{volume.path}")
            link.parent.mkdir(parents=True, exist_ok=True)
            link.symlink_to(snapshot)
        yield str(SCRATCH)
    finally:
        clean_up()


def _find_newest_subvolume(volume: Volume) -> str:
    """Return the path of the newest data that this node has of the volume."""
    return str(find_newest_data(PLACE / volume.name).folder)
