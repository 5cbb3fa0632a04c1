"""Somebody on a port of loopback who is not an SSH server, or only the beginning of one."""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from tests.patience import pause

GREETING = b"SSH-2.0-OpenSSH_9.2\r\n"


def packet(payload: bytes) -> bytes:
    """RFC 4253 section 6, before anything is encrypted."""
    padding = 4 + (-len(payload) - 9) % 8
    return struct.pack(">IB", len(payload) + padding + 1, padding) + payload + bytes(padding)


def string(words: str) -> bytes:
    return struct.pack(">I", len(words)) + words.encode()


NAMES = ("ecdh-sha2-nistp256", "ssh-ed25519", *("aes128-ctr",) * 2, *("hmac-sha2-256",) * 2, *("none",) * 2, "", "")
KEYS = packet(bytes([20]) + bytes(16) + b"".join(map(string, NAMES)) + bytes(5))
"""SSH_MSG_KEXINIT (RFC 4253 section 7.1): what it can do."""


def goodbye(words: str) -> bytes:
    """SSH_MSG_DISCONNECT (RFC 4253 section 11.1)."""
    return packet(bytes([1]) + struct.pack(">I", 2) + string(words) + string(""))


Manner = Callable[[socket.socket], object]
"""What it does with a caller. Their own greeting is read before: who hangs up on what they did not read takes back what they
said."""


def saying(said: bytes, *, hangs_up: bool = False) -> Manner:
    """And then nothing more."""

    def answer(caller: socket.socket) -> None:
        caller.sendall(said)
        if hangs_up:
            caller.close()

    return answer


def trickling(caller: socket.socket) -> None:
    """Never stops, and never comes to an end of a line."""
    with suppress(OSError):
        while True:
            caller.sendall(b"x")
            pause()


@contextmanager
def impostor(manner: Manner) -> Iterator[int]:
    """The port where it is."""
    callers: list[socket.socket] = []

    def serve() -> None:
        with suppress(OSError):
            while True:
                callers.append(listener.accept()[0])
                callers[-1].recv(255)
                manner(callers[-1])

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield int(listener.getsockname()[1])
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            for caller in callers:
                caller.close()
            thread.join(10)
