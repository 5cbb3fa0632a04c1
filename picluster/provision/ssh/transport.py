"""The connection below a login: a socket or a ProxyCommand, and paramiko's transport with these additions:



- **Small writes are sent at once.** paramiko leaves Nagle's algorithm on, which delays the second of two small packets until
  the first is acknowledged, and the other side delays that by 40 ms (RFC 9293 section 3.7.4): 48 ms instead of 4 ms for a
  command.
- **Waiting for a dead node ends.** paramiko's keepalives require no answer, so they detect nothing. These do, like OpenSSH's
  (`ServerAliveInterval`): the transport's thread closes the connection after a silence. Linux has the same timeout for
  unacknowledged writes (TCP_USER_TIMEOUT, man 7 tcp).
- **Greeting and key exchange have a timeout.** paramiko limits each piece of the greeting but not its total, and the key
  exchange only until its first packet. Its timer is a thread that delays the program's end; here the clock is read instead.
- **Nothing is sent on a closed channel.** paramiko checks a channel and then writes without a lock, so a command can end in
  between. OpenSSH answers such a late packet by closing the whole connection.
- **It records how it ended**, and the text before the SSH protocol, for the messages of `login_errors`.

A `ProxyCommand` runs on one end of a socket pair, so paramiko sees an ordinary socket. paramiko's own `ProxyCommand` class
loops forever after the program's end, and uses a whole core (https://github.com/paramiko/paramiko/issues/1277).
"""

from __future__ import annotations

import os
import socket
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import IO

import paramiko
from paramiko.common import MSG_CHANNEL_CLOSE, MSG_CHANNEL_FAILURE, MSG_CHANNEL_WINDOW_ADJUST, cMSG_GLOBAL_REQUEST
from paramiko.packet import Packetizer

from picluster.core.frozen import frozen_dataclass
from picluster.core.portable.descriptors import read_at
from picluster.core.portable.processes import ShellOnSocket
from picluster.core.portable.sockets import limit_unacknowledged

ALGORITHMS = {"ssh-rsa": ("rsa-sha2-512", "rsa-sha2-256")}
"""Signature algorithms by key type, where their names differ (RFC 8332), without SHA-1."""
WEAK_ALGORITHMS = ("cbc", "md5", "sha1")
ERROR_TAIL_BYTES = 4096
LONGEST_GREETING_BYTES = 16_384
"""A server may send other lines before its version (RFC 4253 section 4.2); this limits them."""
GRACE_S = 0.1
"""Time for a broken connection to report its end."""
MAX_UNANSWERED_KEEPALIVES = 5
"""The number of keepalives without an answer after which a node counts as dead."""


@frozen_dataclass
class SshTimeouts:
    """The timeouts of an SSH connection, in seconds."""

    connect_s: float = 6.0
    """The time for the TCP connection to each address."""
    name_s: float = 1.5
    """The time for the answer to an mDNS query."""
    handshake_s: float = 15.0
    """The time for the server's greeting, and again for the key exchange."""
    login_s: float = 30.0
    """The time for the check of a key or a password, for which PAM may ask other servers."""
    silence_s: float = 15.0
    """Silence after which a node counts as dead."""
    start_s: float = 60.0
    """The time for the start of a program, during which sudo may wait for a name server."""
    penalty_s: float = 45.0
    """The time for which a login waits while the server blocks this machine for its refused keys. OpenSSH does so for 20 s
    after four connections (man 5 sshd_config, PerSourcePenalties)."""


DEFAULT_SSH_TIMEOUTS = SshTimeouts()


def open_tcp_connection(host: str, port: int, timeouts: SshTimeouts) -> socket.socket:
    """Connect to the first address of the host that answers. Raises OSError."""
    connection = _connect_to_first(_resolve_by_mdns(host, timeouts) or (host,), port, timeouts)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    limit_unacknowledged(connection, timeouts.silence_s)
    return connection


def _connect_to_first(hosts: Sequence[str], port: int, timeouts: SshTimeouts) -> socket.socket:
    """Return a TCP connection to the first of the hosts that accepts one. If none does, the last one's OSError is
    raised."""
    for host in hosts[:-1]:
        with suppress(OSError):
            return socket.create_connection((host, port), timeout=timeouts.connect_s)
    return socket.create_connection((hosts[-1], port), timeout=timeouts.connect_s)


def _resolve_by_mdns(host: str, timeouts: SshTimeouts) -> tuple[str, ...]:
    """Return the addresses of a name such as `pi1.local`, by an mDNS query of our own.

    Not every system resolves such names (Debian needs libnss-mdns), and one that does not may wait long for name servers,
    which must not be asked for them (RFC 6762 section 22.1). The result is empty for other names and without an answer; then
    the system's resolver is used.
    """
    if not host.rstrip(".").endswith(".local"):
        return ()
    from picluster.discovery.system.browser import addresses_of  # noqa: PLC0415  slow to load, and only needed for such names

    return addresses_of(host, timeouts.name_s)


class Proxy:
    """The user's `ProxyCommand`, whose standard input and output are the connection."""

    def __init__(self, command: str) -> None:
        """Start the command in a shell, with its input and output connected to `socket`."""
        self._errors: IO[bytes] = tempfile.TemporaryFile()  # noqa: SIM115  open as long as this object
        self._shell = ShellOnSocket(command, self._errors)
        self.socket = self._shell.socket

    def read_last_error(self) -> str:
        """Return the last line of the ProxyCommand's standard error, or an empty string if there is none."""
        descriptor = self._errors.fileno()
        offset = max(0, os.fstat(descriptor).st_size - ERROR_TAIL_BYTES)
        lines = read_at(descriptor, ERROR_TAIL_BYTES, offset).decode(errors="replace").split("\n")
        return next((line.strip() for line in reversed(lines) if line.strip()), "")

    def close(self) -> None:
        """Close the connection and end the program. Can be repeated."""
        if self._errors.closed:
            return
        self._errors.close()
        self._shell.close()


class _WatchedPacketizer(Packetizer):
    """Adds timeouts to paramiko's packets, and records the received data and the end."""

    def __init__(self, connection: socket.socket) -> None:
        super().__init__(connection)
        self.heard_s = 0.0
        """When data was last received."""
        self.writing = False
        """Whether a write is in progress."""
        self.greeting = b""
        """The data before the first packet."""
        self.ending: Exception | None = None
        """The first error that ended the connection; a TimeoutError after a timeout."""
        self._greeting_deadline_s = 0.0
        self._key_exchange_deadline_s = 0.0

    def readline(self, timeout: float) -> str:
        """Read a line of the greeting; paramiko's timeout for the first line covers all of them."""
        self._greeting_deadline_s = self._greeting_deadline_s or time.monotonic() + timeout
        line: str = super().readline(self._greeting_deadline_s - time.monotonic())
        return line

    def _read_timeout(self, timeout: float) -> bytes:
        """Read and record the next piece of the server's greeting. Raises TimeoutError if the whole greeting is too slow or
        too long."""
        with self._record_first_error():
            remaining_s = self._greeting_deadline_s - time.monotonic()
            if remaining_s <= 0 or len(self.greeting) > LONGEST_GREETING_BYTES:
                raise TimeoutError
            data: bytes = super()._read_timeout(min(timeout, remaining_s))
        self.greeting += data
        return data

    def start_handshake(self, timeout: float) -> None:
        """Set the deadline of the key exchange, instead of starting paramiko's timer thread."""
        self._key_exchange_deadline_s = time.monotonic() + timeout

    def handshake_timed_out(self) -> bool:
        """Return whether the first key exchange has missed its deadline. paramiko calls this before each read."""
        return not self._initial_kex_done and time.monotonic() > self._key_exchange_deadline_s

    def complete_handshake(self) -> None:
        """Do nothing, so that the deadline stays: paramiko calls this after each packet, long before the key exchange
        ends."""

    def read_message(self) -> tuple[int, paramiko.Message]:
        """Return the type and content of the next SSH message, and record any error. Raises TimeoutError if the key exchange
        has missed its deadline."""
        with self._record_first_error():
            try:
                number, message = super().read_message()
            except EOFError as error:
                if self.handshake_timed_out():
                    raise TimeoutError from error
                raise
        return number, message

    def read_all(self, n: int, check_rekey: bool = False) -> bytes:
        """Read `n` bytes from the server, and record when they arrived.

        With `check_rekey`, paramiko may end an idle wait with NeedRekeyException when new keys are due.
        """
        data = super().read_all(n, check_rekey)
        self.heard_s = time.monotonic()
        return data

    def write_all(self, out: bytes) -> None:
        """Send all the bytes, and set `writing` meanwhile, so that no keepalive is sent in between."""
        self.writing = True
        super().write_all(out)
        self.writing = False

    @contextmanager
    def _record_first_error(self) -> Iterator[None]:
        """Store the first connection error of the block in `ending`, and let it propagate."""
        try:
            yield
        except (paramiko.SSHException, EOFError, OSError) as error:
            self.ending = self.ending or error
            raise


class WatchedTransport(paramiko.Transport):
    """An SSH transport that has timeouts, detects a dead server, and records why the connection has ended."""

    def __init__(
        self,
        sock: socket.socket,
        disabled_algorithms: dict[str, Sequence[str]] | None = None,
        *,
        kinds: Sequence[str] = (),
        patience: SshTimeouts,
    ) -> None:
        """Set the timeouts, disable weak ciphers and digests, and prefer the host key types in `kinds`."""
        super().__init__(sock, disabled_algorithms=disabled_algorithms, packetizer_class=_WatchedPacketizer)
        self.banner_timeout = patience.handshake_s
        self.handshake_timeout = patience.handshake_s
        self.auth_timeout = patience.login_s
        self.channel_timeout = patience.silence_s
        self._silence_s = patience.silence_s
        self.farewell: str | None = None
        """The server's message when it disconnected; None without one."""
        options = self.get_security_options()
        options.ciphers = [cipher for cipher in options.ciphers if not cipher.split("@")[0].endswith(WEAK_ALGORITHMS)]
        options.digests = [digest for digest in options.digests if not any(weak in digest for weak in WEAK_ALGORITHMS)]
        preferred = [algorithm for kind in kinds for algorithm in ALGORITHMS.get(kind, (kind,))]
        options.key_types = sorted(
            options.key_types, key=lambda kind: preferred.index(kind) if kind in preferred else len(preferred)
        )

    def watch(self) -> None:
        """Start keepalives, which close the connection when the node is silent for too long. Call this only after the login,
        since a server may disconnect if it receives one earlier."""
        self.packetizer.heard_s = time.monotonic()
        self.packetizer.set_keepalive(self._silence_s / MAX_UNANSWERED_KEEPALIVES, self._send_keepalive)

    @property
    def greeting(self) -> bytes:
        """The bytes that the server has sent before its first packet, usually its version line."""
        greeting: bytes = self.packetizer.greeting
        return greeting

    @property
    def ending(self) -> Exception | None:
        """The error that ended the connection; a TimeoutError if greeting or key exchange timed out."""
        ending: Exception | None = self.packetizer.ending
        return ending

    def get_exception(self) -> Exception | None:
        """Return the error of the transport's thread, or None. Unexpected types become an SSHException: that thread only
        reads from the server, so the server has caused them too, as by invalid text or unknown numbers."""
        error: Exception | None = super().get_exception()
        if error is None or isinstance(error, paramiko.SSHException | EOFError | OSError):
            return error
        protocol_error = paramiko.SSHException(f"the server sent an invalid message ({error})")
        protocol_error.__cause__ = error
        return protocol_error

    def has_ended(self) -> bool:
        """Return whether the connection has ended, after giving a broken one a moment to notice."""
        self.join(GRACE_S)
        return not self.is_alive()

    def close(self) -> None:
        """Close the connection, and record that this side has closed it unless it had already failed."""
        self.packetizer.ending = self.packetizer.ending or EOFError("it was closed from this side")
        super().close()

    def _parse_disconnect(self, m: paramiko.Message) -> None:
        """Record the server's reason for disconnecting, which paramiko only logs."""
        m.get_int()  # the numeric reason comes first (RFC 4253 section 11.1)
        self.farewell = m.get_string().decode(errors="replace")

    def _send_message(self, data: paramiko.Message) -> None:
        """Send a packet, unless the server has closed its channel. paramiko forgets such a channel before it confirms the
        closing, and holds one lock for all writes to channels, so no packet can follow that confirmation."""
        header = data.asbytes()[:5]  # the type, and the server's number for the channel (RFC 4254 section 5)
        if MSG_CHANNEL_WINDOW_ADJUST <= header[0] <= MSG_CHANNEL_FAILURE and header[0] != MSG_CHANNEL_CLOSE:
            number = int.from_bytes(header[1:])
            if not any(channel.active and channel.remote_chanid == number for channel in self._channels.values()):
                return
        super()._send_message(data)

    def _send_keepalive(self) -> None:
        """Send a keepalive, or raise EOFError if the server has been silent for too long. The transport's thread calls this
        when nothing was written for a while and no data is waiting."""
        silent_s = time.monotonic() - self.packetizer.heard_s
        if silent_s > self._silence_s * (1 - 1 / MAX_UNANSWERED_KEEPALIVES):
            raise EOFError(f"nothing was received for {silent_s:.0f} s")
        if self.clear_to_send.is_set() and not self.packetizer.writing:
            self._send_user_message(_build_keepalive())


def _build_keepalive() -> paramiko.Message:
    """Return a request that no server supports, but that every server must answer (RFC 4254 section 4)."""
    message = paramiko.Message()
    message.add_byte(cMSG_GLOBAL_REQUEST)
    message.add_string("keepalive@openssh.com")
    message.add_boolean(True)
    return message
