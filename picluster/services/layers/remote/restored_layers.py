"""Fits the layers in a volume whose data was replaced to the containers that are installed now.

Otherwise the next start would take a layer with other settings for that of an earlier version, and the next update would
delete it. `picluster.runtime.layer_places` describes the files.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping
from itertools import count
from pathlib import Path

from picluster.core.portable.atomic import replace_link
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.places import OTHER_NAMES_FOLDER
from picluster.services.layers.remote.kept_layers import ASIDE_PREFIX

LISTING = "picluster services kept"


def read_layer_keys(top: Path) -> dict[str, str]:
    """Return the key of each container's current layer in the volume at `top`. No link is followed."""
    layers = (layer for layer in top.glob("_layers/*/current") if layer.resolve() == top.resolve() / layer.relative_to(top))
    return {layer.parent.name: str((layer / "key").readlink()) for layer in layers if (layer / "key").is_symlink()}


def fit_layers(node: Node, top: Path, containers: Collection[str], replaced_keys: Mapping[str, str]) -> list[str]:
    """Give each of the stopped `containers` its restored layer if the image is the same, and set the layer aside if not.

    Returns sentences on what the owner would not expect. `replaced_keys` are those from before the data was replaced.
    """
    units = {name: node.read_text(f"/etc/systemd/system/container-{name}.service") for name in containers}
    notes = []
    for name, unit in units.items():
        keys = read_layer_keys(top)
        if name not in keys and (earlier := _find_earlier_name(node, name, keys, units)):
            _rename_folders(top, earlier, name)
            keys = read_layer_keys(top)
        if name not in keys:
            others = f" Those of other containers are kept: {LISTING} {name}" * bool(keys.keys() - units.keys())
            notes.append(f"This data has no files from outside the mounts of {name}, which starts without any.{others}")
        elif unit:
            notes += _fit_layer(top / "_layers" / name / "current", keys[name], replaced_keys.get(name, ""), unit)
    return notes


def _find_earlier_name(node: Node, name: str, keys: Mapping[str, str], units: Mapping[str, str]) -> str:
    """Return the name under which the data has the container's layer: one that this node has noted, or else that of the
    only unclaimed layer of its image."""
    unclaimed = [other for other in keys if other not in units]
    noted = [other for other in node.read_text(f"{STATE}/{OTHER_NAMES_FOLDER}/{name}").split() if other in unclaimed]
    alike = [other for other in unclaimed if _is_of_image(keys[other], units[name])]
    heirs = [heir for heir, unit in units.items() for other in alike if heir not in keys and _is_of_image(keys[other], unit)]
    return "".join(noted[:1]) or (alike[0] if len(heirs) == 1 else "")


def _rename_folders(top: Path, old: str, new: str) -> None:
    for parent in (top / "_databases", top / "_layers"):
        if not parent.is_symlink() and (parent / old).is_dir() and not (parent / new).exists():
            (parent / old).rename(parent / new)


def _fit_layer(layer: Path, key: str, replaced_key: str, unit: str) -> Iterator[str]:
    name = layer.parent.name
    if not _is_of_image(key, unit):
        first = ASIDE_PREFIX + time.strftime("%Y-%m-%d-%H%M%S", time.gmtime())
        places = (layer.with_name(first if number == 1 else f"{first}-{number}") for number in count(1))
        layer.rename(next(place for place in places if not place.exists()))
        yield (
            f"{name} has another image now, so it starts without the files that it had outside its mounts. "
            f"To restore them: {LISTING} {name}"
        )
    elif key != replaced_key:
        replace_link(layer / "key", f"{key.rpartition(' ')[0]} any")
        if replaced_key and not key.endswith(" any") and not replaced_key.endswith(" any"):
            yield (
                f"{name} has the files outside its mounts back, which it wrote with other settings. "
                f"To reset them: picluster up --force-recreate {name}"
            )


def _is_of_image(key: str, unit: str) -> bool:
    """The units of all releases have the image's ID."""
    words = key.split()
    return len(words) == 3 and words[1] in unit
