"""Looks at the folders that the containers of a Docker mount."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from picluster.apps.mounts.disks import PathSize
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.moves.commands.transfer import resolve_paths
from picluster.apps.moves.projects import OldProject
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_paths import read_mount_points

MEASURE_PATHS = r"""for path; do
    kind=folder; [ ! -f "$path" ] || kind=file
    stored=$(du -sB1 "$path" 2>/dev/null); full=$(du -sb "$path" 2>/dev/null)
    echo "$kind 0${stored%%[!0-9]*} 0${full%%[!0-9]*}"
done"""


def survey_folders(host: DockerHost, projects: Sequence[OldProject], selected: Sequence[OldProject]) -> OldFolders:
    """Return the folders that the host's containers mount, with sizes for those of the selected projects.

    Raises PiclusterError.
    """
    selected_names = frozenset(project.name for project in selected)
    folders = OldFolders(
        host.name, host.node, projects, resolve_paths(host, projects), read_mount_points(host), moving=selected_names
    )
    paths = sorted(
        {use.path for use in folders.uses if use.project in selected_names and not folders.is_on_file_server(use.path)}
    )
    measures = {}
    for path, line in zip(paths, host.run_script(MEASURE_PATHS, *paths).splitlines(), strict=True):
        kind, stored_bytes, full_bytes = line.split()
        measures[path] = PathSize(kind == "file", min(int(stored_bytes), int(full_bytes)), int(full_bytes))
    return replace(folders, measures=measures)
