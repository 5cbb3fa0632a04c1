"""The state of a mirrored volume, as DRBD 8.4 reports it in /proc/drbd. The line of a device:

     107: cs:SyncTarget ro:Secondary/Primary ds:Inconsistent/UpToDate C r-----

The first of two words is this node's, the second one the peer's. The first flag after the protocol is `s` while writes are
suspended.
"""

from __future__ import annotations

import re
from collections.abc import Collection

from picluster.core.frozen import frozen_dataclass

DEVICE_LINE = re.compile(r"^ *(\d+): cs:(\w+) ro:(\w+)/(\w+) ds:(\w+)/(\w+) \w? *([rs])")
SYNC_PROGRESS = re.compile(r"sync'ed: *([\d.]+)%")
WAITING_STATES = ("WFConnection", "Unconnected", "WFReportParams")
DISCONNECTED_STATES = (
    *WAITING_STATES,
    "StandAlone",
    "Disconnecting",
    "Timeout",
    "BrokenPipe",
    "NetworkFailure",
    "ProtocolError",
    "TearDown",
)


@frozen_dataclass
class Mirror:
    """The state of one DRBD device."""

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
        """Whether DRBD has a connection to the other node."""
        return self.connection not in DISCONNECTED_STATES

    @property
    def is_whole(self) -> bool:
        """Whether every write is on both disks."""
        return self.connection == "Connected" and (self.disk, self.peer_disk) == ("UpToDate", "UpToDate")

    @property
    def is_new(self) -> bool:
        """Whether neither disk has had any data."""
        return self.connection == "Connected" and (self.disk, self.peer_disk) == ("Inconsistent", "Inconsistent")


def choose_mirror_port(agent_port: int, number: int, service_ports: Collection[int]) -> int:
    """Return the TCP port of the mirror with this device number.

    It is `number` above the agent's port, as in earlier releases. That range has ports such as 8080 and 8123: if a service
    has the mirror's, the port is as far below. `service_ports` are the TCP ports that services use. The port below
    `agent_port` is not checked against them.
    """
    return agent_port - number if agent_port + number in service_ports else agent_port + number


def parse_mirror_state(text: str, number: int) -> Mirror | None:
    """Return the state of the device with this number from the text of /proc/drbd, or None if it is not listed."""
    mirror: Mirror | None = None
    for line in text.splitlines():
        if device := DEVICE_LINE.match(line):
            if mirror:
                break
            if int(device[1]) == number:
                mirror = Mirror(device[2], device[3], device[5], device[6], device[7] == "s")
        elif mirror and (progress := SYNC_PROGRESS.search(line)):
            return Mirror(
                mirror.connection, mirror.role, mirror.disk, mirror.peer_disk, mirror.suspended, float(progress[1])
            )
    return mirror
