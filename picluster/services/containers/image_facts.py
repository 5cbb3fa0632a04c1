"""What images declare besides their Compose file: volumes, and a health check. `up` notes it in the list of images, as

    "docker.io/library/wordpress:6 volumes": "/var/www/html"
    "docker.io/nodered/node-red:4 health": "interval=30s timeout=5s start_period=0s retries=3"

so that an inventory reads the same without a network.
"""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.services.containers.image import Reference, read_health_check, read_health_times, read_volumes
from picluster.services.containers.inventory import expand_image_reference

VOLUMES = " volumes"
HEALTH = " health"


@frozen_dataclass
class ImageFacts:
    """The volumes and the health check that an image declares."""

    volumes: tuple[str, ...] = ()
    health: Mapping[str, str] | None = None
    """The times of its HEALTHCHECK, by their keys in a Compose file; None if it has none."""


def read_image_facts(notes: Mapping[str, str], image: str) -> ImageFacts:
    """Return the volumes and the times of the health check that are noted for an image, named as in its Compose file.

    `notes` has the entries that `add_image_facts` has made. Without a noted health check, the times are None.
    """
    reference = expand_image_reference(image)
    volumes = notes.get(reference + VOLUMES, "")
    health = notes.get(reference + HEALTH)
    times = None if health is None else dict(setting.partition("=")[::2] for setting in health.split())
    return ImageFacts(tuple(filter(None, volumes.split(":"))), times)


def presume_volumes(notes: Mapping[str, str], reference: str) -> dict[str, str]:
    """Return the note that gives a new tag the volumes of the image's other tags, until `add_image_facts` replaces it.

    Without it, a container would seem to lose its data between the edit of its tag and the next `up`.
    """
    if reference in notes or reference + VOLUMES in notes or "@" in reference:
        return {}
    image = Reference.read(reference)
    paths = {
        path
        for key, value in notes.items()
        if key.endswith(VOLUMES)
        and ((other := Reference.read(key.removesuffix(VOLUMES))).registry, other.name) == (image.registry, image.name)
        for path in value.split(":")
    }
    return {reference + VOLUMES: ":".join(sorted(paths))} if paths else {}


def add_image_facts(notes: Mapping[str, str], reference: str, configuration: bytes) -> dict[str, str]:
    """Return a copy of the notes with the volumes and the health check that this configuration of the image declares.

    `reference` is the image's full name, under which they are noted in place of any earlier ones.
    """
    new_notes = {key: value for key, value in notes.items() if key not in (reference + VOLUMES, reference + HEALTH)}
    if volumes := read_volumes(configuration):
        new_notes[reference + VOLUMES] = ":".join(volumes)
    if read_health_check(configuration):
        new_notes[reference + HEALTH] = " ".join(f"{key}={value}" for key, value in read_health_times(configuration).items())
    return new_notes
