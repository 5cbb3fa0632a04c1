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

from picluster.core.measures import DAY_S
from picluster.core.portable.descriptors import lock
from picluster.errors import ProvisionError


@contextmanager
def hold_cluster_lock(path: Path, who: str, doing: str) -> Iterator[None]:
    """Hold the cluster's lock file during the block, and record in it who holds it.

    The file at `path` need not exist. `who` is `user@host`, and `doing` is the running command. Raises ProvisionError if
    another process holds the lock.
    """
    with path.open("a+", encoding="utf-8") as file:
        if not lock(file.fileno()):
            raise ProvisionError(_describe_lock_holder(file))
        _overwrite_file(file, json.dumps({"who": who, "doing": doing, "since": int(time.time())}))
        try:
            yield
        finally:
            _overwrite_file(file, "")


def describe_busy_controller(who: str, since_s: float, now_s: float, doing: str = "") -> str:
    """Return the message that another controller holds the lock, and since when. Both times are seconds since 1970. `who`
    names that controller, and `doing` its picluster subcommand; either may be empty."""
    time_format = "%H:%M:%S" if abs(now_s - since_s) < DAY_S else "%Y-%m-%d %H:%M"
    since = time.strftime(time_format, time.localtime(since_s))
    command_note = f" (picluster {doing})" if doing else ""
    holder = who or "another controller"
    return f"{holder}{command_note} has been running here since {since}; wait for it to finish, then run this again"


def _describe_lock_holder(file: TextIO) -> str:
    """Return the message that names the holder recorded in the lock file. It is a general one if the holder has just taken
    the lock, and not yet written its name."""
    file.seek(0)
    try:
        holder = json.loads(file.read())
        return describe_busy_controller(str(holder["who"]), float(holder["since"]), time.time(), str(holder["doing"]))
    except (ValueError, KeyError, TypeError):
        return describe_busy_controller("another controller", time.time(), time.time())


def _overwrite_file(file: TextIO, text: str) -> None:
    file.seek(0)
    file.truncate()
    file.write(text)
    file.flush()
