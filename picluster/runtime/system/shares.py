"""Checks that a container's shares are mounted. Otherwise they would be empty folders on the card."""

from __future__ import annotations

import os
from contextlib import suppress

from picluster.core.portable.processes import capture
from picluster.runtime.rules.admission import is_share_mount
from picluster.runtime.system.notes import say


def check_shares(*paths: str) -> int:
    """Only the mount table counts, since a server with root_squash may not let root in. This hangs while a server is off."""
    for path in paths:
        with suppress(OSError):
            os.stat(f"{path}/.")  # this mounts a share that is mounted on demand
        with suppress(OSError):
            os.statvfs(path)  # unlike a file's attributes, this is never answered from a cache
        command = ["findmnt", "--noheadings", "--raw", "--output=FSTYPE,TARGET", "--target", path]
        mounts = capture(command, None).output.splitlines() if os.path.isdir(path) else []
        if not mounts or not is_share_mount(mounts[-1]):
            say(f"{path} is missing, or not on a mounted share or disk. Mount it on this node, in /etc/fstab")
            return 1
    return 0
