"""Reads until when services may run on this node: by the executor's permit (`picluster.services.daemon.start_permits`),
which the agent's record prolongs (`picluster.agent.system.lease_record`)."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from picluster.agent.system.lease_record import read_leases
from picluster.core.model.services import LEASES
from picluster.core.system.small_files import read_small


def lease_end_ns(service: str) -> int:
    """Until when it may run here; 0: it may not."""
    with suppress(OSError, ValueError, IndexError):
        life_end_ns = int(read_small(f"{LEASES}/{service}").split()[1])
        lease = read_leases().get(service) if life_end_ns else None
        return life_end_ns if lease is None else lease.prolong(life_end_ns)
    return 0


def is_unbroken(services: Iterable[str], end_ns: int) -> bool:
    """Whether no other node has held their address since `lease_end_ns` gave this time."""
    leases = read_leases()
    return all(leases[service].continues(end_ns) for service in services if service in leases)


def may_pause(services: Iterable[str]) -> bool:
    """Whether the executor pauses them when their lease is late."""
    leases = read_leases()
    return any(leases[service].may_pause for service in services if service in leases)
