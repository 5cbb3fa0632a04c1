"""Reads and writes the layers of Docker's containers.

Where a layer is the upper directory of a plain overlay, it is copied like any folder. Otherwise Docker's commands are used.
"""

from __future__ import annotations

import json
import posixpath
import re
import tarfile
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from typing import IO

from picluster.apps.moves.projects import COMPOSE_LABEL_PREFIX, KEPT_LABEL, OldContainer
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.errors import PiclusterError
from picluster.services.system.image_archives import PIECE_BYTES

FIND_UPPER_DIRECTORY = r"""[ "$(id -u)" = 0 ] || exit 0
find_mount() { sed -n "s|.*/$1 .* - overlay .*upperdir=\([^,]*\).*|\1|p" /proc/self/mountinfo | head -n 1; }
upper=${2:-$(docker cp "$1:/" - 2>/dev/null | { head -c 1 >/dev/null; find_mount "$1"; })}
[ "$(stat -c %u "$upper" 2>/dev/null)" = 0 ] || exit 0
grep -qs Y /sys/module/overlay/parameters/metacopy /sys/module/overlay/parameters/redirect_dir || printf %s "$upper"
"""
"""With containerd's store, only the container's mount names it, which Docker also makes while it copies files. With those
two features of overlays, an upper directory refers to files of the image in ways that the Pis do not follow."""
SAVE_CONTAINER = """image=$(docker commit "$1") || exit
docker save "$image"; code=$?; docker rmi "$image" >/dev/null; exit $code"""
KEEP_CONTAINER = """docker commit --change "LABEL $4" "$1" "$2" >/dev/null &&
docker create --name "$3" --network none --entrypoint true "$2" >/dev/null"""
"""The image outlasts a pruning of containers, and the container one of images. The container cannot run the app."""
WHITEOUT = ".wh."
OPAQUE = ".wh..wh..opq"
"""These names mark deletions in the layers of images (OCI image specification, layer.md)."""
OVERLAY_ATTRIBUTE = "SCHILY.xattr.trusted.overlay."


def find_upper_directory(host: DockerHost, container: OldContainer) -> str:
    """Return the directory with the container's layer, or an empty string if that cannot be copied as it is."""
    driver = container.inspected.get("GraphDriver") or {}
    named = (driver.get("Data") or {}).get("UpperDir", "") if driver.get("Name") == "overlay2" else ""
    is_overlay = named or container.inspected.get("Driver") == "overlayfs"
    return host.run_script(FIND_UPPER_DIRECTORY, container.id, named) if is_overlay else ""


def read_layer_archive(host: DockerHost, container: OldContainer) -> Iterator[bytes]:
    """Yield a tar archive of a stopped container's layer, as an upper directory. This reads its whole image."""
    with tempfile.TemporaryFile() as saved, closing(host.stream(SAVE_CONTAINER, container.id)) as chunks:
        saved.writelines(chunks)
        saved.seek(0)
        try:
            with tarfile.open(fileobj=saved) as image:
                top_layer = json.load(_open_member(image, "manifest.json"))[0]["Layers"][-1]
                with tarfile.open(fileobj=_open_member(image, top_layer)) as layer:
                    yield from _repack(layer, _convert_whiteouts(layer.getmembers()))
        except (tarfile.TarError, LookupError, ValueError) as error:
            raise PiclusterError(f"the files of {container.name} on {host.name} cannot be read: {error}") from error


@contextmanager
def copy_into_container(host: DockerHost, container: OldContainer) -> Iterator[Callable[[bytes], None]]:
    """Yield a function that takes a tar archive of an upper directory in pieces. A stopped container then gets its files.

    Docker has no command for deletions.
    """
    with tempfile.TemporaryFile() as archive:
        yield lambda piece: archive.writelines([piece])
        archive.seek(0)
        _send_files(host, container, archive)


def _send_files(host: DockerHost, container: OldContainer, upper_archive: IO[bytes]) -> None:
    with tarfile.open(fileobj=upper_archive) as layer, host.pipe_into_script('docker cp - "$1:/"', container.id) as write:
        members = [member for member in layer.getmembers() if member.name != "."]
        deleted = {member.name for member in members if member.ischr()}
        for member in members:
            member.pax_headers = {key: text for key, text in member.pax_headers.items() if OVERLAY_ATTRIBUTE not in key}
        for chunk in _repack(layer, (one for one in members if deleted.isdisjoint((one.name, one.linkname * one.islnk())))):
            write(chunk)


def keep_container(host: DockerHost, container: OldContainer, suffix: str) -> str:
    """Copy a stopped container into one that belongs to no project, and return its name. If the container has written
    nothing, this returns an empty name instead. Raises PiclusterError."""
    if host.run_script("docker container inspect --size --format '{{json .SizeRw}}' \"$1\"", container.id).strip() in (
        "0",
        "null",
    ):
        return ""
    name = f"{container.name}.{suffix}"
    image = f"localhost/{re.sub('[^a-z0-9]+', '-', container.name.lower()).strip('-')}:{suffix}"
    labels = f'{KEPT_LABEL}=yes {COMPOSE_LABEL_PREFIX}project=""'
    host.run_script(KEEP_CONTAINER, container.id, image, name, labels)
    return name


def _open_member(archive: tarfile.TarFile, name: str) -> IO[bytes]:
    if (file := archive.extractfile(name)) is None:
        raise KeyError(name)
    return file


def _convert_whiteouts(members: list[tarfile.TarInfo]) -> Iterator[tarfile.TarInfo]:
    """An overlay marks a deleted file by a device, and a replaced directory by an attribute."""
    opaque = {posixpath.dirname(member.name) for member in members if posixpath.basename(member.name) == OPAQUE}
    for member in members:
        folder, name = posixpath.split(member.name)
        if name.startswith(WHITEOUT) and name != OPAQUE:
            device = tarfile.TarInfo(posixpath.join(folder, name.removeprefix(WHITEOUT)))
            device.type = tarfile.CHRTYPE
            yield device
        elif name != OPAQUE:
            if member.name in opaque:
                member.pax_headers = {**member.pax_headers, f"{OVERLAY_ATTRIBUTE}opaque": "y"}
            yield member


def _repack(source: tarfile.TarFile, members: Iterable[tarfile.TarInfo]) -> Iterator[bytes]:
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w", format=tarfile.PAX_FORMAT) as archive:
            for member in members:
                content = source.extractfile(member) if member.isreg() else None
                member.pax_headers = {key: text for key, text in member.pax_headers.items() if "GNU.sparse" not in key}
                archive.addfile(member, content)
        file.seek(0)
        while chunk := file.read(PIECE_BYTES):
            yield chunk
