"""Lists what a container on a Pi has outside the mounts of its Compose file. An export does not take that along."""

from __future__ import annotations

import base64
import json
import shlex
from collections.abc import Sequence
from dataclasses import replace

from picluster.apps.moves.layers import RECORD, Layer, classify_layer, parse_layer_records
from picluster.core.model.containers import DATABASE_FOLDERS, Mount, is_within
from picluster.core.model.services import Service
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply

LIST_LAYER = f"""set -eo pipefail; name=$1; shift
list() {{ (cd "$1" && find . -ignore_readdir_race -printf '{RECORD}') | base64 -w 4000; echo -; }}
podman container inspect --format '{{{{json .Created}}}} {{{{json .State.StartedAt}}}}' "$name"
list "$(podman container inspect --format '{{{{.GraphDriver.Data.UpperDir}}}}' "$name")"
for folder; do
    list "$folder"
    (cd "$folder" && find . ! -newer "$folder.image" -print0) | sort -z | comm -z12 - <(sort -z "$folder.files") |
        base64 -w 4000
    echo -
done"""
"""After the times, it prints sections in Base64: the layer, and for each folder its files and those that are still
as the image gave them."""
DATABASE_LOGS = ("-wal", "-journal")
"""The stop writes these into their database."""


class ListLayer(CommandRequest[Layer]):
    """List the layer of a running container, and the folders around its databases that are mounted as single files."""

    rights = Rights.ROOT
    service: Service
    disposable: Sequence[str]

    def command(self) -> str:
        return shlex.join(["bash", "-c", LIST_LAYER, "-", self.service.name, *(one.source for one in self._list_folders())])

    def read(self, reply: Reply) -> Layer:
        reply.check()
        times, *lines = reply.lines
        created, started = map(json.loads, times.split())
        layer, *sections = map(base64.b64decode, "".join(lines).split("-")[:-1])
        files = parse_layer_records(layer)
        for mount, records, of_image in zip(self._list_folders(), sections[::2], sections[1::2], strict=True):
            image_paths = {name[1:] for name in of_image.decode(errors="surrogateescape").split("\0")}
            added = (file for file in parse_layer_records(records) if file.path not in image_paths)
            # Such a folder is older than the container, so its times tell nothing of the start.
            files += [
                replace(file, path=mount.target + file.path, modified_s=0.0, changed_s=0.0)
                for file in added
                if not file.path.endswith(DATABASE_LOGS)
            ]
        return classify_layer({"Created": created, "State": {"StartedAt": started}}, files, self.disposable)

    def _list_folders(self) -> list[Mount]:
        mounts = self.service.container.mounts if self.service.container else ()
        tops = [f"{volume.path}/{DATABASE_FOLDERS}" for volume in self.service.volumes]
        return [mount for mount in mounts if any(is_within(mount.source, top) for top in tops)]
