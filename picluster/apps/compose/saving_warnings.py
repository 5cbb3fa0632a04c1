"""Warns of the containers of a Compose file that save rarely (`picluster.apps.late_saving`)."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator
from functools import partial

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ServiceDraft
from picluster.apps.compose.project import ComposeProject, ProjectFolder
from picluster.apps.late_saving import ProgramSettings, describe_late_saving
from picluster.core.model.containers import is_within
from picluster.inventory.images.known_images import find_known_image

CACHE_USERS = ("authentik", "nextcloud", "paperless-ngx")
"""Known images that keep only caches, locks and queued tasks in Redis."""


def warn_of_late_saving(
    app: str,
    project: ComposeProject,
    imported: ConvertedProject,
    inventory_folder: ProjectFolder,
    read_file: Callable[[str, str], str] | None,
) -> Iterator[str]:
    """Yield a warning for each container of the app that holds changes in memory for long, where `keep` does not cover them.

    `read_file` reads in the containers of a Docker that runs the app. If it is None, local files are read.
    """

    def read_mounted_file(draft: ServiceDraft, path: str) -> str:
        """Return the text of the local file that the container would see at `path`, or "" if there is none."""
        if path in draft.files:
            return imported.files.get(draft.files[path]) or inventory_folder.read_text(draft.files[path]) or ""
        if path in draft.secrets:
            return imported.secrets.get(draft.secrets[path], "")
        origins = {volume.name: volume.origin for volume in imported.volumes}
        enclosing_mounts = (mount for mount in draft.mounts if is_within(path, mount.target))
        mount = max(enclosing_mounts, key=lambda mount: len(mount.target), default=None)
        if mount is None or not origins.get(mount.volume):
            return ""
        source = f"{origins[mount.volume]}/{mount.path}/{path.removeprefix(mount.target)}"
        return ProjectFolder(project.folder).read_text(posixpath.normpath(source)) or ""

    needs_only_a_cache = any(find_known_image(draft.image).section in CACHE_USERS for draft in imported.services)
    named_volumes = {volume.name for volume in imported.volumes if volume.origin}
    for part, draft in zip(imported.names, imported.services, strict=True):
        has_no_data = named_volumes.isdisjoint(one.volume for one in draft.mounts)
        if find_known_image(draft.image).section == "redis" and (has_no_data or needs_only_a_cache):
            continue
        reader = partial(read_file, part) if read_file else partial(read_mounted_file, draft)
        program = ProgramSettings(draft.image, draft.plain_command, draft.environment | draft.passwords, reader)
        if warning := describe_late_saving(program):
            yield f"! A failover loses unsaved data in the memory of {app}/{part}, which {warning}"
