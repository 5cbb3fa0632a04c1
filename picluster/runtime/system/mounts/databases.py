"""Prepares the folders of databases for a start."""

from __future__ import annotations

import os
from contextlib import suppress

from picluster.core.portable.atomic import replace_link
from picluster.core.portable.processes import run
from picluster.runtime.places import INSIDE
from picluster.runtime.system.mounts.first_files import NewContainer, bring_from_layer, stage_image_files
from picluster.runtime.system.mounts.folders import (
    find_folder,
    open_folder,
    read_link,
    remove_tree,
    split_path,
)

COMMIT_LOG_MARK = b"\xfe\x23\x05\x74"
LARGEST_PAGE_BYTES = 16_384
RENEWED = "renewed"
"""The file among a container's pins that lists the paths which `renew_folder` has prepared."""


def renew_folder(container: NewContainer, source: str, target: str) -> None:
    """Make the folder around a database that is mounted alone follow the image, since it may have the program.

    What the container has added stays. The image's ID and the list of its files are noted beside the folder.
    """
    container.pins.create()
    with open(container.pins / RENEWED, "a", encoding="utf-8", errors="surrogateescape") as renewed:
        renewed.write(f"{target}\n")
    is_brought = bring_from_layer(container, source, target)
    if leftovers := container.find_layer_folder(target):
        with leftovers:
            leftovers.clear()  # a log that stayed in the layer would damage the database if it came back
    parent_path, name = split_path(source)
    with open_folder(source), open_folder(parent_path) as parent:
        if read_link(parent / f"{name}.image") == container.image:
            return
        stage_image_files(container, target)
        with container.pins.view_without_links(parent) as view:
            _exchange_image_files(container.stage, f"{view}/{name}", is_brought=is_brought)
            parent.sync()
            replace_link(f"{view}/{name}.image", container.image)
    remove_tree(container.stage)


def _exchange_image_files(stage: str, folder: str, *, is_brought: bool) -> None:
    for name in os.listdir(stage):
        if name.endswith(("-wal", "-journal", "-shm")) and not name.startswith("."):
            os.unlink(f"{stage}/{name}")
    earlier_files = []
    with suppress(OSError), open(f"{folder}.files", "rb") as listing:
        earlier_files = os.fsdecode(listing.read()).split("\0")
    for path in (f"{folder}/{path}" for path in earlier_files if path.startswith("./") and "/../" not in path):
        for remove in (os.unlink, os.rmdir):
            with suppress(OSError):  # a folder stays if the container has added files
                remove(path)
    with open(f"{folder}.files", "wb") as listing:
        for parent, folders, files in os.walk(stage, topdown=False):
            listing.writelines(os.fsencode(f".{parent.removeprefix(stage)}/{name}\0") for name in (*files, *folders))
    if not is_brought:
        run("cp", "--archive", "--remove-destination", f"{stage}/.", f"{folder}/")


def widen_commit_log(source: str) -> None:
    """Let MariaDB recover on a Pi 5 from a crash on a Pi 4.

    It leaves a tc.log of six memory pages, and refuses one that is no multiple of its own pages, which are four times as
    large on a Pi 5. Zeros are free slots, so nothing is lost (MariaDB, TC_LOG_MMAP::open).
    """
    for inner in ("", "data", "databases"):
        path = f"{source}{'/' if INSIDE in source else INSIDE}{inner}"
        if os.path.isfile(f"{path}/tc.log") and (folder := find_folder(path)):
            with folder, suppress(OSError), open(os.open(folder / "tc.log", os.O_RDWR | os.O_NOFOLLOW), "r+b") as log:
                size = os.fstat(log.fileno()).st_size
                if size % LARGEST_PAGE_BYTES and log.read(len(COMMIT_LOG_MARK)) == COMMIT_LOG_MARK:
                    log.truncate(4 * size)
