"""Finds host names and addresses in settings of any format. A link works whether it is found or not: this is for plans."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from itertools import groupby

from picluster.apps.compose.ports import MOST_SINGLE_PORTS
from picluster.core.frozen import frozen_dataclass
from picluster.inventory.images.known_images import program_of

WORD = re.compile(r"(?:(?<=//)|(?<![\w./$-]))([\w.-]++)(?::(\d{1,5})\b(?!@)|(?![=:@]|[\"']\s*:))")
"""A word that is no key and no part of a path, with its port."""
NON_HOST_KEY = re.compile(
    r"(?:user|(?<!host)(?<!host_)name|pass|password|title|db|database|type|driver|engine|topic|id| -[ut])"
    r"[\"']?[\s=:]+[\"']?$",
    re.IGNORECASE,
)
"""The end of a key whose value is no host, as in POSTGRES_USER=postgres."""
HOST_KEY = re.compile(r"host|server|broker|addr|ur[il]|target|endpoint|upstream|proxy")
SCHEME = re.compile(r"(\w+)://(?:[^/\s]*@)?$")
USUAL_PORTS = {"http": 80, "https": 443, "mqtt": 1883, "redis": 6379, "postgres": 5432, "postgresql": 5432, "mysql": 3306}
CONTEXT_LENGTH = 120
DNS_RECORD = re.compile(
    r"""(?:^\s*(?:- +)?["']?|[\[,]\s*["'])\d+(?:\.\d+){3}(?:[ \t]+[A-Za-z][\w.-]*+)++\s*+(?:["'#]|$)"""  # man 5 hosts
    r"|dns_hosts\b.*"  # Pi-hole's variable for such lines
    r"|\b(?:address=/|host-record=|dhcp-host=).*"  # man 8 dnsmasq
    r"|^\s*(?:- +)?answer:.*"  # a rewrite of AdGuard Home
    r"|\sA\s+\d+(?:\.\d+){3}"  # a zone file, or Unbound's local-data
)
"""An address that a DNS server gives to its clients, and does not call itself."""


@frozen_dataclass
class Mention:
    """An occurrence of a host name or address in a text of settings."""

    host: str
    port: int
    """The port that goes with the host; 0 if the text does not tell."""
    key_words: frozenset[str] = frozenset()
    """The words before it on its line, in lower case."""

    @property
    def is_host(self) -> bool:
        """Whether a port, or a key such as `server`, shows that the word really means a host."""
        return bool(self.port or HOST_KEY.search(" ".join(self.key_words)))


def find_mentions(text: str, hosts: Collection[str]) -> Iterator[Mention]:
    """Yield each occurrence of these hosts in the text, except in comments, DNS records and values such as user names."""
    present_hosts = {host for host in hosts if host in text}
    for line in text.splitlines() if present_hosts else ():
        if line.lstrip().startswith(("#", ";", "//")) or not any(host in line for host in present_hosts):
            continue
        records = [range(*record.span()) for record in DNS_RECORD.finditer(line)]
        for match in (match for match in WORD.finditer(line) if match[1] in present_hosts):
            if any(match.start() in record for record in records):
                continue
            preceding_text = line[max(0, match.start() - CONTEXT_LENGTH) : match.start()]
            scheme = SCHEME.search(preceding_text)
            port = int(match[2] or 0) or (USUAL_PORTS.get(scheme[1], 0) if scheme else 0)
            is_address = match[1].replace(".", "").isdecimal()
            is_other_value = NON_HOST_KEY.search(preceding_text) or line.startswith("/", match.end())
            if port < 65_536 and (port or scheme or is_address or not is_other_value):
                yield Mention(match[1], port, frozenset(re.findall(r"[a-z]+", preceding_text.lower())))


def list_port_owner_words(app: str, image: str) -> frozenset[str]:
    """Return the words in the names of an app and its program, by which a key such as MQTT_HOST may refer to the
    container."""
    return frozenset(re.findall(r"[a-z]+", f"{app} {program_of(image)}"))


def guess_ports(mention: Mention, text: str, owners: Mapping[int, frozenset[str]], *, may_be_any: bool = True) -> list[int]:
    """Return the ports of a machine that the mention of its address may mean. `owners` has `list_port_owner_words` for each.

    Without a port, a key such as MQTT_HOST may tell, or a number elsewhere in the text. Otherwise it may mean any. All ports
    are then returned, or none if `may_be_any` is false. A stated port that `owners` lacks gives an empty list. A guess
    names only the first port of a wide range.
    """
    if mention.port:
        return [mention.port] if mention.port in owners else []
    owners = _shorten_wide_ranges(owners)
    usual_ports = {USUAL_PORTS.get(word) for word in mention.key_words}
    ports_by_key = [port for port, owner_words in owners.items() if port in usual_ports or owner_words & mention.key_words]
    numbers = set(re.findall(r"(?<![\w.])\d+(?![\w.])", text))
    return ports_by_key or [port for port in owners if str(port) in numbers] or list(owners if may_be_any else ())


def _shorten_wide_ranges(owners: Mapping[int, frozenset[str]]) -> dict[int, frozenset[str]]:
    """Return `owners` with only the first port of each wide range, so that one guess does not become thousands of links."""
    positions = {port: position for position, port in enumerate(sorted(owners))}
    omitted_ports: set[int] = set()
    for _, consecutive_ports in groupby(positions, key=lambda port: (port - positions[port], owners[port])):
        ports = list(consecutive_ports)
        if len(ports) > MOST_SINGLE_PORTS:
            omitted_ports.update(ports[1:])
    return {port: owner_words for port, owner_words in owners.items() if port not in omitted_ports}
