"""Describes Compose files and the inventory's apps as projects of a Docker, so that one set of rules groups all apps.

For that, it finds where the inventory's apps have the folders that they had under Docker.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.folder_matching import list_data_mounts, paths_overlap
from picluster.apps.moves.projects import OldContainer, OldMount, OldProject
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port, is_within
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import AppSource, apps_of
from picluster.services.links.machine_ports import LOOPBACK, has_machine_localhost, list_private_ports
from picluster.services.links.peers import get_links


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


def locate_local_source(project_folder: str, origin: str) -> str:
    """Return the path of a mount on this computer. One that begins with `~` stays as it is, and so does an empty one."""
    return origin if not origin or origin.startswith("~") else posixpath.normpath(posixpath.join(project_folder, origin))


def build_local_project(app: str, folder: str, imported: ConvertedProject) -> OldProject:
    sources = (locate_local_source(folder, volume.origin) for volume in imported.volumes if volume.origin)
    ports = [port for service in imported.services for port in service.ports]
    ranges = (ports for service in imported.services for ports in service.network.unmanaged_ports)
    ports += [Port(one.number, one.inside, one.protocol, one.at) for one in ranges]
    return _build_project(app, folder, sources, ports, host_network=any(one.host_network for one in imported.services))


def include_apps(folders: OldFolders, inventory: Inventory, new_projects: Sequence[OldProject] = ()) -> OldFolders:
    """Return the folders with the inventory's apps, and these local projects, among the projects that move.

    If they are there already, the argument is returned, with all that it has worked out.
    """
    if folders.machine:
        moved = find_moved_projects(inventory, folders).keys()
        return folders if moved <= folders.moving else replace(folders, moving=folders.moving | moved)
    new = [*folders.projects, *(project for project in new_projects if project.name not in folders.moving)]
    # A Compose file that is added under a second name is meant to have other data.
    taken = {text for project in new for text in (project.name, project.folder)}
    apps = [app for app in apps_of(inventory).values() if not {app.name, app.folder} & taken]
    if not apps and len(new) == len(folders.projects):
        return folders
    placed_folders = [placed for placed in list_placed_folders(inventory, folders) if placed.source]
    copied = drop_separate_copies([placed for placed in placed_folders if placed.place and placed.app.folder not in taken])
    left = [placed.source for placed in placed_folders if not placed.place]

    def is_copied(mount: OldMount) -> bool:
        is_placed = any(is_within(mount.source, placed.source) for placed in copied)
        return is_placed or not any(paths_overlap(mount.source, path) for path in left)

    projects = [_build_placed_project(inventory, app, [one.source for one in copied if one.app is app]) for app in apps]
    for project in new:
        containers = (replace(one, mounts=tuple(filter(is_copied, one.mounts))) for one in project.containers)
        projects.append(replace(project, containers=tuple(containers)))
    return replace(folders, projects=projects, moving=frozenset(project.name for project in projects))


def _build_placed_project(inventory: Inventory, app: AppSource, sources: Sequence[str]) -> OldProject:
    """An app with an old address is from another machine than the Compose files, so its loopback does not count."""
    services = [service for service in inventory.services if service.app == app.name]
    local_services = [service for service in services if not get_links(service).old_address]
    ports = [port for service in services for port in service.ports]
    private_ports = (port for service in local_services for port in list_private_ports(inventory, service))
    ports += [Port(port.number, port.number, port.protocol, LOOPBACK) for port in private_ports]
    return _build_project(app.name, app.folder, sources, ports, host_network=any(map(has_machine_localhost, local_services)))


def _build_project(
    app: str, folder: str, sources: Iterable[str], ports: Sequence[Port], *, host_network: bool
) -> OldProject:
    """Return a project with one container that stands for all of the app's."""
    mounts = tuple(OldMount(source, "", is_volume=False, is_written=True) for source in sources)
    container = OldContainer(
        app, app, "", "", "", is_running=True, has_failed=False, restart="", mounts=mounts, exposed=(), settings=""
    )
    return OldProject(app, folder, (), (replace(container, ports=tuple(ports), host_network=host_network),))
