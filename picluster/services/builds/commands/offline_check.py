"""Finds what `up` would refuse in a build, for the verdict of `add` and `check`. It asks no Pi and no registry."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_images_beside
from picluster.inventory.images.builds import Build
from picluster.inventory.survival import BuildFindings
from picluster.services.build_source.source import MissingSourceError, is_same_input
from picluster.services.build_source.system.context import read_secrets, read_source
from picluster.services.builds.commands.review import require_features
from picluster.services.builds.pins import SOURCE

USUAL_PLATFORM = "linux/arm64"
PODMAN_OF_DEBIAN_12 = "4.3.1"
PODMAN_OF_DEBIAN_13 = "5.4.2"


def check_builds(builds: Iterable[Build], inventory: Inventory, path: str) -> BuildFindings:
    """`path` is that of the inventory. An image that is migrated, or was built from this source, needs no build."""
    pinned = read_images_beside(path)
    refusals: list[str] = []
    reservations: list[str] = []
    for build in (build for build in builds if not build.is_migrated):
        try:
            source = read_source(build, Path(path), apps_of(inventory).values())
            if is_same_input(pinned.get(build.image + SOURCE, ""), source.digest):
                continue
            require_features(source, USUAL_PLATFORM, [PODMAN_OF_DEBIAN_13])
            read_secrets(build)
        except MissingSourceError as error:
            refusals += [] if build.image in pinned else [str(error)]
        except InventoryError as error:
            refusals.append(str(error.mistakes[0]))
        except PiclusterError as error:
            refusals.append(str(error))
        else:
            for lack in source.dockerfile.list_missing_features(PODMAN_OF_DEBIAN_12)[:1]:
                reservations.append(f"a Pi with Debian 12 cannot build it: {lack}")
    return BuildFindings(*(tuple(text.rstrip(".") for text in dict.fromkeys(texts)) for texts in (refusals, reservations)))
