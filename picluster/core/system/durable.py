"""Replaces a file of a daemon, so that after a power cut it has its old or its new content (man 2 fsync, man 2 rename)."""

from __future__ import annotations

import os
from pathlib import Path

from picluster.core.portable.descriptors import sync_directory


def write_durably(path: Path, content: bytes, mode: int = 0o600, *, temporary_name: str = "") -> None:
    """Only one process at a time may write `path`. Raises OSError.

    The temporary file beside it always has the same name, so that interrupted writes leave only one.
    """
    temporary = path.with_name(temporary_name or f"{path.name}.new")
    with os.fdopen(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "wb") as file:
        file.write(content)
        file.flush()
        temporary.chmod(mode)  # regardless of the umask
        os.fsync(file.fileno())
    temporary.replace(path)
    sync_directory(path.parent)
