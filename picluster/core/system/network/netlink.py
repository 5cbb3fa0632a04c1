"""Netlink, the kernel's protocol for addresses, interfaces and firewall rules (RFC 3549; man 7 netlink).

A message is a header of 16 bytes (length, type, flags, sequence number, port), a fixed struct that depends on the type, and
attributes: length, type, payload, padded to four bytes, possibly nested. Numbers are in the machine's byte order, except in
nftables, whose attributes are big-endian. That is the whole format, so this module uses `struct`.

There is no library for it: `import pyroute2` takes 0.11 s and 22 MB on a desktop machine, its submodules cannot be imported
alone, and an agent on a Pi Zero has 40 MB in total. This module needs nothing that the agent has not loaded anyway.

The kernel's errors are raised as the `OSError` of their number (`FileNotFoundError` for ENOENT, `PermissionError` for EPERM,
…), like those of other system calls; callers with messages for users convert them into a `KernelError`.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from types import TracebackType
from typing import NamedTuple, Self

from picluster.core.system.network.bpf import JUMP_IF_EQUAL, LOAD_HALF, PASS, REFUSE, attach_filter, encode_instruction

# linux/netlink.h
AF_NETLINK = 16
MSG_DONTWAIT = 0x40
NLM_F_REQUEST = 0x1
NLM_F_ACK = 0x4
NLM_F_DUMP_INTR = 0x10
NLM_F_DUMP = 0x300
NLM_F_REPLACE = 0x100
NLM_F_EXCL = 0x200
NLM_F_CREATE = 0x400
NLM_F_APPEND = 0x800
NLM_F_ACK_TLVS = 0x200
NLMSG_ERROR = 2
NLMSG_DONE = 3
NLMSGERR_ATTR_MSG = 1
NLA_F_NESTED = 0x8000
NLA_TYPE_MASK = 0x3FFF
SO_SNDBUFFORCE = 32
SO_RCVBUFFORCE = 33
SOL_NETLINK = 270
NETLINK_ADD_MEMBERSHIP = 1
NETLINK_NO_ENOBUFS = 5
NETLINK_CAP_ACK = 10
NETLINK_EXT_ACK = 11

HEADER = struct.Struct("=IHHII")
KIND_OFFSET = 4
ATTRIBUTE = struct.Struct("=HH")
ERROR_NUMBER = struct.Struct("=i")
NO_ERROR = ERROR_NUMBER.pack(0)
RECEIVE_BYTES = 65_536
ANSWER_BYTES = 4_096
"""More than an acknowledgement or an error needs, since it does not contain the request (NETLINK_CAP_ACK)."""
MOST_DUMPS = 10
"""How often a dump is repeated if changes interrupt it."""


class Message(NamedTuple):
    """A message from the kernel. `body` is the part after the header."""

    kind: int
    flags: int
    sequence: int
    body: memoryview


def encode_attribute(kind: int, payload: bytes) -> bytes:
    """Encode one netlink attribute, padded to four bytes. Its length does not include the padding."""
    return ATTRIBUTE.pack(4 + len(payload), kind) + payload + bytes(-len(payload) % 4)


def encode_nested(kind: int, *inner: bytes) -> bytes:
    return encode_attribute(kind | NLA_F_NESTED, b"".join(inner))


def encode_string(kind: int, value: str) -> bytes:
    """Encode a string as a netlink attribute, with the final zero byte that the kernel expects."""
    return encode_attribute(kind, value.encode() + b"\0")


def parse_attributes(data: memoryview) -> dict[int, memoryview]:
    """Parse netlink attributes into their payloads by type. If a type occurs twice, the last one counts."""
    payloads = {}
    offset = 0
    while offset + ATTRIBUTE.size <= len(data):
        length, kind = ATTRIBUTE.unpack_from(data, offset)
        if length < ATTRIBUTE.size:
            break
        payloads[kind & NLA_TYPE_MASK] = data[offset + ATTRIBUTE.size : offset + length]
        offset += (length + 3) & ~3
    return payloads


def encode_message(kind: int, flags: int, body: bytes, sequence: int = 0) -> bytes:
    """Put a netlink header before the body. The kernel repeats `sequence` in its answers."""
    return HEADER.pack(HEADER.size + len(body), kind, flags, sequence, 0) + body


def split_messages(data: memoryview) -> Iterator[Message]:
    offset = 0
    while offset + HEADER.size <= len(data):
        length, kind, flags, sequence, _ = HEADER.unpack_from(data, offset)
        if length < HEADER.size:
            return
        yield Message(kind, flags, sequence, data[offset + HEADER.size : offset + length])
        offset += (length + 3) & ~3


def parse_netlink_error(answer: Message) -> OSError | None:
    """Return the error in an NLMSG_ERROR message or at the end of a dump, or None if it reports success."""
    number = -ERROR_NUMBER.unpack_from(answer.body)[0]
    if number == 0:
        return None
    description = os.strerror(number)
    if answer.kind == NLMSG_ERROR and answer.flags & NLM_F_ACK_TLVS:
        extended = parse_attributes(answer.body[ERROR_NUMBER.size + HEADER.size :]).get(NLMSGERR_ATTR_MSG)
        if extended is not None:
            description += f" ({bytes(extended).rstrip(bytes(1)).decode(errors='replace')})"
    return OSError(number, description)


class Netlink:
    """A netlink socket. It always belongs to the network namespace of the thread that created it."""

    def __init__(self, protocol: int, groups: Iterable[int] = ()) -> None:
        """Open the socket, and join the multicast `groups` (RTNLGRP_…) whose notifications `receive_pending` returns."""
        self._sequence = 0
        self._socket = socket.socket(AF_NETLINK, socket.SOCK_RAW, protocol)
        self._socket.setsockopt(SOL_NETLINK, NETLINK_CAP_ACK, 1)
        self._socket.setsockopt(SOL_NETLINK, NETLINK_EXT_ACK, 1)
        self._socket.bind((0, 0))
        for group in groups:
            self._socket.setsockopt(SOL_NETLINK, NETLINK_ADD_MEMBERSHIP, group)

    def fileno(self) -> int:
        return self._socket.fileno()

    def ignore(self, *kinds: int) -> None:
        """Filter out the datagrams that begin with a notification of these types, so that they do not wake the process.

        The filter replaces any earlier one.
        """
        # The kernel writes the type in the machine's byte order, but filters read big-endian.
        refusals = (encode_instruction(JUMP_IF_EQUAL, socket.htons(kind), 0, 1) + REFUSE for kind in kinds)
        attach_filter(self._socket, encode_instruction(LOAD_HALF, KIND_OFFSET) + b"".join(refusals) + PASS)

    def set_filter(self, program: bytes) -> None:
        """Replace the socket's filter by this program of `picluster.core.system.network.bpf`."""
        attach_filter(self._socket, program)

    def enlarge_queue(self, size_bytes: int) -> None:
        """Needs CAP_NET_ADMIN outside of any user namespace. Otherwise the queue keeps its size."""
        with suppress(PermissionError):
            self._socket.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, size_bytes)

    def ignore_losses(self) -> None:
        """Tell the kernel to report no error (ENOBUFS) when it drops messages that do not fit into the socket."""
        self._socket.setsockopt(SOL_NETLINK, NETLINK_NO_ENOBUFS, 1)

    def ask(self, kind: int, flags: int, body: bytes) -> list[Message]:
        """Send a request and return its answers, up to the acknowledgement or the end of the dump. Raises the kernel's
        error.

        If something changed during a dump, entries may be missing (NLM_F_DUMP_INTR), so it is repeated. After `MOST_DUMPS`
        attempts, the last answers are returned anyway.
        """
        for _ in range(MOST_DUMPS):
            answers, is_consistent = self._ask_once(kind, flags, body)
            if is_consistent:
                break
        return answers

    def _ask_once(self, kind: int, flags: int, body: bytes) -> tuple[list[Message], bool]:
        """Send one request. Return its answers, and whether no change has interrupted the dump. Raises the kernel's error.

        It takes the next sequence number, and messages with another one are discarded.
        """
        self._sequence += 1
        request_flags = NLM_F_REQUEST | flags | (0 if flags & NLM_F_DUMP == NLM_F_DUMP else NLM_F_ACK)
        self._socket.send(encode_message(kind, request_flags, body, self._sequence))
        answers: list[Message] = []
        is_consistent = True
        while True:
            for answer in split_messages(memoryview(self._socket.recv(RECEIVE_BYTES))):
                if answer.sequence != self._sequence:
                    continue
                is_consistent = is_consistent and not answer.flags & NLM_F_DUMP_INTR
                if answer.kind in (NLMSG_ERROR, NLMSG_DONE):
                    error = parse_netlink_error(answer)
                    if error is not None:
                        raise error
                    return answers, is_consistent
                answers.append(answer)

    def dump(self, kind: int, body: bytes) -> Iterator[Message]:
        """Request a table of the kernel and yield its entries, which the kernel finds only as they are read. If the caller
        stops early, the socket takes no further dump. Raises the kernel's error."""
        self._socket.send(encode_message(kind, NLM_F_REQUEST | NLM_F_DUMP, body))
        while True:
            for answer in split_messages(memoryview(self._socket.recv(RECEIVE_BYTES))):
                if answer.kind in (NLMSG_ERROR, NLMSG_DONE):
                    if (error := parse_netlink_error(answer)) is not None:
                        raise error
                    return
                yield answer

    def commit(self, batch: bytes | bytearray) -> None:
        """Send several messages as one transaction (nftables); the last change requests an acknowledgement.

        The kernel has finished and answered when the send returns: the first message in the queue is an error or the
        acknowledgement. Raises the error; then nothing was changed.
        """
        try:
            self._socket.send(batch)
        except OSError as too_long:
            if too_long.errno != errno.EMSGSIZE:
                raise
            self._enlarge_send_buffer(len(batch))
            self._socket.send(batch)
        try:
            answer = self._socket.recv(ANSWER_BYTES, MSG_DONTWAIT)
        except OSError as overflow:
            if overflow.errno != errno.ENOBUFS:
                raise
            # Each failed change has its own error. Only the later ones were dropped.
            answer = self._socket.recv(ANSWER_BYTES, MSG_DONTWAIT)
        if answer.startswith(NO_ERROR, HEADER.size):
            return
        error = parse_netlink_error(next(split_messages(memoryview(answer))))
        if error is not None:
            self.receive_pending()
            raise error

    def _enlarge_send_buffer(self, size_bytes: int) -> None:
        """A transaction is one datagram, which has to fit into the buffer. The kernel doubles the size.

        Only CAP_NET_ADMIN outside of any user namespace may exceed net.core.wmem_max, which is 212,992 bytes on a Pi.
        """
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, SO_SNDBUFFORCE, size_bytes)
        except PermissionError:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, size_bytes)

    def receive_datagram(self) -> list[Message]:
        """Return the messages of one waiting datagram, or none. Raises OSError(ENOBUFS) if notifications were lost."""
        try:
            return list(split_messages(memoryview(self._socket.recv(RECEIVE_BYTES, MSG_DONTWAIT))))
        except BlockingIOError:
            return []

    def receive_pending(self) -> list[Message]:
        """Return all waiting messages, without blocking. Raises OSError(ENOBUFS) if notifications were lost."""
        pending_messages: list[Message] = []
        while messages := self.receive_datagram():
            pending_messages += messages
        return pending_messages

    def close(self) -> None:
        self._socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.close()
