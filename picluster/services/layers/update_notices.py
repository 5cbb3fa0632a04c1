"""Tells the owner when an update leaves more than caches, or much, behind in a container's layer. That blocks nothing."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import is_within
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service
from picluster.provision.versions import PartKind, VersionChange
from picluster.services.layers.remote.layer_usage import DirectoryUsage
from picluster.services.layers.usage import find_main_directory, make_printable

MOST_DIRECTORIES = 3
LARGE_BYTES = 250 * MEGABYTE


def list_recreated_services(versions: Iterable[VersionChange]) -> list[Service]:
    """Return the installed services whose containers get an empty layer with these changes."""
    recreated = {}
    for version in versions:
        new_services = {service.name: service for service in version.new.services}
        for old in version.old.services:
            new = new_services.get(old.name)
            if old.kept_layer and old.container and new and new.container:
                parts = version.new.stamp.parts_of(old.name) - version.old.stamp.parts_of(old.name)
                has_new_part = any(
                    part.kind is PartKind.IMAGE or part.path in new.container.environment_files for part in parts
                )
                if has_new_part or new.kept_layer is None or new.kept_layer.settings != old.kept_layer.settings:
                    recreated[old.name] = old
    return list(recreated.values())


def describe_left_files(service: Service, usage: Sequence[DirectoryUsage]) -> Iterator[str]:
    """`service` has the new settings. A directory that it mounts takes its files along."""
    targets = [mount.target for mount in service.container.mounts] if service.container else []
    sizes = {
        one.path: one.data_bytes for one in usage if one.data_bytes and not any(is_within(one.path, top) for top in targets)
    }
    total_bytes = sum(sizes.values())
    names: list[str] = []
    while sizes and len(names) < MOST_DIRECTORIES:
        directory = find_main_directory(sizes)
        names.append(make_printable(directory))
        sizes = {
            path: size
            for path, size in sizes.items()
            if path != directory and (directory == "/" or not is_within(path, directory))
        }
    if names:
        places = ", ".join(names) + " and elsewhere" * bool(sizes)
        yield (
            f"{service.name} is recreated, as in Compose, leaving behind {format_size(total_bytes)} outside its mounts, "
            f"in {places}. You can restore those files until its next update. To keep a directory, mount it"
        )
    all_sizes = {one.path: one.bytes for one in usage}
    if (layer_bytes := sum(all_sizes.values())) - total_bytes >= LARGE_BYTES:
        yield (
            f"{service.name} has {format_size(layer_bytes)} outside its mounts, most of it in "
            f"{make_printable(find_main_directory(all_sizes))}. That stays in its volume until the next update, and what "
            "the new container writes is copied to each replica and backup"
        )
