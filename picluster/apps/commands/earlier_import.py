"""Lets a new app take the place and the data of the services that `services import` has made of its Compose file."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from picluster.apps.commands.import_services import find_earlier_import
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ConversionTarget
from picluster.apps.compose.project import ComposeProject
from picluster.apps.recipes.recipe import SSD_KEEP_S
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import InventoryError
from picluster.inventory.images.known_images import program_of
from picluster.inventory.toml.editor import TomlEditor


def find_replaced_services(inventory: Inventory, project: ComposeProject, name: str, path: Path) -> dict[str, Service]:
    """Return the services that `services import` has made of this project, by their names in the Compose file."""
    with suppress(InventoryError):  # it refuses some files that an app may have
        return find_earlier_import(inventory, project.convert_to_services(ConversionTarget(name, ""), path))
    return {}


def remove_services(text: str, services: Iterable[Service]) -> str:
    editor = TomlEditor(text)
    for service in services:
        editor.remove_path(("services", service.name))
    return editor.text


def find_earlier_keep(replaced: Mapping[str, Service]) -> str:
    """Return the shortest `keep` among the copied volumes of the replaced services, or "" if they have none.

    An app that replaces imported services promises no less for a new folder than these do for theirs.
    """
    volumes = (volume for service in replaced.values() for volume in service.volumes if volume.is_copied)
    promises_s = [volume.copy_s or SSD_KEEP_S for volume in volumes]
    return f"{min(promises_s)} s" if promises_s else ""


def locate_imported_data(imported: ConvertedProject, replaced: Mapping[str, Service]) -> dict[str, str]:
    """Map each folder of the app to the volume and path in which the replaced services keep it, for the key `volumes`."""
    folders = {volume.name: volume.folder for volume in imported.volumes}
    places = {}
    for part, draft in zip(imported.names, imported.services, strict=True):
        if (service := replaced.get(part)) is None or service.container is None:
            continue
        sources = {mount.target: mount.source for mount in service.container.mounts}
        for source, target in ((mount.volume, mount.target) for mount in draft.mounts if not mount.path):
            for volume in service.volumes if source in folders and target in sources else ():
                if is_within(sources[target], volume.path):
                    places[folders[source]] = volume.name + sources[target].removeprefix(volume.path)
    return places


def describe_replaced_services(replaced: Mapping[str, Service]) -> Iterator[str]:
    """Yield the note that the app takes the place of these services of an earlier import."""
    names = ", ".join(service.name for service in replaced.values())
    yield f"It replaces {names} and keeps their volumes and backups. Keys that you added to them are not carried over."


def warn_of_similar_import(inventory: Inventory, imported: ConvertedProject) -> Iterator[str]:
    """Yield a warning if existing services run the same programs and have data, which the new app would not get."""
    programs = {program_of(keys.image) for keys in imported.services}
    containers = [
        (service, service.container.image) for service in inventory.services if service.container and not service.app
    ]
    twins = [service for service, image in containers if program_of(image) in programs and service.mounted_volumes]
    if twins and programs <= {program_of(image) for _, image in containers}:
        yield f"It starts without the data of {twins[0].name}. If that was imported from this file, remove the app"
        yield "  and add it again with --set name=…, using the name of that import."
