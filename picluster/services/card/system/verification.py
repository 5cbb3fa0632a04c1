"""Looks for damage in what picluster has put on the card, and tells `picluster up` and the executor. It repairs nothing.

    verification files     picluster's files and software, and Podman's records; that takes seconds
    verification images    reads all layers of the services' images, while no container starts

`up` may change the same files meanwhile, so only what is damaged at two looks counts.
"""

from __future__ import annotations

import json
import re
import sys
import time
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from picluster.core.conditions.reasons import Code, Reason, encode_reasons, make_reason
from picluster.core.model.containers import IMAGES, container_unit_name
from picluster.core.model.service_notes import DAMAGE_NOTE, NOTE_BYTES, note_path
from picluster.core.portable.atomic import write_atomically
from picluster.provision.remote.card.damage import REPORT, is_blank, is_environment_whole, read_damage
from picluster.provision.remote.card.expected_files import list_expected_files
from picluster.provision.remote.layers import STORE, list_layers_of, read_image_layers, read_image_records
from picluster.provision.remote.node import Node
from picluster.services.card.places import LIBRARIES, SOFTWARE
from picluster.services.card.system.stored_layers import find_damaged_records, is_image_described, is_layer_whole
from picluster.services.updates.items import is_container_file

SETTING = re.compile(r"/etc/(?!picluster|systemd/system/).*")
"""Matches what picluster has set in other programs, such as SSH, sudo or the journal. Services start without these files."""
SECOND_LOOK_S = 1.0
STARTS_POLL_S = 5.0
LONGEST_WAIT_S = 900.0
"""After this time, the layers are read although containers are starting. A damaged one may never finish its start."""


def list_linked_images(node: Node) -> dict[str, str]:
    """Return the ID of each image that a link keeps, by the link's path."""
    links = (link for link in node.locate(IMAGES).glob("*") if link.is_symlink() and link.exists())
    return {f"{IMAGES}/{link.name}": link.resolve().name for link in links}


def _is_file_damaged(path: str, file: Path) -> bool:
    """Tell damage from drift. Owners delete or empty settings that they do not want, but nobody fills them with zeros."""
    if SETTING.fullmatch(path) and not (file.is_file() and file.stat().st_size):
        return False
    return is_blank(file)


def find_damaged_paths(node: Node) -> Iterator[str]:
    yield from (path for path in list_expected_files(node) if _is_file_damaged(path, node.locate(path)))
    if node.locate(SOFTWARE).exists() and not is_environment_whole(node.locate(SOFTWARE)):
        yield LIBRARIES
    store = node.locate(STORE)
    yield from (f"{STORE}/{file.relative_to(store)}" for file in find_damaged_records(store))
    records = read_image_records(node)
    layers = read_image_layers(node)
    for path, image_id in list_linked_images(node).items():
        if (folder := store / "overlay-images" / image_id).is_dir():  # Podman may have another store or driver
            record = records.get(image_id)
            if not record or not is_image_described(folder, record) or not {*list_layers_of(record, layers)} <= {*layers}:
                yield path


def map_layers_by_link(node: Node) -> dict[str, list[str]]:
    records = read_image_records(node)
    layers = read_image_layers(node)
    return {path: list_layers_of(records.get(image_id, {}), layers) for path, image_id in list_linked_images(node).items()}


def verify_files(node: Node, pause: Callable[[float], None] = time.sleep) -> None:
    """Begin a new report. The layers that an earlier one names stay in it, with their images."""
    if paths := set(find_damaged_paths(node)):
        pause(SECOND_LOOK_S)
        paths &= set(find_damaged_paths(node))
    publish_damage(node, paths, read_damage(node).get("layers", ()))


def verify_images(node: Node, pause: Callable[[float], None] = time.sleep) -> None:
    """Add each damaged layer to the report as soon as it is found."""

    def is_damaged(layer_id: str) -> bool:
        is_used = any(layer_id in layer_ids for layer_ids in map_layers_by_link(node).values())
        layer = read_image_layers(node).get(layer_id)
        return is_used and layer is not None and not is_layer_whole(node.locate(STORE), layer)

    deadline_s = time.monotonic() + LONGEST_WAIT_S
    looked_s = -STARTS_POLL_S
    newest_first = reversed(read_image_layers(node))
    for layer_id in newest_first:
        while looked_s + STARTS_POLL_S <= time.monotonic() < deadline_s:
            if _is_container_starting(node):
                pause(STARTS_POLL_S)
            else:
                looked_s = time.monotonic()
        if is_damaged(layer_id):
            pause(SECOND_LOOK_S)
            if is_damaged(layer_id):
                damage = read_damage(node)
                publish_damage(node, damage.get("paths", ()), {*damage.get("layers", ()), layer_id})


def _is_container_starting(node: Node) -> bool:
    command = ("systemctl", "list-units", "--no-legend", "--state=activating", container_unit_name("*"))
    return bool((node.commands.ask(*command) or "").strip())


def publish_damage(node: Node, paths: Collection[str], layers: Collection[str]) -> None:
    """Replace the report for `up` and the note for the executor. The images with these layers are damaged too."""
    links = [path for path, layer_ids in map_layers_by_link(node).items() if not {*layers}.isdisjoint(layer_ids)]
    paths = sorted({*paths, *links})
    for path in paths:
        print(f"{path} is damaged", file=sys.stderr)
    containers = [Path(path).name for path in list_linked_images(node)]
    note = encode_reasons(*dict.fromkeys(_explain_damage(path, containers) for path in paths))
    if len(note) > NOTE_BYTES:
        note = encode_reasons(make_reason(Code.CARD_DAMAGED, "more than one file"))
    _replace_file(node.locate(REPORT), json.dumps({"paths": paths, "layers": sorted(layers)}))
    _replace_file(node.locate(note_path(DAMAGE_NOTE)), note)


def _explain_damage(path: str, containers: Collection[str]) -> Reason:
    """Return the reason, whose second value is the container that it is about. Without one, it is about all services."""
    if path.startswith(f"{IMAGES}/"):
        return make_reason(Code.CARD_DAMAGED, "its image", Path(path).name)
    if path.startswith(f"{STORE}/"):
        return make_reason(Code.CARD_DAMAGED, "a record of Podman")
    if path == LIBRARIES:
        return make_reason(Code.CARD_DAMAGED, "picluster's software")
    return make_reason(Code.CARD_DAMAGED, path, *(name for name in containers if is_container_file(path, name)))


def _replace_file(file: Path, text: str) -> None:
    file.parent.mkdir(parents=True, exist_ok=True)
    write_atomically(file, text.encode())


if __name__ == "__main__":
    {"files": verify_files, "images": verify_images}[sys.argv[1]](Node())
