"""Asks a node what its containers have in their layers, and finds the directories that matter."""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.model.serialization import Plain, from_plain
from picluster.core.model.services import Service
from picluster.provision.nodes.requests import RemoteRequest, Reply, SoftwareRequest, last_answer
from picluster.provision.nodes.shell import Answer
from picluster.runtime.layer_places import SET_ASIDE
from picluster.services.layers.remote.fresh_layers import LayerPlace

MAIN_SHARE = 0.8


@frozen_dataclass
class DirectoryUsage:
    """The files of a layer in one directory of the container. Deep ones include those below them."""

    path: str
    bytes: int
    recent_bytes: int
    """The size of the files that the container has changed within an hour, after its start."""
    data_bytes: int
    """The size of the files that look like no cache, no log, and no part of each start."""


Usage = dict[str, list[DirectoryUsage]]


class GetLayerUsage(RemoteRequest[Usage]):
    """The answer has only the services whose containers run on that node."""

    do = "layer_usage"
    services: Sequence[Service]

    def message(self) -> Mapping[str, object]:
        return {"layers": locate_layers(self.services)}

    def read(self, answers: Iterable[Answer]) -> Usage:
        return _parse_usage(last_answer(answers)["usage"])


class InspectLayerUsage(GetLayerUsage):
    """This needs no password for sudo where the node can measure all of its layers by itself."""

    def inspection(self) -> SoftwareRequest[Usage | None]:
        return _InspectLayers()


class _InspectLayers(SoftwareRequest[Usage | None]):
    def arguments(self) -> tuple[str, ...]:
        return ("layers",)

    def read(self, reply: Reply) -> Usage:
        return _parse_usage(reply.require_result()["usage"])


@frozen_dataclass
class LocalLayer:
    """The size of a layer that is in no volume yet, and the space at the path of its volume."""

    bytes: int
    used_bytes: int
    free_bytes: int
    is_mounted: bool


class MeasureLocalLayers(RemoteRequest[dict[str, LocalLayer]]):
    do = "layer_usage"
    services: Sequence[Service]

    def message(self) -> Mapping[str, object]:
        return {"local_layers": {name: volume for name, (volume, _) in locate_layers(self.services).items()}}

    def read(self, answers: Iterable[Answer]) -> dict[str, LocalLayer]:
        return {name: from_plain(LocalLayer, fields) for name, fields in last_answer(answers)["usage"].items()}


def locate_layers(services: Iterable[Service]) -> dict[str, tuple[str, str]]:
    return {service.name: locate_layer(service) for service in services if service.kept_layer}


def locate_layer(service: Service) -> tuple[str, str]:
    """Return the path of the volume or of the card's folder with its layer, and the folder in it with the files."""
    if service.layer is None:
        return SET_ASIDE, f"{service.name}/current/files"
    volume, folder = service.locate_layer_files()
    return volume.path, folder


def build_layer_place(service: Service) -> LayerPlace:
    top, files = locate_layer(service)
    is_copied = bool(service.layer) and service.locate_layer_files()[0].is_copied
    return LayerPlace(service.name, top, posixpath.dirname(files), is_copied)


def _parse_usage(usage: Mapping[str, Sequence[Plain]]) -> Usage:
    return {name: [from_plain(DirectoryUsage, fields) for fields in directories] for name, directories in usage.items()}


def find_main_directory(sizes: Mapping[str, int]) -> str:
    """Return the largest directory at the top, or the deepest one in it that has most of its bytes."""
    directory = "/"
    while True:
        inner = {path: size for path, size in sizes.items() if is_within(path, directory)}
        children = Counter[str]()
        for path in inner.keys() - {directory}:
            children[posixpath.join(directory, posixpath.relpath(path, directory).partition("/")[0])] += inner[path]
        least_bytes = inner.get("/", 0) if directory == "/" else MAIN_SHARE * sum(inner.values())
        child, size = max(sorted(children.items()), key=lambda pair: pair[1], default=("", 0))
        if not size or size < least_bytes:
            return directory
        directory = child


def make_printable(path: str) -> str:
    """A container chooses these names. In `disposable`, a question mark matches the character that it stands for."""
    return "".join(character if character.isprintable() and character != "\\" else "?" for character in path)
