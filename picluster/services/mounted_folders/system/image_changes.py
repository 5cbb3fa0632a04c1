"""Finds the files that a new image has changed, and that its container does not see because a mount covers them."""

from __future__ import annotations

import filecmp
import json
import os
import stat
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, suppress
from itertools import islice

from picluster.core.portable.processes import run
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.seed_listing import DATABASE_LOG, GENERATED, HEAD_BYTES, is_database_file
from picluster.runtime.system.mounts.folders import find_folder
from picluster.services.mounted_folders.protocol import ImageComparison

MOST_FOUND = 3


def main(_arguments: Sequence[str]) -> int:
    try:
        print(json.dumps(_find_hidden_changes(ImageComparison(*json.loads(sys.stdin.buffer.readline())))), flush=True)
    except (OSError, ValueError) as error:
        print(error, flush=True)
        return 1
    return 0


def _find_hidden_changes(order: ImageComparison) -> list[str]:
    with ExitStack() as mounted:
        roots = []
        for image in (order.old_image, order.new_image):
            roots.append(run("podman", "image", "mount", image).strip())
            mounted.callback(run, "podman", "image", "unmount", image)
        return list(islice(compare_trees(roots[0], roots[1], order.mounts), MOST_FOUND))


def compare_trees(old_root: str, new_root: str, mounts: Mapping[str, str]) -> Iterator[str]:
    for target, source in sorted(mounts.items()):
        if not source or (folder := find_folder(f"{new_root}{INSIDE}{target}")) is None:
            continue
        folder.close()  # no link leads there
        for parent, folders, names in os.walk(new_root + target):
            inner = parent.removeprefix(new_root)
            folders[:] = sorted(name for name in folders if f"{inner}/{name}" not in mounts and not GENERATED.search(name))
            for path in (f"{inner}/{name}" for name in sorted(names)):
                new = new_root + path
                if path in mounts or not _is_regular(new) or _is_same(new, old_root + path, trusts_times=True):
                    continue
                if not _is_data(new) and not _is_same(new, source + path.removeprefix(target), trusts_times=False):
                    yield path


def _is_regular(path: str) -> bool:
    with suppress(OSError):
        return stat.S_ISREG(os.lstat(path).st_mode)
    return False


def _is_same(first: str, second: str, *, trusts_times: bool) -> bool:
    """With `trusts_times`, two files are not read if their inodes last changed at the same moment, as in a shared layer."""
    if not _is_regular(second):
        return False
    times = {(status.st_ctime_ns, status.st_size) for status in map(os.lstat, (first, second))}
    return (trusts_times and len(times) == 1) or filecmp.cmp(first, second, shallow=False)


def _is_data(path: str) -> bool:
    """`COPY . .` also takes what local test runs have left."""
    name = path.rpartition("/")[2]
    with open(path, "rb") as file:  # noqa: PTH123
        return bool(GENERATED.search(name) or DATABASE_LOG.fullmatch(name)) or is_database_file(name, file.read(HEAD_BYTES))
