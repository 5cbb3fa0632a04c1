"""Turns picluster's and Podman's rules in a saved ruleset into comments, so that nft can load the owner's.

picluster-saved-rules FILE
"""

from __future__ import annotations

import fcntl
import os
import signal
import stat
import sys
import time
from contextlib import suppress

from picluster.core.portable.atomic import open_replacement
from picluster.runtime.system.firewall.files import read_text
from picluster.services.firewall.saved_rules import disable_generated_rules

RETRY_S = 0.1


def main(arguments: list[str]) -> int:
    if len(arguments) != 1:
        print("usage: picluster-saved-rules FILE", file=sys.stderr)
        return 2
    path = os.path.realpath(arguments[0])
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    try:
        # systemd misses a change of the file while this runs.
        while disable_generated_rules(text := read_text(path)) != text:
            with suppress(BlockingIOError):
                _rewrite_file(path)
                print(f"{path}: disabled the saved copy of picluster's rules", file=sys.stderr)
                continue
            time.sleep(RETRY_S)
    except OSError as error:
        print(f"cannot disable picluster's rules in {path}: {error.strerror}", file=sys.stderr)
        return 1
    return 0


def _rewrite_file(path: str) -> None:
    """Raises BlockingIOError while a program writes the file, since the rest of its output would be lost.

    The kernel refuses a read lease then, and ends one when a program opens the file to write (man 2 fcntl).
    """
    with open(path, "rb") as file:
        fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        status = os.fstat(file.fileno())
        text = disable_generated_rules(file.read().decode(errors="surrogateescape"))
        with open_replacement(path, 0o600, durable=True, draft=f"{path}.picluster") as draft:
            draft.write(text.encode(errors="surrogateescape"))
            os.fchown(draft.fileno(), status.st_uid, status.st_gid)
            os.fchmod(draft.fileno(), stat.S_IMODE(status.st_mode))
            draft.flush()
            os.fsync(draft.fileno())  # this may take seconds, so it comes before the last check
            if fcntl.fcntl(file, fcntl.F_GETLEASE) != fcntl.F_RDLCK or not os.path.samestat(status, os.stat(path)):
                raise BlockingIOError
