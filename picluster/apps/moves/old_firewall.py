"""Lists the ports that an old address forwards, and the rules of its machine's firewall that may have kept senders out.

Forwarded packets do not pass that firewall. The result only decides whether the owner is asked: a rule that is not
understood counts as one that may drop.
"""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from picluster.apps.links.old_machine import OldMachine
from picluster.apps.moves.projects import OldProject
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port
from picluster.core.model.inventory import Inventory
from picluster.inventory.site_paths import EVERYONE
from picluster.inventory.toml.editor import TomlEditor
from picluster.services.old_addresses.ports import PassedPorts, list_candidate_ports
from picluster.services.old_addresses.section import KEY, WEB_PORTS, get_old_addresses

SEPARATOR = "\n-- next listing\n"
LIST_RULES = f"""PATH=$PATH:/usr/sbin:/sbin; [ "$(id -u)" = 0 ] || exit 1
has() {{ command -v "$1" >/dev/null; }}
if has nft; then nft --stateless list ruleset || ! grep -qs nf_tables /proc/modules || exit; fi
printf %s '{SEPARATOR}'
if has iptables-save; then iptables-save || exit; fi
printf %s '{SEPARATOR}'
if has iptables-legacy-save && grep -qs . /proc/net/ip_tables_names; then iptables-legacy-save; fi"""
NO_FILTERS = re.compile(r"DOCKER(?!-USER).*|ts-.*|KUBE-.*|NETAVARK.*|CNI-.*|LIBVIRT_.*|ufw-not-local")
"""Chains that isolate containers and tunnels, or drop only what is not addressed to the machine."""
NO_FILTER_TABLES = re.compile(r"picluster.*|netavark|docker-bridges")
DOCKER_ACCEPTS = ("DOCKER", "DOCKER-FORWARD")
DROPS = ("drop", "reject", "queue", "nfqueue", "tarpit")
PROTOCOL_NUMBERS = {"tcp": "6", "udp": "17"}
BAN_CHAINS = "f2b-"
"""fail2ban's chains are empty while it bans nobody."""

IPTABLES_PORTS = re.compile(r"(?<!! )--dports? ([0-9:,]+)")
IPTABLES_PROTOCOL = re.compile(r"(?<!! )-p (\S+)")
IPTABLES_NEUTRAL = re.compile(
    r'-m (?:tcp|udp|multiport|comment|conntrack|state)\b|--comment (?:"(?:[^"\\]|\\.)*"|\S+)|(?<!! )--(?:ct)?state \S*NEW\S*'
)
IPTABLES_OTHER_PACKETS = re.compile(
    r"(?<!! )-i (?:lo|docker0|br-[0-9a-f]{12}|podman\S+)\s|(?<!! )--(?:ct)?state (?!\S*(?:NEW|DNAT))"
    r"|^-d \S+ ! -i (?:lo|docker0|br-[0-9a-f]{12})\s|^-d (?:224|239)[.]"
)
NFT_PORTS = re.compile(r"\b(tcp|udp|th) dport (\{[0-9, -]+\}|[0-9-]+)")
NFT_PROTOCOL = re.compile(r"\b(?:ip protocol|meta l4proto) (\{[^}]*\}|\w+)|\b(tcp|udp|icmp|icmpv6) (?:dport|type)\b")
NFT_NEUTRAL = re.compile(r'\bcounter\b|comment "[^"]*"|ct state \S*new\S*|meta nfproto ipv4')
NFT_OTHER_PACKETS = re.compile(r'\biif(?:name)? "lo"|\bip6 |nfproto ipv6|ct state (?!!=)(?!.*\bnew\b)')
NFT_VERDICT = re.compile(r"\b(accept|drop|reject|queue|return|(?:jump|goto) [\w.-]+)")


class Target(NamedTuple):
    """A port of the machine, as its firewall sees the packets."""

    protocol: str
    numbers: Collection[int]
    """The port, and for a published one also the container's."""
    is_published: bool
    """Whether Docker forwards it to a container. Otherwise a program in the machine's own network has it."""


@frozen_dataclass
class _Rule:
    text: str
    action: str
    """A verdict in lower case, or the name of a chain."""
    protocols: tuple[str, ...] = ()
    ports: tuple[range, ...] = ()
    is_conditional: bool = False
    """Whether it depends on more than protocol and port, such as on the sender."""

    def may_match(self, target: Target) -> bool:
        has_port = any(number in numbers for numbers in self.ports for number in target.numbers)
        has_protocol = not {target.protocol, PROTOCOL_NUMBERS[target.protocol]}.isdisjoint(self.protocols)
        return (has_protocol or not self.protocols) and (has_port or not self.ports)


@dataclass
class _Chain:
    name: str
    hook: str = ""
    drop_policy: str = ""
    """The line that makes it drop all else."""
    rules: list[_Rule] = field(default_factory=list)


_Table = dict[str, _Chain]


class OldFirewall:
    def __init__(self, listing: str) -> None:
        """`listing` is the output of `LIST_RULES`."""
        nft, _, iptables = listing.partition(SEPARATOR)
        saved = [pair for text in dict.fromkeys(iptables.split(SEPARATOR)) for pair in _parse_iptables(text)]
        shown = {f"ip {name}" for name, table in saved if table}
        self._tables = [table for _, table in saved]
        for name, table in _parse_nft(nft):
            # nft lists the chains of iptables too, but not all of their conditions.
            self._tables.append({key: chain for key, chain in table.items() if not (name in shown and key.isupper())})

    def list_limits(self, target: Target) -> list[str]:
        """Return the rules that decide who reaches the port, or nothing if every sender does."""
        hooks = ("ingress", "prerouting", "forward" if target.is_published else "input")
        lines: list[str] = []
        for table in self._tables:
            for chain in (chain for chain in table.values() if chain.hook in hooks):
                met = list(_follow(table, chain, target, is_conditional=False, depth=0))
                end = next((index for index, (rule, _) in enumerate(met) if _is_final(met[index])), len(met))
                rules = [rule for rule, _ in met[: end + 1]]
                policy = [chain.drop_policy] if chain.drop_policy and end == len(met) else []
                if policy or any(rule.action != "accept" for rule in rules):
                    lines += [*(rule.text for rule in rules), *policy]
        return list(dict.fromkeys(filter(None, lines)))


def _is_final(met: tuple[_Rule, bool]) -> bool:
    rule, is_conditional = met
    return not is_conditional and rule.action in ("accept", *DROPS)


def _follow(
    table: _Table, chain: _Chain, target: Target, *, is_conditional: bool, depth: int
) -> Iterator[tuple[_Rule, bool]]:
    """Yield each rule that may decide on a new connection, and whether it does so only for some senders."""
    for rule in (rule for rule in chain.rules if rule.may_match(target)):
        is_limited = is_conditional or rule.is_conditional
        if chain.hook == "forward" and rule.action in DOCKER_ACCEPTS:
            yield _Rule("", "accept"), False  # the owner has not written it
        elif rule.action in ("accept", *DROPS) or rule.action.startswith(BAN_CHAINS):
            yield rule, is_limited
        elif rule.action == "return" and not rule.is_conditional:
            return
        elif rule.action == "return":
            is_conditional = True
            yield _Rule(rule.text, "accept"), True
        elif rule.action in table and not NO_FILTERS.fullmatch(rule.action) and depth < len(table):
            yield from _follow(table, table[rule.action], target, is_conditional=is_limited, depth=depth + 1)
            is_conditional = is_conditional or bool(re.search(r"(-g|goto) ", rule.text))  # it does not come back


def _parse_ranges(text: str) -> tuple[range, ...]:
    pairs = re.findall(r"([0-9]+)(?:[:-]([0-9]+))?", text)
    return tuple(range(int(first), int(last or first) + 1) for first, last in pairs)


def _parse_iptables(text: str) -> Iterator[tuple[str, _Table]]:
    """Yield each table in the output of iptables-save, with its name."""
    for name, body in re.findall(r"^\*(\w+)\n(.*?)^COMMIT", text, re.MULTILINE | re.DOTALL):
        table: _Table = {}
        for chain, policy in re.findall(r"^:(\S+) (\S+)", body, re.MULTILINE):
            table[chain] = _Chain(
                chain, "" if policy == "-" else chain.lower(), f"-P {chain} DROP" if policy == "DROP" else ""
            )
        for rule in re.finditer(r"^-A (\S+) (.*?)-[jg] (\S+).*", body, re.MULTILINE):
            chain, matches, action = rule.groups()
            if chain in table and (action in DOCKER_ACCEPTS or not IPTABLES_OTHER_PACKETS.search(matches)):
                rest = IPTABLES_NEUTRAL.sub("", IPTABLES_PORTS.sub("", IPTABLES_PROTOCOL.sub("", matches)))
                protocols = tuple(IPTABLES_PROTOCOL.findall(matches))
                ports = _parse_ranges(" ".join(IPTABLES_PORTS.findall(matches)))
                is_chain = action in table
                table[chain].rules.append(
                    _Rule(rule[0], action if is_chain else action.lower(), protocols, ports, bool(rest.strip()))
                )
        yield name, table


def _parse_nft(text: str) -> Iterator[tuple[str, _Table]]:
    """Yield each table for IPv4 in the output of `nft list ruleset`, with its family and name."""
    for family, name, body in re.findall(r"^table (ip|inet|netdev) (\S+) \{(.*?)^\}", text, re.MULTILINE | re.DOTALL):
        if NO_FILTER_TABLES.fullmatch(name):
            continue
        table: _Table = {}
        for chain_name, lines in re.findall(r"^\tchain (\S+) \{\n(.*?)^\t\}", body, re.MULTILINE | re.DOTALL):
            chain = table[chain_name] = _Chain(chain_name)
            for line in map(str.strip, lines.splitlines()):
                if hook := re.match(r"type \w+ hook (\w+)", line):
                    chain.hook = hook[1]
                    chain.drop_policy = f"chain {chain_name}: policy drop" if "policy drop" in line else ""
                elif not NFT_OTHER_PACKETS.search(line):
                    chain.rules += _parse_nft_rule(line)
        yield f"{family} {name}", table


def _parse_nft_rule(line: str) -> Iterator[_Rule]:
    """Yield a rule for each verdict. A map has several, and one with a name may have any."""
    code = re.sub(r'(comment|prefix) "[^"]*"', "", line)
    protocols = tuple(word for match in NFT_PROTOCOL.findall(code) for word in re.findall(r"\w+", " ".join(match)))
    ports = _parse_ranges(" ".join(numbers for _, numbers in NFT_PORTS.findall(code)))
    matches = NFT_VERDICT.split(code)[0].replace("ct status dnat", "")
    is_conditional = bool(NFT_PROTOCOL.sub("", NFT_PORTS.sub("", NFT_NEUTRAL.sub("", matches))).strip())
    for verdict in NFT_VERDICT.findall(code) or (["drop"] if "vmap @" in code else []):
        yield _Rule(line, verdict.split()[-1], protocols, ports, is_conditional)


def list_new_ports(
    inventory: Inventory, machine: OldMachine, apps: Collection[str], *, has_sites: bool
) -> dict[str, Target]:
    """Return the unlisted ports that these apps and their sites have on the machine, by their keys."""
    published = _list_published(machine.projects)
    candidates = [ports for ports in _list_unlisted(inventory, machine.address) if ports.app in apps]
    used = {port.number for port in published if port.protocol == "tcp"}.union(*machine.listening.values())
    web_ports = [
        PassedPorts(machine.address, "", "tcp", range(number, number + 1)) for number in WEB_PORTS if number in used
    ]
    candidates += [ports for ports in web_ports if has_sites and not _is_listed(inventory, ports)]
    return map_targets(candidates, machine.projects)


def _list_published(projects: Sequence[OldProject]) -> list[Port]:
    return [port for project in projects for container in project.containers for port in container.ports]


def map_targets(passed: Sequence[PassedPorts], projects: Sequence[OldProject]) -> dict[str, Target]:
    """Return how the firewall of the machine with these projects sees each port, by the port's key."""
    published = _list_published(projects)
    targets: dict[str, Target] = {}
    for ports in _drop_overlaps(passed):
        inside = [port.inside for port in published if port.protocol == ports.protocol and port.number in ports.numbers]
        targets[ports.format_key()] = Target(ports.protocol, {*ports.numbers, *inside}, bool(inside))
    return targets


def list_earlier_ports(inventory: Inventory, address: str, apps: Collection[str]) -> list[str]:
    """Return the keys of the ports that the address has forwarded without a section, before these apps were added."""
    if address in get_old_addresses(inventory).addresses:
        return []
    return [ports.format_key() for ports in _drop_overlaps(_list_unlisted(inventory, address)) if ports.app not in apps]


def _list_unlisted(inventory: Inventory, address: str) -> list[PassedPorts]:
    candidates = (ports for ports in list_candidate_ports(inventory) if ports.old_address == address)
    return [ports for ports in candidates if not _is_listed(inventory, ports)]


def _is_listed(inventory: Inventory, ports: PassedPorts) -> bool:
    return any(ports.find_overlap(listed) for listed in get_old_addresses(inventory).ports)


def _drop_overlaps(candidates: Sequence[PassedPorts]) -> Iterator[PassedPorts]:
    taken: set[tuple[str, int]] = set()
    for ports in candidates:
        places = {(ports.protocol, number) for number in ports.numbers}
        if taken.isdisjoint(places):
            taken |= places
            yield ports


def write_ports(text: str, address: str, senders_by_key: Mapping[str, Sequence[str] | None]) -> str:
    """Return the inventory's text with these ports in the address's section. None stands for every sender."""
    editor = TomlEditor(text)
    for key, senders in senders_by_key.items():
        editor.set((KEY, address, "ports", key), json.dumps([EVERYONE] if senders is None else list(senders)))
    return editor.text
