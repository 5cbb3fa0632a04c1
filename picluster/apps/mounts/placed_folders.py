"""Where the apps of an inventory have the folders that they had under Docker."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.folder_matching import list_data_mounts
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import AppSource, apps_of


@frozen_dataclass
class PlacedFolder:
    """A folder of an app in the inventory, with its path under Docker and its place on the Pis."""

    app: AppSource
    source: str
    """The folder's path under Docker; empty if that is unknown."""
    place: str
    """The volume and the path in it, as the key `volumes` takes them; empty if the folder was left where it is."""
    is_share: bool = False
    origin: str = ""
    """Its name in the app's key `volumes`; empty if it has none, as a part of another of its folders."""


def find_moved_projects(inventory: Inventory, old_folders: OldFolders) -> dict[str, AppSource]:
    """Return the apps that came from this Docker, or will, by the names of their projects."""
    if not old_folders.machine:
        return apps_of(inventory)
    apps_by_project = {}
    for app in apps_of(inventory).values():
        machine, _, name = app.origin.partition(":")
        for project in (
            project for project in old_folders.projects if project.name in ((name,) if name else (app.name, app.project))
        ):
            is_running = any(container.is_running and list_data_mounts(container) for container in project.containers)
            if machine == old_folders.machine or not (machine or is_running):
                apps_by_project[project.name] = app
    return apps_by_project


def list_placed_folders(inventory: Inventory, old_folders: OldFolders) -> Iterator[PlacedFolder]:
    """Yield each folder and share of the inventory's apps, with its path under Docker and its place on the Pis.

    If a machine is known, only its containers tell a source: the same path may have other data on another machine.
    """
    projects = {app.name: name for name, app in find_moved_projects(inventory, old_folders).items()}
    for app in apps_of(inventory).values():
        yield from (PlacedFolder(app, path, "") for path in app.node_folders)
        for part, spec in zip(app.parts, app.specs, strict=True):
            for share in spec.container.shares if spec.container else ():
                yield PlacedFolder(app, old_folders.resolve(share), "", is_share=True)
            for mount in (mount for mount in spec.mounts if mount.volume and old_folders.machine):
                source = old_folders.find_source(projects[app.name], part, mount.target) if app.name in projects else ""
                origin = next((one.origin for one in app.data if (one.volume, one.path) == (mount.volume, mount.path)), "")
                yield PlacedFolder(app, source, f"{mount.volume}/{mount.path}".rstrip("/"), origin=origin)
        for folder in () if old_folders.machine else app.data:
            source = folder.origin and app.docker_path_of(folder)
            yield PlacedFolder(app, source, f"{folder.volume}/{folder.path}".rstrip("/"), origin=folder.origin)


def drop_separate_copies(folders: Sequence[PlacedFolder]) -> list[PlacedFolder]:
    """Return the folders without those that have other files than an earlier one of the same path, or around it."""
    kept: list[PlacedFolder] = []
    firsts: dict[str, PlacedFolder] = {}
    for placed in folders:
        others = (other for other in firsts.values() if is_within(placed.source, other.source))
        nearest = max(others, key=lambda other: len(other.source), default=placed)
        if placed.place == nearest.place + placed.source.removeprefix(nearest.source):
            kept.append(placed)
            firsts.setdefault(placed.source, placed)
    return kept
