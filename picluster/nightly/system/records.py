"""Stores the records of the nightly run on the node in charge."""

from __future__ import annotations

import json
from contextlib import suppress
from pathlib import Path
from typing import TypeVar

from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.portable.atomic import write_atomically

Record = TypeVar("Record")


def read_record(kind: type[Record], path: str) -> Record | None:
    """Return None if the file is missing or damaged. Other errors raise OSError, since the run must not forget a failure."""
    with suppress(FileNotFoundError, TypeError, ValueError):
        return from_plain(kind, json.loads(Path(path).read_bytes()))
    return None


def write_record(record: object, path: str) -> None:
    write_atomically(path, json.dumps(to_plain(record), indent=2).encode(), 0o644, durable=True)
