"""Chooses the folders that a move or an export carries, and brings those of a move into the open volume on a node."""

from __future__ import annotations

import os
import posixpath
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from pathlib import Path

from picluster.apps.moves import listings
from picluster.apps.moves.commands.old_proxy import GroupMember
from picluster.apps.moves.folder_matching import (
    ExportCopies,
    FolderPair,
    MovingApps,
    choose_copies,
    choose_export_copies,
    paths_overlap,
)
from picluster.apps.moves.listings import COARSEST_TIME_S, Entry, Listing, check_copy, count_stored_bytes, encode_path_list
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.requests import (
    BeginPass,
    ClearAttributes,
    DeleteFiles,
    GetCopiedFolders,
    ListFolder,
    NoteCopiedFolders,
    UnpackFiles,
)
from picluster.apps.moves.system.docker_host import (
    DockerHost,
    find_nonempty_paths,
    list_tree,
    read_mount_points,
    resolve_links,
    search_cluster_files,
)
from picluster.core.conditions.volume_status import advise_on_room
from picluster.core.console.copy_progress import CopyProgress
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Seed, Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.mounted_folders.local_folders import has_seed_files
from picluster.services.outgoing.private_files import Kind, PrivateFiles, describe_held_back
from picluster.services.volume_data.incoming_data import INCOMING


def plan_copies(
    inventory: Inventory, moving: MovingApps, host: DockerHost, exported: Collection[str] = ()
) -> dict[Volume, list[FolderPair]]:
    """Return the folders that come along when these apps move in together. Raises PiclusterError.

    `exported` names the apps whose newest data Docker has. It is an error if one of them shares a folder and stays behind.
    The host is asked to resolve links, but nothing is copied.
    """
    return choose_copies(inventory, moving, resolve_paths(host, (project for _, project in moving)), exported)


def plan_export_copies(
    inventory: Inventory,
    moving: MovingApps,
    host: DockerHost,
    installed: Collection[str] = (),
    present: Collection[str] = (),
) -> ExportCopies:
    """Return the folders that go along when these apps are exported together. Raises PiclusterError.

    `installed` are the files that the export itself has brought. They do not show that the host has the folder around them,
    unless that is among the `present` ones.
    """
    projects = host.read_projects()
    real_paths = resolve_paths(host, projects)
    sources = {
        real_paths[mount.source] for _, project in moving for container in project.containers for mount in container.mounts
    }
    filled = find_nonempty_paths(host, sources, set(resolve_links(host, installed).values()))
    filled.update(resolve_links(host, present).values())
    return choose_export_copies(inventory, moving, projects, real_paths, filled)


def resolve_paths(host: DockerHost, projects: Iterable[OldProject]) -> dict[str, str]:
    """Map the folders of these projects, and the sources of their mounts, to their real paths on the host."""
    paths = []
    for project in projects:
        paths += [project.folder, *(mount.source for container in project.containers for mount in container.mounts)]
    return resolve_links(host, paths)


@frozen_dataclass
class _Difference:
    """What one pass has to do for one folder."""

    pair: FolderPair
    place: str
    """The path in the volume at which the copy is staged."""
    source: Listing
    copy: Listing
    to_delete: set[bytes]
    to_send: list[bytes]


class Transfer:
    """Copies folders from a Docker host into an open volume, in several passes. The methods raise PiclusterError."""

    def __init__(
        self,
        host: DockerHost,
        shell: Shell,
        volume: Volume,
        pairs: Sequence[FolderPair],
        private: PrivateFiles | None = None,
    ) -> None:
        self.shell = shell
        self.copied: dict[FolderPair, Listing] = {}
        """The files in the copy of each folder after the last pass."""
        self._host = host
        self._volume = volume
        self._pairs = pairs
        self._private = private or PrivateFiles()
        self._held_back: dict[FolderPair, Mapping[str, Kind]] = {}
        self._mount_points: set[str] | None = None
        """The mount points that the first pass has found above and within the sources."""

    def stage(self, *, is_last: bool) -> None:
        """Make one pass that copies new and changed files from the Docker host into the volume's staging folder, and deletes
        outdated ones there. It prints its progress, and raises PiclusterError if the volume has too little room.

        `is_last` marks the last pass. During it nothing may change, and it ends by comparing the copy with the source.
        """
        since_s, free_bytes = self._begin_pass(is_last=is_last)
        show_progress(f"listing the files of {self._volume.name} on {self._host.name}")
        differences = [
            self._find_difference(pair, f"{INCOMING}/{number}", since_s if is_last else None)
            for number, pair in enumerate(self._pairs)
        ]
        growth_bytes = 0
        total_bytes = 0
        for difference in differences:
            growth_bytes += count_stored_bytes(difference.source.values()) - count_stored_bytes(difference.copy.values())
            total_bytes += count_stored_bytes(difference.source[name] for name in difference.to_send)
        if growth_bytes > free_bytes:
            problem = (
                f"{format_size(growth_bytes)} would be copied, but its volume only has room for {format_size(free_bytes)}"
            )
            raise PiclusterError(f"{problem}. {advise_on_room(self._volume)}")
        show_progress(f"copying {'the last ' if is_last else ''}{format_size(total_bytes)} of {self._volume.name}")
        progress = CopyProgress(total_bytes)
        for difference in differences:
            if difference.to_send:
                self._prepare_copy(difference)
                self._send_files(difference, progress, is_last=is_last)
        if is_last:
            show_progress(f"comparing the copy of {self._volume.name} with {self._host.name}")
            for difference in differences:
                source = self._list_source(difference.pair, is_strict=True)
                self.copied[difference.pair] = send(self.shell, ListFolder(self._volume, difference.place))
                check_copy(difference.pair.source, source, self.copied[difference.pair])

    def _begin_pass(self, *, is_last: bool) -> tuple[int, int]:
        """Prepare both machines for a pass. Return when the first pass began, by the host's clock, and the volume's free
        bytes.

        Raises PiclusterError if a disk was mounted or unmounted around the sources since the previous pass. The mount points
        are remembered for that check. Unless `is_last` marks the last pass, this prints a message and waits until the host
        has written the data to its disk.
        """
        sources = [pair.source for pair in self._pairs]
        mount_points = {
            point for point in read_mount_points(self._host) if any(paths_overlap(point, path) for path in sources)
        }
        if self._mount_points is not None and (changed_points := self._mount_points ^ mount_points):
            # It would look as if its files had been deleted.
            problem = f"{min(changed_points)} was mounted or unmounted on {self._host.name} during the copy"
            raise PiclusterError(f"{problem}. Mount it on the host, independently of the app")
        self._mount_points = mount_points
        to_sync = []
        if not is_last:
            show_progress(f"waiting until {self._host.name} has written the data of {self._volume.name} to its disk")
            to_sync = [*sources, *(point for point in mount_points if any(is_within(point, path) for path in sources))]
        clock = self._host.run_script(listings.CLOCK, *to_sync).strip()
        description = "\n".join([self._host.name, *(f"{pair.source} {pair.folder}" for pair in self._pairs)])
        return send(self.shell, BeginPass(self._volume, description, clock))

    def _find_difference(self, pair: FolderPair, staging_path: str, since_s: int | None) -> _Difference:
        """List a folder on the host and its staged copy, and return which files to delete and which to send. Raises
        PiclusterError if the folder is missing, or if an inner mount lies below a link.

        With `since_s`, files that have changed since that time are sent even if they look the same. `staging_path` is the
        copy's folder within the volume.
        """
        self._search_cluster_files(pair)
        source = self._list_source(pair, is_strict=since_s is not None)
        if not source:
            raise PiclusterError(f"{pair.source} is missing on {self._host.name}. If it is on a disk, mount the disk")
        _refuse_links_above_inner_folders(pair, source)
        copy = send(self.shell, ListFolder(self._volume, staging_path))
        copied_folders = send(self.shell, GetCopiedFolders(self._volume, staging_path)) if copy else set()
        outdated = listings.choose_outdated(source, copy, copied_folders)
        return _Difference(
            pair, staging_path, source, copy, outdated, listings.choose_to_send(source, copy, outdated, since_s)
        )

    def _search_cluster_files(self, pair: FolderPair) -> None:
        """The apps are stopped during the last pass, so a folder in which the first found nothing is not searched again."""
        if self._held_back.get(pair) != {}:
            found = search_cluster_files(self._host, pair.source, self._private)
            for line in describe_held_back(pair.source, found) if found != self._held_back.get(pair) else ():
                show_message(line)
            self._held_back[pair] = found

    def _list_source(self, pair: FolderPair, *, is_strict: bool) -> Listing:
        return list_tree(self._host, pair.source, (*pair.without, *self._held_back[pair]), is_strict=is_strict)

    def _prepare_copy(self, difference: _Difference) -> None:
        """Delete outdated files from the staged copy, and clear the attributes of folders that will be sent again.

        The note of the copied folders is renewed only when the copy has nothing left of a folder that was replaced.
        """
        staging_path = difference.place
        if difference.to_delete:
            send(self.shell, DeleteFiles(self._volume, staging_path, sorted(difference.to_delete)))
        send(
            self.shell,
            NoteCopiedFolders(self._volume, staging_path, list(listings.identify_folders(difference.source).values())),
        )
        remaining_names = difference.copy.keys() - difference.to_delete
        if folders := [name for name in difference.to_send if name in remaining_names and difference.copy[name].is_folder]:
            send(self.shell, ClearAttributes(self._volume, staging_path, folders))

    def _send_files(self, difference: _Difference, progress: CopyProgress, *, is_last: bool) -> None:
        """Stream the files that differ from the Docker host into the staged copy, as a tar archive.

        Files that change or cannot be read are an error only in the last pass, which `is_last` marks. The bytes are counted
        in `progress`.
        """
        script = listings.PACK if is_last else f"({listings.PACK}); [ $? -le 1 ]"
        options = "" if is_last else "--ignore-failed-read"
        kind = difference.source[b""].kind.decode()
        with closing(
            self._host.stream(script, difference.pair.source, options, fed=encode_path_list(difference.to_send))
        ) as chunks:
            send(self.shell, UnpackFiles(self._volume, difference.place, kind, progress.count_pieces(chunks)))


def _refuse_links_above_inner_folders(pair: FolderPair, source: Listing) -> None:
    """Raise PiclusterError if a separately mounted inner folder lies below a symbolic link.

    On the node, that link would lead the folder's files out of the volume.
    """
    for inner in pair.without:
        ancestor = inner
        while ancestor := posixpath.dirname(ancestor):
            if (entry := source.get(ancestor.encode(errors="surrogateescape"))) and not entry.is_folder:
                problem = f"{pair.source}/{inner} is mounted through the symlink {ancestor}"
                raise PiclusterError(
                    f"{problem}. Use its real path in the Compose file, both here and on the old machine. "
                    "Then run docker compose up -d on that machine"
                )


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
