"""Gives verbs access to container images, with the notes beside the inventory."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from picluster.provision.secrets import place_of
from picluster.services.containers.image_choice import ContainerImages, Notes, read_notes, written_notes
from picluster.services.system.image_registry import ImageRegistry, layer_directory
from picluster.services.system.registry_logins import Logins


def notes_path(inventory: Path) -> Path:
    return inventory.with_suffix(".images.json")


def container_images(inventory: Path, say: Callable[[str], None]) -> ContainerImages:
    """Raises PiclusterError where the notes are damaged."""
    path = notes_path(inventory)
    notes = read_notes(path.read_text(encoding="utf-8"), str(path)) if path.exists() else {}

    def keep(changed: Notes) -> None:
        if not path.exists() or read_notes(path.read_text(encoding="utf-8"), str(path)) != changed:
            path.write_text(written_notes(changed), encoding="utf-8")

    logins = Logins(place_of(inventory))
    registry = ImageRegistry(layer_directory(), lambda: say("waiting for another download of the same image"), logins)
    registry.saved = inventory.with_suffix(".images")
    registry.forget_old()
    return ContainerImages(registry, dict(notes), keep, say)
