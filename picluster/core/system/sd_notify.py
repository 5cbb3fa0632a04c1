"""Reports the agent's state to the service manager that started it (man 3 sd_notify, sd_watchdog_enabled).

It sends `READY=1` once, `WATCHDOG=1` while the agent's loop runs, the latest event as a line for `systemctl status`, and
`STOPPING=1`. Without a service manager it sends nothing.

The agent never waits for the service manager. While that is busy (a Pi Zero takes more than ten seconds to reload its units)
its buffer may be full. Then a status line is lost, and a watchdog message is sent again in the next turn.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Mapping
from contextlib import suppress

NEVER_NS = 1 << 63
LONGEST_STATUS = 500
"""Characters; a datagram must fit into the receiver's buffer."""
FIRST_PASSED_DESCRIPTOR = 3
"""The number of the first descriptor that the service manager passes (man 3 sd_listen_fds)."""


class Supervisor:
    """systemd, or another program that set NOTIFY_SOCKET."""

    def __init__(self, environment: Mapping[str, str] = os.environ) -> None:
        name = environment.get("NOTIFY_SOCKET", "")
        # A name that begins with @ is an abstract one, which is in no file system (man 7 unix).
        self._address = "\0" + name[1:] if name.startswith("@") else name
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.setblocking(False)
        self._period_ns = _read_watchdog_interval_ns(environment) if self._address else 0
        self._due_ns = 0 if self._period_ns else NEVER_NS
        is_passed = (environment.get("LISTEN_PID"), environment.get("LISTEN_FDNAMES")) == (str(os.getpid()), "kept")
        self.kept = FIRST_PASSED_DESCRIPTOR if is_passed else None
        """The descriptor that an earlier run has given to `store_descriptor`."""

    def notify_ready(self) -> None:
        self._send("READY=1")

    def notify_stopping(self) -> None:
        self._send("STOPPING=1")

    def set_status(self, text: str) -> None:
        """Send systemd the line that `systemctl status` shows for the daemon."""
        self._send("STATUS=" + " ".join(text.split())[:LONGEST_STATUS])

    def notify_alive(self, now_ns: int) -> None:
        """Send a watchdog message, at most ten times per timeout: what has passed since the last one is lost for a pause.
        Only the daemon's loop must call this, in every turn."""
        if now_ns >= self._due_ns and self.reset_watchdog():
            self._due_ns = now_ns + self._period_ns

    def reset_watchdog(self) -> bool:
        """Send a watchdog message now, so that the whole timeout is left. False if it could not be sent."""
        return self._send("WATCHDOG=1")

    def store_descriptor(self, descriptor: int) -> None:
        """Have systemd keep the descriptor open across restarts, in place of an earlier one. The unit needs
        `FileDescriptorStoreMax`."""
        self._send("FDSTOREREMOVE=1\nFDNAME=kept")
        self._send("FDSTORE=1\nFDNAME=kept", descriptor)

    def close(self) -> None:
        self._socket.close()

    def _send(self, text: str, descriptor: int | None = None) -> bool:
        """Send a notification to systemd without blocking, optionally with a descriptor. Tell whether it was sent."""
        if self._address:
            rights = [] if descriptor is None else [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", descriptor))]
            with suppress(OSError):
                self._socket.sendmsg([text.encode()], rights, 0, self._address)
                return True
        return False


def _read_watchdog_interval_ns(environment: Mapping[str, str]) -> int:
    """Return the interval for watchdog messages, a tenth of systemd's timeout, or 0 if none are expected of this process."""
    microseconds = environment.get("WATCHDOG_USEC", "")
    watched_pid = environment.get("WATCHDOG_PID", str(os.getpid()))
    return int(microseconds) * 1_000 // 10 if microseconds.isdecimal() and watched_pid == str(os.getpid()) else 0
