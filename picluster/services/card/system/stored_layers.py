"""Verifies the images in Podman's store, without Podman: `podman system check` came only with version 5.1.

Beside each layer, Podman keeps all of the layer's tar archive but the contents of its files (the format of tar-split). With
the files on the card, that has to give the archive again whose SHA-256 the image names.
"""

from __future__ import annotations

import base64
import errno
import gzip
import hashlib
import json
import mmap
import os
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from picluster.provision.remote.card.damage import is_blank

FILE = 1
"""The type of an entry that stands for a file. The others have headers and padding."""
WHITEOUT = b".wh."
BUFFER_BYTES = 1 << 20
SPARSE = b"GNU.sparse."
"""The archive of a layer with such a header cannot be made again, since it left out the holes of a file."""
LISTS = ("overlay-layers/*layers.json", "overlay-images/images.json", "overlay-containers/*containers.json")
DATABASES = {"libpod/bolt_state.db": b"\xed\xda\x0c\xed", "db.sql": b"SQLite format 3"}
"""What the first bytes of each of Podman's databases contain."""
FLAGS = ("defaultNetworkBackend", "overlay/.has-mount-program")


def find_damaged_records(store: Path) -> Iterator[Path]:
    """Yield the records at which Podman fails. It begins missing ones anew, and most empty ones."""
    for file in (file for pattern in LISTS for file in store.glob(pattern)):
        try:
            json.loads(file.read_bytes() or "[]")
        except FileNotFoundError:
            continue
        except (OSError, ValueError):
            yield file
    for name, mark in DATABASES.items():
        if (store / name).exists():
            with (store / name).open("rb") as database:
                if (beginning := database.read(32)) and mark not in beginning:
                    yield store / name
    yield from (store / name for name in FLAGS if (store / name).exists() and is_blank(store / name))


def is_image_described(folder: Path, record: Mapping[str, Any]) -> bool:
    """Tell whether the image's folder has its configuration and its manifests, as Podman's record of it names them."""
    try:
        return all(
            digest == f"sha256:{hashlib.sha256((folder / name_image_file(key)).read_bytes()).hexdigest()}"
            for key, digest in record.get("big-data-digests", {}).items()
            if key.startswith(("manifest", "sha256:"))
        )
    except OSError:
        return False


def name_image_file(key: str) -> str:
    """Return the name under which an image's folder has its manifest, or the configuration with this digest."""
    return key if key == "manifest" else f"={base64.b64encode(key.encode()).decode()}"


def is_layer_whole(store: Path, layer: Mapping[str, Any]) -> bool:
    folder = store / "overlay" / layer["id"]
    try:
        if not _is_link_usable(folder):
            return False
        if layer.get("parent") and is_blank(folder / "lower"):
            return False
        digest = _hash_archive(store, layer["id"])
    except (OSError, ValueError, EOFError, LookupError, zlib.error):
        return False
    return digest in (None, layer["diff-digest"])


def _is_link_usable(folder: Path) -> bool:
    """A layer is mounted through a short link, which may be missing: the first start after a boot makes it again from
    the name in the layer's folder (`repair_layer_links` in the runtime)."""
    name = (folder / "link").read_text(encoding="ascii")
    if not name.isalnum() or not (folder / "diff").is_dir():
        return False
    link = folder.parent / "l" / name
    return not os.path.lexists(link) or link.samefile(folder / "diff")


class LostContentError(ValueError):
    """The store does not keep all that the layer's archive had."""


def _hash_archive(store: Path, layer_id: str) -> str | None:
    """Return the digest of the layer's archive, or None if that cannot be made again. Raises what damaged files cause."""
    archive = hashlib.sha256()
    with mmap.mmap(-1, BUFFER_BYTES) as buffer:
        try:
            for piece in read_layer_archive(store, layer_id, lambda path: _read_from_card(path, buffer)):
                archive.update(piece)
        except LostContentError:
            return None
    return f"sha256:{archive.hexdigest()}"


def read_layer_archive(store: Path, layer_id: str, read_file: Callable[[bytes], Iterable[bytes]]) -> Iterator[bytes]:
    """Yield the layer's tar archive in pieces. Raises LostContentError, and what damaged files cause."""
    with gzip.open(store / f"overlay-layers/{layer_id}.tar-split.gz") as lines:
        for entry in map(json.loads, lines):
            if entry["type"] != FILE:
                segment = base64.b64decode(entry["payload"] or "")
                if SPARSE in segment:
                    raise LostContentError("it has a sparse file")
                yield segment
                continue
            name = base64.b64decode(entry["name_raw"]) if "name_raw" in entry else entry.get("name", "").encode()
            if entry.get("size") and name.rpartition(b"/")[2].startswith(WHITEOUT):
                raise LostContentError("it has a whiteout with content")  # that has become a device
            if entry.get("size"):
                yield from read_file(bytes(store / "overlay" / layer_id / "diff") + os.path.normpath(b"/" + name))


def _read_from_card(path: bytes, buffer: mmap.mmap) -> Iterator[bytes]:
    """Yield the file's content past the page cache, which would hide damage, and lose what the apps have in it."""
    try:
        file = os.open(path, os.O_RDONLY | os.O_NOATIME | os.O_DIRECT)
    except OSError as error:
        if error.errno != errno.EINVAL:
            raise
        file = os.open(path, os.O_RDONLY | os.O_NOATIME)
    try:
        while count := os.readv(file, [buffer]):
            yield buffer[:count]
            if count < len(buffer):
                return
    finally:
        os.close(file)
