"""Tells systemd how a start goes (man 3 sd_notify)."""

from __future__ import annotations

import os
import select
import socket
import struct
from contextlib import suppress

CONFIRMATION_S = 30.0


class Supervisor:
    """Unlike a daemon, a start waits for a systemd that is busy: no message may be lost."""

    def __init__(self) -> None:
        name = os.environ.get("NOTIFY_SOCKET", "")
        self._address = "\0" + name[1:] if name.startswith("@") else name

    def hide_from_programs(self) -> None:
        os.environ.pop("NOTIFY_SOCKET", None)

    def extend_time_limit(self, seconds: int) -> None:
        self._send(f"EXTEND_TIMEOUT_USEC={seconds * 1_000_000}")

    def report_main_process(self, pid: int) -> None:
        self._send(f"MAINPID={pid}")

    def report_ready(self, main_pid: int = 0) -> None:
        """Return when systemd has read the message. It drops one whose sender has gone by then."""
        self._send(f"MAINPID={main_pid}\nREADY=1" if main_pid else "READY=1")
        reader, writer = os.pipe()
        self._send("BARRIER=1", writer)
        os.close(writer)
        select.select([reader], [], [], CONFIRMATION_S)
        os.close(reader)

    def _send(self, text: str, descriptor: int | None = None) -> None:
        rights = [] if descriptor is None else [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", descriptor))]
        if self._address:
            with suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sender:
                sender.sendmsg([text.encode()], rights, 0, self._address)
