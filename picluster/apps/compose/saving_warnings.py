"""Warns of the containers of a Compose file that save rarely (`picluster.apps.late_saving`)."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterator
from functools import partial

from picluster.apps.compose.draft import Keys
from picluster.apps.compose.project import ComposeProject, Folder
from picluster.apps.compose.stack import Imported
from picluster.apps.late_saving import Program, describe_late_saving
from picluster.core.model.containers import is_within


def warn_of_late_saving(
    app: str, project: ComposeProject, imported: Imported, home: Folder, read_file: Callable[[str, str], str] | None
) -> Iterator[str]:
    """`home` is the inventory's folder. `read_file` reads in the containers of a Docker that runs the app."""

    def read_mounted_file(keys: Keys, path: str) -> str:
        if path in keys.files:
            return imported.files.get(keys.files[path]) or home.text(keys.files[path]) or ""
        if path in keys.secrets:
            return imported.secrets.get(keys.secrets[path], "")
        origins = {volume.name: volume.origin for volume in imported.volumes}
        sources = {mount.split(":")[1]: mount.split(":")[0] for mount in keys.volumes}
        target = max((target for target in sources if is_within(path, target)), key=len, default="")
        volume, _, inner = sources.get(target, "").partition("/")
        if not origins.get(volume):
            return ""
        return Folder(project.folder).text(posixpath.normpath(f"{origins[volume]}/{inner}/{path[len(target) :]}")) or ""

    for part, keys in zip(imported.names, imported.services, strict=True):
        reader = partial(read_file, part) if read_file else partial(read_mounted_file, keys)
        program = Program(keys.image, keys.plain_command, keys.environment | keys.passwords, reader)
        if warning := describe_late_saving(program):
            yield f"! keep does not cover the memory of {app}/{part}, which {warning}"
