"""Reads whether this node filters packets at all, and what is needed to test and judge that."""

from __future__ import annotations

import re
from collections.abc import Iterator

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.node import Node

FILTERS = re.compile(r"\b(drop|reject)\b", re.IGNORECASE)
TRANSLATES = re.compile(r"dnat|redirect|tproxy", re.IGNORECASE)
PORTS = re.compile(r"dports? (\{[^}]*\}|[\d:,-]+)")
DESTINATIONS = re.compile(r"(?:daddr|(?<!!) -d) (\{[^}]*\}|[\d.]+(?:/32)?(?= ))")
LIST_RULES = "nft --terse list ruleset"
UFW_RULE = "### tuple ### "


@frozen_dataclass
class UfwSettings:
    rules: tuple[str, ...] = ()
    """The lines `### tuple ###` of /etc/ufw/user.rules: action, protocol, port and address of the destination, the same
    of the source, optionally two application profiles, the direction with an interface, and optionally a comment."""
    accepts_by_default: bool = False


@frozen_dataclass
class PortSpan:
    first: int
    last: int


@frozen_dataclass
class FirewallState:
    filters: bool = False
    """Whether any rule that is not picluster's drops packets."""
    diverted: tuple[PortSpan, ...] = ()
    """The ports that are forwarded, as by Docker, or that picluster's own rules guard."""
    udp_ports: tuple[int, ...] = ()
    """The UDP ports that programs have opened."""
    ufw: UfwSettings | None = None

    def can_probe(self, protocol: str, port: int) -> bool:
        """Tell whether a probe would show what the firewall does, and disturb no program."""
        is_diverted = any(span.first <= port <= span.last for span in self.diverted)
        return not is_diverted and not (protocol == "udp" and port in self.udp_ports)


def read_firewall(node: Node, address: str) -> FirewallState:
    """`address` is where the other nodes call this one."""
    own, foreign = _split_ruleset(list_ruleset(node))
    if foreign is None or any(map(FILTERS.search, foreign)):  # nft cannot show all that iptables has written
        foreign = [*(foreign or ()), *(node.commands.ask("iptables-save") or "").splitlines()]
    if node.read_if_possible("/proc/net/ip_tables_names"):  # without this test, the program would load its kernel module
        foreign += (node.commands.ask("iptables-legacy-save") or "").splitlines()
    diverting = [*filter(FILTERS.search, own), *filter(TRANSLATES.search, (*own, *foreign))]
    return FirewallState(
        filters=any(map(FILTERS.search, foreign)),
        diverted=tuple(ports for line in diverting for ports in _list_ports(line, address)),
        udp_ports=tuple(_list_bound_udp_ports(node)),
        ufw=_read_ufw(node) if any("ufw-user-input" in line for line in foreign) else None,
    )


def list_ruleset(node: Node) -> str | None:
    """nft searches all control groups for each rule that names one, which takes seconds with many apps. So it sees none."""
    ruleset = node.commands.ask("unshare", "--mount", "sh", "-c", f"mount -t tmpfs none /sys/fs/cgroup && {LIST_RULES}")
    return node.commands.ask(*LIST_RULES.split()) if ruleset is None else ruleset


def _split_ruleset(ruleset: str | None) -> tuple[list[str], list[str] | None]:
    """Return the lines of picluster's tables, and those of all others, which are None if nft has not answered."""
    own: list[str] = []
    foreign: list[str] = []
    lines = foreign
    for line in (ruleset or "").splitlines():
        if line.startswith("table "):
            lines = own if line.split()[2].startswith("picluster") else foreign
        lines.append(line)
    return own, None if ruleset is None else foreign


def _list_ports(rule: str, address: str) -> Iterator[PortSpan]:
    """Yield the ranges of destination ports in a rule, unless it is only for other addresses."""
    destinations = DESTINATIONS.search(rule)
    ports = PORTS.search(rule)
    if ports and (not destinations or address in re.findall(r"[\d.]+", destinations[1])):
        for first, last in re.findall(r"(\d+)(?:[-:](\d+))?", ports[1]):
            yield PortSpan(int(first), int(last or first))


def _list_bound_udp_ports(node: Node) -> list[int]:
    lines = (line for name in ("udp", "udp6") for line in node.read_if_possible(f"/proc/net/{name}").splitlines()[1:])
    return sorted({int(line.split()[1].rpartition(":")[2], 16) for line in lines})


def _read_ufw(node: Node) -> UfwSettings | None:
    """Read ufw's files, since `ufw status` is translated and takes a second on a Pi. Return None if it is disabled."""
    if not re.search(r"""(?mi)^ENABLED=["']?yes""", node.read_if_possible("/etc/ufw/ufw.conf")):
        return None
    lines = node.read_if_possible("/etc/ufw/user.rules").splitlines()
    defaults = node.read_if_possible("/etc/default/ufw")
    return UfwSettings(
        rules=tuple(line.removeprefix(UFW_RULE) for line in lines if line.startswith(UFW_RULE)),
        accepts_by_default=bool(re.search(r'(?mi)^DEFAULT_INPUT_POLICY="?ACCEPT', defaults)),
    )
