"""The file with the records of rehearsed takeovers, and what they are compared with."""

from __future__ import annotations

import json
import os
import zlib
from contextlib import suppress
from pathlib import Path

from picluster import __version__
from picluster.core.measures import MEGABYTE
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.portable.atomic import write_atomically
from picluster.services.rehearsals.records import RECORDS, MachineState, RehearsalRecords
from picluster.services.rehearsals.system.node_ports import list_listeners

CPUINFO_KEYS = ("flags", "Features", "CPU part")
"""The keys of /proc/cpuinfo that tell which programs the processor can run."""
SYSTEM_FILES = ("/var/lib/dpkg/status", "/etc/fstab")


def read_records(path: Path = Path(RECORDS)) -> RehearsalRecords:
    """Return the node's records of rehearsals. Without a readable file there are none, so each takeover is rehearsed
    again."""
    with suppress(OSError, ValueError, TypeError):
        return from_plain(RehearsalRecords, json.loads(path.read_bytes()))
    return RehearsalRecords()


def write_records(records: RehearsalRecords, path: Path = Path(RECORDS)) -> None:
    """Replace the file of records atomically. Only root and the companion can enter its folder. Raises OSError."""
    write_atomically(path, json.dumps(to_plain(records)).encode(), 0o644, durable=True)


def read_machine_state() -> MachineState:
    """Return a checksum of this node's hardware and software, its free space, and its listening ports."""
    lines = Path("/proc/cpuinfo").read_text(encoding="ascii", errors="replace").splitlines()
    facts: list[object] = [__version__, os.uname().release, os.sysconf("SC_PHYS_PAGES") >> 14]
    facts += sorted({line for line in lines if line.startswith(CPUINFO_KEYS)})
    for path in SYSTEM_FILES:
        with suppress(OSError):
            facts.append(Path(path).stat().st_mtime_ns)
    space = os.statvfs("/var/lib")
    return MachineState(
        f"{zlib.crc32(repr(facts).encode()):08x}", space.f_bavail * space.f_frsize // MEGABYTE, list_listeners()
    )
