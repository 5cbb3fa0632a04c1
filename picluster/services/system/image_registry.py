"""Gets container images from their registries (opencontainers/distribution-spec, "Pulling manifests" and "Pulling blobs").

This machine gets each layer once, and sends it to all nodes. So they need no internet, and the home's line carries it once.
What was fetched stays in a directory, under its SHA-256.

A registry that refuses an anonymous request names the server that gives tokens (distribution: "Token Authentication").
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import TypeVar
from urllib.parse import urlencode

from picluster.cards.system.downloads import RefusedError, Web
from picluster.cards.system.image_cache import ImageCache, cache_directory
from picluster.errors import ImageError
from picluster.provision.steps import StoredBlob
from picluster.services.containers.image import INDEX_TYPES, MANIFEST_TYPES, Layer, Reference

__all__ = ["ImageRegistry", "layer_directory"]

Found = TypeVar("Found")

HOSTS = {"docker.io": "registry-1.docker.io"}
"""Registries whose server has another name."""
OWN = re.compile(r"(localhost|127\.\d+\.\d+\.\d+)(:\d+)?")
"""Registries on this machine need no certificate, as for Docker and Podman."""
LONGEST_DOCUMENT = 4 << 20
CHALLENGE = re.compile(r'(\w+)="([^"]*)"')
PIECE_BYTES = 1 << 18
KEPT_S = 60 * 86_400
"""Layers that no run has used for so long are deleted."""


def layer_directory(environment: Mapping[str, str] = os.environ) -> Path:
    """The directory of fetched layers."""
    return cache_directory(environment).with_name("containers")


class ImageRegistry:
    """`waiting` is called when another process fetches the same layer."""

    def __init__(self, directory: Path, waiting: Callable[[], None] = lambda: None) -> None:
        self._cache = ImageCache(directory)
        self._waiting = waiting
        self._tokens: dict[tuple[str, str], str] = {}

    def document(self, reference: Reference, which: str) -> bytes:
        """The index or manifest with this tag or digest (`sha256:…`). Raises ImageError."""
        wanted = which.removeprefix("sha256:") if which.startswith("sha256:") else ""
        kept = self._cache.path(wanted)
        if wanted and self.has(wanted):
            return kept.read_bytes()
        accept = ", ".join((*INDEX_TYPES, *MANIFEST_TYPES))
        url = f"{_base(reference)}/manifests/{which}"
        found = self._asked(reference, url, lambda web: web.get(url, LONGEST_DOCUMENT), {"Accept": accept})
        digest = hashlib.sha256(found).hexdigest()
        if wanted and wanted != digest:
            raise ImageError(f"{url} has another content than its digest says. Try again later")
        with self._cache.part(digest, url, self._waiting) as part:
            part.begin("")
            part.append(found)
            part.finish(digest)
        return found

    def blob(self, layer: Layer) -> StoredBlob:
        """The layer, which has to be fetched before it is read."""
        path = self._cache.path(layer.digest)
        return StoredBlob(name=layer.digest[:12], sha256=layer.digest, length=layer.size, read=lambda: _pieces(path))

    def has(self, digest: str) -> bool:
        """Whether the layer was fetched; then it counts as used today."""
        with suppress(OSError):
            os.utime(self._cache.path(digest))
            return True
        return False

    def fetch(self, reference: Reference, layer: Layer, tell: Callable[[int], None]) -> None:
        """`tell` receives the number of bytes so far. Raises ImageError."""
        url = f"{_base(reference)}/blobs/sha256:{layer.digest}"
        with self._cache.part(layer.digest, url, self._waiting) as part:
            if self.has(layer.digest):
                return
            self._asked(reference, url, lambda web: web.fetch(url, part, layer.size, tell), {})
            if _digest_of(part.path) != layer.digest:
                part.begin("")
                raise ImageError(f"{url} has another content than its digest says. Try again later")
            part.finish(layer.digest)

    def forget_old(self) -> None:
        """Delete what has not been used for long."""
        with suppress(OSError):
            for path in self._cache.directory.iterdir():
                if path.stat().st_mtime < time.time() - KEPT_S:
                    path.unlink(missing_ok=True)

    def _asked(self, reference: Reference, url: str, ask: Callable[[Web], Found], headers: Mapping[str, str]) -> Found:
        """The answer, with a token if the registry asks for one."""
        place = reference.registry, reference.name
        web = Web(plain=url.startswith("http:"), headers={**headers, **self._credentials(place)})
        try:
            return ask(web)
        except RefusedError as refused:
            if refused.status != 401 or not self._identify(reference, refused.challenge):
                raise
        return ask(Web(plain=url.startswith("http:"), headers={**headers, **self._credentials(place)}))

    def _credentials(self, place: tuple[str, str]) -> Mapping[str, str]:
        return {"Authorization": f"Bearer {self._tokens[place]}"} if place in self._tokens else {}

    def _identify(self, reference: Reference, challenge: str) -> bool:
        """Get a token for anonymous users; False where the registry offers none."""
        words = dict(CHALLENGE.findall(challenge))
        realm = words.pop("realm", "")
        if not challenge.lower().startswith("bearer ") or not realm:
            return False
        asked = {"service": words.get("service", ""), "scope": words.get("scope", f"repository:{reference.name}:pull")}
        answer = Web(plain=_base(reference).startswith("http:")).get(f"{realm}?{urlencode(asked)}", LONGEST_DOCUMENT)
        with suppress(ValueError, AttributeError):
            told = json.loads(answer)
            self._tokens[reference.registry, reference.name] = str(told.get("token") or told["access_token"])
            return True
        return False


def _base(reference: Reference) -> str:
    scheme = "http" if OWN.fullmatch(reference.registry) else "https"
    return f"{scheme}://{HOSTS.get(reference.registry, reference.registry)}/v2/{reference.name}"


def _pieces(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        while piece := file.read(PIECE_BYTES):
            yield piece


def _digest_of(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
