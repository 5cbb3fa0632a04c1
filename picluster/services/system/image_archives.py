"""Stores an image that Docker or Podman has saved as a directory of parts, each named by its digest."""

from __future__ import annotations

import hashlib
import io
import json
import os
import posixpath
import tarfile
from pathlib import Path
from typing import IO

from picluster.errors import ImageError
from picluster.services.containers.image import MANIFEST_TYPES

PIECE_BYTES = 1 << 18
COMPRESSION_SUFFIXES = {b"\x1f\x8b": "+gzip", b"\x28\xb5": "+zstd"}
"""The suffix of a layer's media type, by the first two bytes of the layer."""


def store_archive(file: IO[bytes], directory: Path) -> str:
    """Store the one image of an archive in Docker's format, and return the digest of its new manifest. The image's ID stays
    the same. Raises ImageError."""
    file.seek(0)
    try:
        with tarfile.open(fileobj=file) as tar:
            [docker_manifest] = json.load(_open_member(tar, "manifest.json"))
            configuration = store_blob(_open_member(tar, docker_manifest["Config"]), directory, "config.v1+json")
            layers = [store_blob(_open_member(tar, name), directory, "layer.v1.tar") for name in docker_manifest["Layers"]]
    except (tarfile.TarError, ValueError, LookupError) as error:
        raise ImageError("the saved image cannot be parsed: it is incomplete, or not from docker save") from error
    manifest = {"schemaVersion": 2, "mediaType": MANIFEST_TYPES[0], "config": configuration, "layers": layers}
    return str(store_blob(io.BytesIO(json.dumps(manifest).encode()), directory, "manifest.v1+json")["digest"])


def _open_member(tar: tarfile.TarFile, name: str) -> IO[bytes]:
    """Open a file in a tar archive for reading. Raises LookupError if the archive has no such file."""
    if (content := tar.extractfile(posixpath.normpath(name))) is None:
        raise LookupError(name)
    return content


def store_blob(content: IO[bytes], directory: Path, kind: str) -> dict[str, object]:
    """Store the content in `directory` under its SHA-256 digest, and return its descriptor: media type, digest and size.

    See opencontainers/image-spec, descriptor.md. `kind` is the end of the media type, such as `layer.v1.tar`, which gets a
    suffix if the content is compressed.
    """
    digest = hashlib.sha256()
    partial_file = directory / f"{os.getpid()}.part"
    first_bytes = b""
    with partial_file.open("wb") as file:
        while chunk := content.read(PIECE_BYTES):
            first_bytes = first_bytes or chunk[:2]
            digest.update(chunk)
            file.write(chunk)
        file.flush()
        os.fsync(file.fileno())
    size = partial_file.replace(directory / digest.hexdigest()).stat().st_size
    media_type = f"application/vnd.oci.image.{kind}{COMPRESSION_SUFFIXES.get(first_bytes, '')}"
    return {"mediaType": media_type, "digest": f"sha256:{digest.hexdigest()}", "size": size}
