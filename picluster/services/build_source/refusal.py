"""Refuses to deploy an app whose image would have to be built."""

from collections.abc import Collection

from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.apps import builds_of


def refuse_builds(inventory: Inventory, pinned_images: Collection[str]) -> None:
    for image, build in builds_of(inventory).items():
        if image not in pinned_images and not build.is_migrated:
            raise PiclusterError(
                f"{build.app} has build: in its Compose file, but picluster does not build images. Push the image to a "
                "registry, and replace build: with image:"
            )
