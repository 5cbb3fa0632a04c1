"""Who uses which folder on a machine with Docker, and which folders therefore have to stay there."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from picluster.apps.moves.folders import list_data_mounts
from picluster.apps.moves.projects import OldProject
from picluster.core.model.containers import is_within
from picluster.core.units import MEGABYTE

MEDIA = re.compile(
    r"(?<![a-z])(?:nas|nfs|smb|cifs|shares?|media|movies|films|tv|series|shows|videos?|music|(?:audio|e)?books|downloads)(?![a-z])",
    re.IGNORECASE,
)
OWN_DATA = re.compile(r"docker|appdata|config|database|postgres|mysql|mariadb|mongo|redis|/db\b", re.IGNORECASE)
FILE_SERVER = re.compile(r"nfs\d?|cifs|smb\w*|ceph|(?:fuse\.)?glusterfs|fuse\.(?:sshfs|rclone)")
MOST_MEDIA_BYTES = 16_000 * MEGABYTE
MOST_DATA_BYTES = 100_000 * MEGABYTE
"""A larger folder is copied only if the owner says so."""


@dataclass(frozen=True, slots=True)
class Measure:
    is_file: bool = False
    stored_bytes: int = 0
    full_bytes: int = 0
    """This includes holes, which a download fills."""


@dataclass(frozen=True, slots=True)
class FolderUse:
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
    """Without a machine, nothing is known of any folder. Paths have no links in them, but for the keys of `real_paths`."""

    machine: str = ""
    node: str = ""
    """The machine's name in the inventory, if it is a node."""
    projects: Sequence[OldProject] = ()
    real_paths: Mapping[str, str] = field(default_factory=dict)
    mount_points: Mapping[str, str] = field(default_factory=dict)
    """The types of file systems, by their places."""
    measures: Mapping[str, Measure] = field(default_factory=dict)
    moving: frozenset[str] = frozenset()
    """The projects that leave Docker."""

    @cached_property
    def uses(self) -> list[FolderUse]:
        uses = []
        folders = {self.resolve(project.folder) for project in self.projects if project.folder}
        for project in self.projects:
            other_folders = folders - {self.resolve(project.folder)}
            for container in project.containers:
                for mount in list_data_mounts(container):
                    path = self.resolve(mount.source)
                    is_around = any(is_within(folder, path) for folder in other_folders)
                    facts = (mount.is_written, container.is_running, is_around)
                    uses.append(FolderUse(project.name, container.name, path, mount.target, *facts))
        return uses

    def resolve(self, path: str) -> str:
        return self.real_paths.get(path, path)

    def find_source(self, project_name: str, part: str, target: str) -> str:
        """Return the path that a container sees at the target, or nothing."""
        container = next((project.container(part) for project in self.projects if project.name == project_name), None)
        return next(
            (self.resolve(mount.source) for mount in (container.mounts if container else ()) if mount.target == target), ""
        )

    def find_mount_point(self, path: str) -> str:
        return max((point for point in self.mount_points if is_within(path, point)), key=len, default="/")

    def is_on_file_server(self, path: str) -> bool:
        return bool(FILE_SERVER.fullmatch(self.mount_points.get(self.find_mount_point(path), "")))

    def is_folder_on_disk(self, path: str) -> bool:
        """Tell whether a node would accept it as a share."""
        point = self.find_mount_point(path)
        return point != "/" and self.mount_points[point] != "tmpfs" and not self.measures.get(path, Measure()).is_file

    def find_outermost(self, path: str) -> str:
        """Return the outermost mounted folder that has this path. All within that have one fate."""
        return min((use.path for use in self._tying_uses if is_within(path, use.path)), key=len, default=path)

    def list_sharing_uses(self, path: str) -> list[FolderUse]:
        outermost = self.find_outermost(path)
        return [use for use in self._tying_uses if is_within(use.path, outermost)]

    def explain_staying(self, path: str) -> str:
        """Say why a folder on the machine's own disks is not copied; or nothing, if it is."""
        outermost = self.find_outermost(path)
        uses = self.list_sharing_uses(path)
        measure = self.measures.get(outermost, Measure())
        is_media = has_media(outermost) or any(has_media(use.target) for use in uses)
        if measure.stored_bytes > MOST_DATA_BYTES or (is_media and measure.full_bytes > MOST_MEDIA_BYTES):
            return f"{'it' if outermost == path else outermost} is too large to copy to each Pi"
        staying = [use for use in uses if use.project not in self.moving]
        if staying and any(use.is_written for use in uses):
            return (
                f"{staying[0].container} stays with Docker and uses {'it' if staying[0].path == path else staying[0].path}"
            )
        return ""

    def find_partners(self, project: str) -> set[str]:
        """Return the projects that copied folders join with this one, also by way of others, and itself."""
        partners = [project]
        for partner in partners:
            for path in (path for path in self._list_local_folders(partner) if not self.explain_staying(path)):
                users = {
                    use.project for use in self.list_sharing_uses(path) if use.path in self._list_local_folders(use.project)
                }
                partners.extend(users.intersection(self.moving).difference(partners))
        return set(partners)

    def has_staying_folder(self, project: str) -> bool:
        return any(map(self.explain_staying, self._list_local_folders(project)))

    def _list_local_folders(self, project: str) -> list[str]:
        paths = (use.path for use in self._tying_uses if use.project == project)
        return [
            path for path in paths if not self.is_on_file_server(path) and not self.measures.get(path, Measure()).is_file
        ]

    @cached_property
    def _tying_uses(self) -> list[FolderUse]:
        return [use for use in self.uses if (use.is_running or use.project in self.moving) and not use.is_around_projects]


def has_media(path: str) -> bool:
    return bool(MEDIA.search(path) and not OWN_DATA.search(path))
