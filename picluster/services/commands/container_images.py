"""Gives commands access to container images, and to the file beside the inventory that pins each tag to a digest."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from picluster.inventory.loader import forget_loads
from picluster.provision.secrets import locate_secrets
from picluster.services.containers.image_choice import ContainerImages, Notes, format_image_notes, parse_image_notes
from picluster.services.system.image_registry import ImageRegistry, layer_directory
from picluster.services.system.registry_logins import Logins


def image_notes_path(inventory: Path) -> Path:
    """Return the path of the file beside the inventory that pins each image's tag to a digest."""
    return inventory.with_suffix(".images.json")


def open_container_images(inventory: Path, say: Callable[[str], None]) -> ContainerImages:
    """Return the `ContainerImages` of this inventory, with its pinned digests and its logins for registries.

    `say` receives progress messages. Raises PiclusterError if the file of pinned
    digests is damaged.
    """
    path = image_notes_path(inventory)
    notes = parse_image_notes(path.read_text(encoding="utf-8"), str(path)) if path.exists() else {}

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
