"""Reads this machine's IPv4 routes and neighbours: from /proc on Linux (man 5 proc), from `netstat` and `arp` on macOS, and
from the IP Helper on Windows. A table that cannot be read is empty.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterator
from ipaddress import IPv4Address
from pathlib import Path

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.local_network import Neighbour
from picluster.core.portable.host import is_wsl2
from picluster.core.portable.processes import capture

if sys.platform == "win32":
    from picluster.core.portable import windows_network


TABLES = Path("/proc/thread-self/net")
RTF_UP = 0x1
RTF_GATEWAY = 0x2
ATF_COM = 0x2
"""linux/if_arp.h: the entry is complete, since the machine has answered."""
BSD_ROUTE = re.compile(r"^default +(\d+\.\d+\.\d+\.\d+) ", re.MULTILINE)
"""`default   192.168.1.1   UGScg   en0`; a VPN has `link#18` for a gateway."""
BSD_NEIGHBOUR = re.compile(r"\((\d+\.\d+\.\d+\.\d+)\) at ((?:[0-9a-f]{1,2}:){5}[0-9a-f]{1,2}) ")
"""`? (192.168.1.23) at dc:a6:32:1:2:3 on en0 ifscope [ethernet]`, without leading zeros."""
COMMAND_S = 10.0


@frozen_dataclass
class DefaultRoute:
    gateway: IPv4Address
    interface: str | None = None
    """The route's interface. None means the one whose network contains the gateway."""


def default_routes() -> list[DefaultRoute]:
    """Return this machine's IPv4 default routes, the preferred one first."""
    if sys.platform == "linux":
        return [route for _, route in sorted(_read_linux_default_routes(), key=lambda metric_and_route: metric_and_route[0])]
    if sys.platform == "win32":
        return [DefaultRoute(gateway) for _, gateway in sorted(windows_network.default_routes())]
    return [
        DefaultRoute(IPv4Address(gateway)) for gateway in BSD_ROUTE.findall(_capture_output("netstat", "-rn", "-f", "inet"))
    ]


def neighbours() -> tuple[Neighbour, ...]:
    """Return the machines in the ARP table, which have answered recently.

    macOS and Windows also list broadcast and multicast addresses, whose MACs begin with an odd byte. These are left out.
    """
    return tuple(Neighbour(address, mac.hex(":")) for address, mac in _read_arp_table() if any(mac) and not mac[0] & 1)


def is_behind_wsl() -> bool:
    """Tell whether this is WSL 2 in a network of its own, behind Windows. Versions without `wslinfo` have no other mode."""
    return is_wsl2() and _capture_output("wslinfo", "--networking-mode").strip() in {"nat", ""}


def _read_arp_table() -> Iterator[tuple[IPv4Address, bytes]]:
    """Yield the IP address and MAC of each complete entry in this system's ARP table."""
    if sys.platform == "linux":
        yield from (
            (IPv4Address(row[0]), _parse_mac(row[3])) for row in _read_proc_table("arp") if int(row[2], 16) & ATF_COM
        )
    elif sys.platform == "win32":
        yield from windows_network.neighbours()
    else:
        yield from (
            (IPv4Address(address), _parse_mac(mac)) for address, mac in BSD_NEIGHBOUR.findall(_capture_output("arp", "-an"))
        )


def _parse_mac(text: str) -> bytes:
    return bytes(int(part, 16) for part in re.findall(r"[0-9a-f]{1,2}", text))


def _read_linux_default_routes() -> Iterator[tuple[int, DefaultRoute]]:
    """Yield the metric and route of each active default route in /proc. Addresses there are little-endian numbers on all
    machines that picluster supports."""
    for fields in _read_proc_table("route"):
        interface, target, gateway, flags = fields[:4]
        metric = fields[6]
        mask = fields[7]
        if int(target, 16) == int(mask, 16) == 0 and int(flags, 16) & RTF_UP and int(flags, 16) & RTF_GATEWAY:
            yield int(metric), DefaultRoute(IPv4Address(bytes.fromhex(gateway)[::-1]), interface)


def _read_proc_table(table: str) -> list[list[str]]:
    """Return the fields of each row of a network table in /proc, without the heading. An unreadable table has no rows."""
    try:
        text = (TABLES / table).read_text(encoding="ascii", errors="replace")
    except OSError:
        return []
    return [line.split() for line in text.splitlines()[1:] if line.split()]


def _capture_output(*command: str) -> str:
    """Run a program and return its output, or "" if it is missing or hangs."""
    environment = {**os.environ, "PATH": os.pathsep.join([*os.get_exec_path(), "/usr/sbin"])}
    try:
        return capture(command, COMMAND_S, environment=environment).output
    except OSError:
        return ""
