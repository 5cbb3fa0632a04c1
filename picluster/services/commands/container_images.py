"""Gives commands access to container images, and to the file beside the inventory that pins each tag to a digest."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from picluster.core.console.dialogue import show_message
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.loader import forget_loads
from picluster.provision.secrets import locate_secrets
from picluster.services.containers.image_choice import ContainerImages, Notes, format_image_notes, parse_image_notes
from picluster.services.system.image_registry import ImageRegistry, layer_directory
from picluster.services.system.registry_logins import Logins


def image_notes_path(inventory: Path) -> Path:
    """Return the path of the file beside the inventory that pins each image's tag to a digest."""
    return inventory.with_suffix(".images.json")


def _read_image_notes(inventory: Path) -> Notes:
    path = image_notes_path(inventory)
    return parse_image_notes(path.read_text(encoding="utf-8"), str(path)) if path.exists() else {}


def delete_unused_builds(path: Path, inventory: Inventory) -> None:
    """Delete from this computer's cache the built images that no inventory uses, or could roll back to."""
    in_use = {service.container.image for service in inventory.services if service.container}

    def list_wanted(other: Path) -> Iterator[str]:
        for key, value in _read_image_notes(other).items():
            if key.partition(" ")[0] in in_use or other != path.resolve():
                yield from re.findall(r"sha256:\w+", value)

    try:
        ImageRegistry(layer_directory()).delete_built_images(list_wanted)
    except (OSError, PiclusterError) as error:
        show_message(f"! built images stay in {layer_directory()} on this computer: {error}")


def open_container_images(inventory: Path, say: Callable[[str], None]) -> ContainerImages:
    """Return the `ContainerImages` of this inventory, with its pinned digests and its logins for registries.

    `say` receives progress messages. Raises PiclusterError if the file of pinned
    digests is damaged.
    """
    path = image_notes_path(inventory)
    notes = _read_image_notes(inventory)

    def save_notes(new_notes: Notes) -> None:
        """Write the pinned digests to their file, unless it has them already."""
        if not path.exists() or parse_image_notes(path.read_text(encoding="utf-8"), str(path)) != new_notes:
            path.write_text(format_image_notes(new_notes), encoding="utf-8")
            forget_loads()

    logins = Logins(locate_secrets(inventory))
    registry = ImageRegistry(layer_directory(), lambda: say("waiting for another download of the same image …"), logins)
    registry.saved = inventory.with_suffix(".images")

    def keep_cached(digests: Collection[str]) -> None:
        registry.keep_for(inventory, digests)
        registry.forget_old()

    return ContainerImages(registry, dict(notes), save_notes, say, keep_cached)
