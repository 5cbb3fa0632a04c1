"""The layers of container images that Podman has on this node. It reuses them for new images, so none is sent twice.

Podman syncs its lists of layers and images, but not their files. So after a power cut it can list a layer whose files are
empty. While an image is being loaded, the note `LOADING` therefore names the layers that were there before.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from picluster.provision.remote.card.damage import read_damage
from picluster.provision.remote.node import STATE, Node

STORE = "/var/lib/containers/storage"
LINKS = f"{STATE}/images"
LOADING = f"{STATE}/loading-image.json"


def read_image_layers(node: Node) -> dict[str, dict[str, Any]]:
    """Return Podman's record of each image layer that it takes for complete, by the layer's ID."""
    layers = {}
    with suppress(OSError, ValueError, TypeError, AttributeError, KeyError):
        for file in node.locate(STORE).glob("*-layers/layers.json"):
            for layer in json.loads(file.read_bytes()):
                if layer.get("compressed-diff-digest") and not layer.get("flags", {}).get("incomplete"):
                    layers[layer["id"]] = layer
    return layers


def read_image_records(node: Node) -> dict[str, dict[str, Any]]:
    """Return Podman's record of each image, by the image's ID."""
    with suppress(ValueError, TypeError, KeyError):
        return {image["id"]: image for image in json.loads(node.read_if_possible(f"{STORE}/overlay-images/images.json"))}
    return {}


def list_layers_of(image: Mapping[str, Any], layers: Mapping[str, Mapping[str, Any]]) -> list[str]:
    """Return the IDs of the image's layers from the top, down to the first one that is not among `layers`."""
    layer_ids = []
    layer_id = image.get("layer")
    while layer_id:
        layer_ids.append(layer_id)
        layer_id = layers.get(layer_id, {}).get("parent")
    return layer_ids


def read_loading_note(node: Node) -> dict[str, Any]:
    """Return the `image` and the earlier `layers` of an unfinished load, or nothing if the last load has finished."""
    return dict(json.loads(node.read_if_possible(LOADING) or "{}"))


def list_stored_layers(node: Node) -> list[str]:
    """Return the SHA-256 of each image layer that is safely on the card, as its registry names it. While an image is
    damaged, there are none, since its sound layers may be removed with it."""
    if any(path.startswith((STORE, LINKS)) for path in read_damage(node).get("paths", ())):
        return []
    layers = read_image_layers(node)
    safe_ids = layers.keys() & read_loading_note(node).get("layers", layers)
    return sorted({layers[layer_id]["compressed-diff-digest"].partition(":")[2] for layer_id in safe_ids})
