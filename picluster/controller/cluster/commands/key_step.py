"""Takes one step of a rotation in the key file. It needs no SSH, which is slow to load."""

from __future__ import annotations

from pathlib import Path

from picluster.agent.configuration import read_keyring
from picluster.controller.cluster.key_file import apply_rotation_step
from picluster.core.system.files import replace_file_without_backup
from picluster.errors import PiclusterError


def rotate_key_file(path: Path, step: str) -> None:
    """Apply one step of a rotation to the key file, which is replaced atomically. Raises PiclusterError if another step is
    next."""
    text = apply_rotation_step(step, read_keyring(path), str(path))
    try:
        replace_file_without_backup(path, text.encode())
    except OSError as error:
        raise PiclusterError(f"{path} cannot be written and is unchanged: {error.strerror}") from error
