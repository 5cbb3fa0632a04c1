"""Measures a container's layer, asks the runtime for a fresh one, or withdraws that request.

`picluster.runtime.layer_places` describes where layers and requests are.
"""

from __future__ import annotations

import shutil
from contextlib import suppress
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import classify_mounts, locate_in_volume
from picluster.runtime.layer_places import FRESH_REQUESTS
from picluster.services.layers.remote.layer_usage import find_layer_on_card
from picluster.volumes.remote import swap

LARGE_BYTES = 100_000_000
NOTICEABLE_BYTES = 1_000_000
ROOM_TO_START_BYTES = 10_000_000


@frozen_dataclass
class LayerPlace:
    service: str
    volume: str
    """The path of the volume, or of the card's folder."""
    folder: str
    is_copied: bool


@frozen_dataclass
class LayerSize:
    bytes: int
    free_bytes: int
    """The room that is left in its volume."""

    @property
    def is_large(self) -> bool:
        """Whether it is worth asking if the owner wants to keep it."""
        return self.bytes >= min(LARGE_BYTES, max(NOTICEABLE_BYTES, self.free_bytes))

    @property
    def fills_volume(self) -> bool:
        return self.free_bytes < ROOM_TO_START_BYTES <= self.bytes


def measure_layer(node: Node, place: LayerPlace) -> LayerSize | None:
    """The size is unknown while the volume is closed."""
    if (layer := _find_layer(node, place)) is None:
        return None
    if not layer.exists():
        return LayerSize(0, shutil.disk_usage(layer.parent).free if layer.parent.exists() else 0)
    output = node.commands.ask("du", "-sk", str(layer), most_s=swap.LONGEST_S)  # fails if a file vanishes meanwhile
    return LayerSize(int(output.split()[0]) * 1024, shutil.disk_usage(layer).free) if output else None


def request_fresh_layer(node: Node, place: LayerPlace, update_mark: str, *, deletes: bool) -> None:
    """The container has to be stopped. With `deletes`, its volume has to be open, and the file `update_mark` absent."""
    request = node.locate(f"{FRESH_REQUESTS}/{place.service}")
    request.parent.mkdir(parents=True, exist_ok=True)
    request.touch()
    if not deletes:
        return
    if (layer := _find_layer(node, place)) is None:
        raise Failure(f"the volume at {place.volume} is not mounted")
    if node.locate(update_mark).exists():
        raise Failure("an update is in progress and may need this layer. Run picluster up first")
    # No start takes the rest of a draft for a layer. A full volume may refuse the new name.
    with suppress(OSError):
        layer = layer.rename(layer.with_name("new"))
    node.commands.run("rm", "--recursive", "--force", "--one-file-system", str(layer), most_s=swap.LONGEST_S)


def withdraw_fresh_layer(node: Node, service: str) -> bool:
    """Tell whether the request was still pending."""
    request = node.locate(f"{FRESH_REQUESTS}/{service}")
    was_pending = request.exists()
    request.unlink(missing_ok=True)
    return was_pending


def _find_layer(node: Node, place: LayerPlace) -> Path | None:
    if place.is_copied and not classify_mounts(node).get(place.volume):
        return None
    return find_layer_on_card(node, place.service) or locate_in_volume(node.locate(place.volume), place.folder)
