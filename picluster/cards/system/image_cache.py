"""The cache of downloaded images, in a directory of the user: complete and checked images, and unfinished downloads.

    NAME            a complete and checked image
    NAME.json       the result of its check, with the file's size and time
    NAME.part       an unfinished download
    NAME.part.json  the server's mark for that file
    NAME.wrong      an image that failed the check; kept until the next one fails
    lists/          the last downloaded lists of images, for use without a network

A file gets its final name after it was synced and checked (man 2 fsync, man 2 rename). One process at a time downloads an
image; the next one waits, and then finds the finished image.
"""

from __future__ import annotations

import errno
import hashlib
import json
import os
import secrets
import shutil
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path

from picluster.cards.cache_metadata import CacheRecord
from picluster.core.portable.atomic import sync_directory, write_atomically
from picluster.core.portable.descriptors import lock, open_file
from picluster.core.system.sudo_user import find_user_home
from picluster.core.system.user_cache import locate_cache
from picluster.errors import ImageError

PRIVATE = 0o700
READABLE = 0o644
RECORD_SUFFIX = ".json"
PART_SUFFIX = ".part"
REJECTED_SUFFIX = ".wrong"
OTHER_DIRECTORY_ADVICE = "Set XDG_CACHE_HOME to use another directory"


def cache_directory(environment: Mapping[str, str] = os.environ) -> Path:
    """Return the directory of cached images (XDG Base Directory Specification), under sudo that of the calling user.

    The directory is not created.
    """
    return locate_cache("images", environment, find_user_home(environment) / ".cache")


class PartFile:
    """An unfinished download, locked for this process."""

    def __init__(self, path: Path, url: str, descriptor: int) -> None:
        self.path = path
        self._url = url
        self._descriptor = descriptor
        self.mark = self._read_mark()

    @property
    def size(self) -> int:
        return os.fstat(self._descriptor).st_size

    def restart(self, mark: str) -> None:
        """Empty the file, and store the server's ETag or date for the download that begins now.

        The data is deleted before the mark changes. Otherwise a power cut could combine old data with the new mark.
        """
        with _translate_write_errors(self.path):
            os.ftruncate(self._descriptor, 0)
            self._mark_path.write_text(json.dumps({"url": self._url, "mark": mark}))
        self.mark = mark

    def append(self, data: bytes) -> None:
        """Add downloaded bytes to the end of the file. Raises ImageError."""
        with _translate_write_errors(self.path):
            view = memoryview(data)
            while view:
                view = view[os.write(self._descriptor, view) :]

    def finish_with_record(self, record: CacheRecord) -> Path:
        """Store the record of the complete and checked file, give the file its final name, and return that path."""
        path = self.path.with_name(record.name)
        with _translate_write_errors(path):
            os.fsync(self._descriptor)
            # The record first: it only applies to this file, and is useless without it.
            status = os.fstat(self._descriptor)
            _write_shared_file(_record_path(path), record.to_json(mtime_ns=status.st_mtime_ns).encode())
        return self.finish(record.name)

    def finish(self, name: str) -> Path:
        """Sync the complete download, rename it to `name`, and return that path.

        No record is written. A file whose name is its digest needs none.
        """
        path = self.path.with_name(name)
        with _translate_write_errors(path):
            os.fsync(self._descriptor)
            self.path.replace(path)
            self._mark_path.unlink(missing_ok=True)
            sync_directory(path.parent)
        return path

    def set_aside(self) -> Path:
        """Rename a file that failed its check; returns its new path."""
        return _set_aside(self.path, self.path.with_suffix(REJECTED_SUFFIX))

    @property
    def _mark_path(self) -> Path:
        """The file that stores the download's URL, with the server's ETag or date."""
        return _record_path(self.path)

    def _read_mark(self) -> str:
        """Return the stored ETag or date of the download, or an empty string if there is none for this URL."""
        with suppress(OSError, ValueError, KeyError, TypeError):
            stored = json.loads(self._mark_path.read_text())
            if stored["url"] == self._url and isinstance(stored["mark"], str):
                return stored["mark"]
        return ""


class ImageCache:
    """A directory with downloaded images, their records, and the last lists of images."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def path(self, name: str) -> Path:
        return self.directory / name

    def read_record(self, name: str) -> CacheRecord | None:
        """Return the record of a cached image, or None if it has none or the file has changed since its check."""
        path = self.path(name)
        try:
            status = path.stat()
            record, extra_fields = CacheRecord.from_json(_record_path(path).read_text())
        except (OSError, ValueError):
            return None
        is_unchanged = (record.name, record.size, extra_fields.get("mtime_ns")) == (name, status.st_size, status.st_mtime_ns)
        return record if is_unchanged else None

    def list_records(self) -> list[CacheRecord]:
        """Return the records of all checked images in the cache, the newest release first."""
        names = [path.name.removesuffix(RECORD_SUFFIX) for path in self.directory.glob(f"*{RECORD_SUFFIX}")]
        records = [record for name in names if (record := self.read_record(name)) is not None]
        return sorted(records, key=lambda record: (record.date, record.name), reverse=True)

    def measure_room(self) -> int:
        """Return the free bytes in the cache's directory, which is created if it is missing."""
        self._create_directory()
        return shutil.disk_usage(self.directory).free

    @contextmanager
    def lock_download(self, name: str, url: str, on_wait: Callable[[], None]) -> Iterator[PartFile]:
        """Yield the unfinished download of an image, locked for this process. If another process has the lock, call
        `on_wait` and wait for it; the image may then be complete.

        The file is created if it is missing, and deleted after the block if it is empty.
        """
        self._create_directory()
        descriptor = _open_and_lock(self.path(name + PART_SUFFIX), on_wait)
        try:
            yield PartFile(self.path(name + PART_SUFFIX), url, descriptor)
        finally:
            if os.fstat(descriptor).st_size == 0:
                _delete_with_record(self.path(name + PART_SUFFIX))  # nothing was downloaded
            os.close(descriptor)

    def write_record(self, record: CacheRecord) -> None:
        """Record that an existing file in the cache has passed its check."""
        path = self.path(record.name)
        with _translate_write_errors(path):
            _write_shared_file(_record_path(path), record.to_json(mtime_ns=path.stat().st_mtime_ns).encode())

    def set_aside(self, name: str) -> Path:
        """Rename a cached file that failed its check, delete its record, and return its new path."""
        return _set_aside(self.path(name), self.path(name + REJECTED_SUFFIX))

    # ── lists ───────────────────────────────────────────────────────────────────────────────────────────────────────────

    def store_list(self, url: str, data: bytes) -> None:
        """Store a downloaded list of images under its URL, for use without a network."""
        self._create_directory()
        with _translate_write_errors(self.directory):
            self._list_path(url).parent.mkdir(mode=PRIVATE, exist_ok=True)
            _write_shared_file(self._list_path(url), data)

    def read_stored_list(self, url: str) -> tuple[bytes, float] | None:
        """Return the stored list of images of this URL and the time of its download in seconds since 1970, or None."""
        path = self._list_path(url)
        try:
            return path.read_bytes(), path.stat().st_mtime
        except OSError:
            return None

    def _list_path(self, url: str) -> Path:
        return self.directory / "lists" / f"{hashlib.sha256(url.encode()).hexdigest()[:16]}.json"

    def _create_directory(self) -> None:
        with _translate_write_errors(self.directory):
            self.directory.mkdir(mode=PRIVATE, parents=True, exist_ok=True)


def _open_and_lock(path: Path, on_wait: Callable[[], None]) -> int:
    """Open or create the file, lock it, and return its descriptor. `on_wait` is called if another process has the lock.

    That process may have renamed the file meanwhile, in which case the path is opened again.
    """
    while True:
        with _translate_write_errors(path):
            descriptor = open_file(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, READABLE)
        try:
            if not lock(descriptor):
                on_wait()
                lock(descriptor, wait=True)
            with suppress(FileNotFoundError):
                if path.stat().st_ino == os.fstat(descriptor).st_ino:
                    return descriptor
        except BaseException:
            os.close(descriptor)
            raise
        os.close(descriptor)


def _record_path(path: Path) -> Path:
    """Return the path of the JSON file that belongs to an image or a download."""
    return path.with_name(path.name + RECORD_SUFFIX)


def _delete_with_record(path: Path) -> None:
    with suppress(OSError):
        path.unlink()
        _record_path(path).unlink()


def _set_aside(path: Path, new_path: Path) -> Path:
    with _translate_write_errors(path):
        path.replace(new_path)
        _record_path(path).unlink(missing_ok=True)
    return new_path


def _write_shared_file(path: Path, data: bytes) -> None:
    """Replace a file's content in one step, since other processes may be reading it."""
    write_atomically(path, data, draft=path.with_name(f".{secrets.token_hex(4)}.{path.name}"))


@contextmanager
def _translate_write_errors(path: Path) -> Iterator[None]:
    """Turn an OSError within the block into an ImageError which says why the path cannot be written."""
    try:
        yield
    except OSError as error:
        if error.errno == errno.ENOSPC:
            raise ImageError(
                f"no space left for {path}. Free some space and run the command again. {OTHER_DIRECTORY_ADVICE}"
            ) from None
        raise ImageError(f"{path} cannot be written: {error.strerror}. {OTHER_DIRECTORY_ADVICE}") from error
