"""Caches an inventory with its apps expanded, so that `picluster ps` need not load the Compose reader each time."""

from __future__ import annotations

import hashlib
import json
import os
import time
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from picluster import __version__
from picluster.core.model.inventory import Inventory
from picluster.core.system.files import create_file
from picluster.core.system.user_cache import locate_cache
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.app_parts import AppUrls
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_document, read_inventory
from picluster.inventory.loader import LoadedInventory, load, load_with_details

RECENT_NS = 3_000_000_000
"""A file that has changed so recently may change again without a new timestamp: FAT counts in steps of two seconds."""


def read_inventory_for_listing(path: Path) -> Inventory:
    """Return the inventory as nodes would get it, with the URLs of its apps. It may lack `apps_of`. Raises InventoryError.

    The cache is used only while all files of the apps, and their folders, are unchanged.
    """
    with suppress(OSError, ValueError, LookupError, TypeError, RuntimeError, PiclusterError):
        entry = json.loads(_locate_cache(path).read_bytes())
        if entry["release"] == __version__ and entry["files"] == _stat_files(entry["files"]):
            inventory = load(entry["text"], str(path))
            urls = (AppUrls(tuple(entry["urls"].items())),) if entry["urls"] else ()
            return replace(inventory, settings=(*inventory.settings, *urls))
    began_ns = time.time_ns()
    try:
        reading = load_with_details(read_document(path).text, str(path))
    except InventoryError:
        return read_inventory(path)  # it may tolerate the errors, with a warning that has to come each time
    if apps_of(reading.inventory):
        with suppress(OSError, RuntimeError, PiclusterError):  # without a writable home, each call reads the apps
            _store_cache(path, reading, began_ns)
    return reading.inventory


def _store_cache(path: Path, reading: LoadedInventory, began_ns: int) -> None:
    apps = apps_of(reading.inventory).values()
    sources = [Path(source) for app in apps for source in app.sources]
    named = (path.parent / app.compose for app in apps)  # a symbolic link may get another target
    inputs = (path, path.with_suffix(".images.json"), *named, *sources, *(source.parent for source in sources))
    files = _stat_files(str(file.absolute()) for file in inputs)
    if any(status and status[0] > began_ns - RECENT_NS for status in files.values()):
        return
    urls = reading.inventory.setting(AppUrls)
    text = reading.write_for_nodes().decode(errors="surrogateescape")
    entry = {"release": __version__, "files": files, "text": text, "urls": dict(urls.pairs if urls else ())}
    cache = _locate_cache(path)
    cache.parent.mkdir(parents=True, exist_ok=True)
    cache.unlink(missing_ok=True)
    create_file(cache, json.dumps(entry), 0o600)


def _stat_files(paths: Iterable[str]) -> dict[str, list[int]]:
    """A missing file has an empty list."""
    files: dict[str, list[int]] = {path: [] for path in paths}
    for path in files:
        with suppress(FileNotFoundError):
            status = Path(path).stat()
            files[path] = [status.st_mtime_ns, status.st_ctime_ns, status.st_size, status.st_ino]
    return files


def _locate_cache(path: Path) -> Path:
    return locate_cache("inventories") / f"{hashlib.sha256(os.fsencode(path.absolute())).hexdigest()[:16]}.json"
