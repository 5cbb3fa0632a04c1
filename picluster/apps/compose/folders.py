"""Folders that services share. One that lies within another becomes a part of the outer one's volume."""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence

from picluster.apps.compose.draft import Keys, Stack, Volume
from picluster.apps.compose.section import Section
from picluster.core.model.containers import Container, image_folder, is_within
from picluster.inventory.value_reader import quoted
from picluster.services.containers.image_facts import facts_in
from picluster.services.containers.option_reader import read_options
from picluster.volumes.inventory import is_path


def join_folders(services: Sequence[Keys], stack: Stack) -> None:
    """Also with the volumes that the inventory has already, so that apps from two files can share a folder."""
    known = sorted((volume for volume in stack.volumes.values() if volume.origin), key=lambda data: len(_place(data, stack)))
    outer: dict[str, str] = {}
    moved: dict[str, str] = {}
    for volume in known:
        place = _place(volume, stack)
        found = _within(place, outer) or _in_inventory(volume, stack)
        if found:
            moved[volume.name] = found
            del stack.volumes[volume.origin]
        else:
            outer[place] = volume.name
    for keys in services:
        parts = (mount.partition(":") for mount in keys.volumes)
        keys.volumes = list(dict.fromkeys(f"{_renamed(source, moved)}:{rest}" for source, _, rest in parts))


def add_volumes_from(section: Section, keys: Keys, services: Mapping[str, Keys], stack: Stack) -> None:
    """The mounts of other services, unless the service has its own at their paths. `services` are by name in the file."""
    for text in section.texts("volumes_from"):
        name, _, how = text.removeprefix("service:").partition(":")
        if (other := services.get(name)) is None:
            problem = f"{quoted(text)} is no service that is imported with it"
            stack.notes.leave(section.at("volumes_from"), problem, "Name its volumes here too")
            continue
        own = {*keys.files, *keys.secrets, *(mount.split(":")[1] for mount in keys.volumes)}
        mounts = [mount for mount in other.volumes if mount.split(":")[1] not in own]
        keys.volumes += [f"{mount.removesuffix(':ro')}:ro" if how == "ro" else mount for mount in mounts]
        keys.shares += [path for path in other.shares if path not in keys.shares]
        keys.packages += [package for package in other.packages if package not in keys.packages]
        keys.files |= {path: source for path, source in other.files.items() if path not in own}
        problem = f"it gets the mounts that the file gives {name}, but no VOLUME of that image"
        stack.notes.change(section.at("volumes_from"), problem, f"If it needs one, give {name} a volume there")


def add_image_volumes(name: str, keys: Keys, stack: Stack) -> None:
    """Each VOLUME of its image that nothing mounts. Docker would make a volume without a name, and keep it."""
    writable = [target for _, target, *how in (mount.split(":") for mount in keys.volumes) if not how]
    taken = {
        *read_options(Container(""), keys.options).mount_targets,
        *keys.files,
        *keys.secrets,
        *(mount.split(":")[1] for mount in keys.volumes),
    }
    for path in facts_in(stack.target.images, keys.image).volumes:
        if path not in taken and is_path(path) and not any(is_within(path, outer) for outer in writable):
            folder = image_folder(stack.target.name, keys.name, path)
            keys.volumes.append(f"{stack.volume(folder, f'{name}-image', known=False)}:{path}")
            writable.append(path)


def _place(volume: Volume, stack: Stack) -> str:
    """Where the data is now."""
    is_whole = volume.origin.startswith(("/", "~"))
    return volume.origin if is_whole else posixpath.normpath(f"{stack.target.place}/{volume.origin}")


def _within(place: str, volumes: dict[str, str]) -> str:
    """The place as `volume/folder`, given the names of volumes by their places; empty if it is in none."""
    for folder in sorted(volumes, key=len, reverse=True):
        if is_within(place, folder) and is_path(rest := f"/{place.removeprefix(folder).lstrip('/')}"):
            return f"{volumes[folder]}{rest}".rstrip("/")
    return ""


def _in_inventory(volume: Volume, stack: Stack) -> str:
    """For a folder that keeps its path on the node."""
    target = stack.target
    if volume.path != volume.origin:
        return ""
    around = [other for other in target.folders if is_within(volume.path, other.path)]
    found = _within(volume.path, {other.path: other.name for other in around if target.node in other.nodes})
    if around and not found:
        problem = f"{volume.path} on {target.node} is another folder than that of the volume {around[0].name}"
        stack.notes.change(("services",), problem, f"To share it, say --set node={around[0].nodes[0]}")
    return found


def _renamed(source: str, moved: dict[str, str]) -> str:
    name, slash, folder = source.partition("/")
    return f"{moved.get(name, name)}{slash}{folder}"
