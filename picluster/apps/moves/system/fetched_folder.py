"""The folder of a Compose file on another machine. Each file comes here when the reader first asks for it; data does not."""

from __future__ import annotations

import io
import posixpath
import tarfile
from pathlib import Path

from picluster.apps.compose.project import OUTSIDE, Folder
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.model.containers import is_within
from picluster.services.install.seed_archives import MOST_FILES, MOST_PACKED_BYTES

FETCH = f"""cd "$1" || exit
[ -e "$2" ] || exit 0
how=--no-recursion
[ -z "$3" ] || [ "$(find -H "$2" | head -n {MOST_FILES} | wc -l)" -ge {MOST_FILES} ] || how=
if [ -f "$2" -o -z "$how" ] && [ "$(du -sbL "$2" | cut -f 1)" -le {MOST_PACKED_BYTES} ]; then
    exec tar -c -h --hard-dereference -f - -C "$(dirname "$2")" -- "$(basename "$2")"
fi
exec tar -c --no-recursion -f - -C / ."""
"""Prints nothing, or a tar file: with a small file, with a small folder if `$3` is given, or else with an empty folder. That
makes a large file count as data."""


class FetchedFolder(Folder):
    """Its methods raise PiclusterError."""

    def __init__(self, path: Path, host: DockerHost, project: OldProject, home: str) -> None:
        """`home` is that of the login there."""
        super().__init__(path)
        self._host, self._project, self._home, self._asked = host, project, home, set[Path]()
        (path / OUTSIDE).mkdir(mode=0o700, parents=True)
        path.chmod(0o700)

    def place(self, path: str) -> Path:
        place = super().place(path)
        if place not in self._asked and not place.exists():
            self._asked.add(place)
            source = self._home + path[1:] if path.startswith("~") else posixpath.join(self._project.folder, path)
            self._fetch(posixpath.normpath(source), place)
        return place

    def _fetch(self, source: str, place: Path) -> None:
        """A folder that no container can write to has settings, which the owner edits here from now on."""
        mounts = [mount for one in self._project.containers for mount in one.mounts]
        is_written = any(
            one.is_written and (is_within(one.source, source) or is_within(source, one.source)) for one in mounts
        )
        whole = "whole" * (any(mount.source == source for mount in mounts) and not is_written)
        if not (packed := b"".join(self._host.stream(FETCH, self._project.folder, source, whole))):
            return
        with tarfile.open(fileobj=io.BytesIO(packed)) as archive:
            for entry in archive:
                inner = entry.name.split("/")[1:]
                file, content = place.joinpath(*inner), archive.extractfile(entry) if entry.isfile() else None
                if ".." not in inner and (content or entry.isdir()):
                    (file.parent if content else file).mkdir(parents=True, exist_ok=True)
                    if content:
                        file.write_bytes(content.read())
                        file.chmod(entry.mode & 0o777 | 0o600)
