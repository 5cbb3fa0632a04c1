"""Encodes the gate's nftables rules for one address, and the batches that renew its lease.

`gate` explains the rules, sends them to the kernel, and keeps them in place.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Sequence
from dataclasses import dataclass

from picluster.core.model.inventory import FloatingAddress
from picluster.core.system.network.netlink import HEADER, NLM_F_ACK
from picluster.core.system.network.nftables import (
    DROP,
    NFPROTO_ARP,
    NFPROTO_INET,
    NFT_META_NFPROTO,
    NFT_META_TIME_NS,
    convert_to_network_order,
    encode_batch,
    fill_set,
    flush_set,
    load,
    load_meta,
    load_route_type,
    match_equal,
    match_not_in_set,
    new_rule,
)

TABLE = "picluster"
FAMILIES = (NFPROTO_INET, NFPROTO_ARP)
NFPROTO_IPV4 = 2
NFPROTO_IPV6 = 10
RTN_LOCAL = 2
TIME = struct.Struct(">Q")
# Placeholders in a prepared batch, found by their bytes, which no other attribute contains.
END_MARK = b"\xfe-until-"
TIMEOUT_MARK = b"\xfe-times-"
GENERATION_MARK = b"\xfe-g-"


@dataclass(slots=True)
class Renewal:
    """The batch that opens the gate for one address, complete except for its numbers."""

    batch: bytearray
    ends: tuple[int, ...]
    """Offsets of the lease's end, eight bytes each."""
    timeouts: tuple[int, ...]
    generation: int
    """Offset of the ruleset's generation, four bytes."""
    last_change: slice
    """The place of the last message before the batch's end."""

    def fill(self, end: bytes, timeout_ms: bytes) -> None:
        """Write the lease's encoded end and timeout into the prepared batch."""
        for offset in self.ends:
            self.batch[offset : offset + TIME.size] = end
        for offset in self.timeouts:
            self.batch[offset : offset + TIME.size] = timeout_ms


def _find_offsets(data: bytearray, mark: bytes) -> tuple[int, ...]:
    return tuple(match.start() for match in re.finditer(re.escape(mark), data))


def families_of(floating: FloatingAddress) -> tuple[int, ...]:
    """Return the nftables families that need rules for the address: inet, and for IPv4 also arp."""
    return FAMILIES if floating.address.version == 4 else (NFPROTO_INET,)


def set_names_of(floating: FloatingAddress) -> tuple[str, str]:
    """Return the names of the two nftables sets that hold the address's lease. They cannot collide, since a name in an
    inventory contains no full stop."""
    return floating.name, f"{floating.name}.2"


def prepare_renewal(floating: FloatingAddress, set_to_fill: str, *sets_to_empty: str, start: bytes = b"") -> Renewal:
    """Return a batch that refills one set of the address and empties others, with placeholders for the lease's times.
    `set_to_fill` and `sets_to_empty` name nftables sets. `start`, if given, is the encoded time at which the set's interval
    begins."""
    changes = []
    for family in families_of(floating):
        changes += [flush_set(family, TABLE, name) for name in (*sets_to_empty, set_to_fill)]
        changes.append(fill_set(family, TABLE, set_to_fill, END_MARK, TIMEOUT_MARK, start))
    prepared = bytearray(encode_batch(*changes, if_still=GENERATION_MARK))
    (generation_at,) = _find_offsets(prepared, GENERATION_MARK)
    changes_end = HEADER.unpack_from(prepared)[0] + sum(map(len, changes))
    offsets = _find_offsets(prepared, END_MARK), _find_offsets(prepared, TIMEOUT_MARK)
    return Renewal(prepared, *offsets, generation_at, slice(changes_end - len(changes[-1]), changes_end))


def join_renewals(renewals: Sequence[Renewal]) -> Renewal:
    """Return one batch with the changes of these filled ones. Only its last change asks for an acknowledgement."""
    *others, last = renewals
    changes_start = HEADER.unpack_from(last.batch)[0]
    joined = last.batch[:changes_start]
    for renewal in others:
        length, kind, flags, *numbers = HEADER.unpack_from(renewal.batch, renewal.last_change.start)
        header_at = len(joined) + renewal.last_change.start - changes_start
        joined += renewal.batch[changes_start : renewal.last_change.stop]
        HEADER.pack_into(joined, header_at, length, kind, flags & ~NLM_F_ACK, *numbers)
    return Renewal(joined + last.batch[changes_start:], (), (), last.generation, slice(0))


def _build_ip_rules(floating: FloatingAddress, set_id: int, table: str) -> list[bytes]:
    """Return the two rules that drop IP packets to and from the address outside its lease. `table` names the nftables table
    to add to, and `set_id` refers to the address's lease sets within the same batch."""
    ipv4 = floating.address.version == 4
    packed = floating.address.packed
    family = load_meta(NFT_META_NFPROTO) + match_equal(bytes([NFPROTO_IPV4 if ipv4 else NFPROTO_IPV6]))
    source = load(12 if ipv4 else 8, len(packed)) + match_equal(packed)
    destination = load(16 if ipv4 else 24, len(packed)) + match_equal(packed)
    is_local = load_route_type() + match_equal(struct.pack("=I", RTN_LOCAL))
    outside_lease = match_outside_lease(floating, set_id)
    return [
        new_rule(NFPROTO_INET, table, "incoming", family, destination, is_local, outside_lease, DROP),
        new_rule(NFPROTO_INET, table, "outgoing", family, source, outside_lease, DROP),
    ]


def _build_arp_rule(floating: FloatingAddress, set_id: int, table: str) -> bytes:
    """Return the rule that drops outgoing ARP from the address outside its lease. The sender's protocol address is at offset
    14 of ARP for IPv4 on Ethernet (RFC 826). `table` names the nftables table to add to, and `set_id` refers to the
    address's lease sets within the same batch."""
    sender = load(14, 4) + match_equal(floating.address.packed)
    return new_rule(NFPROTO_ARP, table, "outgoing", sender, match_outside_lease(floating, set_id), DROP)


def match_outside_lease(floating: FloatingAddress, set_id: int) -> bytes:
    """Return the nftables expression that matches only outside the address's lease. `set_id` is the id of the first set; the
    second has the next one."""
    first, second = set_names_of(floating)
    return (
        load_meta(NFT_META_TIME_NS)
        + convert_to_network_order(TIME.size)
        + match_not_in_set(first, set_id)
        + match_not_in_set(second, set_id + 1)
    )


def build_address_rules(floating: FloatingAddress, set_id: int, table: str = TABLE) -> list[bytes]:
    """Return the rules that block an address outside its lease: two for IP, and for IPv4 one for ARP. `table` names the
    nftables table to add to, and `set_id` refers to the address's lease sets within the same batch."""
    rules = _build_ip_rules(floating, set_id, table)
    return [*rules, _build_arp_rule(floating, set_id, table)] if floating.address.version == 4 else rules
