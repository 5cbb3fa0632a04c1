"""Keeps the mounts of a `RUN` from changing the image. The workshop's runtime runs this program.

After a step, Podman 4.3 deletes each mount's target with all that the image had there, and every release leaves the folders
that lead to it (containers/buildah, `cleanupRunMounts` in run_common.go). So Podman is given targets below `DECOY`. Before
crun creates the container, this puts the real ones in. Afterwards, it removes what crun has had to make for them.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from picluster.services.builds.protocol import DECOY

SETTINGS = Path("config.json")
"""Podman runs the runtime in the container's bundle (opencontainers/runtime-spec, bundle.md)."""


def main(arguments: Sequence[str]) -> int:
    """The argument is crun's verb."""
    if arguments[0] == "create":
        _restore_targets()
    else:
        _remove_stubs()
    return 0


def _restore_targets() -> None:
    settings = json.loads(SETTINGS.read_bytes())
    targets = []
    for mount in settings["mounts"]:
        if mount["destination"].startswith(f"{DECOY}/"):
            mount["destination"] = mount["destination"].removeprefix(DECOY)
            targets.append(Path(mount["destination"]))
    with SETTINGS.open("w", encoding="utf-8") as file:
        _enter(settings["root"]["path"])
        missing = {str(path) for target in targets for path in (target, *target.parents) if not os.path.lexists(path)}
        settings["annotations"] = (settings.get("annotations") or {}) | {DECOY: json.dumps(sorted(missing, reverse=True))}
        json.dump(settings, file)


def _remove_stubs() -> None:
    """A folder stays if the step has written to it."""
    settings = json.loads(SETTINGS.read_bytes())
    _enter(settings["root"]["path"])
    for path in map(Path, json.loads(settings["annotations"][DECOY])):
        with suppress(OSError):
            if path.is_dir():
                path.chmod(path.stat().st_mode & 0o777)  # crun makes it sticky
                path.rmdir()
            elif not path.stat().st_size:
                path.unlink()


def _enter(root: str) -> None:
    """The image's symbolic links must not lead to the node's files."""
    os.chroot(root)
    os.chdir("/")
