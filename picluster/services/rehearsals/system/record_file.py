"""The file with the records of rehearsed takeovers, and what they are compared with."""

from __future__ import annotations

import json
import os
import zlib
from contextlib import suppress
from pathlib import Path

from picluster import __version__
from picluster.core.model.serialization import plain, rebuilt
from picluster.core.units import MEGABYTE
from picluster.services.rehearsals.records import RECORDS, Machine, Records
from picluster.services.rehearsals.system.node_ports import list_listeners

PROCESSOR = ("flags", "Features", "CPU part")
"""Keys of /proc/cpuinfo."""
SETTINGS = ("/var/lib/dpkg/status", "/etc/fstab")


def read_records(path: Path = Path(RECORDS)) -> Records:
    """Without a readable file, each takeover is rehearsed again."""
    with suppress(OSError, ValueError, TypeError):
        return rebuilt(Records, json.loads(path.read_bytes()))
    return Records()


def write_records(records: Records, path: Path = Path(RECORDS)) -> None:
    """Raises OSError. Only root and the companion can enter its folder."""
    beside = path.with_suffix(".new")
    with beside.open("w", encoding="utf-8") as file:
        json.dump(plain(records), file)
        file.flush()
        os.fsync(file.fileno())
    beside.chmod(0o644)
    beside.replace(path)


def this_machine() -> Machine:
    lines = Path("/proc/cpuinfo").read_text(encoding="ascii", errors="replace").splitlines()
    facts: list[object] = [__version__, os.uname().release, os.sysconf("SC_PHYS_PAGES") >> 14]
    facts += sorted({line for line in lines if line.startswith(PROCESSOR)})
    for path in SETTINGS:
        with suppress(OSError):
            facts.append(Path(path).stat().st_mtime_ns)
    space = os.statvfs("/var/lib")
    return Machine(f"{zlib.crc32(repr(facts).encode()):08x}", space.f_bavail * space.f_frsize // MEGABYTE, list_listeners())
