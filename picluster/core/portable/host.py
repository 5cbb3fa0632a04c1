"""Which system this program runs on."""

from __future__ import annotations

import os
import re
import sys
from contextlib import suppress
from pathlib import Path, PureWindowsPath

LINUX: bool = sys.platform == "linux"
WINDOWS: bool = sys.platform == "win32"
NAME = {"linux": "Linux", "darwin": "macOS", "win32": "Windows"}.get(sys.platform, sys.platform)


def is_wsl2() -> bool:
    """Tell whether this is Linux in WSL 2, by the kernel's name or an environment variable. sudo removes the variable, and
    users may build a kernel with another name, so either sign counts."""
    with suppress(OSError):
        if "microsoft-standard" in Path("/proc/sys/kernel/osrelease").read_text(encoding="ascii", errors="replace"):
            return True
    return LINUX and "WSL_INTEROP" in os.environ


def drop_forbidden_path_entries() -> None:
    """Remove from PATH the folders that this user may not search, such as root's after `su`. With one of them, a program
    that is not installed is reported as "Permission denied" (man 3 execvp)."""
    folders = os.get_exec_path()
    usable_folders = [folder for folder in folders if not _is_forbidden(folder)]
    if usable_folders != folders:
        os.environ["PATH"] = os.pathsep.join(usable_folders) or os.defpath


def _is_forbidden(folder: str) -> bool:
    try:
        os.stat(os.path.join(folder, os.curdir))  # noqa: PTH116, PTH118  pathlib would drop the dot
    except OSError as error:
        return isinstance(error, PermissionError)
    return False


def format_desktop_path(path: Path) -> str:
    """Return the absolute path by which a desktop program finds the file. Under WSL, that is a path of Windows."""
    absolute_path = path.absolute()
    distribution = os.environ.get("WSL_DISTRO_NAME")
    if not (LINUX and distribution):
        return str(absolute_path)
    if re.match(r"/mnt/[a-z]/", str(absolute_path)):
        return str(PureWindowsPath(f"{absolute_path.parts[2].upper()}:/", *absolute_path.parts[3:]))
    return str(PureWindowsPath(f"//wsl$/{distribution}{absolute_path}"))
