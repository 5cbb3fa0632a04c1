"""Keeps secrets from other users: by modes, and on Windows by access control lists."""

from __future__ import annotations

import re
import shlex
import sys
from pathlib import Path

from picluster.core.portable.host import is_wsl2
from picluster.errors import PiclusterError

if sys.platform == "win32":
    from picluster.core.portable import windows_security


OPEN_TO_OTHERS = 0o077
WINDOWS_DRIVE = re.compile(r"/mnt/[a-z]/")
"""Where WSL shows the drives of Windows. By default all files have mode 777 there, and chmod changes nothing."""


def is_private(path: Path) -> bool:
    """Tell whether no other user may read the file or folder. Raises OSError."""
    if sys.platform == "win32":
        return not windows_security.other_readers(path)
    return not path.stat().st_mode & OPEN_TO_OTHERS


def require_private(path: Path) -> None:
    """Raise PiclusterError, with the command that repairs it, if other users may read the path. May also raise OSError."""
    if not is_private(path):
        raise PiclusterError(f"other users can read {path}; run: {suggest_make_private_command(path)}")


def suggest_make_private_command(path: Path) -> str:
    """Return the shell command by which the user can keep others from reading the path. For a drive of Windows under WSL 2,
    which has no modes, return advice to move the files instead."""
    if sys.platform == "win32":
        owner_grant = f"*{windows_security.own_sid()}:{'(OI)(CI)' if path.is_dir() else ''}F"
        other_sids = " ".join(f"*{sid}" for sid in windows_security.other_readers(path))
        return f'icacls "{path}" /inheritance:r /grant:r "{owner_grant}" /remove:g {other_sids}'
    if WINDOWS_DRIVE.match(str(path.absolute())) and is_wsl2():
        return "`mv` to move the cluster's files into ~ (Windows drives have no file modes), then `chmod -R go=` on them"
    return f"chmod {'700' if path.is_dir() else '600'} {shlex.quote(str(path))}"


def suggest_write_secret_command(path: Path) -> str:
    """Return the shell command by which the user can type a secret into a new file in the cluster's secrets."""
    if sys.platform == "win32":
        return f'mkdir -Force "{path.parent}"; notepad "{path}."'  # the dot keeps Notepad from adding .txt
    return f"(umask 077; mkdir -p {path.parent}; cat >{path})"


def make_private_directory(path: Path) -> None:
    """Create a directory that only this user may read, and its parents. An existing one stays as it is. Raises OSError."""
    if sys.platform == "win32":
        path.parent.mkdir(parents=True, exist_ok=True)
        if not path.is_dir():
            windows_security.create_private_directory(path)
    else:
        path.mkdir(mode=0o700, parents=True, exist_ok=True)
