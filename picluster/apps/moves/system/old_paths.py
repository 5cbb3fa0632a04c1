"""Questions about the paths of a machine with Docker. Each function raises PiclusterError."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from picluster.apps.moves.listings import LIST, Listing, read_listing
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.mount_table import unescape_path
from picluster.services.outgoing.other_machine import build_search_script, find_cluster_files
from picluster.services.outgoing.private_files import Kind, PrivateFiles

RESOLVE_LINKS = r"""for path; do readlink -mz -- "$path" || printf '%s\0' "$path"; done"""
PRINT_NONEMPTY = r"""for path; do
    [ ! -e "$path" ] || [ -n "$(find -H "$path" -maxdepth 0 -type d -empty)" ] || printf '%s\0' "$path"
done"""
LIST_FILES = r"""find "$1" ! -type d -print0 | head -z -n "$2" """
LIST_NAMES = r"""[ ! -d "$1" ] || find "$1" -mindepth 1 -maxdepth 1 -printf '%f\0'"""


def resolve_links(host: DockerHost, paths: Iterable[str]) -> dict[str, str]:
    """Map each path to its real path on the host, with symbolic links resolved, also if nothing is there."""
    distinct_paths = sorted(set(paths))
    return dict(zip(distinct_paths, _run_and_split(host, RESOLVE_LINKS, *distinct_paths), strict=True))


def find_nonempty_paths(host: DockerHost, paths: Iterable[str], ignored_files: Collection[str] = ()) -> set[str]:
    """Return those paths that are files, or folders with something in them.

    A folder around some of the `ignored_files` counts only if it has another file.
    """
    nonempty = set(_run_and_split(host, PRINT_NONEMPTY, *paths))
    doubtful = {path for path in nonempty for file in ignored_files if file.startswith(f"{path}/")}
    most = str(len(ignored_files) + 1)
    return nonempty - {path for path in doubtful if set(_run_and_split(host, LIST_FILES, path, most)) <= set(ignored_files)}


def list_names(host: DockerHost, folder: str) -> set[str]:
    """Return the names of the entries directly in a folder on the host. A missing folder has none."""
    return set(_run_and_split(host, LIST_NAMES, folder))


def list_tree(host: DockerHost, path: str, without: Collection[str] = (), *, is_strict: bool = True) -> Listing:
    """List all files below a path on the host with their attributes, except for the inner paths `without`.

    Unreadable files raise PiclusterError if `is_strict`, and are otherwise left out.
    """
    return read_listing(host.run_script(LIST, path).split(), path, without, is_strict=is_strict)


def search_cluster_files(host: DockerHost, path: str, private: PrivateFiles) -> dict[str, Kind]:
    """Return the files of clusters, by their paths within this folder. The host may be a controller, or have its backup."""
    return find_cluster_files(b"".join(host.stream(build_search_script(private), path)), private)


def read_mount_points(host: DockerHost) -> dict[str, str]:
    """Return the types of file systems by their mount points (man 5 proc_mounts)."""
    lines = (line.split(" ") for line in host.run_script("cat /proc/self/mounts").split("\n") if line)
    return {unescape_path(fields[1]): fields[2] for fields in lines}


def _run_and_split(host: DockerHost, script: str, *arguments: str) -> list[str]:
    """Run a script on the host, and return the NUL-terminated strings that it prints."""
    return b"".join(host.stream(script, *arguments)).decode(errors="surrogateescape").split("\0")[:-1]
