"""Folders that services share. One that lies within another becomes a part of the outer one's volume."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence

from picluster.apps.compose.draft import ServiceDraft, Stack, Volume
from picluster.apps.compose.section import Section
from picluster.core.frozen import replace
from picluster.core.model.containers import (
    image_folder,
    is_within,
)
from picluster.inventory.apps import Weight
from picluster.inventory.service_spec import MountSpec
from picluster.inventory.value_reader import quote_value
from picluster.services.containers.image_facts import read_image_facts
from picluster.volumes.inventory import is_path


def merge_nested_volumes(services: Sequence[ServiceDraft], stack: Stack) -> None:
    """Make each volume that lies within another a folder of the outer one, and change the services' mounts to match.

    The volumes that the inventory has already count too, so that apps from two files can share a folder.
    """
    located_volumes = sorted(
        (volume for volume in stack.volumes.values() if volume.origin),
        key=lambda volume: len(_resolve_origin(volume, stack)),
    )
    outer_volumes: dict[str, str] = {}
    new_places: dict[str, MountSpec] = {}
    for volume in located_volumes:
        place = _resolve_origin(volume, stack)
        if new_place := _find_enclosing_volume(place, outer_volumes) or _find_enclosing_inventory_volume(volume, stack):
            new_places[volume.name] = new_place
            del stack.volumes[volume.origin]
        else:
            outer_volumes[place] = volume.name
    for draft in services:
        mounts = (
            mount.moved_to(new_places[mount.volume].volume, new_places[mount.volume].path)
            if mount.volume in new_places
            else mount
            for mount in draft.mounts
        )
        draft.mounts = list(dict.fromkeys(mounts))


def add_volumes_from(section: Section, draft: ServiceDraft, services: Mapping[str, ServiceDraft], stack: Stack) -> None:
    """Give the draft the mounts of the services in its `volumes_from`, except at paths where it has its own.

    The keys of `services` are names in the Compose file. The draft also gets their files, shares and packages.
    """
    for text in section.read_texts("volumes_from"):
        name, _, mode = text.removeprefix("service:").partition(":")
        if (other := services.get(name)) is None:
            problem = f"{quote_value(text)} is not a service imported with it"
            stack.notes.add_unsupported(
                section.path_of("volumes_from"), problem, "List its volumes here too", Weight.DOUBTFUL
            )
            continue
        taken_targets = {*draft.files, *draft.secrets, *(mount.target for mount in draft.mounts)}
        mounts = [mount for mount in other.mounts if mount.target not in taken_targets]
        draft.mounts += [replace(mount, read_only=True) if mode == "ro" else mount for mount in mounts]
        draft.shares += [path for path in other.shares if path not in draft.shares]
        draft.packages += [package for package in other.packages if package not in draft.packages]
        draft.files |= {path: source for path, source in other.files.items() if path not in taken_targets}
        problem = f"it gets the mounts that the file defines for {name}, but not the VOLUMEs of that image"
        stack.notes.add_difference(section.path_of("volumes_from"), problem, f"If it needs one, give {name} a volume there")


def add_image_volumes(name: str, draft: ServiceDraft, stack: Stack) -> None:
    """Add a volume for each VOLUME of the service's image that nothing mounts. Docker would make and keep an unnamed
    one."""
    writable_targets = [mount.target for mount in draft.mounts if not mount.read_only]
    taken_targets = {*draft.container.mount_targets, *draft.files, *draft.secrets, *(mount.target for mount in draft.mounts)}
    for path in read_image_facts(stack.target.images, draft.image).volumes:
        if path not in taken_targets and is_path(path) and not any(is_within(path, outer) for outer in writable_targets):
            folder = image_folder(stack.target.name, draft.name, path)
            draft.mounts.append(MountSpec(stack.register_volume(folder, f"{name}-image", known=False), "", path))
            writable_targets.append(path)


def _resolve_origin(volume: Volume, stack: Stack) -> str:
    """Return the full path at which the volume's data is now, resolving a path relative to the Compose file."""
    is_absolute = volume.origin.startswith(("/", "~"))
    return volume.origin if is_absolute else posixpath.normpath(f"{stack.target.place}/{volume.origin}")


def _find_enclosing_volume(place: str, volumes: dict[str, str]) -> MountSpec | None:
    """Return the volume that contains `place` and the folder within it, or None. `volumes` maps paths to volume names."""
    for folder in sorted(volumes, key=len, reverse=True):
        if is_within(place, folder) and is_path(inner_path := f"/{place.removeprefix(folder).lstrip('/')}"):
            return MountSpec(volumes[folder], inner_path.strip("/"))
    return None


def _find_enclosing_inventory_volume(volume: Volume, stack: Stack) -> MountSpec | None:
    """Return the inventory's volume on the target node that contains this folder, with the path within it; or None.

    Only a folder that keeps its path on the node can match. If only a volume of other nodes contains it, that is noted.
    """
    target = stack.target
    if volume.path != volume.origin:
        return None
    outer_volumes = [other for other in target.folders if is_within(volume.path, other.path)]
    mount = _find_enclosing_volume(
        volume.path, {other.path: other.name for other in outer_volumes if target.node in other.nodes}
    )
    if outer_volumes and not mount:
        problem = f"{volume.path} on {target.node} is not the folder of the volume {outer_volumes[0].name}"
        stack.notes.add_difference(("services",), problem, f"To share it, add --set node={outer_volumes[0].nodes[0]}")
    return mount
