"""Describes Compose files and the inventory's apps as projects of a Docker, so that one set of rules groups all apps."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Sequence
from dataclasses import replace

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.mounts.placed_folders import drop_separate_copies, find_moved_projects, list_placed_folders
from picluster.apps.moves.folder_matching import paths_overlap
from picluster.apps.moves.projects import OldContainer, OldMount, OldProject
from picluster.core.model.containers import Port, is_within
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import AppSource, apps_of
from picluster.services.links.machine_ports import LOOPBACK, has_machine_localhost, list_private_ports
from picluster.services.links.peers import get_links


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
