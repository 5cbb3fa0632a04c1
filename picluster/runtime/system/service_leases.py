"""Reads until when services may run on this node: by the executor's permit (`picluster.services.daemon.start_permits`),
which the agent's record prolongs (`picluster.agent.system.lease_record`)."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from picluster.agent.system.lease_record import read_leases
from picluster.core.model.services import LEASES_DIR
from picluster.core.system.small_files import read_small


def lease_end_ns(service: str) -> int:
    """Return until when a service may run on this node, or 0 if it may not."""
    with suppress(OSError, ValueError, IndexError):
        life_end_ns = int(read_small(f"{LEASES_DIR}/{service}").split()[1])
        lease = read_leases().get(service) if life_end_ns else None
        return life_end_ns if lease is None else lease.prolong(life_end_ns)
    return 0


def is_unbroken(services: Iterable[str], end_ns: int) -> bool:
    """Return whether no other node has held the services' address since `lease_end_ns` returned `end_ns`."""
    leases = read_leases()
    return all(leases[service].continues(end_ns) for service in services if service in leases)


def may_pause(services: Iterable[str]) -> bool:
    """Return whether the executor pauses any of these services when their lease is late."""
    leases = read_leases()
    return any(leases[service].may_pause for service in services if service in leases)
