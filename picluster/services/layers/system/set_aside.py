"""Keeps the layers with data of removed containers, until their folders are in a volume or the owner gives them up."""

from __future__ import annotations

import errno
import fcntl
import json
import os
import shutil
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.core.model.containers import is_within
from picluster.core.system.durable import write_durably
from picluster.core.system.files import sync_directory_entries
from picluster.provision.remote.card.containers import StoredContainer
from picluster.provision.remote.card.usage import is_low_on_space
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.services.layers.file_kinds import is_dispensable, is_disposable
from picluster.services.layers.findings import Start
from picluster.services.layers.places import LOOKS, MARK, SET_ASIDE
from picluster.services.layers.system.listing import list_data, read_disposable_paths

MOST_LAYERS = 3
"""Of an app that keeps restarting, the oldest layer stays, and the newest ones."""


class KeptLayers:
    """The layers that were set aside for one service, and the mark on its present one. Methods raise OSError."""

    def __init__(self, node: Node, service: str) -> None:
        self._node = node
        self._service = service
        self._folder = node.locate(f"{SET_ASIDE}/{service}")
        self._mark = self._folder / MARK

    @contextmanager
    def lock(self) -> Iterator[None]:
        """Keep the watch and the container's unit from working on its layer at the same time."""
        path = self._node.locate(f"{LOOKS}/{self._service}.lock")
        path.parent.mkdir(exist_ok=True)
        with path.open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            yield

    def mark(self, container: StoredContainer, start: Start) -> None:
        """Have the container's layer set aside at its end, also after a power cut."""
        if self.read_mark(container) is None:
            self._folder.parent.mkdir(mode=0o700, exist_ok=True)
            self._folder.mkdir(exist_ok=True)
            write_durably(self._mark, json.dumps([container.id, *start]).encode())

    def read_mark(self, container: StoredContainer) -> Start | None:
        """Return the start of the container if its layer is marked."""
        with suppress(FileNotFoundError):
            marked_id, *start = json.loads(self._mark.read_bytes())
            return Start(*start) if marked_id == container.id else None
        return None

    def unmark(self) -> None:
        self._mark.unlink(missing_ok=True)

    def forget_container(self) -> None:
        """Delete the mark, and what the watch remembers of a container that has ended."""
        self.unmark()
        self._node.locate(f"{LOOKS}/{self._service}.json").unlink(missing_ok=True)

    def set_aside(self, container: StoredContainer) -> str:
        """Take the marked layer from a container that has ended, and return a sentence for the journal, which may be empty.

        This works on a full card too. There the layer's caches and logs are deleted.
        """
        start = self.read_mark(container)
        sizes = list_data(container.layer, start, read_disposable_paths(self._node, self._service)) if start else {}
        if not sizes:
            return ""
        if is_low_on_space(self._node):
            _delete_dispensable_files(container.layer)
        layers = self._list_layers()
        # A Pi's clock may be behind after a boot, so a number gives the order.
        number = int(layers[-1].name.partition("_")[0]) + 1 if layers else 1
        layer = self._folder / f"{number}_{time.strftime('%Y-%m-%d-%H%M%S')}"
        with suppress(OSError):  # `_read_sizes` does without it
            write_durably(layer.with_suffix(".json"), json.dumps(sizes).encode())
        _move_layer(container.layer, layer)
        sync_directory_entries(self._folder)
        for surplus in [*layers, layer][1 : 1 - MOST_LAYERS]:
            _delete_layer(surplus)
        return f"what {self._service} has written outside its volumes is in {layer}"

    def find_layer(self, folder: str, changed_file: Path | None = None) -> Path | None:
        """Return the newest layer with data in this folder of the container, unless `changed_file` was changed later."""
        layers = [layer for layer in self._list_layers() if any(is_within(path, folder) for path in _read_sizes(layer))]
        layers = [layer for layer in layers if not layer.with_suffix(".partial").exists()]
        if layers and changed_file and changed_file.lstat().st_mtime > layers[-1].stat().st_ctime:
            return None
        return layers[-1] if layers else None

    def note_brought(self, layer: Path, folder: str) -> None:
        """Remember that a volume has got this folder of the layer."""
        write_durably(layer.with_suffix(".brought"), json.dumps([*_read_brought(layer), folder]).encode())

    def list_open_data(self, mounted: Collection[str] | None, *, is_final: bool = False) -> dict[str, int]:
        """Return the sizes of the files that the owner has neither kept nor given up.

        `mounted` are the container's mount points; None stands for all folders that were brought into a volume. If no update
        can take those back, that `is_final`, and layers without such files are deleted.
        """
        disposable = read_disposable_paths(self._node, self._service)
        open_sizes: dict[str, int] = {}
        for layer in self._list_layers():
            kept_folders = [folder for folder in _read_brought(layer) if mounted is None or folder in mounted]
            sizes = _read_sizes(layer)
            remaining = {path: size for path, size in sizes.items() if not any(is_within(path, top) for top in kept_folders)}
            if is_final and remaining != sizes:
                write_durably(layer.with_suffix(".json"), json.dumps(remaining).encode())
            remaining = {path: size for path, size in remaining.items() if not is_disposable(path, disposable)}
            if is_final and not remaining:
                _delete_layer(layer)
            for path, size in remaining.items():
                open_sizes[path] = open_sizes.get(path, 0) + size
        return open_sizes

    def delete_if_empty(self) -> None:
        """Delete the service's folder if it has no layer and no mark, so that its starts need not look into it."""
        if self._folder.exists() and not self._mark.exists() and not self._list_layers():
            shutil.rmtree(self._folder)

    def _list_layers(self) -> Sequence[Path]:
        """Return the layers, the oldest first."""
        layers = (path for path in self._folder.glob("[0-9]*_*") if not path.suffix)
        return sorted(layers, key=lambda layer: int(layer.name.partition("_")[0]))


def _move_layer(source: Path, layer: Path) -> None:
    try:
        source.rename(layer)
    except OSError as error:
        if error.errno != errno.EXDEV:
            raise
        _copy_layer(source, layer)
    else:
        with suppress(OSError):  # Podman removes a container without it too
            source.mkdir()


def _copy_layer(source: Path, layer: Path) -> None:
    """If this fails, the part stays marked, and fills no volume."""
    write_durably(layer.with_suffix(".partial"), b"")
    layer.mkdir()
    # Unlike shutil, cp keeps owners, and the devices and attributes that mark deleted files.
    try:
        Commands().run("cp", "--archive", "--no-target-directory", str(source), str(layer))
        Commands().run("sync", "--file-system", str(layer))
    except Failure as error:
        raise OSError(error) from error
    layer.with_suffix(".partial").unlink()


def _read_sizes(layer: Path) -> dict[str, int]:
    with suppress(FileNotFoundError):
        return dict(json.loads(layer.with_suffix(".json").read_bytes()))
    return list_data(layer, Start(0.0, 0.0), ())


def _delete_dispensable_files(layer: Path) -> None:
    for folder, _, names in os.walk(layer):
        for path in (Path(folder, name) for name in names):
            if is_dispensable(f"/{path.relative_to(layer)}"):
                path.unlink()


def _read_brought(layer: Path) -> list[str]:
    with suppress(FileNotFoundError):
        return list(json.loads(layer.with_suffix(".brought").read_bytes()))
    return []


def _delete_layer(layer: Path) -> None:
    shutil.rmtree(layer)
    for suffix in (".json", ".brought", ".partial"):
        layer.with_suffix(suffix).unlink(missing_ok=True)
