"""Lets one controller at a time change a cluster, by a lock file beside its secrets that names the user and the start.

The lock is the kernel's, not the file's existence: it ends with its process in any case, so no stale lock is
left. The file's text is for people. Controllers on two machines do not see each other's file; so each node has such a lock
too (`picluster.provision.remote`), and refuses the second controller with the same message.
"""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TextIO

from picluster.core.portable.descriptors import lock
from picluster.core.units import DAY_S
from picluster.errors import ProvisionError


@contextmanager
def locked(path: Path, who: str, doing: str) -> Iterator[None]:
    """Hold the lock during the block. `path` is a file that need not exist; `who` is `user@host`, `doing` the verb. Raises
    ProvisionError if another process holds it."""
    with path.open("a+", encoding="utf-8") as file:
        if not lock(file.fileno()):
            raise ProvisionError(_owner(file))
        _write(file, json.dumps({"who": who, "doing": doing, "since": int(time.time())}))
        try:
            yield
        finally:
            _write(file, "")


def busy(who: str, since_s: float, now_s: float, doing: str = "") -> str:
    """The message that another controller is at work. Both times are seconds since 1970."""
    form = "%H:%M:%S" if abs(now_s - since_s) < DAY_S else "%Y-%m-%d %H:%M"
    since = time.strftime(form, time.localtime(since_s))
    what = f" (picluster {doing})" if doing else ""
    return f"{who or 'another controller'}{what} has been at work here since {since}; wait until it ends, and run this again"


def _owner(file: TextIO) -> str:
    """Who holds the lock. A process that has just taken it may not have written its name yet."""
    file.seek(0)
    try:
        data = json.loads(file.read())
        return busy(str(data["who"]), float(data["since"]), time.time(), str(data["doing"]))
    except (ValueError, KeyError, TypeError):
        return busy("another controller", time.time(), time.time())


def _write(file: TextIO, text: str) -> None:
    file.seek(0)
    file.truncate()
    file.write(text)
    file.flush()
