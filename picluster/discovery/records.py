"""How an agent is announced as a DNS-SD service, and how such a service is read and checked.

DNS-based service discovery (RFC 6763) describes an agent by four kinds of records:

    PTR     _picluster._udp.local.  ->  pi1-home-5f0c….  the agents of the network
    SRV     pi1-home-5f0c…          ->  host and port    where it receives datagrams
    TXT     pi1-home-5f0c…          ->  key=value        who it is: see `Announcement.text`
    A, AAAA pi1-home-5f0c….local.   ->  addresses

The instance name contains the incarnation, one run of the agent. So two clusters on one network may both have a `pi1`, and
two machines that run under one name by mistake are two distinct instances, instead of one that keeps renaming itself (RFC
6762 section 9). The host name is the same label, since the machine's own `pi1.local` belongs to avahi.

Any machine can send such records, so reading is strict: only records exactly as picluster writes them are an agent's.
Nothing reaches a terminal or a socket unchecked.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.inventory import IPAddress, Role
from picluster.core.model.local_network import DiscoveredAgent

SERVICE_TYPE = "_picluster._udp.local."
MOST_ADDRESSES = 8
"""The most addresses that an agent announces, and that are read from an announcement."""
LONGEST_TEXT = 1_300
"""The longest TXT record in bytes. RFC 6763 section 6.2 asks to stay below this, so that all records fit one datagram."""
TEXT_VERSION = "1"

_LABEL = re.compile(r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?")
"""A host name's label as in RFC 1123 section 2.1."""
_NAME = re.compile(r"[a-z0-9](?:[a-z0-9-]{0,30}[a-z0-9])?")
"""A node's or a cluster's name, as inventories allow it: a longer one would not fit into a datagram."""
_VERSION = re.compile(r"[A-Za-z0-9.+~-]{1,32}")
_RUN = re.compile(r"[0-9a-f]{16}")
_ZONE = re.compile(r"[A-Za-z0-9_.:@-]{1,15}")
"""A Linux interface name: at most 15 bytes."""


@frozen_dataclass
class Announcement:
    """What one run of an agent announces."""

    cluster: str
    node: str
    role: Role
    version: str
    incarnation: int
    """One run of the agent: random, 64 bits; the same number as in its datagrams."""
    port: int
    model: str = ""
    serial: str = ""
    """These two are the board's, for `picluster discover`; empty where it has none."""

    @property
    def label(self) -> str:
        """The instance's name without the service type, and its host's name without `.local.`: at most 63 bytes."""
        return f"{self.node[:24]}-{self.cluster[:20]}-{self.incarnation:016x}"

    @property
    def instance(self) -> str:
        return f"{self.label}.{SERVICE_TYPE}"

    @property
    def host(self) -> str:
        """The mDNS host name of this run of the agent: the label and `.local.`."""
        return f"{self.label}.local."

    @property
    def text(self) -> bytes:
        """The TXT record's data. Its first key is the format's version; keys are short (RFC 6763 sections 6.4 and 6.7)."""
        return encode_text(
            {
                "txtvers": TEXT_VERSION,
                "cluster": self.cluster,
                "node": self.node,
                "role": self.role.value,
                "version": self.version,
                "run": f"{self.incarnation:016x}",
                **{key: value for key, value in (("model", self.model), ("serial", self.serial)) if value},
            }
        )


def encode_text(pairs: Mapping[str, str]) -> bytes:
    """Encode a TXT record: one length byte and `key=value` for each pair (RFC 6763 section 6.1). An empty record is one zero
    byte."""
    strings = [f"{key}={value}".encode() for key, value in pairs.items()]
    return b"".join(bytes([len(string)]) + string for string in strings) or b"\0"


def decode_text(data: bytes) -> dict[str, str] | None:
    """Return the pairs of a TXT record, with keys in lower case, or None if it is malformed.

    As RFC 6763 section 6.4 requires, the first of two equal keys counts, and a string without a key is skipped. Keys without
    a value are skipped too, since no agent writes them.
    """
    pairs: dict[str, str] = {}
    offset = 0
    while offset < len(data):
        end = offset + 1 + data[offset]
        key, equals, value = data[offset + 1 : end].partition(b"=")
        if end > len(data) or not (key.isascii() and value.isascii()):
            return None
        if key and equals:
            pairs.setdefault(key.decode("ascii").lower(), value.decode("ascii"))
        offset = end
    return pairs


def parse_agent_records(text: bytes, port: int, hosts: Iterable[str], *, loopback: bool = False) -> DiscoveredAgent | None:
    """Return the agent that a service's records describe, or None if they are not an agent's.

    `text` is the TXT record's data, `port` comes from SRV, `hosts` are the addresses of A and AAAA, link-local ones with
    their zone (`fe80::1%eth0`). Loopback addresses count only with `loopback`, when this agent runs on loopback, too.
    """
    pairs = decode_text(text) if len(text) <= LONGEST_TEXT else None
    endpoints = _make_endpoints(hosts, port, loopback=loopback)
    if pairs is None or not endpoints or pairs.get("txtvers") != TEXT_VERSION:
        return None
    role = _parse_role(pairs.get("role", ""))
    run = pairs.get("run", "")
    node = pairs.get("node", "")
    cluster = pairs.get("cluster", "")
    version = pairs.get("version", "")
    has_valid_names = _NAME.fullmatch(node) and _NAME.fullmatch(cluster)
    if not has_valid_names or role is None or not _VERSION.fullmatch(version) or not _RUN.fullmatch(run):
        return None
    return DiscoveredAgent(node, cluster, role, version, endpoints, incarnation=int(run, 16))


def is_agent_instance(name: str) -> bool:
    """Return whether a full DNS-SD name has the agents' service type, and a plain host label as its instance name."""
    label, dot, service_type = name.partition(".")
    return bool(dot) and service_type.lower() == SERVICE_TYPE and _LABEL.fullmatch(label) is not None


def choose_announced_addresses(hosts: Iterable[str]) -> tuple[str, ...]:
    """Return at most eight distinct ones of these addresses, those that reach furthest first: IPv4, IPv6, link-local."""

    def sort_key(host: str) -> tuple[bool, int]:
        address = ipaddress.ip_address(host)
        return address.is_link_local, address.version

    return tuple(sorted(dict.fromkeys(hosts), key=sort_key)[:MOST_ADDRESSES])


def _parse_role(value: str) -> Role | None:
    return next((role for role in Role if role.value == value), None)


def _make_endpoints(hosts: Iterable[str], port: int, *, loopback: bool) -> tuple[Endpoint, ...]:
    """Return endpoints for at most eight distinct usable hosts; none if the port is invalid. Only unicast IP addresses are
    usable, and loopback addresses only with `loopback`."""
    if not 0 < port < 65_536:
        return ()
    usable_hosts = dict.fromkeys(
        str(address) for host in hosts if (address := _parse_unicast_address(host, loopback=loopback)) is not None
    )
    return tuple(Endpoint(host, port) for host in usable_hosts)[:MOST_ADDRESSES]


def _parse_unicast_address(host: str, *, loopback: bool) -> IPAddress | None:
    """Return the IP address if it can be that of a single other machine, or else None. A loopback address counts only with
    `loopback`."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    if isinstance(address, ipaddress.IPv6Address) and not _has_valid_scope(address):
        return None
    if address.is_loopback:
        return address if loopback else None
    return None if address.is_unspecified or address.is_multicast or address.is_reserved else address


def _has_valid_scope(address: ipaddress.IPv6Address) -> bool:
    """Return whether a link-local address has a valid zone, or another address has none. IPv4-mapped addresses are
    refused."""
    if address.ipv4_mapped is not None:
        return False
    zone = address.scope_id
    return bool(zone and _ZONE.fullmatch(zone)) if address.is_link_local else zone is None
