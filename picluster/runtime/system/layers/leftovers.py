"""Takes what may name a dead process out of the layer of a container that has failed to start.

Sockets have no content, and are deleted. Files are set aside, since a name and a number prove nothing. This works on the
layer's own directory, in which no mount of the container appears. No symbolic link is followed.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Iterator

from picluster.runtime.layer_places import LEFTOVERS_PREFIX, REMOVAL
from picluster.runtime.places import INSIDE
from picluster.runtime.rules.layer_choice import CURRENT
from picluster.runtime.rules.leftovers import MOST_BYTES, is_process_number, may_name_process
from picluster.runtime.system.mounts.folders import find_folder, open_folder
from picluster.runtime.system.notes import say
from picluster.runtime.system.programs import report_failure


def remove_leftovers(name: str, layers: str, cause: str = "has failed to start") -> None:
    """`layers` is the path of the container's layers. Each removal is logged, and so is each failure."""
    top = f"{layers}{'/' if INSIDE in layers else INSIDE}"
    files = f"{top}{CURRENT}/files"
    leftovers = dict(sorted(_find_leftovers(name, files)))
    numbers = {path: content for path, content in leftovers.items() if content}
    # A container that keeps failing writes the same few numbers again and again. Equal ones share a folder.
    aside = f"{top}{LEFTOVERS_PREFIX}{hashlib.sha256(ascii(numbers).encode()).hexdigest()[:12]}/files"
    for path, content in leftovers.items():
        parent, _, file = path.rpartition("/")
        with report_failure(f"{path!r} stays in the layer of {name}"), open_folder(files + parent, create=False) as folder:
            if content:
                _copy_folders(files, aside, parent)
                with open_folder(aside + parent) as destination:
                    os.rename(folder / file, destination / file)
                say(f"{name} {cause}, so the leftover {path!r} with the number {int(content)}{REMOVAL}")
            else:
                os.unlink(folder / file)
                say(f"{name} {cause}, so the socket {path!r}{REMOVAL}")


def _find_leftovers(name: str, files: str) -> Iterator[tuple[str, bytes]]:
    """Yield the path in the container and the content of each. That of a socket is empty."""
    pending = [""]
    while pending:
        inner = pending.pop()
        with report_failure(f"the layer of {name} cannot be searched for leftovers"):
            if (folder := find_folder(files + inner)) is None:
                continue
            with folder, os.scandir(folder.path) as entries:
                for entry in entries:
                    path = f"{inner}/{entry.name}"
                    if entry.is_dir(follow_symlinks=False):
                        pending.append(path)
                    elif (content := _read_leftover(entry, path)) is not None:
                        yield path, content


def _read_leftover(entry: os.DirEntry[str], path: str) -> bytes | None:
    if not entry.is_file(follow_symlinks=False):
        return b"" if stat.S_ISSOCK(entry.stat(follow_symlinks=False).st_mode) else None
    if not may_name_process(path):
        return None
    with os.fdopen(os.open(entry.path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        content = file.read(MOST_BYTES + 1)
    return content if is_process_number(content) else None


def _copy_folders(files: str, aside: str, inner: str) -> None:
    """Create the folder `inner` and its parents with their owners and modes, which a restore gives to missing ones."""
    path = ""
    for part in inner.split("/"):
        path += f"{part}/"
        with open_folder(files + path, create=False) as original, open_folder(aside + path) as copy:
            status = original.read_status()
            os.chown(copy.path, status.st_uid, status.st_gid)
            os.chmod(copy.path, stat.S_IMODE(status.st_mode))
