"""Takes container images from the nodes that have them, when their registry does not give them."""

from __future__ import annotations

import base64
import binascii
import math
import re
import shlex
import tempfile
from collections.abc import Callable, Collection, Iterable
from pathlib import Path
from typing import TypeVar

from picluster.core.model.inventory import Inventory
from picluster.errors import ImageError, ProvisionError
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import ask_facts
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell
from picluster.provision.versions import NIGHTLY_IMAGES, stamp_name
from picluster.services.containers.image_choice import InstalledImage, list_installed_images
from picluster.services.containers.install import image_link_path, image_marker_path
from picluster.services.system.image_archives import store_archive

Value = TypeVar("Value")
BASE64_LINE = re.compile(r"(?:[A-Za-z0-9+/=]{4})+")
ASK_S = 60.0


class GetImageDocuments(CommandRequest[tuple[bytes, bytes]]):
    rights = Rights.ROOT
    service: str
    image_id: str

    def command(self) -> str:
        configuration = "=" + base64.b64encode(f"sha256:{self.image_id}".encode()).decode()
        files = (shlex.quote(f"{image_link_path(self.service)}/{name}") for name in ("manifest", configuration))
        return " && echo - && ".join(f"base64 -w 4000 {file}" for file in files)

    def read(self, reply: Reply) -> tuple[bytes, bytes]:
        reply.check()
        try:
            manifest, configuration = map(base64.b64decode, "".join(reply.lines).split("-"))
        except (ValueError, binascii.Error):
            raise ProvisionError(reply.problem) from None
        return manifest, configuration


class SaveImage(CommandRequest[None]):
    """Have Podman print an image as an archive, in lines of Base64."""

    rights = Rights.ROOT
    is_stream = True
    image_id: str

    def command(self) -> str:
        script = 'podman save --quiet --format=docker-archive "$0" | base64 -w 4000'
        return shlex.join(["bash", "-o", "pipefail", "-c", script, self.image_id])


class NodeImages:
    """Implements `picluster.services.containers.image_choice.ImageHolders`."""

    def __init__(self, pool: NodePool, inventory: Inventory, cache: Path) -> None:
        self._pool = pool
        self._inventory = inventory
        self._cache = cache
        self._images: dict[str, list[InstalledImage]] = {}

    def survey_others(self, surveyed: Collection[str]) -> Iterable[InstalledImage]:
        names = [service.name for service in self._inventory.services if service.container]
        question = FactsQuery(
            secrets=tuple(map(image_marker_path, names)),
            links=tuple(map(image_link_path, names)),
            stamps=(*map(stamp_name, names), NIGHTLY_IMAGES),
        )
        nodes = [node for node in self._inventory.nodes if node.name not in (*surveyed, *self._images)]
        outcomes = self._pool.run_on_each(nodes, lambda _node, shell: ask_facts(shell, question), ASK_S, quietly=True)
        for node, outcome in outcomes.items():
            self._images[node] = [*list_installed_images(self._inventory, node, outcome.value)] if outcome.value else []
        return [image for node, images in self._images.items() if node not in surveyed for image in images]

    def fetch_documents(self, image: InstalledImage) -> tuple[bytes, bytes]:
        return self._run(image, lambda shell: send(shell, GetImageDocuments(image.service, image.number)), ASK_S)

    def download(self, image: InstalledImage) -> str:
        self._cache.mkdir(mode=0o700, parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=self._cache) as archive:
            complaints: list[str] = []

            def take_line(line: str) -> None:
                if BASE64_LINE.fullmatch(line):
                    archive.write(base64.b64decode(line))
                else:
                    complaints.append(line)

            try:
                self._run(image, lambda shell: send(shell, SaveImage(image.number), take_line), math.inf)
            except ImageError as error:
                raise ImageError(": ".join((str(error), *complaints[-1:]))) from None
            return store_archive(archive, self._cache)

    def _run(self, image: InstalledImage, work: Callable[[Shell], Value], silence_s: float) -> Value:
        nodes = [node for node in self._inventory.nodes if node.name == image.node]
        [outcome] = self._pool.run_on_each(nodes, lambda _node, shell: [work(shell)], silence_s, quietly=True).values()
        if outcome.value is None:
            raise ImageError(f"{image.node} cannot send its image of {image.service}: {outcome.failure}")
        return outcome.value[0]
