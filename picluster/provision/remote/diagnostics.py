"""Evidence for `picluster doctor` that the facts lack: causes of common faults in home labs.

Nothing is changed. Where a check is impossible, since a program or a right is missing, the answer is null, and doctor
reports that instead of a result.
"""

from __future__ import annotations

import ipaddress
import os
import stat
import time
from collections.abc import Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from picluster.provision.remote.agent_status import ask_status
from picluster.provision.remote.arp import answers
from picluster.provision.remote.card.usage import find_largest_users, is_low_on_space
from picluster.provision.remote.dhcp import offers
from picluster.provision.remote.facts import look
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import Talk

Fact = dict[str, Any]
LISTENING_S = 0.75
OFFER_S = 3.5
"""dnsmasq, which most routers use, checks for three seconds whether an address is free before it offers it."""
NEXT_TO = (-1, -2, -3, -4, 1, 2, 3, 4)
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
HEADER = b"SQLite format 3\0"
"""The first bytes of each database (sqlite.org/fileformat2.html, section 1.3)."""
SMALLEST_PAGE = 512
"""A database consists of whole pages, so the size tells of most files that they are none."""
MOST_FILES = 100_000
MOST_FOUND = 5
LOOKING_S = 3.0
COUNTING_S = 6.0


def databases(directory: str) -> list[str]:
    """The SQLite databases below the directory; the first few within some seconds, since the folder may be large."""
    found: list[str] = []
    end_s = time.monotonic() + LOOKING_S
    for number, path in enumerate(_files(directory)):
        if len(found) == MOST_FOUND or number == MOST_FILES or time.monotonic() > end_s:
            break
        if _is_database(path):
            found.append(os.path.relpath(path, directory))
    return sorted(found)


def _files(directory: str) -> Iterator[Path]:
    for place, _, names in os.walk(directory):
        yield from (Path(place, name) for name in names)


def _is_database(path: Path) -> bool:
    try:
        seen = path.lstat()
        if not stat.S_ISREG(seen.st_mode) or seen.st_size == 0 or seen.st_size % SMALLEST_PAGE:
            return False
        with path.open("rb") as file:
            return file.read(len(HEADER)) == HEADER
    except OSError:
        return False


def serve(talk: Talk, node: Node, request: dict[str, Any]) -> None:
    """The request `examine`: the requested facts, then the evidence."""
    facts = look(node, request.get("question", {}))
    talk.say("facts", facts=facts)
    about = {name: request.get(name, ()) for name in ("addresses", "floating", "ranged", "shared")}
    talk.say("signs", signs=examine(node, facts, **about))


def examine(
    node: Node,
    facts: Fact,
    addresses: Collection[str],
    floating: Collection[str],
    ranged: Collection[str] = (),
    shared: Collection[str] = (),
) -> Fact:
    """All addresses are IPv4. `addresses` belong to machines of the cluster, `floating` must not be in a node's files, and
    `ranged` are requested from the DHCP server. That takes seconds, so one node does it. `shared` are directories that other
    machines can write to."""
    with ThreadPoolExecutor() as threads:  # both only wait for the network
        heard = threads.submit(_gather_facts, lambda: _answers(facts["interfaces"], addresses))
        wishes = threads.submit(_gather_facts, lambda: _wishes(facts["interfaces"], ranged))
        signs = _settings(node, facts, floating, shared)
    # The status last, since the agent was asked for its facts a second ago.
    return {"answers": heard.result(), "wishes": wishes.result(), **signs, "status": ask_status(node)}


def _settings(node: Node, facts: Fact, floating: Collection[str], shared: Collection[str]) -> Fact:
    """The evidence in this machine's files and programs."""
    wireless = [interface["name"] for interface in facts["interfaces"] if interface["wireless"] and interface["up"]]
    return {
        "power_saving": [{"interface": name, "on": _saves_power(node, name)} for name in wireless],
        "bootloader": node.commands.ask("vcgencmd", "bootloader_config"),
        "network_manager": node.commands.ask("NetworkManager", "--print-config"),
        "resolver": node.text(RESOLVED) or node.text("/etc/resolv.conf"),
        "dns_by_ipv6": node.commands.ask("nmcli", "-t", "-e", "no", "-f", "IP6.DNS", "device", "show"),
        "dns_devices": node.commands.ask("nft", "list", "set", "inet", "dns_devices", "asked"),
        "card_users": find_largest_users(node, COUNTING_S) if is_low_on_space(node) else [],
        "databases": [name for path in shared for name in databases(str(node.at(path)))],
        "fixed": [{"file": file, "address": address} for file, address in _fixed(node, floating)],
        "card_written_bytes": _card_written_bytes(node),
        "security_updates": _security_updates(node),
    }


def _gather_facts(look_around: Callable[[], Iterator[Fact]]) -> list[Fact] | None:
    """The result of a check that sends packets; None without the right to do so."""
    try:
        return list(look_around())
    except PermissionError:
        return None


def _near(interfaces: Collection[Fact], addresses: Collection[str]) -> Iterator[tuple[str, list[str], list[str]]]:
    """Each link that is up, with this machine's addresses there, and the given addresses in the same subnet. Its first own
    address is the sender, so it must not be a floating one, which has the longest prefix."""
    for interface in interfaces:
        own = [ipaddress.ip_interface(text) for text in interface["addresses"] if "." in text]
        own.sort(key=lambda local: local.network.prefixlen == local.max_prefixlen)
        near = [address for address in addresses if any(ipaddress.ip_address(address) in mine.network for mine in own)]
        if near and interface["up"] and own[0].network.prefixlen < own[0].max_prefixlen:
            yield interface["name"], [str(local.ip) for local in own], near


def _answers(interfaces: Collection[Fact], addresses: Collection[str]) -> Iterator[Fact]:
    """The machines that answer ARP for these addresses."""
    for interface, own, near in _near(interfaces, addresses):
        heard = [{"address": address, "mac": mac} for address, mac in sorted(answers(interface, own, near, LISTENING_S))]
        yield {"interface": interface, "asked": near, "heard": heard}


def _wishes(interfaces: Collection[Fact], floating: Collection[str]) -> Iterator[Fact]:
    """The DHCP server's offer for each address. If the address is in use, the next free ones on both sides are requested,
    since ranges have no gaps."""
    for interface, own, near in _near(interfaces, floating):
        asked = {neighbour for address in near for neighbour in (address, *_around(address))}
        taken = {neighbour for neighbour, _ in answers(interface, own, asked, LISTENING_S)}
        wishes = {address: _wished(address, taken) for address in near}
        offered = offers(interface, dict.fromkeys(neighbour for wished in wishes.values() for neighbour in wished), OFFER_S)
        for address, wished in wishes.items():
            yield {"address": address, "wished": wished, "offered": [offered.get(neighbour, "") for neighbour in wished]}


def _around(address: str) -> list[str]:
    return [str(ipaddress.ip_address(address) + distance) for distance in NEXT_TO]


def _wished(address: str, taken: Collection[str]) -> list[str]:
    if address not in taken:
        return [address]
    around = _around(address)
    sides = (around[: len(around) // 2], around[len(around) // 2 :])
    return [nearest for side in sides for nearest in [free for free in side if free not in taken][:1]]


def _card_written_bytes(node: Node) -> int | None:
    """The seventh number counts sectors of 512 bytes (Documentation/block/stat.rst of Linux)."""
    counters = (node.text("/sys/block/mmcblk0/stat") or "").split()
    return 512 * int(counters[6]) if len(counters) > 6 else None


def _security_updates(node: Node) -> Fact | None:
    try:
        return {"count": int(node.text(SECURITY_UPDATES)), "age_s": time.time() - node.at(SECURITY_UPDATES).stat().st_mtime}
    except (OSError, ValueError):
        return None


def _saves_power(node: Node, interface: str) -> bool | None:
    said = node.commands.ask("iw", "dev", interface, "get", "power_save")
    return None if said is None else said.strip().endswith("on")


def _fixed(node: Node, floating: Collection[str]) -> Iterator[tuple[str, str]]:
    """Files that set a floating address permanently, with the address. Nothing else of them is sent, since they may contain
    Wi-Fi secrets."""
    for place in map(node.at, NETWORK_FILES):
        for file in sorted(place.rglob("*")) if place.is_dir() else [place]:
            try:
                text = file.read_bytes()[:LONGEST_FILE].decode(errors="replace")
            except OSError:
                continue
            lines = [line.partition("#")[0] for line in text.splitlines()]
            data = {word for line in lines for word in _addresses_of(line)}
            yield from ((f"/{file.relative_to(node.at('/'))}", address) for address in floating if address in data)


def _addresses_of(line: str) -> list[str]:
    """`address1=10.0.0.5/24,10.0.0.1` has two."""
    for mark in "=,;/[]\"'":
        line = line.replace(mark, " ")
    return line.split()
