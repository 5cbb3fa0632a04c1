"""Gives a dry run a private copy of a folder, in which it may create what the real run would."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from picluster.core.portable.permissions import make_private_directory
from picluster.errors import PiclusterError


@contextmanager
def open_scratch_copy(folder: Path, *left_out: str) -> Iterator[Path]:
    """Yield a copy with the same name, and delete it afterwards. Errors of the block name the real folder.

    Links are followed, so that nothing is written through them. `left_out` are entries at the top of the folder.
    """
    with TemporaryDirectory() as temporary:
        copy = Path(temporary, folder.name)
        make_private_directory(copy)

        def list_ignored(directory: str, names: list[str]) -> list[str]:
            dangling = [name for name in names if not Path(directory, name).exists()]
            return [*dangling, *left_out] if Path(directory) == folder else dangling

        shutil.copytree(folder, copy, ignore=list_ignored, dirs_exist_ok=True)
        try:
            yield copy
        except PiclusterError as error:
            raise PiclusterError(str(error).replace(str(copy), str(folder))) from error
