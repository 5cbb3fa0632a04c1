"""Which layer a container starts with. As with Compose, another image or other settings get an empty one."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple

from picluster.runtime.layer_places import REPLACED_PREFIX, is_replaced_by_update

CURRENT = "current"
ANY_SETTINGS = "any"
FOREIGN_PREFIX = "other-"
SECRET_PREFIX = b"PICLUSTER_WORD_"


class LayerKey(NamedTuple):
    """What a layer was written with."""

    architecture: str
    image: str
    settings: str

    def __str__(self) -> str:
        return " ".join(self)


class LayerChange(NamedTuple):
    """What happens to a container's layers, in this order. Without a `restored` one, the container gets a new layer."""

    deleted: tuple[str, ...] = ()
    set_aside_as: str = ""
    restored: str = ""


def digest_settings(settings: str, variables: Mapping[bytes, bytes], environment_files: Iterable[bytes]) -> str:
    """Add the secrets, which the unit does not show, to its digest of the `settings`. The order of lines does not count.

    Stored layers have the result in their keys. Any other result would give each app an empty layer.
    """
    lines = b"\n".join(name + b"=" + value for name, value in variables.items()).split(b"\n")
    words = b"\n".join(line for line in lines if line.startswith(SECRET_PREFIX))
    texts = (settings.encode(), words, *(text.replace(b"\0", b"").rstrip(b"\n") for text in environment_files))
    return hashlib.sha256(b"\n".join(sorted(b"\n".join(texts).split(b"\n"))) + b"\n").hexdigest()[:16]


def is_layer_for(key: str, image: str, settings: str) -> bool:
    return key.partition(" ")[2] == f"{image} {settings}"


def is_layer_skipped(failed_starts: int) -> bool:
    """The first failure costs only the leftovers. The third start has no layer, since a third failure would move the
    container. If that fails too, the cause is probably another, such as a database that is away, so few later ones do."""
    return failed_starts % 10 == 2


def plan_layer_change(current_key: str, layers: Collection[str], wanted: LayerKey) -> LayerChange:
    """`layers` are the names of the container's layers. Only the last update's layer is kept, and all foreign ones."""
    usable = (
        f"{REPLACED_PREFIX}{wanted.image}-{wanted.settings}",
        f"{FOREIGN_PREFIX}{wanted.image}-{wanted.settings}",
        f"{REPLACED_PREFIX}{wanted.image}-{ANY_SETTINGS}",
    )
    restored = next((name for name in usable if name in layers), "")
    if CURRENT not in layers:
        return LayerChange(restored=restored)
    if is_layer_for(current_key, wanted.image, ANY_SETTINGS):
        return LayerChange(restored=CURRENT)
    architecture, _, rest = current_key.partition(" ")
    name = re.sub("[^0-9a-z]", "-", rest or architecture)
    if architecture != wanted.architecture:
        return LayerChange((), FOREIGN_PREFIX + name, restored)
    outdated = (layer for layer in sorted(layers) if is_replaced_by_update(layer) and layer not in usable)
    return LayerChange(tuple(outdated), REPLACED_PREFIX + name, restored)
