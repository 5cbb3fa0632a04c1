"""The requests by which a migration and an export prepare a layer, and learn and say for which image it is."""

from __future__ import annotations

import json
import shlex
from collections.abc import Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import IMAGES, Mount
from picluster.core.model.services import Service
from picluster.provision.nodes.requests import Reply
from picluster.services.volume_data.incoming_data import VolumeCommand, format_volume_script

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
        words = ("sh", "-ec", SET_KEY, "-", self.service.layer.path, "docker" * self.is_foreign, self.image_id)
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
