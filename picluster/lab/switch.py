"""The switch of the lab: a bridge in a network namespace of its own, with a cable to each machine.

nftables rules in the bridge's forwarding path partition the network and drop frames, so no port loses its carrier: machines
only notice that datagrams stop arriving. netem could drop frames as well, but not all kernels have it.
"""

from __future__ import annotations

import errno
import struct
from collections.abc import Collection, Iterable, Sequence

from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.core.system.network.netlink import Netlink, encode_attribute, encode_nested, encode_string
from picluster.core.system.network.nftables import (
    DROP,
    NETLINK_NETFILTER,
    convert_to_network_order,
    delete_table,
    encode_batch,
    encode_number,
    load_meta,
    match_equal,
    new_chain,
    new_rule,
    new_table,
)

BRIDGE = "switch"
ADDRESSES = ("10.77.0.1/24", "fd77::1/64")
"""The switch's own addresses, as on a managed switch: the dashboard runs there."""

# linux/netfilter.h, linux/netfilter_bridge.h, linux/netfilter/nf_tables.h
NFPROTO_BRIDGE = 7
NF_BR_FORWARD = 2
NF_ACCEPT = 1
NFT_META_IIF = 4
NFT_META_OIF = 5
NFTA_LIST_ELEM = 1
NFTA_EXPR_NAME = 1
NFTA_EXPR_DATA = 2
NFT_REG_VERDICT = 0
NFT_REG_1 = 1
NFT_NG_RANDOM = 1
NFT_CMP_LT = 2
NFTA_DATA_VALUE = 1
NFTA_DATA_VERDICT = 2
NFTA_VERDICT_CODE = 1

INDEX = struct.Struct("=I")
CHAIN = "forward"


def _encode_expression(name: str, *attributes: bytes) -> bytes:
    return encode_nested(NFTA_LIST_ELEM, encode_string(NFTA_EXPR_NAME, name), encode_nested(NFTA_EXPR_DATA, *attributes))


def _match_random_percent(percent: int) -> bytes:
    """Return nftables expressions that draw a random number below 100, and continue the rule only if it is less than
    `percent`."""
    register = 1
    modulus = 2
    kind = 3
    order = 2
    limit = 3
    draw_number = _encode_expression(
        "numgen", encode_number(register, NFT_REG_1), encode_number(modulus, 100), encode_number(kind, NFT_NG_RANDOM)
    )
    threshold = encode_nested(limit, encode_attribute(NFTA_DATA_VALUE, percent.to_bytes(4, "big")))
    return (
        draw_number
        + convert_to_network_order(4)
        + _encode_expression("cmp", encode_number(register, NFT_REG_1), encode_number(order, NFT_CMP_LT), threshold)
    )


ACCEPT = _encode_expression(
    "immediate",
    encode_number(1, NFT_REG_VERDICT),
    encode_nested(2, encode_nested(NFTA_DATA_VERDICT, encode_number(NFTA_VERDICT_CODE, NF_ACCEPT))),
)
"""The expression that accepts a frame, which skips the later rules of the chain."""


def _add_addresses(links: Links, interface: str, addresses: Iterable[str]) -> None:
    """Add IP addresses to the interface. IPv6 addresses are skipped if the kernel's IPv6 is missing or switched off."""
    for address in addresses:
        try:
            links.add_address(interface, address)
        except OSError as error:
            if ":" not in address or error.errno not in (errno.EACCES, errno.EAFNOSUPPORT, errno.EOPNOTSUPP):
                raise


class Switch:
    """A bridge whose ports are named after the connected machines. It must be created within `run_isolated`, and lives in
    the calling thread's namespace."""

    def __init__(self) -> None:
        self._links = Links()
        self._links.up("lo")
        self._links.add_bridge(BRIDGE)
        _add_addresses(self._links, BRIDGE, ADDRESSES)
        self._links.up(BRIDGE)
        self._filter = Netlink(NETLINK_NETFILTER)
        self._spliced: set[str] = set()

    def plug(self, port: str, machine: NetworkNamespace, mac: str, addresses: Iterable[str]) -> None:
        """Connect the port to the machine's `eth0`, with the carrier up and the machine's own addresses."""
        self._links.add_veth(port, "eth0", peer_namespace=machine, peer_mac=mac)
        with Links(machine) as machine_links:
            machine_links.up("lo")
            _add_addresses(machine_links, "eth0", addresses)
            machine_links.up("eth0")
        self._links.attach(port, BRIDGE)

    def down(self, port: str) -> None:
        """Disable the port: the machine loses its carrier."""
        self._links.down(port)

    def up(self, port: str) -> None:
        """Enable the port: the machine gets its carrier back."""
        self._links.up(port)

    def unplug(self, port: str) -> None:
        if port in self._spliced:
            self.unsplice(port)
        self._links.remove(port)

    def splice(self, port: str) -> tuple[str, str]:
        """Cut the cable in the middle; returns the names of the two interfaces that a program has to connect in its place:
        the one towards the machine, and the one towards the switch."""
        self._links.detach(port)
        inner = _splice_interface_name(port, "in")
        outer = _splice_interface_name(port, "out")
        self._links.add_veth(inner, outer)
        self._links.attach(inner, BRIDGE)
        self._links.up(outer)
        self._spliced.add(port)
        return port, outer

    def unsplice(self, port: str) -> None:
        """Connect a cable that `splice` has cut directly to the bridge again."""
        self._spliced.discard(port)
        self._links.remove(_splice_interface_name(port, "in"))
        self._links.attach(port, BRIDGE)

    def find_filter_obstacle(self) -> str:
        """Return why this kernel cannot drop frames on a bridge, as the end of a sentence, or an empty string if it can. The
        test sets a packet loss and removes it, which also ends any loss that was set before."""
        try:
            self.set_packet_loss(1, [BRIDGE])
            self.set_packet_loss(0)
        except OSError as error:
            return f"this kernel has no nf_tables for bridges ({error.strerror})"
        return ""

    def partition(self, first_side: Collection[str], other_side: Collection[str]) -> None:
        """Drop all frames between the ports of the two sides. Ports on neither side reach both. Replaces an earlier
        partition; with an empty side there is none."""
        pairs = [(first, other) for first in first_side for other in other_side]
        self.block(pairs + [(other, first) for first, other in pairs])

    def block(self, directions: Iterable[tuple[str, str]]) -> None:
        """Drop all frames from the first port of each pair to the second, but not in the other direction. Replaces what was
        blocked before."""
        rules = [
            _match_input_interface(self._interface_index_of(source))
            + _match_output_interface(self._interface_index_of(target))
            + DROP
            for source, target in directions
        ]
        self._replace_table("partition", rules)

    def set_packet_loss(self, percent: int, spared: Collection[str] = ()) -> None:
        """Drop this percentage of the frames in each direction, except those from and to the spared ports. 0 ends the
        loss."""
        indices = [self._interface_index_of(port) for port in spared]
        rules = [
            match_port(index) + ACCEPT
            for index in indices
            for match_port in (_match_input_interface, _match_output_interface)
        ]
        rules.append(_match_random_percent(percent) + DROP)
        self._replace_table("loss", rules if percent else [])

    def close(self) -> None:
        self._filter.close()
        self._links.close()

    def _interface_index_of(self, port: str) -> int:
        return self._links.state(_splice_interface_name(port, "in") if port in self._spliced else port).index

    def _replace_table(self, table: str, rules: Sequence[bytes]) -> None:
        """Replace a table in one transaction, so that no frame meets an incomplete one. It is created before it is deleted,
        since deleting a missing table is an error. `rules` are the encoded nftables rules for forwarded frames; without any,
        the table is only deleted."""
        changes = [new_table(NFPROTO_BRIDGE, table), delete_table(NFPROTO_BRIDGE, table)]
        if rules:
            changes += [new_table(NFPROTO_BRIDGE, table), new_chain(NFPROTO_BRIDGE, table, CHAIN, NF_BR_FORWARD, 0)]
            changes += [new_rule(NFPROTO_BRIDGE, table, CHAIN, expressions) for expressions in rules]
        self._filter.commit(encode_batch(*changes))


def _splice_interface_name(port: str, side: str) -> str:
    """Return the name of the interface on the side `in` or `out` of a cable that was cut by `splice`."""
    return f"{port}-{side}"


def _match_input_interface(index: int) -> bytes:
    return load_meta(NFT_META_IIF) + match_equal(INDEX.pack(index))


def _match_output_interface(index: int) -> bytes:
    return load_meta(NFT_META_OIF) + match_equal(INDEX.pack(index))
