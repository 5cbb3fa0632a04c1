"""Starts and stops systemd units and reads their states, over systemd's own socket, without a program and without waiting.

The protocol is D-Bus (dbus.freedesktop.org/doc/dbus-specification.html), as used by `systemctl` for root, without a bus: so
it works while the bus daemon is down, and takes microseconds, while a program might have to be read from a card that hangs.
Only the parts for a few calls are implemented.

systemd can be busy for seconds, for example while it reloads its units. So calls are sent without waiting, and answers are
read later. That includes its greeting, until which calls are kept here.
"""

from __future__ import annotations

import os
import re
import socket
import struct
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path

SYSTEMD_SOCKET = Path("/run/systemd/private")
ROOT = "/org/freedesktop/systemd1"
MANAGER = "org.freedesktop.systemd1.Manager"
UNIT = "org.freedesktop.systemd1.Unit"
SERVICE = "org.freedesktop.systemd1.Service"
UNIT_PATH = re.compile(rf"{ROOT}/unit/\w+".encode())
STATE = "ActiveState"
JOB = "Job"
"""Its value is the number of the unit's job, or 0."""
LOADED = "is loaded"
"""This stands for a property in the query whether systemd has a unit in memory."""
PROPERTIES = "org.freedesktop.DBus.Properties"
METHOD_CALL = 1
METHOD_RETURN = 2
ERROR = 3
SIGNAL = 4
NO_REPLY_EXPECTED = 0x1
PATH = 1
INTERFACE = 2
MEMBER = 3
REPLY_SERIAL = 5
SIGNATURE = 8
FIXED = struct.Struct("<4BIII")
"""Byte order, type, flags, version; length of the body, serial, length of the array of fields."""
LARGEST_MESSAGE = 1 << 20
MOST_UNSENT_BYTES = 1 << 18
POLLED = (STATE, "NRestarts")
TRUSTED_S = {"active": 20.0, "activating": 0.5}
"""How long a polled property is trusted in these states, unless a signal comes. systemd signals each change of a unit."""


class Systemd:
    """A connection to systemd. If it breaks, for example when systemd restarts itself, the next call opens another one."""

    def __init__(self, path: Path = SYSTEMD_SOCKET) -> None:
        self._path = path
        self._socket: socket.socket | None = None
        self._received = b""
        self._unsent = b""
        self._is_greeted = False
        self._serial = 0
        self._pending_queries: dict[int, tuple[str, str]] = {}
        """The unit and the property of each unanswered query, by serial number."""
        self._properties: dict[tuple[str, str], str] = {}
        self._trusted: dict[str, tuple[str, dict[str, float]]] = {}
        """The name of each unit in a trusted state, and until when each property is not asked for, by the unit's object
        path."""

    def fileno(self) -> int:
        """Return the socket's descriptor, which is readable when `read` has data, or -1 without a connection."""
        return -1 if self._socket is None else self._socket.fileno()

    def start(self, unit: str) -> None:
        """Ask systemd to start the unit, even after earlier failures, without waiting."""
        self._call_method(ROOT, MANAGER, "ResetFailedUnit", (unit,))
        self._call_method(ROOT, MANAGER, "StartUnit", (unit, "replace"))

    def stop(self, unit: str) -> None:
        """Ask systemd to stop the unit, without waiting."""
        self._call_method(ROOT, MANAGER, "StopUnit", (unit, "replace"))

    def restart(self, unit: str) -> None:
        self._call_method(ROOT, MANAGER, "ResetFailedUnit", (unit,))
        self._call_method(ROOT, MANAGER, "RestartUnit", (unit, "replace"))

    def request_states(self, units: Sequence[str]) -> None:
        """Request the units' states, except for those that are requested already.

        systemd drops an inactive unit from its memory, and would read all of its files again for each query of a property.
        So it is first asked whether it has such a unit; if not, that is still inactive.
        """
        pending = set(self._pending_queries.values())
        for unit in units:
            if self.state(unit) != "inactive":
                self._request_property(unit, UNIT, STATE)
            elif pending.isdisjoint(((unit, LOADED), (unit, STATE))) and (
                serial := self._call_method(ROOT, MANAGER, "GetUnit", (unit,), answer=True)
            ):
                self._pending_queries[serial] = (unit, LOADED)

    def state(self, unit: str) -> str:
        """Return the unit's last known ActiveState, or an empty string if none is known."""
        return self._properties.get((unit, STATE), "")

    def detail(self, unit: str, name: str) -> str | None:
        """Request a property of a service, such as `NRestarts`, and return its last known value as text.

        The value is None until systemd has answered since the unit's state has last changed.
        """
        self._request_property(unit, UNIT if name == JOB else SERVICE, name)
        return self._properties.get((unit, name))

    def forget(self, unit: str) -> None:
        """Discard the unit's known state and properties, and answers under way, as they are outdated, for example by
        `stop`."""
        self._properties = {key: value for key, value in self._properties.items() if key[0] != unit}
        self._pending_queries = {serial: key for serial, key in self._pending_queries.items() if key[0] != unit}

    def read(self) -> bool:
        """Process systemd's answers and send queued calls. Return whether any known state or property has changed."""
        old_properties = dict(self._properties)
        self._receive()
        self._send_queued()
        return self._properties != old_properties

    def _request_property(self, unit: str, interface: str, name: str) -> None:
        """Ask systemd for a property of the unit, unless the known value is still trusted or a query is under way.

        For a polled property of a steady unit, it begins a new period of trust. If a query is under way already, the trust
        in all of the unit's values ends.
        """
        if name in POLLED and self.state(unit) in TRUSTED_S:
            until_s = self._trusted.setdefault(unit_path(unit), (unit, {}))[1]
            if (now_s := time.monotonic()) < until_s.get(name, 0.0) and (unit, name) in self._properties:
                return
            until_s[name] = now_s + TRUSTED_S[self.state(unit)]
        if (unit, name) in self._pending_queries.values():
            self._trusted.pop(unit_path(unit), None)  # that answer may be older than the signal
            return
        if serial := self._call_method(unit_path(unit), PROPERTIES, "Get", (interface, name), answer=True):
            self._pending_queries[serial] = (unit, name)

    def _receive(self) -> None:
        """Read all that has arrived on the socket, and handle the greeting and each complete message. An error closes it.

        So does a refused greeting, or the end of the stream. An incomplete message stays buffered for the next call.
        """
        try:
            while self._socket is not None:
                received = self._socket.recv(1 << 16)
                if not received:
                    self.close()
                    return
                self._received += received
        except BlockingIOError:
            pass
        except OSError:
            self.close()
            return
        if not self._is_greeted and b"\r\n" in self._received:
            greeting, _, self._received = self._received.partition(b"\r\n")
            self._is_greeted = greeting.startswith(b"OK ")
            if not self._is_greeted:
                self.close()
        while self._is_greeted and (message := self._pop_message()):
            self._handle_message(*message)

    def close(self) -> None:
        """Close the connection, and drop unsent calls and pending queries. The known states stay.

        They are no longer trusted, so the next request asks systemd again.
        """
        if self._socket is not None:
            self._socket.close()
        self._socket = None
        self._received = b""
        self._unsent = b""
        self._is_greeted = False
        self._pending_queries.clear()
        self._trusted.clear()

    def _call_method(self, path: str, interface: str, member: str, arguments: Sequence[str], *, answer: bool = False) -> int:
        """Send or queue a D-Bus method call, connecting first if needed. Return its serial number, or 0 if it cannot be
        sent.

        `answer` asks for a reply, which is not awaited. If too much is queued, the connection is closed and all of it is
        dropped. `member` is the method's name, and `path` the D-Bus object.
        """
        if self._socket is None and not self._connect():
            return 0
        self._serial += 1
        self._unsent += encode_method_call(self._serial, path, interface, member, arguments, answer=answer)
        self._send_queued()
        if len(self._unsent) > MOST_UNSENT_BYTES:
            self.close()
        return 0 if self._socket is None else self._serial

    def _send_queued(self) -> None:
        """Send as much of the queued calls as the socket takes, once systemd's greeting has come.

        systemd does not process data that arrives with BEGIN until more arrives.
        """
        if self._socket is None or not (self._is_greeted and self._unsent):
            return
        try:
            self._unsent = self._unsent[self._socket.send(self._unsent) :]
        except BlockingIOError:
            pass  # the next `read` sends it
        except OSError:
            self.close()

    def _connect(self) -> bool:
        """Connect to systemd's socket and send the authentication. Return whether that worked.

        A Unix socket connects at once or not at all (man 2 connect, EAGAIN).
        """
        connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
        connection.setblocking(False)
        try:
            connection.connect(str(self._path))
            user = str(os.geteuid()).encode().hex()
            connection.sendall(f"\0AUTH EXTERNAL {user}\r\nBEGIN\r\n".encode())
        except OSError:
            connection.close()
            return False
        self._socket = connection
        return True

    def _pop_message(self) -> tuple[int, bytes, bytes] | None:
        """Remove the next message from the received bytes, and return its type, header fields and body.

        The result is None if the message is incomplete, or is invalid, which closes the connection.
        """
        if len(self._received) < FIXED.size:
            return None
        byte_order, kind, _, _, body_length, _, fields_length = FIXED.unpack_from(self._received)
        body_start = FIXED.size + _align_to_eight(fields_length)
        body_end = body_start + body_length
        if byte_order != ord("l") or body_end > LARGEST_MESSAGE:
            self.close()
            return None
        if len(self._received) < body_end:
            return None
        fields = self._received[FIXED.size : FIXED.size + fields_length]
        body = self._received[body_start:body_end]
        self._received = self._received[body_end:]
        return kind, fields, body

    def _handle_message(self, kind: int, fields: bytes, body: bytes) -> None:
        """Store the property that a reply carries, or ask for a unit's state again if a signal says that it has changed.

        An error reply counts as the state `inactive`, or as an empty value. A new state drops the unit's other properties. A
        signal counts only for a unit with trusted values, and ends that trust.
        """
        if (
            kind == SIGNAL
            and (path := UNIT_PATH.search(fields))
            and (trusted_unit := self._trusted.pop(path[0].decode(), None))
        ):
            self.request_states([trusted_unit[0]])
        if (
            kind not in (METHOD_RETURN, ERROR)
            or (key := self._pending_queries.pop(_parse_reply_serial(fields), None)) is None
        ):
            return
        if key[1] == LOADED:
            if kind == METHOD_RETURN:
                self._request_property(key[0], UNIT, STATE)
            return
        with suppress(ValueError, struct.error):
            fallback = "inactive" if key[1] == STATE else ""  # an unknown unit is not running
            value = _decode_variant(body) if kind == METHOD_RETURN else fallback
            if key[1] == STATE and value != self._properties.get(key):
                self._properties = {other: text for other, text in self._properties.items() if other[0] != key[0]}
            self._properties[key] = value


def encode_method_call(
    serial: int, path: str, interface: str, member: str, arguments: Sequence[str], *, answer: bool = True
) -> bytes:
    """Return the bytes of a D-Bus method call with string arguments. `answer` says whether a reply is expected.

    `member` is the method's name, and `path` the D-Bus object. `serial` is the number by which a reply refers to the call.
    """
    fields, body = _encode_call(path, interface, member, tuple(arguments))
    flags = 0 if answer else NO_REPLY_EXPECTED
    head = FIXED.pack(ord("l"), METHOD_CALL, flags, 1, len(body), serial, len(fields))
    return head + fields + bytes(_align_to_eight(len(fields)) - len(fields)) + body


@cache
def _encode_call(path: str, interface: str, member: str, arguments: tuple[str, ...]) -> tuple[bytes, bytes]:
    """Return the header fields and the body of a D-Bus call. They are cached, since each unit gets the same few calls."""
    fields = b""
    values = [(PATH, "o", path), (INTERFACE, "s", interface), (MEMBER, "s", member), (SIGNATURE, "g", "s" * len(arguments))]
    for code, kind, value in values:
        fields += bytes(_align_to_eight(len(fields)) - len(fields))
        text = bytes([len(value)]) + value.encode() + b"\0" if kind == "g" else _encode_string(value)
        fields += bytes([code, 1]) + kind.encode() + b"\0" + text
    body = b""
    for argument in arguments:
        body += bytes(-len(body) % 4) + _encode_string(argument)
    return fields, body


@cache
def unit_path(unit: str) -> str:
    """Return a unit's D-Bus object path, in which all but letters and digits is escaped (man 3 sd_bus_path_encode)."""
    escaped = re.sub(r"[^A-Za-z0-9]|^[0-9]", lambda match: f"_{ord(match[0]):02x}", unit)
    return f"{ROOT}/unit/{escaped}"


def _align_to_eight(length: int) -> int:
    return -(-length // 8) * 8


def _encode_string(value: str) -> bytes:
    """Encode a D-Bus string: its length, its UTF-8 bytes and a zero byte."""
    encoded = value.encode()
    return struct.pack("<I", len(encoded)) + encoded + b"\0"


def _decode_variant(body: bytes) -> str:
    """Return the string or number in a body that is one D-Bus variant, as text. Raises ValueError for other types."""
    if body[:3] in (b"\x01u\0", b"\x01i\0"):
        return str(struct.unpack_from("<i", body, 4)[0])
    if body[:6] == b"\x04(uo)\0":
        return str(struct.unpack_from("<I", body, 8)[0])
    if body[:3] != b"\x01s\0":
        raise ValueError("no text")
    (length,) = struct.unpack_from("<I", body, 4)
    return body[8 : 8 + length].decode()


def _parse_reply_serial(fields: bytes) -> int:
    """Return from a message's header fields the serial number of the call that it answers, or 0 if there is none.

    Each field is a byte, a signature and a value, and starts at a multiple of eight. All but numbers and signatures are
    strings.
    """
    offset = 0
    while offset + 8 <= len(fields):
        code = fields[offset]
        kind = fields[offset + 2]
        if code == REPLY_SERIAL:
            return int.from_bytes(fields[offset + 4 : offset + 8], "little")
        if kind == ord("g"):
            offset += 4 + fields[offset + 4] + 2
        elif kind == ord("u"):
            offset += 8
        else:
            offset += 8 + int.from_bytes(fields[offset + 4 : offset + 8], "little") + 1
        offset = _align_to_eight(offset)
    return 0
