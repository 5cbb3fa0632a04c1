"""Who uses which folder on a machine with Docker, and which folders therefore have to stay there."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from picluster.apps.mounts.disks import PathSize, Storage, group_folders, guess_disk
from picluster.apps.moves.folder_matching import list_data_mounts, paths_overlap
from picluster.apps.moves.projects import OldProject
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within


def form_groups(ports: Mapping[str, Collection[str]], ties: Iterable[Iterable[str]]) -> dict[str, list[str]]:
    """Return the group of each project. Those of one tie are in one group, unless two of its members would need one port.

    `ports` has the published ports of each project. The members of a group share one list, and keep that order.
    """
    groups = {project: {project} for project in ports}
    taken = {project: set(numbers) for project, numbers in ports.items()}
    for tie in ties:
        firsts: list[str] = []
        for project in tie:
            if any(groups[first] is groups[project] for first in firsts):
                continue
            first = next((first for first in firsts if taken[first].isdisjoint(taken[project])), None)
            if first is None:
                firsts.append(project)
                continue
            joining = groups[project]
            groups[first].update(joining)
            taken[first].update(taken[project])
            groups |= dict.fromkeys(joining, groups[first])
            taken |= dict.fromkeys(joining, taken[first])
    members: dict[int, list[str]] = {}
    for project, group in groups.items():
        members.setdefault(id(group), []).append(project)
    return {project: members[id(group)] for project, group in groups.items()}


FILE_SERVER = re.compile(r"nfs\d?|cifs|smb\w*|ceph|(?:fuse\.)?glusterfs|fuse\.(?:sshfs|rclone)")


@frozen_dataclass
class FolderUse:
    """One container's mount of a folder of the machine."""

    project: str
    container: str
    path: str
    target: str
    is_written: bool
    is_running: bool
    is_around_projects: bool
    """Whether it has the folders of other projects, as for a backup or an editor. That ties no app to the machine."""


@dataclass(frozen=True)
class OldFolders:
    """The folders that the containers of a machine with Docker mount.

    If `machine` is empty, the apps come from Compose files on this computer, and `projects` stand for these.
    Only the keys of `real_paths` may contain symbolic links.
    """

    machine: str = ""
    node: str = ""
    """The machine's name in the inventory, if it is a node."""
    projects: Sequence[OldProject] = ()
    real_paths: Mapping[str, str] = field(default_factory=dict)
    mount_points: Mapping[str, str] = field(default_factory=dict)
    """The types of file systems, by their places."""
    measures: Mapping[str, PathSize] = field(default_factory=dict)
    moving: frozenset[str] = frozenset()
    """The projects that leave Docker."""
    local_paths: Sequence[str] = ()
    """Without a machine, the paths that the Compose files mount."""
    staying: Mapping[str, str] = field(default_factory=dict)
    """The outermost folders that are not copied, each with the reason."""

    @cached_property
    def uses(self) -> list[FolderUse]:
        """The data mounts of all containers on the machine."""
        uses = []
        folders = {self.resolve(project.folder) for project in self.projects if project.folder}
        for project in self.projects:
            other_folders = folders - {self.resolve(project.folder)}
            for container in project.containers:
                for mount in list_data_mounts(container) if self.machine else container.mounts:
                    path = self.resolve(mount.source)
                    is_around = bool(self.machine) and any(is_within(folder, path) for folder in other_folders)
                    facts = (mount.is_written, container.is_running, is_around)
                    uses.append(FolderUse(project.name, container.name, path, mount.target, *facts))
        return uses

    def resolve(self, path: str) -> str:
        """Return the path on the old machine with its symbolic links resolved, as far as they are known."""
        return self.real_paths.get(path, path)

    def find_source(self, project_name: str, part: str, target: str) -> str:
        """Return the machine's path that a container has mounted at `target`, or "" if there is none.

        The container is that of the Compose service `part` in Docker's project `project_name`.
        """
        container = next((project.container_of(part) for project in self.projects if project.name == project_name), None)
        return next(
            (self.resolve(mount.source) for mount in (container.mounts if container else ()) if mount.target == target), ""
        )

    def find_mount_point(self, path: str) -> str:
        """Return the mount point of the file system that contains this path on the old machine."""
        return max((point for point in self.mount_points if is_within(path, point)), key=len, default="/")

    def is_on_file_server(self, path: str) -> bool:
        """Return whether the path is on a network file system, such as NFS or SMB."""
        return bool(FILE_SERVER.fullmatch(self.mount_points.get(self.find_mount_point(path), "")))

    def is_folder_on_disk(self, path: str) -> bool:
        """Return whether the path is a folder on a mounted disk other than the root, so that a node would accept it as a
        share."""
        mount_point = self.find_mount_point(path)
        return (
            mount_point != "/"
            and self.mount_points[mount_point] != "tmpfs"
            and not self.measures.get(path, PathSize()).is_file
        )

    def find_outermost(self, path: str) -> str:
        """Return the outermost folder that a container mounts around this path, or the path itself. All within it has one
        decision.

        A mount of whole projects, as for a backup or an editor, does not count for what lies in their folders.
        """
        outermost = path
        for folder in (path[:end] for end in range(len(path), 0, -1) if path[end : end + 1] in ("", "/")):
            if folder in self._mounted_paths:
                outermost = folder
            if folder in self._local_project_folders:
                break
        return outermost

    def are_one_folder(self, other: str, path: str) -> bool:
        """Tell whether the other path lies in the same outermost folder as this one, or has it."""
        outermost = self.find_outermost(path)
        return paths_overlap(other, outermost) if self.machine else self.find_outermost(other) == outermost

    def survey_storage(self, is_placed: Callable[[str], bool]) -> Storage:
        """Return what the moving apps would bring. `is_placed` tells whether an earlier app has settled a folder."""
        if self.machine:
            paths = [use.path for use in self.uses if use.project in self.moving]
            paths = [path for path in paths if not self.is_on_file_server(path) and not self._explain_other_users(path)]
        else:
            paths = list(self.local_paths)
        measures = {path: self.measures.get(path) for path in map(self._find_unit, paths) if not is_placed(path)}
        return group_folders(measures, self._find_disk)

    def _find_unit(self, path: str) -> str:
        """Return the folder whose choice holds for this path too."""
        local_paths = (other for other in self.local_paths if is_within(path, other))
        return min(local_paths, key=len, default=self.find_outermost(path))

    def _find_disk(self, path: str) -> str:
        """Return the disk of a folder, or "" if it is on the system's, or belongs to a project's folder or to Docker."""
        if not self.machine:
            return guess_disk(path)
        is_own = any(project.folder and paths_overlap(path, self.resolve(project.folder)) for project in self.projects)
        is_volume = path.endswith("/_data")
        return self.find_mount_point(path) if self.is_folder_on_disk(path) and not is_own and not is_volume else ""

    def list_sharing_uses(self, path: str) -> list[FolderUse]:
        """Return the mounts that lie in the same outermost mounted folder as this path."""
        outermost = self.find_outermost(path)
        if outermost in self._uses_by_folder:
            return self._uses_by_folder[outermost]
        return [use for use in self._relevant_uses if is_within(use.path, outermost)]

    def explain_staying(self, path: str) -> str:
        """Return why a folder on the machine's own disks is not copied to the Pis, or "" if it is copied."""
        return self.staying.get(self._find_unit(path)) or self._explain_other_users(path)

    def _explain_other_users(self, path: str) -> str:
        """Return which container that stays with Docker uses the folder, if anything writes to it; otherwise ""."""
        uses = self.list_sharing_uses(path)
        staying_uses = [use for use in uses if use.project not in self.moving]
        if staying_uses and any(use.is_written for use in uses):
            first_use = staying_uses[0]
            return f"{first_use.container} stays with Docker and uses {'it' if first_use.path == path else first_use.path}"
        return ""

    def find_partners(self, project: str) -> Sequence[str]:
        """Return this project and all moving projects that share a copied folder with it, directly or by way of others."""
        return self._groups.get(project, [project])

    def find_neighbours(self, project: str) -> Sequence[str]:
        """Return its partners, and the projects that it may reach or serve at a port of the loopback, with theirs.

        Such a port is closed to the network, so a container on the host network reaches it only on the same node.
        """
        return self._neighbourhoods.get(project, [project])

    def has_staying_folder(self, project: str) -> bool:
        """Return whether the project mounts a folder of the machine's own disks that is not copied to the Pis."""
        return project in self._tied_to_machine

    @cached_property
    def _groups(self) -> dict[str, list[str]]:
        return form_groups(self._ports, self._folder_ties)

    @cached_property
    def _neighbourhoods(self) -> dict[str, list[str]]:
        """Projects that stay on the machine are left out, since they would take the failover from the others."""
        tied = {partner for project in self._tied_to_machine for partner in self.find_partners(project)}
        containers = [(one.name, container) for one in self.projects for container in one.containers]
        containers = [(name, container) for name, container in containers if name in self.moving and name not in tied]
        callers = [name for name, container in containers if container.host_network]
        callees = [name for name, container in containers if any(port.at.startswith("127.") for port in container.ports)]
        is_needed = any(caller != callee for caller in callers for callee in callees)
        return form_groups(self._ports, [*self._folder_ties, (*callers, *callees) if is_needed else ()])

    @cached_property
    def _ports(self) -> dict[str, set[str]]:
        return {
            project.name: {str(port) for container in project.containers for port in container.ports if port.number}
            for project in self.projects
            if project.name in self.moving
        }

    @cached_property
    def _folder_ties(self) -> list[list[str]]:
        """The projects that see one path. Those in two subfolders are tied only by way of one that mounts both."""
        ties = []
        for folder, all_uses in self._uses_by_folder.items():
            uses = [use for use in all_uses if use.project in self.moving and self._is_local_folder(use.path)]
            for path in () if self.explain_staying(folder) else dict.fromkeys(use.path for use in uses):
                ties.append([use.project for use in uses if is_within(path, use.path)])
        return ties

    @cached_property
    def _tied_to_machine(self) -> set[str]:
        staying = (uses for folder, uses in self._uses_by_folder.items() if self.explain_staying(folder))
        return {use.project for uses in staying for use in uses if self._is_local_folder(use.path)}

    def _is_local_folder(self, path: str) -> bool:
        """Tell whether the path is on the machine's own disks, and no single file."""
        return not self.is_on_file_server(path) and not self.measures.get(path, PathSize()).is_file

    @cached_property
    def _uses_by_folder(self) -> dict[str, list[FolderUse]]:
        """The relevant mounts by their outermost folder."""
        uses: dict[str, list[FolderUse]] = {}
        for use in self._relevant_uses:
            uses.setdefault(self.find_outermost(use.path), []).append(use)
        return uses

    @cached_property
    def _mounted_paths(self) -> set[str]:
        return {use.path for use in self._relevant_uses}

    @cached_property
    def _local_project_folders(self) -> set[str]:
        return set() if self.machine else {project.folder for project in self.projects}

    @cached_property
    def _relevant_uses(self) -> list[FolderUse]:
        """The mounts that decide what becomes of a folder: those of running or moving containers, unless they span other
        projects."""
        return [use for use in self.uses if (use.is_running or use.project in self.moving) and not use.is_around_projects]
