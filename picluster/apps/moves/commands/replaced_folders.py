"""Finds files of Docker's folders that the owner's copies beside the inventory would replace when an app starts."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from picluster.apps.moves.commands.old_proxy import GroupMember
from picluster.apps.moves.commands.transfer import plan_copies
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.listings import COARSEST_TIME_S, Entry
from picluster.apps.moves.system.old_paths import list_tree
from picluster.core.model.containers import Seed, Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import services_named
from picluster.services.mounted_folders.local_folders import has_seed_files


def describe_replaced_files(inventory_path: Path, inventory: Inventory, members: Sequence[GroupMember]) -> Iterator[str]:
    """Yield a sentence for each read-only mount in which Docker has files that the owner's copy lacks, or has older. Raises
    PiclusterError.

    The move copies such a folder too, but the first start puts the owner's files in its place.
    """
    yield from _describe_older_files(inventory, members)
    [host] = {host for _, host, _ in members}
    copies = plan_copies(inventory, [(app, project) for app, _, project in members], host)
    services = (service for app, _, _ in members for service in services_named(inventory, app.name))
    for seed in dict.fromkeys(seed for service in services for seed in service.seeds if seed.read_only):
        copy = inventory_path.parent / seed.source
        source = _find_docker_path(seed, copies)
        if not source or not has_seed_files(copy):
            continue
        listing = {name.decode(errors="surrogateescape"): entry for name, entry in list_tree(host, source).items()}
        if names := [name for name, entry in listing.items() if _is_missing_or_older(copy / name, entry)]:
            example = f"{source}/{names[0]}".rstrip("/").encode(errors="surrogateescape").decode(errors="replace")
            others = f" and {len(names) - 1:,} more" if names[1:] else ""
            yield (
                f"the Pis would get your {seed.source}, in which files from {host.name} are missing or outdated: "
                f"{example}{others}. Copy them here, unless you have removed or replaced them on purpose"
            )


def _describe_older_files(inventory: Inventory, members: Sequence[GroupMember]) -> Iterator[str]:
    """Yield a sentence for each single file that `up` installs, if Docker's has changed since the owner's did."""
    services = {service.name: service for service in inventory.services}
    for app, host, project in members:
        for container in project.select_parts(app.parts).containers:
            service = services[app.parts[container.part]]
            targets = {target for target, _ in (*service.files, *service.secrets)}
            for source in (mount.source for mount in container.mounts if mount.target in targets):
                copies = [Path(path) for path in app.sources if Path(path).name == posixpath.basename(source)]
                entry = list_tree(host, source).get(b"") if copies else None
                if entry and all(_is_missing_or_older(copy, entry) for copy in copies):
                    yield (
                        f"the Pis would get your {copies[0]}, which is older than {source} on {host.name}. Copy the "
                        "newer file here, unless you have replaced it on purpose"
                    )


def _find_docker_path(seed: Seed, copies: Mapping[Volume, Sequence[FolderPair]]) -> str:
    """Return the path on the host from which the seed's place is copied, or an empty string if nothing is copied there."""
    pairs = (pair for volume, volume_pairs in copies.items() if volume.name == seed.volume for pair in volume_pairs)
    outer_pairs = (pair for pair in pairs if is_within(seed.path, pair.folder))
    pair = max(outer_pairs, key=lambda pair: len(pair.folder), default=None)
    return pair.source + seed.path.removeprefix(pair.folder) if pair else ""


def _is_missing_or_older(file: Path, entry: Entry) -> bool:
    if entry.kind == b"l":
        return not os.path.lexists(file)
    if entry.kind != b"f" or not file.is_file():
        return entry.kind == b"f"
    status = file.stat()
    # A file that was moved or unpacked there has an old time of modification.
    return max(status.st_mtime, status.st_ctime) < max(float(entry.modified), entry.changed_s) - COARSEST_TIME_S
