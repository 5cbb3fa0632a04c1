"""Finds and deletes what is in the stores of `picluster.core.node_stores`."""

from __future__ import annotations

import glob
import shutil
from collections.abc import Collection
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.node_stores import BUILD_CACHE, OWNER, STORES, Fate
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.steps import Step

BUILD_LOCK = "/run/picluster-build.lock"
UNFINISHED = "unfinished"
"""While the build cache has this file, its content is doubtful."""


def find_paths(node: Node, pattern: str) -> list[Path]:
    root = glob.escape(str(node.locate("/")).rstrip("/"))
    return sorted(map(Path, glob.glob(root + OWNER.sub("*", pattern))))  # noqa: PTH207  Path.glob also matches hidden names


def delete_owned(node: Node, fates: Collection[Fate], kind: str, name: str) -> None:
    """Delete what the `container` or `volume` of this name has in the stores with these fates."""
    for store in STORES:
        if store.fate in fates and (pattern := store.locate_owned(kind, glob.escape(name))):
            _delete(node, pattern)


@frozen_dataclass
class DeleteStores(Step):
    """Delete all that is in these stores."""

    patterns: tuple[str, ...]

    def apply(self, context: StepContext) -> bool:
        return sum(_delete(context.node, pattern) for pattern in self.patterns) > 0


def _delete(node: Node, pattern: str) -> bool:
    import fcntl  # noqa: PLC0415  Windows lacks it

    paths = find_paths(node, pattern)
    for path in paths:
        if pattern == BUILD_CACHE:
            with node.locate(BUILD_LOCK).open("w") as lock:
                try:
                    fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                except BlockingIOError:
                    raise Failure("a build is running here. Run this again when it has ended") from None
                (path / UNFINISHED).touch()
                sync_directory(path)
                delete_build_cache(path)
        else:
            node.commands.run("rm", "--recursive", "--force", "--one-file-system", str(path), most_s=3_600.0)
        sync_directory(path.parent)
    return bool(paths)


def delete_build_cache(folder: Path) -> None:
    """A power cut may come meanwhile. So the contexts, by which `up` finds the cache, and then the mark go last."""
    for part in sorted(folder.iterdir(), key=lambda part: part.name == "contexts"):
        if part.is_dir():
            shutil.rmtree(part)
    shutil.rmtree(folder)
