"""Notices when a program deletes packet rules, and asks `picluster-firewall.service` to restore what is missing.

The gate restores its own rules. Its renewals are filtered out in the kernel, so this thread sleeps while nothing changes.
"""

from __future__ import annotations

import errno
import select
import socket
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from picluster.core.system.network.bpf import JUMP_IF_EQUAL, LOAD_HALF, LOAD_WORD, PASS, REFUSE, encode_instruction
from picluster.core.system.network.netlink import HEADER, KIND_OFFSET, Message, Netlink, parse_attributes
from picluster.core.system.network.nftables import (
    GENERIC,
    NETLINK_NETFILTER,
    NFNL_SUBSYS_NFTABLES,
    NFT_MSG_DELRULE,
    NFT_MSG_DELSETELEM,
    NFT_MSG_DELTABLE,
    NFT_MSG_NEWRULE,
    NFT_MSG_NEWSETELEM,
    NFT_MSG_NEWTABLE,
    NFTA_TABLE_NAME,
)
from picluster.core.unit_steps import FIREWALL_REQUEST

# linux/netfilter/nfnetlink.h, linux/netfilter/nf_tables.h
NFNLGRP_NFTABLES = 7
NFT_MSG_NEWGEN = 15
TABLE_NAME_OFFSET = HEADER.size + GENERIC.size + 4
"""The table is the first attribute of a notification about elements."""
QUEUE_BYTES = 4 << 20
QUIET_S = 0.1
"""Changes that follow each other within this time are judged together."""
PATIENCE_S = 3.0
"""Podman deletes single rules at each stop of a container. The request waits so long then, and does not slow a restart."""
PAUSES_S = (0.0, 0.0, 0.0, 1.0, 2.0, 4.0, 8.0, 15.0, 30.0, 60.0)
"""How long the requests of a series wait. A restore may itself lead to the next deletion."""
CALM_S = 10.0
"""A series ends if nothing is deleted for so long after a request."""
YIELD_S = 0.001
"""This thread has the agent's real-time priority, and must not keep a single core from it."""


class Deletions:
    """What a series of changes has taken from tables other than the agent's."""

    def __init__(self) -> None:
        self.missing_tables: set[tuple[int, bytes]] = set()
        self.changed_tables: set[tuple[int, bytes]] = set()

    def add(self, messages: Iterable[Message]) -> None:
        for message in messages:
            kind = message.kind & 0xFF
            if kind not in (NFT_MSG_NEWTABLE, NFT_MSG_DELTABLE, NFT_MSG_NEWRULE, NFT_MSG_DELRULE):
                continue
            name = bytes(parse_attributes(message.body[GENERIC.size :]).get(NFTA_TABLE_NAME, b"")).rstrip(b"\0")
            table = (message.body[0], name)
            if name == b"picluster" or name.startswith(b"picluster-"):
                continue
            if kind == NFT_MSG_DELTABLE:
                self.missing_tables.add(table)
            elif kind == NFT_MSG_NEWTABLE:
                self.missing_tables.discard(table)
            elif kind == NFT_MSG_DELRULE:
                self.changed_tables.add(table)
            elif name.startswith(b"picluster_"):  # the service has written it anew, and must not start itself
                self.changed_tables.discard(table)


class Backoff:
    """Delays requests that keep following each other."""

    def __init__(self, delay_s: float) -> None:
        self._delay_s = delay_s
        self._count = 0
        self._due_s = float("-inf")

    def schedule(self, now_s: float) -> float:
        """Return when the request for a deletion at this time is due."""
        if now_s >= self._due_s:
            self._count = min(self._count + 1, len(PAUSES_S) - 1) if now_s < self._due_s + CALM_S else 0
            self._due_s = now_s + max(self._delay_s, PAUSES_S[self._count])
        return self._due_s


def watch_ruleset(run_dir: Path) -> None:
    """Start the thread. A kernel without nftables has no rules to lose, and the gate reports it."""
    request = run_dir / FIREWALL_REQUEST
    try:
        netlink = open_notifications()
    except OSError:
        return
    threading.Thread(target=_request_after_deletions, args=(netlink, request), name="ruleset", daemon=True).start()


def open_notifications() -> Netlink:
    netlink = Netlink(NETLINK_NETFILTER, [NFNLGRP_NFTABLES])
    netlink.set_filter(_build_renewal_filter())
    netlink.enlarge_queue(QUEUE_BYTES)
    return netlink


def _build_renewal_filter() -> bytes:
    """Return the program that drops new generations, and the changes of elements in the agent's own tables.

    It sees only the first of a datagram's notifications. So one about another table has to pass, whatever its kind.
    """

    def jump_if_kind(kind: int, if_true: int, if_false: int) -> bytes:
        return encode_instruction(JUMP_IF_EQUAL, socket.htons(NFNL_SUBSYS_NFTABLES << 8 | kind), if_true, if_false)

    def jump_if_text(text: bytes, if_true: int, if_false: int) -> bytes:
        return encode_instruction(JUMP_IF_EQUAL, int.from_bytes(text, "big"), if_true, if_false)

    instructions = (
        encode_instruction(LOAD_HALF, KIND_OFFSET),
        jump_if_kind(NFT_MSG_NEWGEN, 9, 0),
        jump_if_kind(NFT_MSG_NEWSETELEM, 1, 0),
        jump_if_kind(NFT_MSG_DELSETELEM, 0, 8),
        encode_instruction(LOAD_WORD, TABLE_NAME_OFFSET),
        jump_if_text(b"picl", 0, 6),
        encode_instruction(LOAD_WORD, TABLE_NAME_OFFSET + 4),
        jump_if_text(b"uste", 0, 4),
        encode_instruction(LOAD_HALF, TABLE_NAME_OFFSET + 8),
        jump_if_text(b"r\0", 1, 0),
        jump_if_text(b"r-", 0, 1),
        REFUSE,
        PASS,
    )
    return b"".join(instructions)


def _request_after_deletions(netlink: Netlink, request: Path) -> None:
    due_s: float | None = time.monotonic()  # rules may have gone while no agent ran
    # Containers that keep stopping must not delay the answer to a flush.
    backoffs = {delay_s: Backoff(delay_s) for delay_s in (0.0, PATIENCE_S)}
    while True:
        if select.select([netlink], [], [], None if due_s is None else max(0.0, due_s - time.monotonic()))[0]:
            delay_s = read_changes(netlink)
            if delay_s is not None:
                due_s = min(backoffs[delay_s].schedule(time.monotonic()), due_s or float("inf"))
        if due_s is not None and time.monotonic() >= due_s:
            due_s = None
            with suppress(OSError):  # the probes of the other nodes lead to the same request
                request.touch()


def read_changes(netlink: Netlink) -> float | None:
    """Read a series of changes, and return how soon they need a request, or None if they do not."""
    deletions = Deletions()
    is_incomplete = False
    end_s = time.monotonic() + PATIENCE_S
    while time.monotonic() < end_s and select.select([netlink], [], [], QUIET_S)[0]:
        try:
            deletions.add(netlink.receive_datagram())
        except OSError as error:
            if error.errno != errno.ENOBUFS:
                raise
            is_incomplete = True
        time.sleep(YIELD_S)
    if deletions.missing_tables:
        return 0.0
    return PATIENCE_S if deletions.changed_tables or is_incomplete else None
