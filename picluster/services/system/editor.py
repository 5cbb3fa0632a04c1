"""Lets the user change a text in their own editor, in a temporary file that only they can read."""

from __future__ import annotations

import os
import shlex
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from picluster.core.portable.processes import interact
from picluster.errors import PiclusterError

EDITORS = ("sensible-editor", "nano", "notepad", "vi")


@contextmanager
def edited(name: str, content: bytes) -> Iterator[bytes]:
    """Yields the new content. If the block fails, the file stays, and the error names it. Raises PiclusterError."""
    named = os.environ.get("VISUAL") or os.environ.get("EDITOR") or next(filter(shutil.which, EDITORS), "")
    if not named:
        raise PiclusterError("no editor was found. Name one in the variable EDITOR, or use --from FILE")
    file = Path(tempfile.mkdtemp(prefix="picluster-")) / name
    stays = False
    try:
        file.write_bytes(content)
        try:
            words = [named] if shutil.which(named) else shlex.split(named)
            code = interact([shutil.which(words[0]) or words[0], *words[1:], str(file)])
        except (OSError, ValueError, IndexError) as error:
            raise PiclusterError(f"the editor {named!r} cannot be started ({error}). Check the variable EDITOR") from error
        if code:
            raise PiclusterError(f"{named} ended with exit code {code}, so nothing was changed")
        stays = True
        try:
            yield file.read_bytes()
        except PiclusterError as error:
            raise PiclusterError(f"{error}. Your version is in {file}") from error
        stays = False
    finally:
        if not stays:
            shutil.rmtree(file.parent, ignore_errors=True)
