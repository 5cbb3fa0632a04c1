"""The node's copy of a build context. It stays between builds, so that only changed files are sent.

The files are read again each time: a power cut may have emptied one, and older Podman lets a build write to its context.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from picluster.services.builds.protocol import BuildError, ContextEntry, Trouble


def hash_files(folder: Path) -> Iterator[tuple[str, str]]:
    """Yield the path and the SHA-256 of each regular file."""
    for path, entry in _walk(folder):
        if entry.is_file(follow_symlinks=False):
            with Path(entry.path).open("rb") as file:
                yield path, hashlib.file_digest(file, "sha256").hexdigest()


def measure_folder(folder: Path) -> int:
    return sum(entry.stat(follow_symlinks=False).st_blocks * 512 for _, entry in _walk(folder))


def _walk(folder: Path, prefix: str = "") -> Iterator[tuple[str, os.DirEntry[str]]]:
    """Follows no link. A folder comes after its content."""
    for entry in list(os.scandir(folder)) if folder.is_dir() else ():
        if entry.is_dir(follow_symlinks=False):
            yield from _walk(Path(entry.path), f"{prefix}{entry.name}/")
        yield prefix + entry.name, entry


def update_copy(folder: Path, entries: Sequence[ContextEntry], arriving: Mapping[str, Iterable[bytes]]) -> None:
    """Make the folder have exactly these entries, whose parents come first. `arriving` is read in their order."""
    folder.mkdir(parents=True, exist_ok=True)
    files = {entry.path: entry.digest for entry in entries if entry.digest}
    folders = {"", *(entry.path for entry in entries if not (entry.digest or entry.target))}
    for path, present in _walk(folder):
        if present.is_dir(follow_symlinks=False):
            if path not in folders:
                shutil.rmtree(present.path)
        elif not present.is_file(follow_symlinks=False) or path not in files or path in arriving:
            Path(present.path).unlink()
    for entry in entries:
        place = folder / entry.path
        if ".." in entry.path.split("/") or entry.path.rpartition("/")[0] not in folders:
            raise BuildError(Trouble.NODE, f"{entry.path} is outside the context")
        if entry.target:
            place.symlink_to(entry.target)
            continue
        if entry.path in arriving:
            with place.open("wb") as file:
                file.writelines(arriving[entry.path])
        elif not entry.digest:
            place.mkdir(exist_ok=True)
        if place.exists() and stat.S_IMODE(place.stat().st_mode) != entry.mode:
            place.chmod(entry.mode)
    if dict(hash_files(folder)) != files:
        raise BuildError(Trouble.NODE, "another build has changed its copy of the source; run this again")
