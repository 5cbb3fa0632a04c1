"""Remembers the hashes of a folder's files in the user's cache, so that an unchanged file is not read again."""

from __future__ import annotations

import hashlib
import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from picluster.core.portable.atomic import write_atomically
from picluster.core.system.user_cache import locate_cache

RECENT_NS = 3_000_000_000
"""A file that has changed so recently may change again without a new timestamp: FAT counts in steps of two seconds."""


class FileFacts:
    """The facts of a file are `count` words, of which the first is its size. `kind` and `identity` name the cache."""

    def __init__(self, kind: str, identity: object, count: int) -> None:
        self._kind = kind
        self._name = hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:16]
        self._count = count
        self._began_ns = time.time_ns()
        self._stored: dict[str, str] = {}
        self._current: dict[str, str] = {}
        with suppress(OSError, ValueError, TypeError, RuntimeError):
            self._stored = dict(json.loads(self._locate().read_bytes()))

    def _locate(self) -> Path:
        return locate_cache(self._kind) / f"{self._name}.json"

    def look_up(self, path: str, status: os.stat_result, compute: Callable[[], list[str]]) -> list[str]:
        key = f"{path} {status.st_mtime_ns} {status.st_ctime_ns} {status.st_size} {status.st_ino}"
        facts = str(self._stored.get(key)).split()
        if len(facts) != self._count or not facts[0].isdecimal():
            facts = compute()
        if max(status.st_mtime_ns, status.st_ctime_ns) < self._began_ns - RECENT_NS:
            self._current[key] = " ".join(facts)
        return facts

    def save(self) -> None:
        """Keep the facts that were looked up, and no others."""
        if self._current != self._stored:
            with suppress(OSError, RuntimeError):  # without a writable home, each run reads the files
                self._locate().parent.mkdir(parents=True, exist_ok=True)
                write_atomically(self._locate(), json.dumps(self._current).encode(), 0o600)

    def discard(self) -> None:
        with suppress(OSError, RuntimeError):
            self._locate().unlink()
