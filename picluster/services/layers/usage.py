"""Asks a node what its containers have in their layers, and finds the directories that matter."""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace

from picluster.core.model.containers import is_within
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import Service
from picluster.provision.nodes.requests import Call, Reply, SoftwareRequest, call
from picluster.runtime.layer_places import SET_ASIDE
from picluster.services.layers.remote.fresh_layers import LayerPlace
from picluster.services.layers.remote.layer_usage import LocalLayer, Usage, measure_layers, measure_local_layers

MAIN_SHARE = 0.8


def request_layer_usage(services: Iterable[Service]) -> Call[Usage]:
    return call(measure_layers, locate_layers(services))


def inspect_layer_usage(services: Iterable[Service]) -> Call[Usage]:
    """This needs no password for sudo where the node can measure all of its layers by itself."""
    return replace(request_layer_usage(services), inspection=_InspectLayers())


class _InspectLayers(SoftwareRequest[Usage | None]):
    def arguments(self) -> tuple[str, ...]:
        return ("layers",)

    def read(self, reply: Reply) -> Usage:
        return from_plain(Usage, reply.require_result()["usage"])


def request_local_layers(services: Iterable[Service]) -> Call[dict[str, LocalLayer]]:
    return call(measure_local_layers, {name: volume for name, (volume, _) in locate_layers(services).items()})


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
