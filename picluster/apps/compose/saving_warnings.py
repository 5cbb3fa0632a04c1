"""Finds the containers of a Compose file that save late (`picluster.inventory.images.known_images`)."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import Any

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ServiceDraft
from picluster.apps.compose.project import ComposeProject, ProjectFolder
from picluster.core.frozen import replace
from picluster.core.model.containers import is_within
from picluster.inventory.images.known_images import LateSaving, ProgramSettings, find_known_image, find_late_saving

CACHE_USERS = ("authentik", "nextcloud", "paperless-ngx")
"""Known images that keep only caches, locks and queued tasks in Redis."""


def warn_of_late_saving(
    app: str, project: ComposeProject, imported: ConvertedProject, read_file: Callable[[str, str], str] | None
) -> Iterator[str]:
    """Yield a warning for each container of the app that holds changes in memory for long, where `keep` does not cover them.

    `read_file` reads in the containers of a Docker that runs the app. If it is None, local files are read.
    """
    for part, saving in list_late_savings(project, imported, {}, read_file):
        if saving.warning:
            yield f"! A failover loses unsaved data in the memory of {app}/{part}, which {saving.warning}"


def list_late_savings(
    project: ComposeProject,
    imported: ConvertedProject,
    overrides: Mapping[str, Mapping[str, Any]],
    read_file: Callable[[str, str], str] | None = None,
) -> Iterator[tuple[str, LateSaving]]:
    """Yield each such service of the Compose file by its name there. `overrides` are the services' sections in the
    inventory, which may still have mistakes.

    A Redis that serves other containers, and for which the file mounts no data, may be their cache or their only store. So
    it counts, but gets no warning.
    """

    def read_mounted_file(draft: ServiceDraft, path: str) -> str | None:
        if path in draft.files:
            return imported.file_texts.get(draft.files[path])
        if path in draft.secrets:
            return imported.secrets.get(draft.secrets[path])
        origins = {volume.name: volume.origin for volume in imported.volumes}
        enclosing_mounts = (mount for mount in draft.mounts if is_within(path, mount.target))
        mount = max(enclosing_mounts, key=lambda mount: len(mount.target), default=None)
        if mount is None or not origins.get(mount.volume):
            return None if mount else ""
        source = f"{origins[mount.volume]}/{mount.path}/{path.removeprefix(mount.target)}"
        return ProjectFolder(project.folder).read_text(posixpath.normpath(source))

    needs_only_a_cache = any(find_known_image(draft.image).section in CACHE_USERS for draft in imported.services)
    named_volumes = {volume.name for volume in imported.volumes if volume.origin}
    for part, draft in zip(imported.names, imported.services, strict=True):
        has_no_data = len(imported.services) > 1 and named_volumes.isdisjoint(one.volume for one in draft.mounts)
        is_redis = find_known_image(draft.image).section == "redis"
        if is_redis and needs_only_a_cache:
            continue
        command, variables = (overrides.get(part, {}).get(key) for key in ("command", "environment"))
        variables = {name: str(value) for name, value in variables.items()} if isinstance(variables, dict) else {}
        program = ProgramSettings(
            draft.image,
            tuple(map(str, command)) if isinstance(command, list) else draft.plain_command,
            draft.environment | draft.passwords | variables,
            partial(read_file, part) if read_file else partial(read_mounted_file, draft),
        )
        if saving := find_late_saving(program):
            yield part, replace(saving, warning="") if is_redis and has_no_data else saving
