"""Evidence for `picluster doctor` that the facts lack: causes of common faults in home labs.

Nothing is changed. Where a check is impossible, since a program or a right is missing, the answer is None, and doctor
reports that instead of a result.
"""

from __future__ import annotations

import ipaddress
import os
import re
import stat
import time
from collections.abc import Collection, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import TypeVar

from picluster.monitoring.doctor.signs import (
    ArpProbe,
    ArpReply,
    DhcpProbe,
    Examination,
    FixedAddress,
    PowerSaving,
    ProbeTargets,
    SecurityUpdates,
    Signs,
)
from picluster.monitoring.remote.card_usage import find_largest_consumers, is_low_on_space
from picluster.monitoring.remote.dhcp import request_dhcp_offers
from picluster.provision.facts import Facts, FactsQuery, InterfaceFact
from picluster.provision.remote.agent_status import ask_status
from picluster.provision.remote.arp import probe_by_arp
from picluster.provision.remote.facts import collect_facts, list_interfaces
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node

Probe = TypeVar("Probe")
ARP_TIMEOUT_S = 0.75
OFFER_S = 3.5
"""dnsmasq, which most routers use, checks for three seconds whether an address is free before it offers it."""
NEIGHBOUR_OFFSETS = (-1, -2, -3, -4, 1, 2, 3, 4)
OWN_ADDRESS = re.compile(r"([0-9.]+)/[0-9]|[Aa]ddress[0-9]*[ =]+([0-9.]+)")
"""An address with a prefix, or after its keyword. That of a DNS server or a gateway has neither."""
NETWORK_FILES = (
    "/etc/NetworkManager/system-connections",
    "/etc/netplan",
    "/etc/network",
    "/etc/systemd/network",
    "/etc/dhcpcd.conf",
)
"""Files and directories that can set fixed addresses."""
LONGEST_FILE = 64 * 1024
SECURITY_UPDATES = "/var/lib/apt/periodic/picluster-security-updates"
RESOLVED = "/run/systemd/resolve/resolv.conf"
"""The servers that systemd-resolved asks; /etc/resolv.conf then names only itself."""
SQLITE_HEADER = b"SQLite format 3\0"
"""The first bytes of each database (sqlite.org/fileformat2.html, section 1.3)."""
SMALLEST_PAGE = 512
"""A database consists of whole pages, so the size tells of most files that they are none."""
MOST_FILES = 100_000
MAX_DATABASES = 5
SEARCH_TIMEOUT_S = 3.0
COUNTING_S = 6.0
_dhcp_probes: list[Future[tuple[DhcpProbe, ...] | None]] = []
"""From `start_dhcp_probes` until `collect_dhcp_probes`."""


def start_dhcp_probes(node: Node, floating: tuple[str, ...]) -> None:
    """They wait for seconds, in which the node can answer other calls."""
    _dhcp_probes.append(ThreadPoolExecutor(1).submit(_run_probes, _probe_dhcp(list_interfaces(node), floating)))


def collect_dhcp_probes(_node: Node) -> tuple[DhcpProbe, ...] | None:
    if not _dhcp_probes:
        raise Failure("the connection was lost during the test of the DHCP server")
    return _dhcp_probes.pop().result()


def examine(node: Node, question: FactsQuery, targets: ProbeTargets) -> Examination:
    facts = collect_facts(node, question)
    return Examination(facts, collect_signs(node, facts, targets))


def collect_signs(node: Node, facts: Facts, targets: ProbeTargets) -> Signs:
    wireless = [interface.name for interface in facts.interfaces if interface.wireless and interface.up]
    with ThreadPoolExecutor() as threads:  # both only wait for the network
        arp_probes = threads.submit(_run_probes, _probe_arp(facts.interfaces, targets.addresses))
        dhcp_probes = threads.submit(_run_probes, _probe_dhcp(facts.interfaces, targets.ranged))
        return Signs(
            power_saving=tuple(PowerSaving(name, _is_power_saving_on(node, name)) for name in wireless),
            bootloader=node.commands.ask("vcgencmd", "bootloader_config"),
            network_manager=node.commands.ask("NetworkManager", "--print-config"),
            resolver=node.read_if_possible(RESOLVED) or node.read_if_possible("/etc/resolv.conf"),
            dns_by_ipv6=node.commands.ask("nmcli", "-t", "-e", "no", "-f", "IP6.DNS", "device", "show"),
            dns_devices=node.commands.ask("nft", "list", "set", "inet", "dns_devices", "asked"),
            card_users=find_largest_consumers(node, COUNTING_S) if is_low_on_space(node) else (),
            databases=tuple(name for path in targets.shared for name in find_sqlite_databases(str(node.locate(path)))),
            fixed=tuple(_find_static_addresses(node, targets.floating)),
            card_written_bytes=_read_card_written_bytes(node),
            security_updates=_read_security_updates(node),
            # These wait, so they come late. The status is last, since the agent was asked for the facts a second ago.
            answers=arp_probes.result(),
            wishes=dhcp_probes.result(),
            status=ask_status(node),
        )


def _run_probes(probes: Iterator[Probe]) -> tuple[Probe, ...] | None:
    """Return None without the right to send raw packets."""
    try:
        return tuple(probes)
    except PermissionError:
        return None


def _match_interfaces(
    interfaces: Collection[InterfaceFact], addresses: Collection[str]
) -> Iterator[tuple[str, list[str], list[str]]]:
    """Yield each interface that is up and shares a subnet with some of the addresses: its name, its own addresses, and those
    addresses.

    Its first own address is used as the sender, so floating addresses, which have the longest prefix, come last.
    """
    for interface in interfaces:
        local_addresses = [ipaddress.ip_interface(text) for text in interface.addresses if "." in text]
        local_addresses.sort(key=lambda local: local.network.prefixlen == local.max_prefixlen)
        in_subnet = [
            address
            for address in addresses
            if any(ipaddress.ip_address(address) in local.network for local in local_addresses)
        ]
        if in_subnet and interface.up and local_addresses[0].network.prefixlen < local_addresses[0].max_prefixlen:
            yield interface.name, [str(local.ip) for local in local_addresses], in_subnet


def _probe_arp(interfaces: Collection[InterfaceFact], addresses: Collection[str]) -> Iterator[ArpProbe]:
    for interface, local_addresses, in_subnet in _match_interfaces(interfaces, addresses):
        replies = sorted(probe_by_arp(interface, local_addresses, in_subnet, ARP_TIMEOUT_S))
        yield ArpProbe(interface, tuple(in_subnet), tuple(ArpReply(address, mac) for address, mac in replies))


def _probe_dhcp(interfaces: Collection[InterfaceFact], floating: Collection[str]) -> Iterator[DhcpProbe]:
    """Yield what the DHCP server offers when it is asked for each address. If the address is in use, the next free ones on
    both sides are requested instead, since ranges have no gaps. `floating` are the addresses; those outside the subnets of
    `interfaces` are left out. Their use is probed by ARP."""
    for interface, local_addresses, in_subnet in _match_interfaces(interfaces, floating):
        candidates = {neighbour for address in in_subnet for neighbour in (address, *_list_neighbours(address))}
        in_use = {neighbour for neighbour, _ in probe_by_arp(interface, local_addresses, candidates, ARP_TIMEOUT_S)}
        requests = {address: _choose_addresses_to_request(address, in_use) for address in in_subnet}
        offered = request_dhcp_offers(
            interface, dict.fromkeys(neighbour for requested in requests.values() for neighbour in requested), OFFER_S
        )
        for address, requested in requests.items():
            yield DhcpProbe(address, tuple(requested), tuple(offered.get(neighbour, "") for neighbour in requested))


def _list_neighbours(address: str) -> list[str]:
    """Return the four IP addresses below this one and then the four above it, each time the nearest first."""
    return [str(ipaddress.ip_address(address) + distance) for distance in NEIGHBOUR_OFFSETS]


def _choose_addresses_to_request(address: str, in_use: Collection[str]) -> list[str]:
    """Return the address itself if it is free, and otherwise the nearest free neighbour on each side. Free means not in
    `in_use`; a side without a free neighbour is left out."""
    if address not in in_use:
        return [address]
    neighbours = _list_neighbours(address)
    sides = (neighbours[: len(neighbours) // 2], neighbours[len(neighbours) // 2 :])
    return [nearest for side in sides for nearest in [free for free in side if free not in in_use][:1]]


def _read_card_written_bytes(node: Node) -> int | None:
    """Return the bytes written to the SD card since the boot, or None without a card. The seventh counter is in sectors of
    512 bytes (Documentation/block/stat.rst of Linux)."""
    counters = (node.read_if_possible("/sys/block/mmcblk0/stat") or "").split()
    return 512 * int(counters[6]) if len(counters) > 6 else None


def _read_security_updates(node: Node) -> SecurityUpdates | None:
    try:
        count = int(node.read_if_possible(SECURITY_UPDATES))
        return SecurityUpdates(count, age_s=time.time() - node.locate(SECURITY_UPDATES).stat().st_mtime)
    except (OSError, ValueError):
        return None


def _is_power_saving_on(node: Node, interface: str) -> bool | None:
    """Return whether a Wi-Fi interface has power saving on, or None if `iw` cannot tell."""
    output = node.commands.ask("iw", "dev", interface, "get", "power_save")
    return None if output is None else output.strip().endswith("on")


def _find_static_addresses(node: Node, floating: Collection[str]) -> Iterator[FixedAddress]:
    """Nothing else of the files is sent, since they may contain Wi-Fi secrets."""
    for path in map(node.locate, NETWORK_FILES):
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            try:
                text = file.read_bytes()[:LONGEST_FILE].decode(errors="replace")
            except OSError:
                continue
            settings = "\n".join(line.partition("#")[0] for line in text.splitlines())
            own = {"".join(groups) for groups in OWN_ADDRESS.findall(settings)}
            name = f"/{file.relative_to(node.locate('/'))}"
            yield from (FixedAddress(name, address) for address in floating if address in own)


def find_sqlite_databases(directory: str) -> list[str]:
    """Return the relative paths of SQLite databases below the directory. The search ends after a few finds or seconds, since
    the folder may be large."""
    paths: list[str] = []
    deadline_s = time.monotonic() + SEARCH_TIMEOUT_S
    for number, path in enumerate(_walk_files(directory)):
        if len(paths) == MAX_DATABASES or number == MOST_FILES or time.monotonic() > deadline_s:
            break
        if _is_database(path):
            paths.append(os.path.relpath(path, directory))
    return sorted(paths)


def _walk_files(directory: str) -> Iterator[Path]:
    for folder, _, names in os.walk(directory):
        yield from (Path(folder, name) for name in names)


def _is_database(path: Path) -> bool:
    """Return whether the path is an SQLite database, judged by its size and its header."""
    try:
        status = path.lstat()
        if not stat.S_ISREG(status.st_mode) or status.st_size == 0 or status.st_size % SMALLEST_PAGE:
            return False
        with path.open("rb") as file:
            return file.read(len(SQLITE_HEADER)) == SQLITE_HEADER
    except OSError:
        return False
