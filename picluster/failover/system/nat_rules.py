"""The gate's rules for address translation (NAT): published ports of containers, port forwards, services of k3s.

Connection tracking remembers a connection to a floating address that was translated to a container, and continues to
translate it after the address has moved. The gate's other rules compare the addresses in packets, and so miss it. These
rules compare the address to which the connection was made (`ct original ip daddr`):

    chain requests-through { type filter hook forward priority -150;
        iifname eth0 ct original ip daddr 10.0.0.5 ct direction original ip daddr != 10.0.0.5 <outside the lease> drop
        iifkind bridge accept
        iifkind veth accept
        ct original ip daddr 10.0.0.5 ct direction original ip daddr != 10.0.0.5 <outside the lease> drop }

and the same for packets that are translated to a port of this machine (hook input), and for answers (hooks forward and
output).

Packets that pass:
- *Packets without translation*: this machine may be a router for others.
- *Packets from this machine's containers*, which come from a bridge or a veth: k3s answers them on their own node for every
  address of its services, regardless of the holder. The floating address's own interface may be a bridge, so it comes first.

Rules with `ct` activate connection tracking, which takes time for each packet, and has a table that can be full. So they are
only created if another program uses it already, as all address translation does.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from pathlib import Path
from typing import NamedTuple

from picluster.core.model.inventory import FloatingAddress
from picluster.core.system.network.nftables import (
    ACCEPT,
    DROP,
    IP_CT_DIR_ORIGINAL,
    IP_CT_DIR_REPLY,
    NFPROTO_INET,
    NFT_CT_DIRECTION,
    NFT_CT_DST_IP,
    NFT_CT_DST_IP6,
    NFT_META_IIFKIND,
    NFT_META_IIFNAME,
    NFT_META_OIFKIND,
    NFT_META_OIFNAME,
    load,
    load_conntrack,
    load_meta,
    match_different,
    match_equal,
    new_chain,
    new_rule,
)

TRACKED = Path("/proc/sys/net/netfilter/nf_conntrack_count")
"""The number of tracked connections in this network namespace (Documentation/networking/nf_conntrack-sysctl.rst)."""
PRIORITY = -150
"""The chains run after connection tracking (-200), when requests are translated already, but answers are not
(linux/netfilter_ipv4.h)."""
NF_INET_LOCAL_IN = 1
NF_INET_FORWARD = 2
NF_INET_LOCAL_OUT = 3
NAME_BYTES = 16
"""IFNAMSIZ, for names and types of interfaces."""
CONTAINER_INTERFACE_KINDS = ("bridge", "veth")


class PacketPath(NamedTuple):
    """One path of translated packets through this machine."""

    chain: str
    hook: int
    direction: int
    interface: int
    """The key for the name of the interface towards the client."""
    kind: int
    """The key for the type of the interface towards the client."""


PACKET_PATHS = (
    PacketPath("requests-in", NF_INET_LOCAL_IN, IP_CT_DIR_ORIGINAL, NFT_META_IIFNAME, NFT_META_IIFKIND),
    PacketPath("requests-through", NF_INET_FORWARD, IP_CT_DIR_ORIGINAL, NFT_META_IIFNAME, NFT_META_IIFKIND),
    PacketPath("replies-through", NF_INET_FORWARD, IP_CT_DIR_REPLY, NFT_META_OIFNAME, NFT_META_OIFKIND),
    PacketPath("replies-out", NF_INET_LOCAL_OUT, IP_CT_DIR_REPLY, NFT_META_OIFNAME, NFT_META_OIFKIND),
)


def is_tracking_connections() -> bool:
    """Return whether the kernel tracks any connection in this network namespace."""
    try:
        return int(TRACKED.read_text(encoding="ascii")) > 0
    except (OSError, ValueError):
        return False


def build_nat_rules(table: str, addresses: Collection[tuple[FloatingAddress, bytes]]) -> Iterator[bytes]:
    """Yield the nftables chains and rules that drop translated packets of the addresses outside their leases. Each address
    comes with an expression that matches only outside its lease."""
    for path in PACKET_PATHS:
        yield new_chain(NFPROTO_INET, table, path.chain, path.hook, PRIORITY)
        for floating, outside_lease in addresses:
            on_own_interface = load_meta(path.interface) + match_equal(_pad_interface_name(floating.interface))
            yield new_rule(
                NFPROTO_INET,
                table,
                path.chain,
                on_own_interface,
                _match_translated(floating, path.direction),
                outside_lease,
                DROP,
            )
        for kind in CONTAINER_INTERFACE_KINDS:
            yield new_rule(
                NFPROTO_INET, table, path.chain, load_meta(path.kind), match_equal(_pad_interface_name(kind)), ACCEPT
            )
        for floating, outside_lease in addresses:
            yield new_rule(NFPROTO_INET, table, path.chain, _match_translated(floating, path.direction), outside_lease, DROP)


def _match_translated(floating: FloatingAddress, direction: int) -> bytes:
    """Return the nftables expression that matches if the connection was made to the address, and the packet has another one
    in its place. `direction` is conntrack's: `IP_CT_DIR_ORIGINAL` matches requests by their destination, and the other one
    replies by their source."""
    packed = floating.address.packed
    ipv4 = floating.address.version == 4
    is_request = direction == IP_CT_DIR_ORIGINAL
    source_offset = 12 if ipv4 else 8
    destination_offset = 16 if ipv4 else 24
    offset = destination_offset if is_request else source_offset
    made_to = load_conntrack(NFT_CT_DST_IP if ipv4 else NFT_CT_DST_IP6, direction=IP_CT_DIR_ORIGINAL) + match_equal(packed)
    return (
        made_to
        + load_conntrack(NFT_CT_DIRECTION)
        + match_equal(bytes([direction]))
        + load(offset, len(packed))
        + match_different(packed)
    )


def _pad_interface_name(name: str) -> bytes:
    return name.encode().ljust(NAME_BYTES, b"\0")
