"""Renders the units of an earlier version of containers from its description, as `picluster up` would today."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster.core.model.containers import IMAGES, Volume
from picluster.core.model.services import Service, drop_in_path
from picluster.core.private_values import Values, format_values, parse_values
from picluster.errors import PiclusterError
from picluster.provision.versions import Version
from picluster.services.containers.image import read_health_check, read_volumes
from picluster.services.containers.install import format_container_unit
from picluster.services.containers.private_values import collect_values, has_hidden_values, load_revealed, values_path
from picluster.services.install import service_resources
from picluster.services.migrations import extract_tag_digest
from picluster.services.system.stored_images import read_image_configuration
from picluster.services.updates.items import FileItem, ImageItem, Item, find_container_units
from picluster.services.updates.node_paths import lasting_hook_path, release_path
from picluster.services.updates.system.migrations import hide_values_in_units, read_installed_values
from picluster.services.updates.versions import has_settings_of
from picluster.volumes.rules.uncopied_folders import list_uncopied_volumes


def render_units(items: Sequence[Item], version: Version | None, inventories: Sequence[str], root: Path) -> tuple[Item, ...]:
    """Return the items of a version with new units, drop-ins and private values for its containers.

    The first of the `inventories` that has the version's settings describes a container. After an undo or a rollback, that
    need not be the one that the node had. A unit stays as it is if none has them, or if its image is gone.
    """
    items = tuple(hide_values_in_units(items, root))
    files = {item.path: item for item in items if isinstance(item, FileItem)}
    images = {item.service: item.target for item in items if isinstance(item, ImageItem) and item.target}
    for name, unit in find_container_units(items).items():
        with suppress(OSError, ValueError, StopIteration):
            stored = files.get(values_path(name))
            values = parse_values(stored.content) if stored and stored.content else read_installed_values(name, root)
            service, folders = next(_find_descriptions(name, values, version or Version(), inventories))
            image = root / (images.get(name) or str((root / IMAGES[1:] / name).readlink())).lstrip("/")
            rendered = [*_render_unit(service, image, unit), *_render_drop_ins(service, folders, files)]
            files |= {item.path: item for item in rendered}
    return (*(item for item in items if not isinstance(item, FileItem)), *files.values())


def _find_descriptions(
    name: str, values: Values, version: Version, inventories: Sequence[str]
) -> Iterator[tuple[Service, Sequence[Volume]]]:
    """Yield the service with its private values, and its volumes without copies."""
    for text in inventories:
        try:
            services = load_revealed(text, {name: values}).services
        except PiclusterError:
            continue
        for service in services:
            if service.name == name and not has_hidden_values(service.container) and has_settings_of(service, version):
                yield service, [one for one in service.volumes if one in list_uncopied_volumes(services, one.nodes[0])]


def _render_unit(service: Service, image: Path, stored: FileItem) -> Iterator[FileItem]:
    if service.container is None:
        return
    configuration = read_image_configuration(image)
    declared = read_volumes(configuration)
    text = format_container_unit(service, service.container, image.name, declared, read_health_check(configuration))
    yield replace(stored, content=text.encode())
    if values := collect_values(service.container):
        yield replace(stored, path=values_path(service.name), content=format_values(values), mode=0o600)
    if digest := extract_tag_digest(stored.content or b""):
        yield replace(stored, path=release_path(service.unit), content=digest)


def _render_drop_ins(service: Service, folders: Sequence[Volume], files: Mapping[str, FileItem]) -> Iterator[FileItem]:
    """Only a container that the update has removed has drop-ins among the `files`."""
    present = {path for path, file in files.items() if file.content}
    folders_path = service_resources.folders_drop_in_path(service.unit)
    has_folders = folders_path in present
    texts = {
        drop_in_path(service.unit): service_resources.format_lease_drop_in(service, has_folders=has_folders),
        lasting_hook_path(service.unit): service_resources.format_updates_drop_in(service, has_folders=has_folders),
        service_resources.orders_drop_in_path(service.unit): service_resources.format_orders_drop_in(service),
        folders_path: service_resources.format_folders_drop_in(service, folders),
    }
    return (replace(files[path], content=text.encode()) for path, text in texts.items() if path in present)
