"""The layers of container images that Podman has on this node. It reuses them for new images, so none is sent twice.

Podman syncs its lists of layers and images, but not their files. So after a power cut it can list a layer whose files are
empty. While an image is being loaded, the note `LOADING` therefore names the layers that were there before.
"""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any

from picluster.provision.remote.node import STATE, Node

STORE = "/var/lib/containers/storage"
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


def read_loading_note(node: Node) -> dict[str, Any]:
    """Return the `image` and the earlier `layers` of an unfinished load, or nothing if the last load has finished."""
    return dict(json.loads(node.read_text(LOADING) or "{}"))


def list_stored_layers(node: Node) -> list[str]:
    """Return the SHA-256 of each image layer that is safely on the card, as its registry names it."""
    layers = read_image_layers(node)
    safe_ids = layers.keys() & read_loading_note(node).get("layers", layers)
    return sorted({layers[layer_id]["compressed-diff-digest"].partition(":")[2] for layer_id in safe_ids})
