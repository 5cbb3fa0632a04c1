"""Root, the owners of files, and the user who runs this program by sudo (man 8 sudo). Windows has none of them."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from picluster.core.frozen import frozen_dataclass

if sys.platform != "win32":
    import pwd


@frozen_dataclass
class Account:
    home: Path
    user: int
    group: int

    def take_ownership(self, path: Path) -> None:
        """Make this account the owner of the file, if root owns it. Raises OSError."""
        if sys.platform != "win32" and path.lstat().st_uid == 0:
            os.lchown(path, self.user, self.group)


def is_root() -> bool:
    return sys.platform != "win32" and os.geteuid() == 0


def change_owner(path: Path, user: int, group: int) -> None:
    """Give a file, or a link itself, to another owner. Only root may call this. Raises OSError.

    `user` and `group` are numeric IDs. Nothing is done on Windows.
    """
    if sys.platform != "win32":
        os.lchown(path, user, group)


def find_sudo_caller(environment: Mapping[str, str]) -> Account | None:
    """Return the account of the user who runs this program by sudo. Return None if this process is not root, or root itself
    has started it.

    The user is taken from SUDO_UID in `environment`. If that is missing or unknown, or on Windows, the result is None too.
    """
    if sys.platform != "win32" and os.getuid() == 0:
        with suppress(KeyError, ValueError, OverflowError):
            entry = pwd.getpwuid(int(environment["SUDO_UID"]))
            return Account(Path(entry.pw_dir), entry.pw_uid, entry.pw_gid) if entry.pw_uid else None
    return None
