"""Lets the user change a text in their own editor, in a temporary file that only they can read."""

from __future__ import annotations

import os
import shlex
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from picluster.core.console.silence import SILENCE_NOTICE
from picluster.core.portable.processes import run_interactively
from picluster.errors import PiclusterError

EDITORS = ("sensible-editor", "nano", "notepad", "vi")


@contextmanager
def edit_in_editor(name: str, content: bytes) -> Iterator[bytes]:
    """Open `content` in the user's editor as a temporary file, and yield the edited content. Raises PiclusterError.

    If the `with` block fails, the file stays, and the error names it.
    """
    editor = os.environ.get("VISUAL") or os.environ.get("EDITOR") or next(filter(shutil.which, EDITORS), "")
    if not editor:
        raise PiclusterError("no editor was found. Set the EDITOR variable, or use --from FILE")
    file = Path(tempfile.mkdtemp(prefix="picluster-")) / name
    keeps_file = False
    try:
        file.write_bytes(content)
        SILENCE_NOTICE.suspend()
        try:
            command = [editor] if shutil.which(editor) else shlex.split(editor)
            code = run_interactively([shutil.which(command[0]) or command[0], *command[1:], str(file)])
        except (OSError, ValueError, IndexError) as error:
            raise PiclusterError(f"the editor {editor!r} cannot be started ({error}). Check the EDITOR variable") from error
        if code:
            raise PiclusterError(f"{editor} exited with code {code}, so nothing was changed")
        keeps_file = True
        try:
            yield file.read_bytes()
        except PiclusterError as error:
            raise PiclusterError(f"{error}. Your version is in {file}") from error
        keeps_file = False
    finally:
        if not keeps_file:
            shutil.rmtree(file.parent, ignore_errors=True)
