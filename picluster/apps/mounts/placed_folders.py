"""Where the apps of an inventory have the folders that they had under Docker."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass

from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.folders import list_data_mounts
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import AppSource, apps_of


@dataclass(frozen=True, slots=True)
class PlacedFolder:
    app: AppSource
    source: str
    """Its path under Docker; empty if that is unknown."""
    place: str
    """Its volume and its folder there, as the key `volumes` takes them; empty if it was left where it is."""
    is_share: bool = False


def find_taken_projects(inventory: Inventory, old: OldFolders) -> dict[str, AppSource]:
    """Return the apps that came from this Docker, or will, by the names of their projects."""
    taken = {}
    for app in apps_of(inventory).values():
        machine, _, name = app.origin.partition(":")
        for project in (
            project for project in old.projects if project.name in ((name,) if name else (app.name, app.project))
        ):
            is_running = any(container.is_running and list_data_mounts(container) for container in project.containers)
            if machine == old.machine or not (machine or is_running):
                taken[project.name] = app
    return taken


def list_placed_folders(inventory: Inventory, old: OldFolders) -> Iterator[PlacedFolder]:
    """With a machine, only its containers tell a source: the same path may have other data on another machine."""
    projects = {app.name: name for name, app in find_taken_projects(inventory, old).items()}
    for app in apps_of(inventory).values():
        yield from (PlacedFolder(app, path, "") for path in app.node_folders)
        for part, spec in zip(app.parts, app.specs, strict=True):
            for share in spec.container.shares if spec.container else ():
                yield PlacedFolder(app, old.resolve(share), "", is_share=True)
            for mount in (mount for mount in spec.mounts if mount.volume and old.machine):
                source = old.find_source(projects[app.name], part, mount.target) if app.name in projects else ""
                yield PlacedFolder(app, source, f"{mount.volume}/{mount.path}".rstrip("/"))
        for data in () if old.machine else app.data:
            yield PlacedFolder(app, data.origin and app.place_of(data), f"{data.volume}/{data.path}".rstrip("/"))
