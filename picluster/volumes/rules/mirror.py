"""The state of a mirrored volume, as DRBD 8.4 reports it in /proc/drbd. The line of a device:

     107: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----

The first of two words is this node's, the second one the peer's. The first flag after the protocol is `s` while writes are
suspended.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass

LINE = re.compile(r"^ *(\d+): cs:(\w+) ro:(\w+)/(\w+) ds:(\w+)/(\w+) \w? *([rs])")
DONE = re.compile(r"sync'ed: *([\d.]+)%")
WAITING = ("WFConnection", "Unconnected", "WFReportParams")
APART = (*WAITING, "StandAlone", "Disconnecting", "Timeout", "BrokenPipe", "NetworkFailure", "ProtocolError", "TearDown")


@dataclass(frozen=True, slots=True)
class Mirror:
    connection: str = "StandAlone"
    role: str = "Secondary"
    disk: str = "Diskless"
    peer_disk: str = "DUnknown"
    suspended: bool = False
    """Whether writes wait for an answer about the peer."""
    done_percent: float | None = None
    """How much of a resynchronisation is done; None: there is none."""

    @property
    def is_connected(self) -> bool:
        return self.connection not in APART

    @property
    def is_whole(self) -> bool:
        """Whether every write is on both disks."""
        return self.connection == "Connected" and (self.disk, self.peer_disk) == ("UpToDate", "UpToDate")

    @property
    def is_new(self) -> bool:
        """Whether neither disk has had any data."""
        return self.connection == "Connected" and (self.disk, self.peer_disk) == ("Inconsistent", "Inconsistent")


def mirror_port(agent_port: int, number: int, service_ports: Collection[int]) -> int:
    """Above the port of the agent, as in earlier releases. That range has ports such as 8080 and 8123: if a service has the
    mirror's, it is as far below."""
    return agent_port - number if agent_port + number in service_ports else agent_port + number


def mirror_of(text: str, number: int) -> Mirror | None:
    """From /proc/drbd, for the device with this number; None where there is none."""
    found: Mirror | None = None
    for line in text.splitlines():
        if device := LINE.match(line):
            if found:
                break
            if int(device[1]) == number:
                found = Mirror(device[2], device[3], device[5], device[6], device[7] == "s")
        elif found and (done := DONE.search(line)):
            return Mirror(found.connection, found.role, found.disk, found.peer_disk, found.suspended, float(done[1]))
    return found
