"""Folders that services share. One that lies within another becomes a part of the outer one's volume."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import replace

from picluster.apps.compose.draft import ServiceDraft, Stack, Volume
from picluster.apps.compose.section import Section
from picluster.core.model.containers import (
    image_folder,
    is_within,
)
from picluster.inventory.service_spec import MountSpec
from picluster.inventory.value_reader import quoted
from picluster.services.containers.image_facts import facts_in
from picluster.volumes.inventory import is_path


def join_folders(services: Sequence[ServiceDraft], stack: Stack) -> None:
    """Also with the volumes that the inventory has already, so that apps from two files can share a folder."""
    known = sorted((volume for volume in stack.volumes.values() if volume.origin), key=lambda data: len(_place(data, stack)))
    outer: dict[str, str] = {}
    moved: dict[str, MountSpec] = {}
    for volume in known:
        place = _place(volume, stack)
        if new_place := _within(place, outer) or _in_inventory(volume, stack):
            moved[volume.name] = new_place
            del stack.volumes[volume.origin]
        else:
            outer[place] = volume.name
    for draft in services:
        mounts = (
            mount.moved_to(moved[mount.volume].volume, moved[mount.volume].path) if mount.volume in moved else mount
            for mount in draft.mounts
        )
        draft.mounts = list(dict.fromkeys(mounts))


def add_volumes_from(section: Section, draft: ServiceDraft, services: Mapping[str, ServiceDraft], stack: Stack) -> None:
    """The mounts of other services, unless the service has its own at their paths. `services` are by name in the file."""
    for text in section.texts("volumes_from"):
        name, _, how = text.removeprefix("service:").partition(":")
        if (other := services.get(name)) is None:
            problem = f"{quoted(text)} is no service that is imported with it"
            stack.notes.leave(section.at("volumes_from"), problem, "Name its volumes here too")
            continue
        taken = {*draft.files, *draft.secrets, *(mount.target for mount in draft.mounts)}
        mounts = [mount for mount in other.mounts if mount.target not in taken]
        draft.mounts += [replace(mount, read_only=True) if how == "ro" else mount for mount in mounts]
        draft.shares += [path for path in other.shares if path not in draft.shares]
        draft.packages += [package for package in other.packages if package not in draft.packages]
        draft.files |= {path: source for path, source in other.files.items() if path not in taken}
        problem = f"it gets the mounts that the file gives {name}, but no VOLUME of that image"
        stack.notes.change(section.at("volumes_from"), problem, f"If it needs one, give {name} a volume there")


def add_image_volumes(name: str, draft: ServiceDraft, stack: Stack) -> None:
    """Each VOLUME of its image that nothing mounts. Docker would make a volume without a name, and keep it."""
    writable = [mount.target for mount in draft.mounts if not mount.read_only]
    taken = {*draft.container.mount_targets, *draft.files, *draft.secrets, *(mount.target for mount in draft.mounts)}
    for path in facts_in(stack.target.images, draft.image).volumes:
        if path not in taken and is_path(path) and not any(is_within(path, outer) for outer in writable):
            folder = image_folder(stack.target.name, draft.name, path)
            draft.mounts.append(MountSpec(stack.volume(folder, f"{name}-image", known=False), "", path))
            writable.append(path)


def _place(volume: Volume, stack: Stack) -> str:
    """Where the data is now."""
    is_whole = volume.origin.startswith(("/", "~"))
    return volume.origin if is_whole else posixpath.normpath(f"{stack.target.place}/{volume.origin}")


def _within(place: str, volumes: dict[str, str]) -> MountSpec | None:
    """Return the volume and the folder that have this place, given the names of volumes by their places."""
    for folder in sorted(volumes, key=len, reverse=True):
        if is_within(place, folder) and is_path(rest := f"/{place.removeprefix(folder).lstrip('/')}"):
            return MountSpec(volumes[folder], rest.strip("/"))
    return None


def _in_inventory(volume: Volume, stack: Stack) -> MountSpec | None:
    """For a folder that keeps its path on the node."""
    target = stack.target
    if volume.path != volume.origin:
        return None
    around = [other for other in target.folders if is_within(volume.path, other.path)]
    found = _within(volume.path, {other.path: other.name for other in around if target.node in other.nodes})
    if around and not found:
        problem = f"{volume.path} on {target.node} is another folder than that of the volume {around[0].name}"
        stack.notes.change(("services",), problem, f"To share it, say --set node={around[0].nodes[0]}")
    return found
