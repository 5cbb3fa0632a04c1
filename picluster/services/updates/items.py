"""The files, images and stamps that a node exchanges in an update, and the form in which its records store them."""

import base64
import json
from collections.abc import Collection, Iterable
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import MOUNTS, SEEDS, container_unit_name, is_within, service_of_unit
from picluster.core.private_values import VALUES_FILE

UNITS = "/etc/systemd/system"


@frozen_dataclass
class FileItem:
    path: str
    content: bytes | None = field(repr=False)
    """The file's bytes. None gives the path what it had before picluster, which is mostly nothing."""
    mode: int = 0o644
    owner: str = "root:root"


@frozen_dataclass
class ImageItem:
    service: str
    target: str = ""
    """The image's folder in Podman's store. It is empty in an offer, and if the service has no image on the node."""


@frozen_dataclass
class StampItem:
    """A stamp, a small named note on the node, as one version has it."""

    name: str
    value: str | None
    """The stamp's text, or None if this version has no such stamp."""


Item = FileItem | ImageItem | StampItem


def is_container_file(path: str, service: str) -> bool:
    """Tell whether the path lies in one of the places that a node has for this container alone."""
    unit = f"{UNITS}/{container_unit_name(service)}"
    return any(is_within(path, place) for place in (unit, f"{unit}.d", f"{MOUNTS}/{service}", f"{SEEDS}/{service}"))


def belongs_to_containers(item: Item, services: Collection[str]) -> bool:
    if isinstance(item, FileItem):
        return any(is_container_file(item.path, service) for service in services)
    return isinstance(item, ImageItem) and item.service in services


def find_container_units(items: Iterable[Item]) -> dict[str, FileItem]:
    files = (item for item in items if isinstance(item, FileItem) and item.content)
    return {name: file for file in files if (name := service_of_unit(file.path.removeprefix(f"{UNITS}/")))}


def is_owner_file(item: Item) -> bool:
    """Tell whether the item is a file that the owner has given, unlike the unit of a container and its values."""
    if not isinstance(item, FileItem):
        return False
    return not (item.path.startswith(f"{UNITS}/container-") or item.path.endswith(VALUES_FILE.partition("{}")[2]))


def serialize_item(item: Item) -> str:
    fields: dict[str, object]
    match item:
        case ImageItem(service, target):
            fields = {"do": "image_link", "service": service, "target": target}
        case StampItem(name, value):
            fields = {"do": "stamp", "name": name, "value": value}
        case FileItem(path, bytes(content), mode, owner):
            encoded = base64.b64encode(content).decode()
            fields = {"do": "write", "path": path, "content": encoded, "mode": mode, "owner": owner}
        case FileItem(path):
            fields = {"do": "restore", "path": path}
    return json.dumps(fields, sort_keys=True)


def parse_item(text: str) -> Item:
    """Parse a file, image or stamp from the JSON that records store. Raises TypeError or ValueError."""
    match json.loads(text):
        case {"do": "image_link", "service": str(service), **rest}:
            return ImageItem(service, str(rest.get("target", "")))
        case {"do": "stamp", "name": str(name), "value": str() | None as value}:
            return StampItem(name, value)
        case {"do": "write", "path": str(path), "content": str(content), "mode": int(mode), "owner": str(owner)}:
            return FileItem(path, base64.b64decode(content), mode, owner)
        case {"do": "restore", "path": str(path)}:
            return FileItem(path, None)
    raise ValueError("it has an item of an unknown kind")
