"""Lets the steps of `services add` share their loads of an inventory, each of which converts all Compose files.

The loader cannot cache an inventory with apps, since it depends on other files. Only its caller knows when none changes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import lru_cache

from picluster.core.model.inventory import Inventory
from picluster.errors import Mistake
from picluster.inventory.loader import LoadedInventory, load_with_details

_LOADER: ContextVar[Callable[[str, str], LoadedInventory]] = ContextVar("loader", default=load_with_details)
KEPT_TEXTS = 4


@contextmanager
def reusing_loads() -> Iterator[None]:
    """Within the block, a recent text is not loaded again. The block must not write the files of an app."""
    token = _LOADER.set(lru_cache(KEPT_TEXTS)(_LOADER.get()))
    try:
        yield
    finally:
        _LOADER.reset(token)


def load(text: str, source: str) -> Inventory:
    """Like the loader's function of this name."""
    return _LOADER.get()(text, source).inventory


def list_inventory_warnings(text: str, source: str) -> list[Mistake]:
    """Like the loader's function of this name."""
    return _LOADER.get()(text, source).warnings
