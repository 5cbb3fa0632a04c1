"""Reads until when services may run on this node, as the executor records it (`picluster.services.daemon.start_permits`)."""

from __future__ import annotations

from contextlib import suppress

from picluster.core.model.services import LEASES
from picluster.core.system.small_files import read_small


def lease_end_ns(service: str) -> int:
    """Until when the executor lets it run here; 0: it does not."""
    with suppress(OSError, ValueError, IndexError):
        return int(read_small(f"{LEASES}/{service}").split()[1])
    return 0
