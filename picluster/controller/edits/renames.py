"""Which services and volumes of an edit are the earlier ones, and which folders go into another volume.

Only the inventory proves that: by a name, a unit, a path or a Compose file that stays, or by the key `was`. Two apps may
well have the same image, and the same paths in it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from functools import partial

from picluster.controller.edits.holdings import EditSituation
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import MOUNTS, Mount, Volume, is_within
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of
from picluster.inventory.stored import read_app_files


@frozen_dataclass
class MountedFolder:
    """A folder that a container sees."""

    volume: Volume | None
    folder: str
    """The path within the volume, with a leading slash; without a volume, the path on the node."""

    @property
    def key(self) -> tuple[str, str]:
        """The name of the volume ("" if there is none) and the folder, which identify it across edits."""
        return self.volume.name if self.volume else "", self.folder


def match_edited_services(situation: EditSituation) -> dict[Service, Service]:
    """Map each installed service that stays to its form in the requested inventory, where it may have another name."""
    requested = {service.name: service for service in situation.asked.services}
    successors = {}
    for old in situation.installed_services:
        # A node that was off may still have the old name, while the others have the new one.
        installed_names = {
            other.name
            for _, inventory in situation.list_inventories()
            if old in inventory.services
            for other in inventory.services
        }
        possible_successors = [
            new for new in requested.values() if new.name not in installed_names and _is_renamed_form(situation, old, new)
        ]
        if old.name in requested:
            successors[old] = requested[old.name]
        elif possible_successors:
            successors[old] = max(possible_successors, key=partial(_rank_likeness, old))
    return successors


def find_replaced_services(situation: EditSituation, successors: Mapping[Service, Service]) -> set[Service]:
    """Return the services whose successor is more like another one beside them. That one is renamed, and they are removed.

    The rules for leases and mounts still apply to them, since the successor uses their volume.
    """

    def rank(old: Service, new: Service) -> tuple[bool, ...]:
        has_same_image = len({service.container.image for service in (old, new) if service.container}) == 1
        return *_rank_likeness(old, new), has_same_image

    return {
        old
        for _, inventory in situation.list_inventories()
        for old in inventory.services
        if (new := successors.get(old)) and new.name != old.name
        if any(successors.get(other) == new and rank(other, new) > rank(old, new) for other in inventory.services)
    }


def _rank_likeness(old: Service, new: Service) -> tuple[bool, bool]:
    return _strip_app_name(new) == _strip_app_name(old), _map_targets_to_folders(new) == _map_targets_to_folders(old)


def find_moved_folders(successors: Mapping[Service, Service]) -> dict[MountedFolder, MountedFolder]:
    """Map each folder that a container gets from another volume than before to the folder that it had at the same path."""
    moves = {}
    for old, new in successors.items():
        before = map_mounted_folders(old)
        for target, place in map_mounted_folders(new).items():
            old_place = before.get(target)
            if old_place and old_place.volume and place.volume and old_place.volume.name != place.volume.name:
                moves[place] = old_place
    return moves


def map_mounted_folders(service: Service) -> dict[str, MountedFolder]:
    """Return the volume and folder behind each data mount of the service, by the path in its container."""
    return {mount.target: _locate_mount(service, mount) for mount in list_data_mounts(service)}


def list_data_mounts(service: Service) -> Iterator[Mount]:
    """Yield the mounts of the service's container, except for those of the files that picluster supplies."""
    mounts = service.container.mounts if service.container else ()
    return (mount for mount in mounts if not is_within(mount.source, MOUNTS))


def _locate_mount(service: Service, mount: Mount) -> MountedFolder:
    """Return the innermost volume that contains the mount's source, if any, and the folder within it."""
    containing_volumes = (volume for volume in service.volumes if is_within(mount.source, volume.path))
    volume = max(containing_volumes, key=lambda volume: len(volume.path), default=None)
    return MountedFolder(volume, mount.source.removeprefix(volume.path if volume else ""))


def _is_renamed_form(situation: EditSituation, old: Service, new: Service) -> bool:
    """Return whether `new` continues `old`: they share a unit, a volume, or their place in one Compose file."""
    names = {volume.name for volume in old.volumes}
    paths = {volume.path for volume in old.volumes}
    if old.unit == new.unit or any({volume.name, volume.was} & names or volume.path in paths for volume in new.volumes):
        return True
    source = apps_of(situation.asked).get(new.app)
    if source is None or _strip_app_name(old) != _strip_app_name(new):
        return False
    installed = (read_app_files(holdings.text) for holdings in situation.seen.values() if holdings.inventory)
    return any(apps.get(old.app, {}).get("compose") == source.compose for apps in installed)


def _strip_app_name(service: Service) -> str:
    return service.name.removeprefix(service.app)


def _map_targets_to_folders(service: Service) -> dict[str, str]:
    """Return the folder behind each data mount, without its volume, by the path in the container."""
    return {target: place.folder for target, place in map_mounted_folders(service).items()}
