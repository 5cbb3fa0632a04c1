"""Finds the files of clusters in a folder that only a shell script can read: on another machine, or as root."""

from __future__ import annotations

import io
import posixpath
import tarfile

from picluster.errors import PiclusterError
from picluster.services.outgoing.private_files import LARGEST_FILE_BYTES, SIGNS, ClusterFiles, Kind, PrivateFiles

READ_NAMES = (*SIGNS, "*toml*", "*.key")
LISTED_NAMES = ("*.toml*", "*.secrets*", "*.images", "*.images.json", "*.key", "*.img", "picluster")


def build_search_script(private: PrivateFiles) -> str:
    """Return a script that prints what `find_cluster_files` needs to know of the path `$1`. It needs no GNU programs.

    That is the real path, the paths that may matter by their names, an empty path, and tar files of those that have to be
    read. A file that vanishes meanwhile is no error.
    """
    listed = " -o ".join(f"-name '{name}'" for name in LISTED_NAMES)
    names = (f"-name '{name}'" for name in READ_NAMES)
    read = " -o ".join((*names, *(f"-size {size}c" for size in sorted(private.key_sizes))))
    return rf"""[ -e "$1" ] || exit 0
top=$(readlink -f -- "$1") && tar -c -f - /dev/null >/dev/null 2>&1 || exit
exec 2>/dev/null
printf '%s\0' "$top"; find "$top" \( {listed} \) -print0; printf '\0'
find "$top" -type f -size -{LARGEST_FILE_BYTES}c \( {read} \) -exec tar -c -f - {{}} +
folder=$top
while [ "$folder" != / ]; do
    folder=$(dirname "$folder")
    for sign in {" ".join(SIGNS)}; do [ ! -f "$folder/$sign" ] || tar -c -f - "${{folder%/}}/$sign"; done
done
true"""


def find_cluster_files(output: bytes, private: PrivateFiles) -> dict[str, Kind]:
    """Return what has to be held back, by its paths within the folder, from the output of `build_search_script`.

    Raises PrivatePathError if that folder itself belongs to a cluster, and PiclusterError if the output is damaged.
    """
    if not output:
        return {}
    listing, _, archives = output.partition(b"\0\0")
    top, *listed = listing.decode(errors="surrogateescape").split("\0")
    try:
        files = _read_files(archives) if archives else {}
    except (tarfile.TarError, KeyError) as error:
        raise PiclusterError(f"{top} cannot be searched for the secrets of a cluster ({error}). Try again") from error
    cluster_files = ClusterFiles(private, files.get)
    sizes = {path: len(content) for path, content in files.items()}
    cluster_files.refuse_top(top, sizes.get(top))
    prefix = f"{top.rstrip('/')}/"
    found: dict[str, Kind] = {}
    for path in sorted({*listed, *files, *map(posixpath.dirname, files)}):
        inner_path = path.removeprefix(prefix)
        is_open = path.startswith(prefix) and inner_path and not inner_path.startswith(tuple(f"{one}/" for one in found))
        if is_open and (kind := cluster_files.classify(path, sizes.get(path))):
            found[inner_path] = kind
    return found


def _read_files(archives: bytes) -> dict[str, bytes]:
    with tarfile.open(fileobj=io.BytesIO(archives), mode="r:", ignore_zeros=True, encoding="utf-8") as archive:
        files = ((entry.name, archive.extractfile(entry)) for entry in archive.getmembers())
        return {f"/{name.lstrip('/')}": file.read() for name, file in files if file}
