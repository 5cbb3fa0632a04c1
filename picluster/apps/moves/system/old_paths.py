"""Questions about the paths of a machine with Docker. Each function raises PiclusterError."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from picluster.apps.moves.listings import LIST, Listing, read_listing
from picluster.apps.moves.system.docker_host import DockerHost

RESOLVE = r"""for path; do readlink -mz -- "$path" || printf '%s\0' "$path"; done"""
FILLED = r"""for path; do
    [ ! -e "$path" ] || [ -n "$(find -H "$path" -maxdepth 0 -type d -empty)" ] || printf '%s\0' "$path"
done"""
NAMES = r"""[ ! -d "$1" ] || find "$1" -mindepth 1 -maxdepth 1 -printf '%f\0'"""


def resolve_links(host: DockerHost, paths: Iterable[str]) -> dict[str, str]:
    """Return where each path leads, also if nothing is there."""
    asked = sorted(set(paths))
    return dict(zip(asked, _read_words(host, RESOLVE, *asked), strict=True))


def find_filled(host: DockerHost, paths: Iterable[str]) -> set[str]:
    """Return those paths that are files, or folders with something in them."""
    return set(_read_words(host, FILLED, *paths))


def list_names(host: DockerHost, folder: str) -> set[str]:
    return set(_read_words(host, NAMES, folder))


def list_tree(host: DockerHost, path: str, without: Collection[str] = (), *, is_strict: bool = True) -> Listing:
    return read_listing(host.output(LIST, path).split(), path, without, is_strict=is_strict)


def read_mount_points(host: DockerHost) -> dict[str, str]:
    """Return the types of file systems by their mount points (man 5 proc_mounts)."""
    lines = (line.split(" ") for line in host.output("cat /proc/self/mounts").split("\n") if line)
    return {re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), words[1]): words[2] for words in lines}


def _read_words(host: DockerHost, script: str, *words: str) -> list[str]:
    return b"".join(host.stream(script, *words)).decode(errors="surrogateescape").split("\0")[:-1]
