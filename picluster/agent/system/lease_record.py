"""The agent's record of the last lease of each service that may not run twice.

With it a permit follows the lease while the executor restarts or stands still. The file is in memory, and has a line for
each service. Times are CLOCK_BOOTTIME in nanoseconds:

    NAME UNTIL ALONE-SINCE pause|kill
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from pathlib import Path

from picluster.core.model.executor_messages import Extend, Hold, ServiceLease
from picluster.core.portable.atomic import write_atomically

FILE_NAME = "service-leases"
"""The name of the record in the agent's run directory."""
PATH = f"/run/picluster/{FILE_NAME}"
MOST_BYTES = 1 << 16


def read_leases(path: str = PATH) -> Mapping[str, ServiceLease]:
    """Return the last recorded lease of each service; none if there is no record.

    Root reads this file of another user, so it follows no link, and waits for no pipe.
    """
    content = b""
    with suppress(OSError):
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            content = os.read(descriptor, MOST_BYTES)
        finally:
            os.close(descriptor)
    return _parse_leases(content)


@lru_cache(maxsize=1)
def _parse_leases(content: bytes) -> Mapping[str, ServiceLease]:
    """Return the leases by service, skipping invalid lines. Cached, since the replicator reads the file for each volume."""
    leases = {}
    for line in content.splitlines():
        with suppress(ValueError):
            name, until, alone_since, ending = line.split()
            leases[name.decode()] = ServiceLease(int(until), int(alone_since), ending == b"pause")
    return leases


class LeaseRecord:
    """Writes the record. It keeps what an earlier agent has recorded, whose services may still run or be paused."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._leases: dict[str, ServiceLease] = {}
        self._lines: dict[str, str] = {}
        for name, lease in read_leases(path).items():
            self._set_lease(name, lease)
        self._services: dict[str, list[str]] = {}
        """The names of the services of each address."""

    def record_lease(self, *requests: Hold | Extend) -> None:
        """Write each request's lease to the file, for each service of its address.

        A record that cannot be renewed is removed, or a new permit would be judged by the history of an old lease. The
        executor's permits then count alone.
        """
        for request in requests:
            if isinstance(request, Hold):
                self._services[request.address] = [task.name for task in request.tasks]
                for task in request.tasks:
                    self._set_lease(task.name, ServiceLease(request.until_ns, request.alone_since_ns, task.may_pause))
            else:
                for name in self._services.get(request.address, ()):
                    self._set_lease(name, replace(self._leases[name], until_ns=request.until_ns))
        if not any(self._services.get(request.address) for request in requests):
            return
        try:
            self._write_file()
        except OSError:
            with suppress(OSError):
                Path(self._path).unlink()

    def _set_lease(self, name: str, lease: ServiceLease) -> None:
        """Keep a service's lease and its line for the file in memory, without writing."""
        self._leases[name] = lease
        self._lines[name] = f"{name} {lease.until_ns} {lease.alone_since_ns} {'pause' if lease.may_pause else 'kill'}\n"

    def _write_file(self) -> None:
        """Replace the file atomically with the lines of all leases. Raises OSError."""
        write_atomically(self._path, "".join(self._lines.values()).encode(), 0o600)
