"""Leaves new connections to an address without an answer for a while, by nftables. Their clients ask again after a second
(RFC 6298, section 5.7), and reach whoever has the address then.

    table inet picluster-door {
        set closed { type time; flags interval, timeout; elements = { 0 - <the last moment> timeout 4500ms } }
        chain incoming { type filter hook input priority -500;
            ip daddr 10.0.0.5 tcp flags syn meta time @closed drop }
    }

The element's timeout opens the proxy again, also if this program is killed.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator

from picluster.core.model.inventory import IPAddress
from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import (
    DROP,
    NETLINK_NETFILTER,
    NFPROTO_INET,
    NFT_META_L4PROTO,
    NFT_META_NFPROTO,
    NFT_META_TIME_NS,
    NFT_PAYLOAD_TRANSPORT_HEADER,
    convert_to_network_order,
    encode_batch,
    fill_set,
    load,
    load_meta,
    match_equal,
    match_in_set,
    new_chain,
    new_rule,
    new_set,
    replace_table,
)
from picluster.errors import KernelError
from picluster.failover.system.gate import LAST_MOMENT, PRIORITY
from picluster.failover.system.gate_rules import NFPROTO_IPV4, NFPROTO_IPV6, TIME
from picluster.failover.system.nat_rules import NF_INET_LOCAL_IN

TABLE = "picluster-door"
CLOSED = "closed"
FLAGS_OFFSET = 13
"""The offset of the flags in a TCP header. A first packet has one of the two values below (RFC 9293, RFC 3168)."""
SYN = b"\x02"
ECN_SYN = b"\xc2"


def ignore_new_connections(address: IPAddress, duration_s: float) -> None:
    """Drop new TCP connections to the address for this many seconds from now, replacing any earlier such rule.

    Raises KernelError if the kernel has no nftables.
    """
    try:
        netlink = Netlink(NETLINK_NETFILTER)
        try:
            netlink.commit(encode_batch(*_build_table_messages(address, duration_s)))
        finally:
            netlink.close()
    except OSError as error:
        raise KernelError(f"new connections cannot be held back ({error.strerror})") from error


def _build_table_messages(address: IPAddress, duration_s: float) -> Iterator[bytes]:
    """Yield the netlink messages that recreate the nftables table which drops SYN packets to the address for a while.

    The kernel stops dropping them by itself after `duration_s` seconds.
    """
    yield from replace_table(NFPROTO_INET, TABLE)
    yield new_set(NFPROTO_INET, TABLE, CLOSED, 1, TIME.size)
    yield new_chain(NFPROTO_INET, TABLE, "incoming", NF_INET_LOCAL_IN, PRIORITY)
    ipv4 = address.version == 4
    packed = address.packed
    family = load_meta(NFT_META_NFPROTO) + match_equal(bytes([NFPROTO_IPV4 if ipv4 else NFPROTO_IPV6]))
    destination = load(16 if ipv4 else 24, len(packed)) + match_equal(packed)
    tcp = load_meta(NFT_META_L4PROTO) + match_equal(bytes([socket.IPPROTO_TCP]))
    for flags in (SYN, ECN_SYN):
        is_first_packet = load(FLAGS_OFFSET, 1, NFT_PAYLOAD_TRANSPORT_HEADER) + match_equal(flags)
        closed = load_meta(NFT_META_TIME_NS) + convert_to_network_order(TIME.size) + match_in_set(CLOSED, 1)
        yield new_rule(NFPROTO_INET, TABLE, "incoming", family, destination, tcp, is_first_packet, closed, DROP)
    yield fill_set(NFPROTO_INET, TABLE, CLOSED, TIME.pack(LAST_MOMENT), TIME.pack(round(duration_s * 1_000)))
