"""Reads what the images in Podman's store on this node declare."""

from __future__ import annotations

import base64
from pathlib import Path

from picluster.core.model.containers import IMAGES
from picluster.core.model.services import Service
from picluster.services.containers.container_mounts import plan_container_mounts
from picluster.services.containers.image import read_volumes
from picluster.services.updates.node_paths import release_path


def read_image_configuration(image: Path) -> bytes:
    """Return the JSON configuration of an image in Podman's store. Raises OSError.

    `image` is a folder in the store, or a link to it. The file's name is the image's ID in base64.
    """
    name = base64.b64encode(f"sha256:{image.resolve().name}".encode()).decode()
    return (image / f"={name}").read_bytes()


def find_paths_without_volume(service: Service, images: Path = Path(IMAGES)) -> list[str]:
    """Return the paths that the service's image declares for data, and that no volume covers. Raises OSError.

    `images` is the directory with each service's stored image. The list is empty for a service without a container.
    """
    if service.container is None:
        return []
    declared = read_volumes(read_image_configuration(images / service.name))
    return [mount.target for mount in plan_container_mounts(service, service.container, declared).local]


def read_tag_digest(unit: str, root: Path = Path("/")) -> str:
    """Return the digest that the tag of this unit's image had, or an empty text if the node does not know it.

    `root` is the directory below which the node's files are read.
    """
    try:
        return (root / release_path(unit)[1:]).read_text(encoding="utf-8")
    except OSError:
        return ""
