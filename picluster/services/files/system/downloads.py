"""Prepares this computer for files from a container."""

import os
import tempfile
from pathlib import Path
from typing import IO

from picluster.core.portable.accounts import is_root
from picluster.errors import PiclusterError
from picluster.services.files.system.unpacking import Owners


def choose_owners(*, keeps_owners: bool) -> Owners:
    """Return who will own downloaded files. Raises PiclusterError if owners are to be kept and the caller is not root.

    With `keeps_owners`, the files keep the owners of their source. Otherwise they belong to the caller.
    """
    if keeps_owners and not is_root():
        raise PiclusterError("only root can preserve file owners. A tar file keeps them: picluster cp APP:PATH - >FILE")
    return Owners.SOURCE if keeps_owners else Owners.CALLER


def open_spool(destination: str) -> IO[bytes]:
    """Open a file without a name on the destination's disk. A download waits there, so that a broken one changes nothing."""
    place = Path(os.path.realpath(destination))
    folder = place if place.is_dir() else place.parent
    try:
        return tempfile.TemporaryFile(dir=folder)
    except OSError as error:
        raise PiclusterError(f"cannot write into {folder}: {error.strerror}. Choose another destination") from error
