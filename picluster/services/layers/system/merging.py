"""Lays a folder of a layer over a copy of the image's folder, so that this has what the container saw there.

Both are where only root can change them, but a container has chosen their links, so none is followed.
"""

from __future__ import annotations

import os
import shutil
import stat
from contextlib import suppress
from pathlib import Path


def merge_folder(layer: Path, folder: str, target: Path) -> None:
    """Apply the layer's changes in this folder of the container to `target`. Files are hard links. Raises OSError."""
    source = layer / folder.lstrip("/")
    if source.resolve() != layer.resolve() / folder.lstrip("/"):
        raise NotADirectoryError(f"{folder} is a link in {layer}")
    _merge_entry(source, target)


def _merge_entry(source: Path, target: Path) -> None:
    status = source.lstat()
    if stat.S_ISDIR(status.st_mode):
        if target.is_symlink() or not target.is_dir() or _has_attribute(source, "opaque"):
            _remove(target)
            target.mkdir()
        for child in source.iterdir():
            _merge_entry(child, target / child.name)
        _copy_rights(status, target)
    elif _has_attribute(source, "metacopy") and target.is_file() and not target.is_symlink():  # the image has the content
        _copy_rights(status, target)
    else:
        _remove(target)
        if stat.S_ISREG(status.st_mode) or stat.S_ISLNK(status.st_mode):  # a device marks a deleted file
            os.link(source, target, follow_symlinks=False)


def _has_attribute(path: Path, name: str) -> bool:
    with suppress(OSError):
        return os.getxattr(path, f"trusted.overlay.{name}", follow_symlinks=False) != b"x"
    return False


def _copy_rights(status: os.stat_result, target: Path) -> None:
    os.chown(target, status.st_uid, status.st_gid)
    target.chmod(stat.S_IMODE(status.st_mode))


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)
