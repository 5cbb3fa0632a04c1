"""Unpacks a stream of tar at the place that `docker cp` would choose. A file is replaced only when all of it has come."""

from __future__ import annotations

import os
import shutil
import tarfile
from collections.abc import Collection
from enum import StrEnum
from functools import partial
from pathlib import Path, PurePath
from typing import IO, Self

from picluster.core.portable.accounts import change_owner
from picluster.errors import PiclusterError

LARGEST_MOUNTED_BYTES = 64 << 20


class Owners(StrEnum):
    CALLER = "caller"
    SOURCE = "source"
    DESTINATION = "destination"
    """What is replaced keeps its owner, and what is new gets that of its folder. So the app can use it."""


class _StrictEntry(tarfile.TarInfo):
    """A tar header that raises an error if it is missing or damaged. Python would take that for the end of the tar file."""

    @classmethod
    def fromtarfile(cls, archive: tarfile.TarFile) -> Self:
        """Read the next header of the archive. Raises ReadError if it is cut off or damaged."""
        try:
            return super().fromtarfile(archive)
        except tarfile.HeaderError as error:
            if type(error).__name__ == "EOFHeaderError":  # the proper end, whose class is not public
                raise
            raise tarfile.ReadError(f"the tar file is truncated, damaged or compressed ({error})") from error


def unpack_tree(
    stream: IO[bytes], destination: str, owners: Owners, *, is_one_tree: bool = True, mounts: Collection[Path] = ()
) -> Path:
    """Unpack a tar stream at `destination`, replacing files that exist, and return where the files are.

    A stream that `is_one_tree` goes into `destination` if that is a folder, and otherwise takes its name. Any other tar file
    needs an existing folder. Files among the mount points `mounts` are overwritten in place, and hard links become copies.
    Raises OSError, TarError or PiclusterError; what was unpacked until then stays.
    """
    top = None if is_one_tree else Path(destination).resolve(strict=True)
    name = "."
    folders = []
    with tarfile.open(fileobj=stream, mode="r|", encoding="utf-8", tarinfo=_StrictEntry) as archive:
        for entry in archive:
            if top is None:
                top = _choose_target_path(entry, destination)
                name = entry.name
            path = _locate_entry(top, name, entry.name)
            if not is_one_tree:
                _make_parents(path, entry, owners)
            if entry.isdir():
                if _make_folder(path, entry, owners):
                    folders.append((path, entry))
            elif entry.islnk():
                with _locate_entry(top, name, entry.linkname, follow_link=True).open("rb") as content:
                    _replace_file(path, entry, content, owners)
            elif path in mounts and path.is_file():
                _overwrite_mounted_file(path, entry, archive)
            else:
                _replace_file(path, entry, archive.extractfile(entry) if entry.isreg() else None, owners)
    for path, entry in reversed(folders):
        _set_mode_and_time(path, entry, owners)
    if top is None:
        raise PiclusterError("no files were received, so nothing was copied. Check the source and try again")
    return top


def _choose_target_path(entry: tarfile.TarInfo, destination: str) -> Path:
    """Return the path for the top entry: within `destination` if that is a folder, or else `destination` itself.

    Raises PiclusterError if a folder that this needs is missing.
    """
    place = Path(os.path.realpath(destination))
    if place.is_dir():
        return _locate_entry(place, ".", entry.name)
    names_a_folder = destination.replace(os.sep, "/").endswith(("/", "/."))
    if not place.parent.is_dir() or (names_a_folder and not entry.isdir()):
        raise PiclusterError(
            f"the folder {place if place.parent.is_dir() else place.parent} does not exist. Create it first"
        )
    return place


def _locate_entry(top: Path, top_name: str, name: str, *, follow_link: bool = False) -> Path:
    """Return the path for a name in the tar file, in which `top_name` stands for the path `top`.

    Raises PiclusterError if it lies outside `top`, or behind a link. With `follow_link`, the caller will open the path, so
    it must not be a link itself either.
    """
    relative = PurePath(name)
    if not relative.anchor and ".." not in relative.parts and relative.is_relative_to(top_name):
        path = top / relative.relative_to(top_name)
        checked_path = path if follow_link else path.parent
        if Path(os.path.realpath(checked_path)) == checked_path:
            return path
    raise PiclusterError(f"{name} would be outside {top}, or behind a link")


def _make_parents(path: Path, entry: tarfile.TarInfo, owners: Owners) -> None:
    """Create the missing folders above `path`, and set their owners."""
    for folder in reversed(path.parents):
        if not folder.exists():
            folder.mkdir()
            _set_owner(folder, entry, owners, folder.parent)


def _make_folder(path: Path, entry: tarfile.TarInfo, owners: Owners) -> bool:
    """Create the folder if it is missing, and return whether it should get the mode and time of its source.

    A folder that exists, such as a database's, may need its own. Raises PiclusterError if a file or link is in the way.
    """
    if path.is_symlink() or path.is_file():
        raise PiclusterError(f"{path} is a file or a link, so a folder cannot be copied to it. Choose another destination")
    if path.is_dir() and owners is not Owners.SOURCE:
        return False
    path.mkdir(mode=entry.mode & 0o777 | 0o700, exist_ok=True)
    _set_owner(path, entry, owners, path.parent)
    return True


def _replace_file(path: Path, entry: tarfile.TarInfo, content: IO[bytes] | None, owners: Owners) -> None:
    """Create or replace the file atomically, with its owner, mode and time. Without `content`, it becomes a symbolic link.
    Raises PiclusterError if a folder is in the way, or if the old or the new file is a special one."""
    if path.is_dir() and not path.is_symlink():
        raise PiclusterError(f"{path} is a folder, so a file cannot replace it. Choose another destination")
    if (content is None and not entry.issym()) or (path.exists() and not path.is_file() and not path.is_symlink()):
        raise PiclusterError(f"{path}: only files, folders and links can be copied or replaced")
    staged = path.with_name(f".picluster-cp-{os.urandom(6).hex()}")
    try:
        if content is None:
            staged.symlink_to(entry.linkname)
        else:
            with open(staged, "xb", opener=partial(os.open, mode=0o600)) as file:
                shutil.copyfileobj(content, file)
        _set_owner(staged, entry, owners, path if os.path.lexists(path) else path.parent)
        if content is not None:
            _set_mode_and_time(staged, entry, owners)
        staged.replace(path)
    except OSError as error:
        raise OSError(error.errno, error.strerror, str(path)) from error
    finally:
        if os.path.lexists(staged):
            staged.unlink()


def _overwrite_mounted_file(path: Path, entry: tarfile.TarInfo, archive: tarfile.TarFile) -> None:
    """Overwrite in place a file that is a mount point, and so cannot be replaced.

    The new content waits in memory until it is complete. Raises PiclusterError if it is too large, or no regular file.
    """
    source = archive.extractfile(entry) if entry.isreg() else None
    if source is None or entry.size > LARGEST_MOUNTED_BYTES:
        problem = f"{path} is a single-file mount, limited to {LARGEST_MOUNTED_BYTES >> 20} MiB"
        raise PiclusterError(f"{problem}. Use picluster services copy")
    content = source.read()
    with path.open("r+b") as file:
        file.write(content)
        file.truncate()


def _set_owner(path: Path, entry: tarfile.TarInfo, owners: Owners, model: Path) -> None:
    """Give the path the owner of the tar entry, or that of the file `model`, or leave it alone, as `owners` says."""
    if owners is Owners.SOURCE:
        change_owner(path, entry.uid, entry.gid)
    elif owners is Owners.DESTINATION:
        status = model.lstat()
        change_owner(path, status.st_uid, status.st_gid)


def _set_mode_and_time(path: Path, entry: tarfile.TarInfo, owners: Owners) -> None:
    """Give the path the entry's mode and time. A file that does not keep its owner loses its setuid and setgid bits."""
    os.utime(path, (entry.mtime, entry.mtime))
    path.chmod(entry.mode if owners is Owners.SOURCE or entry.isdir() else entry.mode & 0o777)
