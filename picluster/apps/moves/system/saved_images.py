"""Takes an image that no registry has from Docker, into a directory with its parts under their digests."""

from __future__ import annotations

import hashlib
import io
import json
import posixpath
import tarfile
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import IO

from picluster.errors import PiclusterError
from picluster.services.containers.image import MANIFEST_TYPES

PIECE_BYTES = 1 << 18
KINDS = {b"\x1f\x8b": "+gzip", b"\x28\xb5": "+zstd"}
"""By the first bytes of a layer."""


def save_image(archive: Iterable[bytes], directory: Path) -> str:
    """From the output of `docker save`; returns the digest of its manifest. Raises PiclusterError."""
    directory.mkdir(mode=0o700, exist_ok=True)
    with tempfile.TemporaryFile(dir=directory) as file:
        file.writelines(archive)
        file.seek(0)
        try:
            with tarfile.open(fileobj=file) as saved:
                [listed] = json.load(_member(saved, "manifest.json"))
                configuration = _kept(_member(saved, listed["Config"]), directory, "config.v1+json")
                layers = [_kept(_member(saved, name), directory, "layer.v1.tar") for name in listed["Layers"]]
        except (tarfile.TarError, ValueError, LookupError) as error:
            raise PiclusterError(f"the output of docker save is not understood: {error!r}") from None
    manifest = {"schemaVersion": 2, "mediaType": MANIFEST_TYPES[0], "config": configuration, "layers": layers}
    return str(_kept(io.BytesIO(json.dumps(manifest).encode()), directory, "manifest.v1+json")["digest"])


def _member(saved: tarfile.TarFile, name: str) -> IO[bytes]:
    if (content := saved.extractfile(posixpath.normpath(name))) is None:
        raise LookupError(name)
    return content


def _kept(content: IO[bytes], directory: Path, kind: str) -> dict[str, object]:
    """Its descriptor (opencontainers/image-spec, descriptor.md)."""
    digest, part, first = hashlib.sha256(), directory / "part", b""
    with part.open("wb") as file:
        while piece := content.read(PIECE_BYTES):
            first = first or piece[:2]
            digest.update(piece)
            file.write(piece)
    size = part.replace(directory / digest.hexdigest()).stat().st_size
    kind = f"application/vnd.oci.image.{kind}{KINDS.get(first, '')}"
    return {"mediaType": kind, "digest": f"sha256:{digest.hexdigest()}", "size": size}
