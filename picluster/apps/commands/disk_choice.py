"""Asks which disks and large directories of new apps are copied to the Pis, and which stay where they are."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from picluster.apps.compose.draft import ConversionTarget
from picluster.apps.compose.project import ComposeProject
from picluster.apps.docker_tools import leave_out_tools
from picluster.apps.mounts.disks import ASSUMED_ROOM_BYTES, Disk, PathSize, Storage
from picluster.apps.mounts.local_projects import build_local_project, list_placed_folders, locate_local_source
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.folder_matching import paths_overlap
from picluster.apps.recipes.commands.keep_choice import measure_free_bytes
from picluster.core.console.dialogue import ask_at_terminal, show_message
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.errors import PiclusterError
from picluster.services.outgoing.folder_filter import FolderFilter
from picluster.services.outgoing.private_files import PrivateFiles, PrivatePathError

USABLE_SHARE = 0.8
"""The part of a node's free space that data may fill. Images and snapshots need the rest."""
MOST_TRIES = 5


class DiskChoice:
    """The choices of one `services add`. Until `ask` is called, whatever fits is copied."""

    def __init__(self, inventory: Inventory, path: Path, answers: Mapping[str, str]) -> None:
        self._inventory = inventory
        self._path = path
        self._nodes = answers.get("nodes", "").replace(",", " ").split()
        self._is_left: dict[str, bool] = {}
        """The owner's answers, by folder."""

    def apply(self, folders: OldFolders) -> OldFolders:
        """Return the folders with those marked that stay where they are."""
        storage = self._survey(folders)
        staying = {path: self._explain_lack_of_room() for disk in self._list_too_large(storage) for path in disk.folders}
        for path, is_left in self._is_left.items():
            if is_left:
                staying.setdefault(path, "you chose to leave it")
            else:
                staying.pop(path, None)
        return replace(folders, staying=staying)

    def ask(self, folders: OldFolders) -> bool:
        """Ask about each disk and large directory, and tell whether any answer differs from the proposal."""
        storage = self._survey(folders)
        too_large = self._list_too_large(storage)
        if storage.disks:
            room = "" if self._room_bytes is None else f" The Pis have room for {format_size(self._room_bytes)}."
            show_message(f"Copied data fails over with its app and is backed up. Data left in place is not protected.{room}")
        for disk in storage.disks:
            self._is_left |= dict.fromkeys(disk.folders, _ask_to_leave(disk, "leave" if disk in too_large else "copy"))
        return any(self._is_left[disk.folders[0]] != (disk in too_large) for disk in storage.disks)

    def _survey(self, folders: OldFolders) -> Storage:
        placed_folders = [placed for placed in list_placed_folders(self._inventory, folders) if placed.source]
        around_projects = {use.path for use in folders.uses if use.is_around_projects}
        return folders.survey_storage(
            lambda path: any(
                (is_within if placed.place else paths_overlap)(path, placed.source)
                for placed in placed_folders
                if placed.source not in around_projects
            )
        )

    def _list_too_large(self, storage: Storage) -> list[Disk]:
        return storage.list_too_large(self._room_bytes) if any(disk.size_bytes for disk in storage.disks) else []

    @cached_property
    def _room_bytes(self) -> int | None:
        """The room on the fullest Pi that may get the data; None if no such Pi answers."""
        free_bytes = measure_free_bytes(self._inventory, self._path)
        sizes = [size for node, size in free_bytes.items() if node in (self._nodes or free_bytes)]
        return int(min(sizes) * USABLE_SHARE) if sizes else None

    def _explain_lack_of_room(self) -> str:
        if self._room_bytes is None:
            return f"no Pi reported its free space, and the data would exceed {format_size(ASSUMED_ROOM_BYTES)}"
        return f"the data would exceed the {format_size(self._room_bytes)} available on the Pis"


def _ask_to_leave(disk: Disk, proposal: str) -> bool:
    for _ in range(MOST_TRIES):
        question = f"{disk.describe()}: copy it to the Pis, or leave it where it is? copy or leave [{proposal}]: "
        answer = ask_at_terminal(question, secret=False).lower() or proposal
        if answer in ("c", "copy", "l", "leave"):
            return answer.startswith("l")
    raise PiclusterError(f"{disk.path}: answer copy or leave, or list the folders to leave with --set shares=PATH,PATH")


def survey_local_folders(projects: Iterable[ComposeProject], inventory: Path, names: Sequence[str] = ()) -> OldFolders:
    """Return the folders that these Compose files mount, with the sizes of those that this computer has.

    `names` are those of their apps, which are needed to group several.
    """
    places: dict[str, Path] = {}
    named_projects = []
    for number, project in enumerate(projects):
        with suppress(PiclusterError):  # planning the app reports it
            imported = leave_out_tools(project)[0].convert_to_services(ConversionTarget("app", "", is_app=True), inventory)
            for origin in (volume.origin for volume in imported.volumes if volume.origin):
                places[locate_local_source(str(project.folder), origin)] = project.files.resolve_path(origin)
            named_projects += [build_local_project(names[number], str(project.folder), imported)] if names else []
    sizes = {source: measure_folder(place) for source, place in places.items() if os.path.lexists(place)}
    return OldFolders(
        projects=named_projects,
        moving=frozenset(project.name for project in named_projects),
        real_paths={source: place.as_posix() for source, place in places.items() if source.startswith("~")},
        measures={source: PathSize(False, size, size) for source, size in sizes.items() if size is not None},
        local_paths=tuple(places),
    )


def measure_folder(path: Path) -> int | None:
    """Return the bytes of the files in a folder, without those of clusters, or None if some may not be read."""
    try:
        sent = FolderFilter(path, PrivateFiles())
    except PrivatePathError:
        return 0
    total_bytes = 0
    errors = list[OSError]()
    for folder, inner_folders, names in os.walk(sent.top, onerror=errors.append):
        prefix = "".join(f"{part}/" for part in Path(folder).relative_to(sent.top).parts)
        for name in (*names, *inner_folders):
            try:
                status = Path(folder, name).lstat()
                if not sent.holds_back(prefix + name, status) and not stat.S_ISDIR(status.st_mode):
                    total_bytes += status.st_size
            except OSError as error:
                errors.append(error)
        inner_folders[:] = (name for name in inner_folders if prefix + name not in sent.held_back)
    return None if any(isinstance(error, PermissionError) for error in errors) else total_bytes
