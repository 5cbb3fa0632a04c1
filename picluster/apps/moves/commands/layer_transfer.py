"""Takes what containers have written outside their mounts along, in a migration from Docker and in an export."""

from __future__ import annotations

import base64
import json
import shlex
from collections.abc import Iterator, Mapping, Sequence

from picluster.apps.moves.folder_matching import FolderPair, MovingApps
from picluster.apps.moves.projects import OldContainer
from picluster.apps.moves.requests import DeleteFiles, ListFolder, PackFolder, UnpackFiles
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_layers import copy_into_container, find_upper_directory, read_layer_archive
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import IMAGES, Mount, Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.apps import list_disposable_paths
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import Reply
from picluster.provision.nodes.shell import Shell
from picluster.services.volume_data.incoming_data import INCOMING, VolumeCommand, format_volume_script

DESCRIBE_IMAGE = """image=$(readlink "$1"); echo "${image##*/}"; echo "- $(readlink "$2/current/key")"
tr -d '\\n' <"$image/=$(printf "sha256:${image##*/}" | base64 -w 0)"; echo"""
SET_KEY = """ln -sfn "${2:-$(dpkg --print-architecture)} $3 any" "$1/current/key"; chmod 700 "$1"; sync --file-system ."""
COPY_INTO_LAYER = """mount --no-canonicalize --bind . "$PWD"; mount -o remount,bind,nosymfollow "$PWD"; cd "$PWD"
[ -d "$1" ] || exit 0; rm -rf "$2"; mkdir -p "${2%/*}"; cp --archive --no-target-directory "$1" "$2" """


@frozen_dataclass
class InstalledImage:
    id: str
    diff_ids: Sequence[str]
    """Two images with the same list have the same files, whatever IDs Docker and Podman give them."""
    has_layer: bool
    """Whether the container's layer is for this image."""


class GetInstalledImage(VolumeCommand[InstalledImage]):
    service: Service

    def command(self) -> str:
        assert self.service.layer is not None
        words = ("sh", "-ec", DESCRIBE_IMAGE, "-", f"{IMAGES}/{self.service.name}", self.service.layer.path)
        return format_volume_script(self.volume.path, shlex.join(words))

    def read(self, reply: Reply) -> InstalledImage:
        reply.check()
        image_id, key, configuration = reply.lines[-3:]
        return InstalledImage(image_id, json.loads(configuration)["rootfs"]["diff_ids"], image_id in key.split())


class SetLayerKey(VolumeCommand[None]):
    """Note the image of a layer that has come from Docker. If it `is_foreign`, the first start sets the layer aside."""

    service: Service
    image_id: str
    is_foreign: bool

    def command(self) -> str:
        assert self.service.layer is not None
        words = ("sh", "-ec", SET_KEY, "-", self.service.layer.path, "docker" if self.is_foreign else "", self.image_id)
        return format_volume_script(self.volume.path, shlex.join(words))


class CopyIntoLayer(VolumeCommand[None]):
    """Copy the folder around a database to where Docker has it. The container's next start on the Pis deletes the copy."""

    service: Service
    folder: Mount

    def command(self) -> str:
        source = self.folder.source.removeprefix(f"{self.volume.path}/")
        destination = self.service.locate_layer_files()[1] + self.folder.target
        words = ("unshare", "--mount", "sh", "-ec", COPY_INTO_LAYER, "-", source, destination)
        return format_volume_script(self.volume.path, shlex.join(words))


RUNTIME_PATHS = ("/dev", "/proc", "/sys", "/.dockerenv", "/etc/hostname", "/etc/hosts", "/etc/resolv.conf")
"""Docker and Podman mount these."""
PODMAN_PATHS = ("/run/.containerenv", "/run/podman-init")
"""Podman's mount points stay in a layer as empty files. Under Docker, programs would take them for signs of Podman."""


@frozen_dataclass
class MovingLayer:
    service: Service
    container: OldContainer
    pair: FolderPair
    """Its `source` is empty if Docker's layer cannot be copied as a folder."""


def plan_layers(inventory: Inventory, moving: MovingApps, host: DockerHost) -> dict[Volume, list[MovingLayer]]:
    """Raises PiclusterError."""
    services = {service.name: service for service in inventory.services}
    layers: dict[Volume, list[MovingLayer]] = {}
    for app, project in moving:
        for part, name in app.parts.items():
            service = services[name]
            if service.layer and part not in app.without and (container := project.container_of(part)):
                volume, folder = service.locate_layer_files()
                excluded = (*PODMAN_PATHS, *list_disposable_paths(inventory, service))
                pair = FolderPair(folder, find_upper_directory(host, container), tuple(path.strip("/") for path in excluded))
                layers.setdefault(volume, []).append(MovingLayer(service, container, pair))
    return layers


def add_layer_pairs(
    pairs: Mapping[Volume, Sequence[FolderPair]], layers: Mapping[Volume, Sequence[MovingLayer]]
) -> dict[Volume, list[FolderPair]]:
    """Return the folders to copy, with the layers that are folders. Each volume with a layer has an entry."""
    return {
        volume: [*pairs.get(volume, ()), *(layer.pair for layer in layers.get(volume, ()) if layer.pair.source)]
        for volume in (*pairs, *layers)
    }


def stage_archived_layers(
    host: DockerHost, shell: Shell, volume: Volume, layers: Sequence[MovingLayer], first_number: int
) -> Iterator[str]:
    """Stage the layers that are no folders under the next numbers, and yield their folders. The containers have stopped."""
    for number, layer in enumerate((layer for layer in layers if not layer.pair.source), first_number):
        show_progress(f"copying the files of {layer.container.name} (Docker must read its whole image)")
        place = f"{INCOMING}/{number}"
        send(shell, DeleteFiles(volume, place, [b""]))
        send(shell, UnpackFiles(volume, place, "d", read_layer_archive(host, layer.container)))
        yield layer.pair.folder


def label_layers(host: DockerHost, shell: Shell, volume: Volume, layers: Sequence[MovingLayer]) -> None:
    """Note for which image each layer is, after it has come into the volume."""
    for layer in layers:
        installed = send(shell, GetInstalledImage(volume, layer.service))
        is_foreign = not _has_same_image(host, layer, installed)
        image_id = layer.container.image_id.removeprefix("sha256:") if is_foreign else installed.id
        send(shell, SetLayerKey(volume, layer.service, image_id, is_foreign))
        if is_foreign and _has_files(shell, volume, layer):
            show_message(
                f"! {layer.service.name} has a different image on the Pis, so the files outside its mounts are set "
                f"aside: picluster services kept {layer.service.app}"
            )


def deliver_layers(host: DockerHost, shell: Shell, volume: Volume, layers: Sequence[MovingLayer]) -> Iterator[FolderPair]:
    """Give Docker's new containers their files. Layers that are folders are yielded instead, to be copied with the data."""
    for layer in layers:
        for folder in layer.service.list_database_folders(volume):
            send(shell, CopyIntoLayer(volume, layer.service, folder))
        installed = send(shell, GetInstalledImage(volume, layer.service))
        if not installed.has_layer or not _has_same_image(host, layer, installed):
            if _has_files(shell, volume, layer):
                show_message(
                    f"! {layer.container.name} has a different image, so the files outside its mounts stay on the Pis"
                )
        elif layer.pair.source:
            yield layer.pair
        else:
            _copy_by_docker(host, shell, volume, layer)


def _copy_by_docker(host: DockerHost, shell: Shell, volume: Volume, layer: MovingLayer) -> None:
    assert layer.service.container is not None
    targets = layer.service.container.mount_targets - {
        folder.target for folder in layer.service.list_database_folders(volume)
    }
    mounted = (*RUNTIME_PATHS, *targets, *(mount.target for mount in layer.container.mounts))
    without = (*layer.pair.without, *(path[1:] for path in mounted))
    with copy_into_container(host, layer.container) as write:
        send(shell, PackFolder(volume, layer.pair.folder, without), lambda line: write(base64.b64decode(line)))
    if any(entry.kind == b"c" for entry in send(shell, ListFolder(volume, layer.pair.folder, without)).values()):
        show_message(f"! Image files that were deleted in {layer.container.name} will reappear on this Docker host")


def _has_same_image(host: DockerHost, layer: MovingLayer, installed: InstalledImage) -> bool:
    return list(installed.diff_ids) == list(host.inspect_image(layer.container.image_id)["RootFS"]["Layers"])


def _has_files(shell: Shell, volume: Volume, layer: MovingLayer) -> bool:
    return any(entry.size for entry in send(shell, ListFolder(volume, layer.pair.folder)).values())
