"""Mounts a container's layer as the upper directory of a second overlay, on the one that Podman has made.

Only the container keeps that mounted, so a killed one holds no volume open. Disposable directories lead past it into
Podman's overlay, which ends with the container. No others do: images expect their files to be kept or reset as a whole.

A trial mount shows whether the layer is why Podman could not create a container. That stays down either way.
"""

from __future__ import annotations

import errno
import glob
import os
import stat
from contextlib import chdir

from picluster.core.system.network.namespaces import MS_NODEV
from picluster.runtime.layer_places import DISPOSABLE
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.system.layers.notices import NOT_KEPT, SUSPECTED, note_fault
from picluster.runtime.system.layers.selection import PIN, begin_layer
from picluster.runtime.system.mounts.databases import RENEWED
from picluster.runtime.system.mounts.folders import Folder, find_folder, remove_tree
from picluster.runtime.system.mounts.kernel import bind, mount_overlay
from picluster.runtime.system.mounts.pins import Pins
from picluster.runtime.system.notes import read_text

MERGED = "merged"
OPTIONS = "upperdir=files,workdir=work,index=off,metacopy=off,redirect_dir=off,xino=off"
"""These allow the image to lie elsewhere on each node, and Docker to use the same directory."""


def mount_layer(name: str, image_root: str) -> str:
    """Return the container's new root folder."""
    pins = Pins(name)
    layer = f"{pins / PIN}/{CURRENT}"
    excluded = _list_excluded_paths(name, image_root, f"{layer}/files")
    for path in excluded:
        _clear_excluded_directory(image_root, f"{layer}/files", path)
    os.makedirs(root := pins / MERGED, exist_ok=True)
    with chdir(layer):
        os.makedirs("work", exist_ok=True)
        try:
            mount_overlay(root, f"lowerdir={image_root},{OPTIONS}", MS_NODEV)
        except OSError as error:
            raise OSError(f"{error.strerror}. Its volume may not support overlays; dmesg has the kernel's reason") from error
    # An export puts the folders around databases into the layer, where their parents must have the image's owners.
    for path in read_text(pins / RENEWED).splitlines():
        if folder := _find_below(root, path):
            with folder:
                os.utime(folder.path)
    for path in excluded:
        _lead_past_layer(image_root, root, path)
    return root


def _find_below(root: str, path: str, *, create: bool = False) -> Folder | None:
    return find_folder(f"{root}{INSIDE}{path}", create=create)


def _list_excluded_paths(name: str, image_root: str, files: str) -> list[str]:
    """Return the paths that may be directories to leave out. One whose pattern ends with a slash is created."""
    paths: set[str] = set()
    for pattern in read_text(f"{DISPOSABLE}/{name}").splitlines():
        if pattern.endswith("/") and (folder := _find_below(image_root, pattern, create=True)):
            folder.close()
        if relative_pattern := pattern.strip("/"):
            paths.update(*(glob.glob(relative_pattern, root_dir=root) for root in (image_root, files)))
    return sorted(paths)


def _clear_excluded_directory(image_root: str, files: str, path: str) -> None:
    """Empty an excluded directory that the layer has. Podman's overlay gets one with the same owner and mode."""
    if kept := _find_below(files, path):
        with kept:
            if temporary := _find_below(image_root, path, create=True):
                with temporary:
                    status = kept.read_status()
                    os.chown(temporary.path, status.st_uid, status.st_gid)
                    os.chmod(temporary.path, stat.S_IMODE(status.st_mode))
                kept.clear()


def _lead_past_layer(image_root: str, root: str, path: str) -> None:
    if temporary := _find_below(image_root, path):
        with temporary:
            if point := _find_below(root, path):
                with point:
                    bind(temporary.path, point.path)


def note_mount_fault(name: str) -> None:
    """The layer is blamed only if an empty one can be mounted. Otherwise the storage may be failing."""
    pins = Pins(name)
    if os.path.ismount(pins / MERGED) or not try_mount(pins, f"{pins / PIN}/{CURRENT}"):
        return
    empty = begin_layer(pins / PIN, "none")
    code = try_mount(pins, empty)
    remove_tree(empty)
    if not code:
        note_fault(name, SUSPECTED, "cannot be mounted")
    elif code == errno.EINVAL:
        note_fault(name, NOT_KEPT, "cannot hold an overlay")


def try_mount(pins: Pins, layer: str) -> int:
    """Return the number of the error with which the layer cannot be mounted, or 0."""
    with pins.add_temporary("lower") as lower, pins.add_temporary("probe") as point:
        try:
            with chdir(layer):
                os.makedirs("work", exist_ok=True)
                mount_overlay(point, f"lowerdir={lower},{OPTIONS}")
        except OSError as error:
            return error.errno or errno.EIO
    return 0
