"""Messages of nf_tables, the kernel's packet filter (linux/netfilter/nf_tables.h, nfnetlink.h; man 8 nft), as bytes.

A change is a batch: a BEGIN message, the changes, an END message, sent as one datagram. The kernel applies all of it or
nothing, atomically for packets. Numbers are big-endian here, unlike elsewhere in netlink.

A rule is a list of expressions on registers: load data into register 1, compare it, return a verdict. An expression that is
false ends the rule. So `ip daddr 10.0.0.5 drop` is  load(network header, offset 16, 4 bytes) · match_equal(…) · drop.
"""

from __future__ import annotations

import errno
import socket
import struct
from collections.abc import Iterable
from functools import cache

from picluster.core.system.network.netlink import (
    HEADER,
    NLM_F_ACK,
    NLM_F_APPEND,
    NLM_F_CREATE,
    NLM_F_DUMP,
    NLM_F_REQUEST,
    Message,
    Netlink,
    encode_attribute,
    encode_message,
    encode_nested,
    encode_string,
    parse_attributes,
)

NETLINK_NETFILTER = 12
NFNL_SUBSYS_NFTABLES = 10
NFNL_MSG_BATCH_BEGIN = 16
NFNL_MSG_BATCH_END = 17
NFPROTO_INET = 1
NFPROTO_ARP = 3
NFT_MSG_NEWTABLE = 0
NFT_MSG_GETTABLE = 1
NFT_MSG_DELTABLE = 2
NFT_MSG_GETRULE = 7
NFT_MSG_GETGEN = 16
NFNL_BATCH_GENID = 1
NFTA_GEN_ID = 1
NFT_MSG_NEWCHAIN = 3
NFT_MSG_NEWRULE = 6
NFT_MSG_DELRULE = 8
NFT_MSG_NEWSET = 9
NFT_MSG_NEWSETELEM = 12
NFT_MSG_DELSETELEM = 14
NFTA_LIST_ELEM = 1
NFTA_HOOK_HOOKNUM = 1
NFTA_HOOK_PRIORITY = 2
NFTA_TABLE_NAME = 1
NFTA_TABLE_FLAGS = 2
NFT_TABLE_F_OWNER = 0x2
NFT_TABLE_F_PERSIST = 0x4
NFTA_CHAIN_TABLE = 1
NFTA_CHAIN_NAME = 3
NFTA_CHAIN_HOOK = 4
NFTA_CHAIN_TYPE = 7
NFTA_RULE_TABLE = 1
NFTA_RULE_CHAIN = 2
NFTA_RULE_EXPRESSIONS = 4
NFTA_SET_TABLE = 1
NFTA_SET_NAME = 2
NFTA_SET_FLAGS = 3
NFTA_SET_KEY_TYPE = 4
NFTA_SET_KEY_LEN = 5
NFTA_SET_ID = 10
NFT_SET_INTERVAL = 0x4
NFT_SET_TIMEOUT = 0x10
TYPE_TIME = 43
"""The type for `nft list` (nftables, include/datatype.h); the kernel ignores it."""
NFTA_SET_ELEM_LIST_TABLE = 1
NFTA_SET_ELEM_LIST_SET = 2
NFTA_SET_ELEM_LIST_ELEMENTS = 3
NFTA_SET_ELEM_KEY = 1
NFTA_SET_ELEM_FLAGS = 3
NFTA_SET_ELEM_TIMEOUT = 4
NFT_SET_ELEM_INTERVAL_END = 0x1
NFTA_EXPR_NAME = 1
NFTA_EXPR_DATA = 2
NFTA_DATA_VALUE = 1
NFTA_DATA_VERDICT = 2
NFTA_VERDICT_CODE = 1
NFT_REG_VERDICT = 0
NFT_REG_1 = 1
NFT_PAYLOAD_NETWORK_HEADER = 1
NFT_PAYLOAD_TRANSPORT_HEADER = 2
NFT_META_IIFNAME = 6
NFT_META_OIFNAME = 7
NFT_META_SKUID = 10
NFT_META_NFPROTO = 15
NFT_META_L4PROTO = 16
NFT_META_IIFKIND = 26
NFT_META_OIFKIND = 27
NFT_META_TIME_NS = 30
NFTA_CT_DIRECTION = 3
NFT_CT_DIRECTION = 1
NFT_CT_DST_IP = 20
NFT_CT_DST_IP6 = 22
IP_CT_DIR_ORIGINAL = 0
IP_CT_DIR_REPLY = 1
NFT_CMP_EQ = 0
NFT_CMP_NEQ = 1
NFT_LOOKUP_F_INV = 0x1
NFT_BYTEORDER_HTON = 1
NFT_FIB_RESULT_ADDRTYPE = 3
NFTA_FIB_F_DADDR = 0x2
NFT_SOCKET_CGROUPV2 = 3
NF_DROP = 0
NF_ACCEPT = 1
NFT_QUEUE_FLAG_BYPASS = 0x1

GENERIC = struct.Struct(">BBH")
"""struct nfgenmsg: family, version, and for BEGIN and END the subsystem."""
SUBSYSTEM = GENERIC.pack(socket.AF_UNSPEC, 0, NFNL_SUBSYS_NFTABLES)
ANY_GENERATION = bytes(4)
TRIAL_TABLE = "picluster-trial"


def encode_number(kind: int, value: int) -> bytes:
    """Encode a netlink attribute with a big-endian number of 32 bits."""
    return encode_attribute(kind, value.to_bytes(4, "big"))


def encode_change(kind: int, family: int, *inner: bytes) -> bytes:
    """Encode one change for a batch. A new rule is added after the chain's existing ones."""
    body = GENERIC.pack(family, 0, 0) + b"".join(inner)
    return encode_message(NFNL_SUBSYS_NFTABLES << 8 | kind, NLM_F_REQUEST | NLM_F_CREATE | NLM_F_APPEND, body)


def encode_batch(*changes: bytes, if_still: bytes = ANY_GENERATION) -> bytes:
    """Encode the changes as one transaction for `Netlink.commit`. The last one requests an acknowledgement.

    With `if_still`, a generation number, the kernel refuses it (ERESTART) if the ruleset has changed since.
    """
    end = encode_message(NFNL_MSG_BATCH_END, NLM_F_REQUEST, SUBSYSTEM)
    return encode_trial_batch(*changes, if_still=if_still) + end


def encode_trial_batch(*changes: bytes, if_still: bytes = ANY_GENERATION) -> bytes:
    """Encode a transaction without its end. The kernel checks it and answers as usual, but then discards it, like `nft
    --check`.

    `if_still` is a generation of the rule set: the kernel refuses the batch if the rules have changed since. By default any
    is accepted.
    """
    begin = encode_message(NFNL_MSG_BATCH_BEGIN, NLM_F_REQUEST, SUBSYSTEM + encode_attribute(NFNL_BATCH_GENID, if_still))
    last_change = bytearray(changes[-1])
    length, kind, flags, sequence, port = HEADER.unpack_from(last_change)
    HEADER.pack_into(last_change, 0, length, kind, flags | NLM_F_ACK, sequence, port)
    return begin + b"".join(changes[:-1]) + last_change


def read_generation(netlink: Netlink) -> int:
    """Ask the kernel for the ruleset's generation. Each transaction in this network namespace increases it by one."""
    answers = netlink.ask(NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_GETGEN, 0, GENERIC.pack(socket.AF_UNSPEC, 0, 0))
    return int.from_bytes(parse_attributes(answers[0].body[GENERIC.size :])[NFTA_GEN_ID], "big")


def dump_table_rules(netlink: Netlink, families: Iterable[int], table: str) -> list[bytes]:
    """Return the tables of this name and all their rules, as the kernel describes them in bytes. The result stays equal as
    long as nothing in them changes.

    Rules are read only for the protocol families in `families`, but tables for all.
    """

    def dump(kind: int, family: int, selector: bytes = b"") -> list[Message]:
        return netlink.ask(NFNL_SUBSYS_NFTABLES << 8 | kind, NLM_F_DUMP, GENERIC.pack(family, 0, 0) + selector)

    name = encode_string(NFTA_TABLE_NAME, table)
    answers = [answer for answer in dump(NFT_MSG_GETTABLE, socket.AF_UNSPEC) if name in bytes(answer.body)]
    for family in families:
        answers += dump(NFT_MSG_GETRULE, family, encode_string(NFTA_RULE_TABLE, table))
    # The omitted header contains the generation.
    return [bytes([answer.body[0]]) + bytes(answer.body[GENERIC.size :]) for answer in answers]


def find_owner_flags(netlink: Netlink) -> int:
    """Return the flags for a table that only this socket can change, and that `flush ruleset` skips. Once the socket is
    closed, the table stays, and any program can change it.

    Before Linux 6.9 there are none, since an owned table would go with its socket.
    """
    flags = NFT_TABLE_F_OWNER | NFT_TABLE_F_PERSIST
    trial = encode_batch(*replace_table(NFPROTO_INET, TRIAL_TABLE, flags), delete_table(NFPROTO_INET, TRIAL_TABLE))
    try:
        netlink.commit(trial)
    except OSError as error:
        if error.errno not in (errno.EINVAL, errno.EOPNOTSUPP):
            raise
        return 0
    return flags


def new_table(family: int, name: str, flags: int = 0) -> bytes:
    """Encode a change that creates the table. Without `flags`, it does nothing if the table exists."""
    flags_attribute = encode_number(NFTA_TABLE_FLAGS, flags) if flags else b""
    return encode_change(NFT_MSG_NEWTABLE, family, encode_string(NFTA_TABLE_NAME, name), flags_attribute)


def replace_table(family: int, name: str, flags: int = 0) -> list[bytes]:
    """Encode the changes that leave an empty table, whether or not it existed. Only an existing one can be deleted."""
    return [new_table(family, name), delete_table(family, name), new_table(family, name, flags)]


def delete_table(family: int, name: str) -> bytes:
    """Encode a change that deletes the table with its content. The change fails (ENOENT) if there is none."""
    return encode_change(NFT_MSG_DELTABLE, family, encode_string(NFTA_TABLE_NAME, name))


def new_set(family: int, table: str, name: str, set_id: int, key_bytes: int) -> bytes:
    """Encode a change that creates a set of time intervals, whose elements may have timeouts. `set_id` identifies the set
    for rules in the same batch."""
    return encode_change(
        NFT_MSG_NEWSET,
        family,
        encode_string(NFTA_SET_TABLE, table),
        encode_string(NFTA_SET_NAME, name),
        encode_number(NFTA_SET_FLAGS, NFT_SET_INTERVAL | NFT_SET_TIMEOUT),
        encode_number(NFTA_SET_KEY_TYPE, TYPE_TIME),
        encode_number(NFTA_SET_KEY_LEN, key_bytes),
        encode_number(NFTA_SET_ID, set_id),
    )


def _encode_element_change(kind: int, family: int, table: str, set_name: str, *inner: bytes) -> bytes:
    """Encode a change that adds elements to a set, or deletes them. `kind` is NFT_MSG_NEWSETELEM or NFT_MSG_DELSETELEM."""
    location = encode_string(NFTA_SET_ELEM_LIST_TABLE, table) + encode_string(NFTA_SET_ELEM_LIST_SET, set_name)
    return encode_change(kind, family, location, *inner)


def flush_set(family: int, table: str, set_name: str) -> bytes:
    """Encode a change that removes all elements of the set, if it has any."""
    return _encode_element_change(NFT_MSG_DELSETELEM, family, table, set_name)


def fill_set(family: int, table: str, set_name: str, end: bytes, timeout_ms: bytes, start: bytes = b"") -> bytes:
    """Encode a change that adds to the set all values from `start`, or else 0, up to but not including `end`. They expire
    after `timeout_ms`, which has 8 bytes, big-endian."""

    def encode_key(value: bytes) -> bytes:
        return encode_nested(NFTA_SET_ELEM_KEY, encode_attribute(NFTA_DATA_VALUE, value))

    opening = encode_nested(
        NFTA_LIST_ELEM, encode_key(start or bytes(len(end))), encode_attribute(NFTA_SET_ELEM_TIMEOUT, timeout_ms)
    )
    closing = encode_nested(NFTA_LIST_ELEM, encode_key(end), encode_number(NFTA_SET_ELEM_FLAGS, NFT_SET_ELEM_INTERVAL_END))
    elements = encode_nested(NFTA_SET_ELEM_LIST_ELEMENTS, opening, closing)
    return _encode_element_change(NFT_MSG_NEWSETELEM, family, table, set_name, elements)


def new_chain(family: int, table: str, name: str, hook: int, priority: int) -> bytes:
    """Encode a change that creates a chain of filter rules at one of the kernel's hooks. Packets that no rule drops pass.

    At one hook, chains with a lower `priority` run first; it may be negative.
    """
    hook_attribute = encode_nested(
        NFTA_CHAIN_HOOK, encode_number(NFTA_HOOK_HOOKNUM, hook), encode_number(NFTA_HOOK_PRIORITY, priority & 0xFFFFFFFF)
    )
    kind = encode_string(NFTA_CHAIN_TYPE, "filter")
    return encode_change(
        NFT_MSG_NEWCHAIN,
        family,
        encode_string(NFTA_CHAIN_TABLE, table),
        encode_string(NFTA_CHAIN_NAME, name),
        hook_attribute,
        kind,
    )


def flush_chain(family: int, table: str, name: str) -> bytes:
    return encode_change(
        NFT_MSG_DELRULE, family, encode_string(NFTA_RULE_TABLE, table), encode_string(NFTA_RULE_CHAIN, name)
    )


def new_rule(family: int, table: str, chain_name: str, *expressions: bytes) -> bytes:
    location = encode_string(NFTA_RULE_TABLE, table) + encode_string(NFTA_RULE_CHAIN, chain_name)
    return encode_change(NFT_MSG_NEWRULE, family, location, encode_nested(NFTA_RULE_EXPRESSIONS, *expressions))


def _encode_expression(name: str, *inner: bytes) -> bytes:
    return encode_nested(NFTA_LIST_ELEM, encode_string(NFTA_EXPR_NAME, name), encode_nested(NFTA_EXPR_DATA, *inner))


def is_rule(encoded_change: bytes) -> bool:
    return int(HEADER.unpack_from(encoded_change)[1]) == NFNL_SUBSYS_NFTABLES << 8 | NFT_MSG_NEWRULE


@cache
def load(offset: int, length: int, header: int = NFT_PAYLOAD_NETWORK_HEADER) -> bytes:
    """Encode an expression that loads bytes of a packet's header into the register: by default of ARP, IPv4 or IPv6, or else
    of another `header`, such as that of TCP."""
    values = (NFT_REG_1, header, offset, length)
    return _encode_expression("payload", *(encode_number(kind, value) for kind, value in enumerate(values, start=1)))


@cache
def load_meta(key: int) -> bytes:
    """Encode an expression that loads metadata of the packet into the register.

    `key` is the kernel's NFT_META number of the item to load.
    """
    return _encode_expression("meta", encode_number(1, NFT_REG_1), encode_number(2, key))


@cache
def load_route_type() -> bytes:
    """Encode an expression that loads the type of the route to the packet's destination (RTN_LOCAL: this machine)."""
    return _encode_expression(
        "fib", encode_number(1, NFT_REG_1), encode_number(2, NFT_FIB_RESULT_ADDRTYPE), encode_number(3, NFTA_FIB_F_DADDR)
    )


def load_socket_cgroup(level: int) -> bytes:
    """Encode an expression that loads the id of the control group (version 2) of the packet's socket, or of its ancestor at
    that level: eight bytes in the machine's byte order."""
    return _encode_expression(
        "socket", encode_number(1, NFT_SOCKET_CGROUPV2), encode_number(2, NFT_REG_1), encode_number(3, level)
    )


@cache
def convert_to_network_order(size: int) -> bytes:
    """Encode an expression that converts the register's number of `size` bytes from the machine's byte order to big-endian,
    by which sets are sorted."""
    values = (NFT_REG_1, NFT_REG_1, NFT_BYTEORDER_HTON, size, size)
    return _encode_expression("byteorder", *(encode_number(kind, value) for kind, value in enumerate(values, start=1)))


def apply_mask(mask: bytes) -> bytes:
    """Encode an expression that keeps only these bits of the register."""
    registers = (encode_number(1, NFT_REG_1), encode_number(2, NFT_REG_1), encode_number(3, len(mask)))
    values = (
        encode_nested(kind, encode_attribute(NFTA_DATA_VALUE, value)) for kind, value in ((4, mask), (5, bytes(len(mask))))
    )
    return _encode_expression("bitwise", *registers, *values)


def send_to_queue(queue_number: int) -> bytes:
    """Encode an expression that keeps the packet in this queue until a program decides on it. The packet passes if no
    program has the queue."""
    values = (queue_number, 1, NFT_QUEUE_FLAG_BYPASS)
    return _encode_expression(
        "queue", *(encode_attribute(kind, value.to_bytes(2, "big")) for kind, value in enumerate(values, start=1))
    )


def send_to_iptables_queue(queue_number: int) -> bytes:
    """Encode an expression that queues the packet for a program by the iptables target NFQUEUE (struct xt_NFQ_info_v3), for
    kernels without CONFIG_NFT_QUEUE."""
    info = struct.pack("=HHH2x", queue_number, 1, NFT_QUEUE_FLAG_BYPASS)
    return _encode_expression("target", encode_string(1, "NFQUEUE"), encode_number(2, 3), encode_attribute(3, info))


@cache
def load_conntrack(key: int, *, direction: int | None = None) -> bytes:
    """Encode an expression that loads a property of the packet's tracked connection; some keys need a direction. The rule
    ends if the packet is not tracked."""
    direction_attribute = b"" if direction is None else encode_attribute(NFTA_CT_DIRECTION, bytes([direction]))
    return _encode_expression("ct", encode_number(1, NFT_REG_1), encode_number(2, key), direction_attribute)


def match_equal(value: bytes) -> bytes:
    """Encode an expression that continues the rule only if the register has this value."""
    return _encode_comparison(NFT_CMP_EQ, value)


def match_different(value: bytes) -> bytes:
    """Encode an expression that continues the rule only if the register has another value."""
    return _encode_comparison(NFT_CMP_NEQ, value)


def _encode_comparison(operator: int, value: bytes) -> bytes:
    """Encode an expression that compares the register with the value. The rule continues only if the comparison holds."""
    return _encode_expression(
        "cmp",
        encode_number(1, NFT_REG_1),
        encode_number(2, operator),
        encode_nested(3, encode_attribute(NFTA_DATA_VALUE, value)),
    )


def match_not_in_set(set_name: str, set_id: int) -> bytes:
    """Encode an expression that continues the rule only if the register's value is not in the set.

    The set is found by `set_name`, or by `set_id` if the same batch creates it.
    """
    return _encode_lookup(set_name, set_id, NFT_LOOKUP_F_INV)


def match_in_set(set_name: str, set_id: int) -> bytes:
    """Encode an expression that continues the rule only if the register's value is in the set.

    The set is found by `set_name`, or by `set_id` if the same batch creates it.
    """
    return _encode_lookup(set_name, set_id, 0)


def _encode_lookup(set_name: str, set_id: int, flags: int) -> bytes:
    return _encode_expression(
        "lookup", encode_string(1, set_name), encode_number(2, NFT_REG_1), encode_number(4, set_id), encode_number(5, flags)
    )


def _encode_verdict(code: int) -> bytes:
    verdict = encode_nested(NFTA_DATA_VERDICT, encode_number(NFTA_VERDICT_CODE, code))
    return _encode_expression("immediate", encode_number(1, NFT_REG_VERDICT), encode_nested(2, verdict))


DROP = _encode_verdict(NF_DROP)
"""Drop the packet."""
ACCEPT = _encode_verdict(NF_ACCEPT)
"""End this chain; other chains still process the packet."""
