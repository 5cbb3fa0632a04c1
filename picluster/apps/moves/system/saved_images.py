"""Takes an image that no registry has from Docker, into a directory of parts by digest, and gives it back."""

from __future__ import annotations

import io
import json
import tarfile
import tempfile
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import IO

from picluster.errors import PiclusterError
from picluster.services.system.image_archives import PIECE_BYTES, store_archive


def save_image(archive: Iterable[bytes], directory: Path) -> str:
    """Store the output of `docker save` in `directory` as blobs named by digest, and return the manifest's digest.

    `archive` yields that output in chunks, and has to hold exactly one image. The directory is created if needed. Raises
    PiclusterError if the output is not understood.
    """
    directory.mkdir(mode=0o700, exist_ok=True)
    with tempfile.TemporaryFile(dir=directory) as file:
        file.writelines(archive)
        return store_archive(file, directory)


def list_image_ids(directory: Path, digest: str) -> list[str]:
    """Return the IDs that Docker may have for a saved image. They differ with containerd's store.

    `digest` is that of the image's manifest in `directory`, as `save_image` returns it.
    """
    original_ids = [file.stem for file in directory.glob("*.manifest") if file.read_text(encoding="ascii") == digest]
    return [f"sha256:{image_id}" for image_id in (*original_ids, _list_blobs(directory, digest)[0])]


def pack_image(directory: Path, digest: str, name: str) -> Iterator[bytes]:
    """Yield the chunks of a tar archive for `docker load`, with the image that `directory` has under `digest`, tagged as
    `name`. Raises PiclusterError if a blob cannot be read."""
    blobs = _list_blobs(directory, digest)
    listing = json.dumps([{"Config": blobs[0], "RepoTags": [name], "Layers": blobs[1:]}]).encode()
    yield from _pack_file("manifest.json", io.BytesIO(listing))
    for blob in dict.fromkeys(blobs):
        try:
            with (directory / blob).open("rb") as file:
                yield from _pack_file(blob, file)
        except OSError as error:
            raise PiclusterError(f"part of {name} cannot be read: {error}. Restore the folder {directory}") from error
    yield bytes(2 * tarfile.BLOCKSIZE)


def _list_blobs(directory: Path, digest: str) -> list[str]:
    """Return the file names of a saved image's configuration, and then of each of its layers.

    `digest` is that of the image's manifest in `directory`, as `save_image` returns it.
    """
    manifest = json.loads((directory / digest.removeprefix("sha256:")).read_bytes())
    return [descriptor["digest"].removeprefix("sha256:") for descriptor in (manifest["config"], *manifest["layers"])]


def _pack_file(name: str, file: IO[bytes]) -> Iterator[bytes]:
    """Yield one member of a tar archive in chunks: its header, the file's content, and the padding."""
    header = tarfile.TarInfo(name)
    header.size = file.seek(0, io.SEEK_END)
    file.seek(0)
    yield header.tobuf()
    while chunk := file.read(PIECE_BYTES):
        yield chunk
    yield bytes(-header.size % tarfile.BLOCKSIZE)
