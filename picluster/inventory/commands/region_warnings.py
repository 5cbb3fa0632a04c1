"""Checks that the countries and time zones of an inventory exist, before a verb changes anything."""

from __future__ import annotations

from pathlib import Path

from picluster.core.system.time_zones import time_zones
from picluster.errors import InventoryError, Mistake
from picluster.inventory.files import read_document
from picluster.inventory.regions import find_unknown_places


def require_places(path: Path) -> None:
    """Raises InventoryError with unknown values, and similar ones that exist."""
    if mistakes := doubtful_places(path):
        raise InventoryError(mistakes)


def doubtful_places(path: Path) -> list[Mistake]:
    """The same as warnings, for clusters that already run with such an inventory."""
    return find_unknown_places(read_document(path).text, str(path), time_zones())
