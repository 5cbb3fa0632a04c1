"""Keeps stopped services from starting on this node while a command works on their data (`picluster.core.stop_owners`)."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from picluster.provision.remote.failure import Failure

STOP_HAS_ENDED = "the app is no longer stopped for this command, since the Pis lost contact with it. Run the command again"


@contextmanager
def hold_work_locks(paths: Iterable[Path]) -> Iterator[None]:
    """Raises Failure if the agent has removed one of the files: then the service may be running."""
    with ExitStack() as stack:
        for path in paths:
            try:
                lock = stack.enter_context(path.open("rb"))
            except FileNotFoundError:
                raise Failure(STOP_HAS_ENDED) from None
            fcntl.flock(lock, fcntl.LOCK_SH)
            if not os.fstat(lock.fileno()).st_nlink:
                raise Failure(STOP_HAS_ENDED)
        yield
