"""Evidence for `picluster doctor` that the facts lack: causes of common faults in home labs.

Nothing is changed. Where a check is impossible, since a program or a right is missing, the answer is null, and doctor
reports that instead of a result.
"""

from __future__ import annotations

import ipaddress
import os
import re
import stat
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from picluster.monitoring.remote.card_usage import find_largest_consumers, is_low_on_space
from picluster.monitoring.remote.dhcp import request_dhcp_offers
from picluster.provision.remote.agent_status import ask_status
from picluster.provision.remote.arp import probe_by_arp
from picluster.provision.remote.facts import collect_facts
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import ControllerChannel

Fact = dict[str, Any]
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
    """Yield the path of every file below the directory."""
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


def serve(channel: ControllerChannel, node: Node, request: dict[str, Any]) -> None:
    """Handle the request `examine`: send the requested facts, and then the evidence for `picluster doctor`."""
    facts = collect_facts(node, request.get("question", {}))
    channel.send("facts", facts=facts)
    arguments = {name: request.get(name, ()) for name in ("addresses", "floating", "ranged", "shared")}
    channel.send("signs", signs=collect_evidence(node, facts, **arguments))


def collect_evidence(
    node: Node,
    facts: Fact,
    addresses: Collection[str],
    floating: Collection[str],
    ranged: Collection[str] = (),
    shared: Collection[str] = (),
) -> Fact:
    """Return this node's evidence for `picluster doctor`: ARP answers, DHCP offers, local settings and the agent's status.

    All addresses are IPv4. `addresses` belong to machines of the cluster, `floating` must not be in a node's files, and
    `ranged` are requested from the DHCP server. That takes seconds, so only one node does it. `shared` are directories that
    other machines can write to.
    """
    with ThreadPoolExecutor() as threads:  # both only wait for the network
        arp_probe = threads.submit(_run_probe, lambda: _probe_arp(facts["interfaces"], addresses))
        dhcp_probe = threads.submit(_run_probe, lambda: _probe_dhcp(facts["interfaces"], ranged))
        local_evidence = _collect_local_evidence(node, facts, floating, shared)
    # The status last, since the agent was asked for its facts a second ago.
    return {"answers": arp_probe.result(), "wishes": dhcp_probe.result(), **local_evidence, "status": ask_status(node)}


def _collect_local_evidence(node: Node, facts: Fact, floating: Collection[str], shared: Collection[str]) -> Fact:
    """Return the evidence from this machine's files and programs, such as Wi-Fi power saving, DNS settings, card usage and
    pending updates. The `floating` addresses are looked for in static network settings, and the `shared` folders are
    searched for SQLite databases."""
    wireless = [interface["name"] for interface in facts["interfaces"] if interface["wireless"] and interface["up"]]
    return {
        "power_saving": [{"interface": name, "on": _is_power_saving_on(node, name)} for name in wireless],
        "bootloader": node.commands.ask("vcgencmd", "bootloader_config"),
        "network_manager": node.commands.ask("NetworkManager", "--print-config"),
        "resolver": node.read_if_possible(RESOLVED) or node.read_if_possible("/etc/resolv.conf"),
        "dns_by_ipv6": node.commands.ask("nmcli", "-t", "-e", "no", "-f", "IP6.DNS", "device", "show"),
        "dns_devices": node.commands.ask("nft", "list", "set", "inet", "dns_devices", "asked"),
        "card_users": find_largest_consumers(node, COUNTING_S) if is_low_on_space(node) else [],
        "databases": [name for path in shared for name in find_sqlite_databases(str(node.locate(path)))],
        "fixed": [{"file": file, "address": address} for file, address in _find_static_addresses(node, floating)],
        "card_written_bytes": _read_card_written_bytes(node),
        "security_updates": _read_security_updates(node),
    }


def _run_probe(probe: Callable[[], Iterator[Fact]]) -> list[Fact] | None:
    """Call `probe`, a check that sends raw packets, and return all that it yields, or None without the right to send
    them."""
    try:
        return list(probe())
    except PermissionError:
        return None


def _match_interfaces(
    interfaces: Collection[Fact], addresses: Collection[str]
) -> Iterator[tuple[str, list[str], list[str]]]:
    """Yield each interface that is up and shares a subnet with some of the addresses: its name, its own addresses, and those
    addresses.

    Its first own address is used as the sender, so floating addresses, which have the longest prefix, come last.
    """
    for interface in interfaces:
        local_addresses = [ipaddress.ip_interface(text) for text in interface["addresses"] if "." in text]
        local_addresses.sort(key=lambda local: local.network.prefixlen == local.max_prefixlen)
        in_subnet = [
            address
            for address in addresses
            if any(ipaddress.ip_address(address) in local.network for local in local_addresses)
        ]
        if in_subnet and interface["up"] and local_addresses[0].network.prefixlen < local_addresses[0].max_prefixlen:
            yield interface["name"], [str(local.ip) for local in local_addresses], in_subnet


def _probe_arp(interfaces: Collection[Fact], addresses: Collection[str]) -> Iterator[Fact]:
    """Yield, for each interface, which of the addresses were asked for by ARP, and which machines have answered."""
    for interface, local_addresses, in_subnet in _match_interfaces(interfaces, addresses):
        replies = [
            {"address": address, "mac": mac}
            for address, mac in sorted(probe_by_arp(interface, local_addresses, in_subnet, ARP_TIMEOUT_S))
        ]
        yield {"interface": interface, "asked": in_subnet, "heard": replies}


def _probe_dhcp(interfaces: Collection[Fact], floating: Collection[str]) -> Iterator[Fact]:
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
            yield {
                "address": address,
                "wished": requested,
                "offered": [offered.get(neighbour, "") for neighbour in requested],
            }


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


def _read_security_updates(node: Node) -> Fact | None:
    """Return the number of pending security updates that apt has recorded and the age of that record, or None if there is
    none."""
    try:
        return {
            "count": int(node.read_if_possible(SECURITY_UPDATES)),
            "age_s": time.time() - node.locate(SECURITY_UPDATES).stat().st_mtime,
        }
    except (OSError, ValueError):
        return None


def _is_power_saving_on(node: Node, interface: str) -> bool | None:
    """Return whether a Wi-Fi interface has power saving on, or None if `iw` cannot tell."""
    output = node.commands.ask("iw", "dev", interface, "get", "power_save")
    return None if output is None else output.strip().endswith("on")


def _find_static_addresses(node: Node, floating: Collection[str]) -> Iterator[tuple[str, str]]:
    """Yield the path of each network configuration file that gives this machine a floating address, with that
    address. Nothing else of the files is sent, since they may contain Wi-Fi secrets."""
    for path in map(node.locate, NETWORK_FILES):
        for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
            try:
                text = file.read_bytes()[:LONGEST_FILE].decode(errors="replace")
            except OSError:
                continue
            settings = "\n".join(line.partition("#")[0] for line in text.splitlines())
            own = {"".join(groups) for groups in OWN_ADDRESS.findall(settings)}
            yield from ((f"/{file.relative_to(node.locate('/'))}", address) for address in floating if address in own)
