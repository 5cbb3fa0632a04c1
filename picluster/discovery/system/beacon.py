"""Announces this agent by mDNS and finds others, in its own thread (RFC 6762, RFC 6763).

mDNS delays replies, repeats announcements and cleans caches, while the agent's loop must decide within milliseconds. So they
do not share a thread. This module starts the thread and passes on its results through a mailbox with a descriptor. The
thread runs `picluster.discovery.system.mdns`, and imports it there, so that the agent does not wait for zeroconf and asyncio
to load.
"""

from __future__ import annotations

import logging
import socket
import threading
from collections.abc import Collection, Mapping
from contextlib import suppress

from picluster.core.model.inventory import IPAddress
from picluster.core.model.local_network import DiscoveredAgent
from picluster.discovery.records import Announcement

CLOSING_S = 0.5
MOST_WAITING = 256

log = logging.getLogger(__name__)


class ZeroconfBeacon:
    """A `picluster.core.interfaces.Beacon`. It raises no errors of the network: if mDNS does not work, it logs that once and
    keeps trying.

    `interfaces` are names of interfaces, or own addresses, to use; empty: all that can lead to other machines.
    `leave_out` are addresses that are never announced: the floating ones, which do not belong to this machine.
    """

    def __init__(
        self, announcement: Announcement, *, interfaces: Collection[str] = (), leave_out: Collection[IPAddress] = ()
    ) -> None:
        """Start the thread that announces this agent and looks for others."""
        self._announcement = announcement
        self._interfaces = tuple(interfaces)
        self._leave_out = frozenset(leave_out)
        self._names: Mapping[str, str] = {}
        self._taken_names: tuple[tuple[str, str], ...] = ()
        self._mailbox = Mailbox()
        self._orders, self._thread_orders = socket.socketpair()
        self._orders.settimeout(0)
        self._thread = threading.Thread(target=self._run_mdns, name="beacon", daemon=True)
        self._thread.start()

    def fileno(self) -> int:
        """Return a descriptor that is readable while new sightings are waiting."""
        return self._mailbox.fileno()

    def sightings(self) -> list[DiscoveredAgent]:
        """Return the sightings since the last call, oldest first; only the latest of each agent's run."""
        return self._mailbox.take()

    def leave_out(self, addresses: Collection[IPAddress]) -> None:
        """Announce all of this machine's addresses but these from now on."""
        self._leave_out = frozenset(addresses)
        with suppress(OSError):  # a byte is waiting already, or the thread has ended
            self._orders.send(b"\0")

    def announce_names(self, addresses: Mapping[str, str]) -> None:
        self._names = dict(addresses)
        with suppress(OSError):  # as above
            self._orders.send(b"\0")

    def taken_names(self) -> tuple[tuple[str, str], ...]:
        return self._taken_names

    def _note_taken_names(self, taken: tuple[tuple[str, str], ...]) -> None:
        self._taken_names = taken
        self._mailbox.wake_reader()

    def announce_again(self) -> None:
        with suppress(OSError):  # the thread has ended
            self._orders.send(b"\1")

    def close(self) -> None:
        """Send an mDNS goodbye and end the thread, waiting at most half a second. A second call does nothing."""
        if self._orders.fileno() < 0:
            return
        self._orders.close()
        self._thread.join(CLOSING_S)
        if self._thread.is_alive():
            log.warning("mDNS did not stop in %.1f s; its goodbye may be missing", CLOSING_S)
        self._mailbox.close()

    def _run_mdns(self) -> None:
        """Load and run mDNS in the beacon's thread until `close` is called, and log any exception."""
        try:
            from picluster.discovery.system import mdns  # noqa: PLC0415  loading it takes a second on a Pi Zero

            with self._thread_orders:
                mdns.run(
                    self._announcement,
                    self._interfaces,
                    lambda: self._leave_out,
                    self._mailbox,
                    self._thread_orders,
                    lambda: self._names,
                    self._note_taken_names,
                )
        except Exception:  # a bug must not look like a quiet network
            log.exception("mDNS discovery has failed; peers without an address in the inventory are no longer found")


class Mailbox:
    """Passes sightings between threads. It keeps only the latest of each run, so its size is limited."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._waiting: dict[tuple[str, str, int], DiscoveredAgent] = {}
        self._reading, self._writing = socket.socketpair()
        self._reading.settimeout(0)
        self._writing.settimeout(0)

    def fileno(self) -> int:
        """Return a descriptor that is readable while sightings are waiting."""
        return self._reading.fileno()

    def put(self, sighting: DiscoveredAgent) -> None:
        """Queue a sighting in place of an earlier one of the same run, and wake the reader. The oldest is dropped if the
        mailbox is full."""
        key = sighting.cluster, sighting.node, sighting.incarnation
        with self._lock:
            self._waiting.pop(key, None)
            self._waiting[key] = sighting
            if len(self._waiting) > MOST_WAITING:
                del self._waiting[next(iter(self._waiting))]
        self.wake_reader()

    def wake_reader(self) -> None:
        # An error means that a byte is waiting already, or that the reader has closed.
        with self._lock, suppress(OSError):
            self._writing.send(b"\0")

    def take(self) -> list[DiscoveredAgent]:
        """Remove and return all waiting sightings, oldest first."""
        with self._lock:
            with suppress(BlockingIOError):
                while self._reading.recv(4_096):
                    pass
            sightings = list(self._waiting.values())
            self._waiting.clear()
        return sightings

    def close(self) -> None:
        with self._lock:
            self._reading.close()
            self._writing.close()
