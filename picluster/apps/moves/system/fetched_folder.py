"""The folder of a Compose file on another machine. Each file comes here when the reader first asks for it; data does not."""

from __future__ import annotations

import io
import os
import posixpath
import tarfile
from collections.abc import Iterable, Sequence
from pathlib import Path

from picluster.apps.compose.project import OUTSIDE, ProjectFolder
from picluster.apps.moves.projects import OldMount, OldProject
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import is_within
from picluster.core.portable.permissions import make_private_directory
from picluster.core.system.files import ENV_FILE, ignore_in_git
from picluster.services.mounted_folders.local_folders import MOST_FILES, MOST_PACKED_BYTES, NOT_BROUGHT, NOT_BROUGHT_TEXT

FETCH = f"""[ -e "$1" ] || exit 0
how=--no-recursion
[ -z "$2" ] || [ "$(find -H "$1" | head -n {MOST_FILES} | wc -l)" -ge {MOST_FILES} ] || how=
if [ -f "$1" -o -z "$how" ] && [ "$(du -sbL "$1" | cut -f 1)" -le {MOST_PACKED_BYTES} ]; then
    exec tar -c -h --hard-dereference -f - -C "$(dirname "$1")" -- "$(basename "$1")"
fi
exec tar -c --no-recursion -f - -C / ."""
"""Prints nothing, or a tar file: with a small file, with a small folder if `$2` is given, or else with an empty folder. That
makes a large file count as data."""
FIND_FILE = 'for file; do [ ! -f "$file" ] || { printf %s "$file"; break; }; done'


def find_manager_mount(host: DockerHost, project: OldProject, projects: Sequence[OldProject]) -> OldMount | None:
    """Return the mount through which a manager such as Portainer sees the project's Compose files, or None.

    Such a manager runs Compose in its own container, so the project's paths are not those of the host.
    """
    if not project.files:
        return None
    file = posixpath.normpath(posixpath.join(project.folder, project.files[0]))
    containers = sorted(
        (container for other in projects for container in other.containers), key=lambda container: not container.is_running
    )
    mounts = (mount for container in containers for mount in container.mounts if is_within(file, mount.target))
    mounts_by_path = {mount.source + file.removeprefix(mount.target): mount for mount in mounts}
    return mounts_by_path.get(host.run_script(FIND_FILE, file, *mounts_by_path)) if mounts_by_path else None


class FetchedFolder(ProjectFolder):
    """A local copy of a project's folder on a Docker host, filled on demand. The methods raise PiclusterError."""

    def __init__(
        self, path: Path, host: DockerHost, project: OldProject, home: str, manager: OldMount | None = None
    ) -> None:
        """Create the private local folder at `path`.

        `home` is the login user's home on the host, and `manager` comes from `find_manager_mount`.
        """
        super().__init__(path)
        self._host = host
        self._project = project
        self._home = home
        self._manager = manager
        self._mounts = [mount for container in project.containers for mount in container.mounts]
        self._requested_paths: set[Path] = set()
        make_private_directory(path)
        (path / OUTSIDE).mkdir(mode=0o700)

    def resolve_path(self, path: str) -> Path:
        """Return the local path for a path that the Compose file names, and fetch the file from the host on first use."""
        local_path = super().resolve_path(path)
        source = self._locate_on_host(path)
        if local_path in self._requested_paths or not source.startswith("/"):  # a container of `docker run` has no folder
            return local_path
        self._requested_paths.add(local_path)
        is_read = any(mount.source == source and not mount.is_written for mount in self._mounts)
        # A folder exists as soon as one of its files was fetched. The project's own also gets files that Docker lacks.
        if not local_path.exists() or (is_read and local_path.is_dir()):
            is_whole = local_path != self.path and self._fetch(source, local_path)
            if is_read and not is_whole and local_path.is_dir() and not path.startswith(("/", "~")):
                (local_path / NOT_BROUGHT).write_bytes(NOT_BROUGHT_TEXT)
        return local_path

    def read_remote_text(self, path: str) -> str:
        """Return the text of a file on the host without storing it here, or an empty string if it is gone."""
        return self._host.run_script('[ ! -f "$1" ] || cat -- "$1"', self._locate_on_host(path))

    def ignore_variables_in_git(self, env_files: Iterable[str]) -> None:
        """Have git ignore each `.env` here, and these files, as the Compose file names them."""
        named = (Path(os.path.normpath(ProjectFolder.resolve_path(self, path))) for path in env_files)
        files = (*named, *(file for file in sorted(self.path.rglob("*")) if ENV_FILE.search(file.name)))
        inside = (file for file in files if file.is_relative_to(self.path) and file.is_file())
        ignore_in_git(self.path, (file.relative_to(self.path).as_posix() for file in inside))

    def write(self, name: str, content: bytes) -> None:
        """Write a file into the local folder, readable only by its owner."""
        file = self.path / name
        file.touch(mode=0o600)
        file.chmod(0o600)
        file.write_bytes(content)

    def _locate_on_host(self, path: str) -> str:
        """Return the path on the Docker host for a path that the Compose file names.

        Compose reads its files where it runs, which may be in a manager's container, but Docker looks for the sources of
        mounts on the host itself.
        """
        source = self._home + path[1:] if path.startswith("~") else posixpath.join(self._project.folder, path)
        source = posixpath.normpath(source)
        if (
            self._manager
            and is_within(source, self._manager.target)
            and all(mount.source != source for mount in self._mounts)
        ):
            return self._manager.source + source.removeprefix(self._manager.target)
        return source

    def _fetch(self, source: str, local_path: Path) -> bool:
        """Copy a small file or a small read-only mounted folder from the host, and return True. Anything else that exists
        becomes an empty folder.

        A folder that no container can write to has settings, which the owner edits here from now on. `source` is the path on
        the host, and `local_path` its copy here, whose present files stay. A missing source creates nothing.
        """
        written_sources = [mount.source for mount in self._mounts if mount.is_written]
        is_written = any(is_within(folder, source) or is_within(source, folder) for folder in written_sources)
        is_mounted = any(mount.source == source for mount in self._mounts)
        whole_flag = "whole" if is_mounted and not is_written else ""
        if not (packed := b"".join(self._host.stream(FETCH, source, whole_flag))):
            return False
        with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
            for entry in archive:
                inner_names = entry.name.split("/")[1:]
                file = local_path.joinpath(*inner_names)
                content = archive.extractfile(entry) if entry.isfile() else None
                if ".." not in inner_names and (content or entry.isdir()) and not file.exists():
                    (file.parent if content else file).mkdir(parents=True, exist_ok=True)
                    if content:
                        file.write_bytes(content.read())
                        file.chmod(entry.mode & 0o777 | 0o600)
            return archive.getnames() != ["."]
