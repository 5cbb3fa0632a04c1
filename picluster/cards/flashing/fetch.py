"""Downloads a recipe's newest release from the list of images into the cache, and checks it against the list.

    the list      the present one, or else the last one that was read
    the file      downloaded if it is missing, or continued if a part is there
    two digests   of the file, and of its decompressed content. The content is what is written to cards, and a valid file can
                  hold the wrong one; so both are compared before a card is written

A checked image is not checked again until its file changes. An image that fails the check is set aside and reported.
"""

from __future__ import annotations

import hashlib
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import BinaryIO, Protocol

from picluster.cards.cache_metadata import CacheRecord
from picluster.cards.catalogue import LARGEST_LIST, Release, find_newest_release, parse_image_list
from picluster.cards.flashing.card_progress import Emit, Progress
from picluster.cards.flashing.stream import Container, Examine, Image
from picluster.cards.recipe import OFFICIAL_LIST_URL, Recipe
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.errors import ImageError

CHUNK_BYTES = 1 << 20
RESERVE_BYTES = 1 << 26
"""Bytes that must stay free after the download."""
DOWNLOADING = "downloading"
CHECKING = "checking the file"
CHECKING_CONTENT = "checking the content"


class PartialDownload(Protocol):
    """An image that is being downloaded, locked for this process: `picluster.cards.system.image_cache`."""

    @property
    def path(self) -> Path:
        """The path of the unfinished file."""

    @property
    def size(self) -> int:
        """The number of bytes that are downloaded so far."""

    @property
    def mark(self) -> str:
        """The server's ETag or modification date for the downloaded bytes, or an empty string."""

    def restart(self, mark: str) -> None:
        """Empty the file, and store the server's ETag or date for the download that begins now.

        `mark` is that ETag or date, by which a later attempt tells whether it can resume.
        """

    def append(self, data: bytes) -> None:
        """Add downloaded bytes to the end of the file."""

    def finish_with_record(self, record: CacheRecord) -> Path:
        """Store the record of the complete and checked file, give the file its final name, and return that path."""

    def set_aside(self) -> Path:
        """Rename a download that failed its check, and return its new path."""


class Cache(Protocol):
    """The cache of images, as `picluster.cards.system.image_cache` implements it."""

    @property
    def directory(self) -> Path:
        """The directory that holds the cached images."""

    def path(self, name: str) -> Path:
        """Return the path that a file of this name has in the cache."""

    def read_record(self, name: str) -> CacheRecord | None:
        """Return the record of a cached image, or None if it has none or the file has changed since its check."""

    def list_records(self) -> list[CacheRecord]:
        """Return the records of all checked images in the cache, the newest release first."""

    def measure_room(self) -> int:
        """Return the free bytes in the cache's directory, which is created if it is missing."""

    def lock_download(self, name: str, url: str, on_wait: Callable[[], None]) -> AbstractContextManager[PartialDownload]:
        """Yield the unfinished download of an image, locked for this process. If another process has the lock, call
        `on_wait` and wait for it; the image may then be complete."""

    def write_record(self, record: CacheRecord) -> None:
        """Record that an existing file in the cache has passed its check."""

    def set_aside(self, name: str) -> Path:
        """Rename a cached file that failed its check, delete its record, and return its new path."""

    def store_list(self, url: str, data: bytes) -> None:
        """Store a downloaded list of images under its URL, for use without a network."""

    def read_stored_list(self, url: str) -> tuple[bytes, float] | None:
        """Return the stored list of images of this URL and the time of its download in seconds since 1970, or None."""


class Servers(Protocol):
    """Downloads from web servers, as `picluster.cards.system.downloads` implements them."""

    def get(self, url: str, most_bytes: int) -> bytes:
        """Download a short document. Raises ImageError if it is not available, or is longer than `most_bytes`."""

    def fetch(self, url: str, part: PartialDownload, size: int, emit: Callable[[int], None]) -> None:
        """Download a file of that size into `part`, or the rest of it. `emit` receives the number of bytes so far."""


@frozen_dataclass
class FetchedImage:
    """A checked image in the cache."""

    image: Image
    kept: CacheRecord
    """The record of the image's check."""
    anew: bool
    """Whether it was downloaded or checked now; False: the cache had it, checked."""


class ImageFetcher:
    """The downloads of one command: each list is read once."""

    def __init__(
        self,
        servers: Servers,
        cache: Cache,
        examine: Examine,
        emit: Emit,
        say: Callable[[str], None],
        source: str = OFFICIAL_LIST_URL,
    ) -> None:
        """Prepare downloads from the list at the address `source`. `emit` receives progress, and `say` messages for the
        user."""
        self.cache = cache
        self._servers = servers
        self._examine = examine
        self._emit = emit
        self._say = say
        self._source = source
        self._lists: dict[str, bytes | ImageError] = {}
        self.unreached = ""
        """Why the present list could not be read; empty where it was."""

    # ── the list ────────────────────────────────────────────────────────────────────────────────────────────────────────

    def find_newest(self, recipe: Recipe) -> Release:
        """Return the recipe's newest release in the present list of images, or else in the cached list. Raises
        ImageError."""
        return find_newest_release(recipe, self._source, self._get_list)

    def _get_list(self, url: str) -> bytes:
        """Return the list of images at this URL, or raise ImageError. Either outcome is remembered, so it is tried only
        once."""
        if url not in self._lists:
            self._lists[url] = self._download_list(url)
        list_or_error = self._lists[url]
        if isinstance(list_or_error, ImageError):
            raise list_or_error
        return list_or_error

    def _download_list(self, url: str) -> bytes | ImageError:
        """Download a list of images, store it in the cache and return it. On failure, return the cached list or else the
        error.

        A failure of the main list is noted in `unreached`.
        """
        try:
            data = self._servers.get(url, LARGEST_LIST)
            parse_image_list(data, url)  # a captive portal sends something else, which must not be cached
        except ImageError as error:
            cached_list = self.cache.read_stored_list(url)
            if url == self._source:
                self.unreached = str(error)
            if cached_list is None:
                return error
            data, cached_s = cached_list
            if url == self._source:
                self.unreached = f"{error}. Using the cached list from {time.strftime('%Y-%m-%d', time.localtime(cached_s))}"
        else:
            self.cache.store_list(url, data)
        return data

    # ── the download ────────────────────────────────────────────────────────────────────────────────────────────────────

    def fetch(self, recipe: Recipe) -> FetchedImage:
        """Return the recipe's newest image from the cache, and download and check it first if necessary.

        Without a list of images, the newest cached one is used. Raises ImageError; an unfinished download is kept. This
        waits for another process that downloads the same image. A file that fails its check is set aside.
        """
        try:
            release = self.find_newest(recipe)
        except ImageError as error:
            return self._fall_back_to_cache(recipe, error)
        if self.unreached:
            self._say(self.unreached)
        name = release.file_name
        if (cached_image := self._find_in_cache(release)) is not None:
            return cached_image
        with self.cache.lock_download(
            name, release.url, lambda: self._say(f"waiting for another download of {name}")
        ) as part:
            if (cached_image := self._find_in_cache(release)) is not None:
                return cached_image
            if self.cache.path(name).exists():
                return self._check_existing_file(recipe, release)
            self._require_room(part, release)
            self._servers.fetch(release.url, part, release.size, self._make_progress_callback(release))
            try:
                record = self._verify_file(part.path, recipe, release)
            except ImageError as error:
                rejected_path = part.set_aside()
                raise ImageError(
                    f"{error}. The file was moved to {rejected_path}; run the command again to download a new copy"
                ) from error
            path = part.finish_with_record(record)
        return FetchedImage(self._examine_image(path, record), record, anew=True)

    def _find_in_cache(self, release: Release) -> FetchedImage | None:
        """Return the cached image of this release if it is checked and unchanged, else None."""
        record = self.cache.read_record(release.file_name)
        if record is None or not record.matches_release(release):
            return None
        return FetchedImage(self._examine_image(self.cache.path(record.name), record), record, anew=False)

    def _fall_back_to_cache(self, recipe: Recipe, error: ImageError) -> FetchedImage:
        """Return the recipe's newest cached image, and tell the user why the list is of no use. Raises ImageError if there
        is none."""
        for record in self.cache.list_records():
            if record.recipe == recipe.key:
                self._say(f"{error}. Using the newest cached image, from {record.date}")
                return FetchedImage(self._examine_image(self.cache.path(record.name), record), record, anew=False)
        raise ImageError(f"{error}. The cache has no image of {recipe.key}; use an image file instead")

    def _check_existing_file(self, recipe: Recipe, release: Release) -> FetchedImage:
        """Check a file in the cache that was never checked or has changed since, record the result, and return the image.

        A file that fails is set aside, and ImageError is raised.
        """
        path = self.cache.path(release.file_name)
        self._say(f"{path} exists, but has not been checked yet")
        try:
            record = self._verify_file(path, recipe, release)
        except ImageError as error:
            rejected_path = self.cache.set_aside(release.file_name)
            raise ImageError(
                f"{error}. The file was moved to {rejected_path}; run the command again to download a new copy"
            ) from error
        self.cache.write_record(record)
        return FetchedImage(self._examine_image(path, record), record, anew=True)

    def _examine_image(self, path: Path, record: CacheRecord) -> Image:
        return Image(self._examine(path), record.content_sha256, record.content_size)

    def _require_room(self, part: PartialDownload, release: Release) -> None:
        """Raise ImageError unless the cache has room for the rest of the download, and a reserve."""
        needed_bytes = max(0, release.size - part.size) + RESERVE_BYTES
        free_bytes = self.cache.measure_room()
        if needed_bytes > free_bytes:
            raise ImageError(
                f"{release.file_name} needs {format_size(needed_bytes)} in {self.cache.directory}, but only "
                f"{format_size(free_bytes)} are free. Delete files there, or set XDG_CACHE_HOME to another directory"
            )

    def _make_progress_callback(self, release: Release) -> Callable[[int], None]:
        return lambda done_bytes: self._emit(Progress(release.file_name, DOWNLOADING, done_bytes, release.size))

    # ── the check ───────────────────────────────────────────────────────────────────────────────────────────────────────

    def _verify_file(self, path: Path, recipe: Recipe, release: Release) -> CacheRecord:
        """Compare size and SHA-256 of a file and of its decompressed content with the list, and return a record for the
        cache.

        Raises ImageError if any of them differs.
        """
        name = release.file_name
        size = path.stat().st_size
        if size != release.size:
            raise ImageError(f"size of {name} is {size} bytes, expected {release.size}")
        with path.open("rb") as file:
            sha256, _ = _hash_stream(file, lambda done: self._emit(Progress(name, CHECKING, done, size)))
        if release.sha256 not in {None, sha256}:
            raise ImageError(f"SHA-256 mismatch for {name}: expected {release.sha256}, got {sha256}")
        content_sha256, content_size = hash_image_content(self._examine(path), name, self._emit, release.content_size)
        if (content_sha256, content_size) != (release.content_sha256, release.content_size):
            raise ImageError(
                f"content mismatch for {name}: expected {release.content_size} bytes with SHA-256 "
                f"{release.content_sha256}, got {content_size} with {content_sha256}"
            )
        return CacheRecord(name, recipe.key, release.date, size, sha256, content_size, content_sha256)


def hash_image_content(container: Container, name: str, emit: Emit, size: int | None) -> tuple[str, int]:
    """Return the SHA-256 and size of the decompressed content, and report the progress to `emit`.

    Reading stops soon after `size` bytes. Raises ImageError if the file cannot be decompressed.
    """
    total_bytes = container.size if size is None else size
    with container.open() as content:
        return _hash_stream(content, lambda done: emit(Progress(name, CHECKING_CONTENT, done, total_bytes)), size)


def _hash_stream(file: BinaryIO, emit: Callable[[int], None], most_bytes: int | None = None) -> tuple[str, int]:
    """Return the SHA-256 of a stream and the number of bytes read, which `emit` also receives as it grows.

    Reading stops soon after `most_bytes`, however long the file is.
    """
    digest = hashlib.sha256()
    done_bytes = 0
    while (most_bytes is None or done_bytes <= most_bytes) and (piece := file.read(CHUNK_BYTES)):
        digest.update(piece)
        done_bytes += len(piece)
        emit(done_bytes)
    return digest.hexdigest(), done_bytes
