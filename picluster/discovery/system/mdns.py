"""Announces and finds agents by mDNS, in sessions that each use the machine's present interfaces.

A session lasts until the machine's addresses or carriers change. Then it ends without a goodbye, and the next one announces
the new addresses at once. This works with every version of zeroconf, also with those that cannot follow a change. Peers
replace the old addresses by the new ones (RFC 6762 section 10.2). A peer's goodbye between two sessions is missed; then its
sighting expires as if it had lost its power.

This module opens and replaces the sessions; `mdns_session` has what each one sends and receives.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress

from zeroconf import Error as ZeroconfError

from picluster.core.model.inventory import IPAddress
from picluster.core.system.network.own_addresses import AddressWatch, OwnInterface, list_own_interfaces
from picluster.discovery.records import Announcement
from picluster.discovery.system.mdns_session import Session, SightingReceiver
from picluster.discovery.system.name_responder import NameResponder

DEBOUNCE_S = 0.05
"""Addresses rarely change alone: DHCP removes one and adds another."""
FRUITLESS_READS = 3
BUSY_DEBOUNCE_S = 1.0
"""The debounce after so many changes in a row that concerned no announced interface. Each container that starts causes some,
and each read lists the interfaces of all containers."""
RETRY_S = 5.0
POLL_S = 1.0
"""The interval of checks on systems that do not report changes."""

log = logging.getLogger(__name__)


def run(
    announcement: Announcement,
    interfaces: Collection[str],
    leave_out: Callable[[], Collection[IPAddress]],
    report: SightingReceiver,
    orders: socket.socket,
    names: Callable[[], Mapping[str, str]],
    report_taken: Callable[[tuple[tuple[str, str], ...]], None],
) -> None:
    """Announce this agent by mDNS, and pass the agents that are found to `report`, until the other end of `orders` closes.
    `interfaces` selects the interfaces by name or address; if it is empty, all but the loopback and those of containers are
    used. `leave_out` returns the addresses that are not announced; a byte on `orders` says that they or the `names`
    have changed. The byte 1 also begins a new session. `report_taken` gets those names that other devices have."""
    # zeroconf's own warnings (an interface without multicast, a failed send) are replaced by a single one from this module.
    logging.getLogger("zeroconf").setLevel(logging.CRITICAL)
    with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:  # the default on Windows has no `add_reader`
        runner.run(SessionSupervisor(announcement, interfaces, leave_out, report, names, report_taken).run(orders))


class SessionSupervisor:
    """Keeps a session open, and replaces it when this machine's addresses change."""

    def __init__(
        self,
        announcement: Announcement,
        interfaces: Collection[str],
        leave_out: Callable[[], Collection[IPAddress]],
        report: SightingReceiver,
        names: Callable[[], Mapping[str, str]] = dict,
        report_taken: Callable[[tuple[tuple[str, str], ...]], None] = lambda _taken: None,
    ) -> None:
        self._names = names
        self._responder = NameResponder(report_taken)
        self._announcement = announcement
        self._interfaces = interfaces
        self._leave_out = leave_out
        self._report = report
        self._wake = asyncio.Event()
        self._is_renewal_due = False
        self.stopping = False
        self._logged_warnings: set[str] = set()

    async def run(self, orders: socket.socket) -> None:
        """Keep an mDNS session open, and replace it whenever the interfaces change. Send a goodbye and return when the other
        end of `orders` closes."""
        loop = asyncio.get_running_loop()
        loop.add_reader(orders, self._read_orders, orders)
        watch = self._open_address_watch()
        if watch is not None:
            loop.add_reader(watch.fileno(), self._wake_if_changed, watch)
        goodbye_due = False
        named_interfaces: tuple[OwnInterface, ...] = ()
        while not self.stopping or goodbye_due:
            self._wake.clear()  # before reading the interfaces, so that no change is missed
            self._is_renewal_due = False
            interfaces = self._read_interfaces()
            if interfaces != named_interfaces:
                self._responder.use_interfaces(interfaces)
                named_interfaces = interfaces
            session = await self._open_session(interfaces)
            failed = session is None and bool(interfaces)
            poll_s = None if watch else POLL_S
            await self._wait_for_change(interfaces, RETRY_S if failed else poll_s)
            # If the stop came while a session ended for another reason, one more session sends the goodbye.
            goodbye_due = session is not None and not self.stopping
            if session is not None:
                await session.close(goodbye=not goodbye_due)
        self._responder.use_interfaces(())
        if watch is not None:
            loop.remove_reader(watch.fileno())
            watch.close()

    async def _open_session(self, interfaces: tuple[OwnInterface, ...]) -> Session | None:
        """Open a session on these interfaces. Warn and return None if there are none, or if mDNS does not work on them."""
        if not interfaces:
            self._warn_once("no interface has a link and an address yet; waiting for one")
            return None
        session = Session(self._announcement, interfaces, self._report)
        try:
            await session.open()
        except (OSError, RuntimeError, ZeroconfError) as error:
            self._warn_once(f"multicast DNS does not work on {', '.join(i.name for i in interfaces)}: {error}; trying again")
            await session.close(goodbye=False)
            return None
        self._logged_warnings.clear()
        return session

    async def _wait_for_change(self, interfaces: tuple[OwnInterface, ...], timeout_s: float | None) -> None:
        """Wait for the stop or for changed interfaces, checking at least every `timeout_s`. A timeout of `RETRY_S` ends the
        wait even without a change."""
        clock = asyncio.get_running_loop().time
        fruitless_reads = 0
        while not self.stopping:
            read_s = clock()
            with suppress(TimeoutError):
                await asyncio.wait_for(self._wake.wait(), timeout_s)
            fruitless_reads = fruitless_reads if clock() < read_s + BUSY_DEBOUNCE_S else 0
            if self._wake.is_set() and not self.stopping:
                await asyncio.sleep(DEBOUNCE_S)
                calm_s = read_s + BUSY_DEBOUNCE_S if fruitless_reads >= FRUITLESS_READS else read_s
                while clock() < calm_s and not (self.stopping or self._is_renewal_due):
                    await asyncio.sleep(DEBOUNCE_S)
            self._wake.clear()
            fruitless_reads += 1
            if timeout_s == RETRY_S or self._is_renewal_due or self._read_interfaces() != interfaces:
                return

    def _open_address_watch(self) -> AddressWatch | None:
        """Return a watch for changes of this machine's addresses, or None if the system cannot report them."""
        try:
            return AddressWatch()
        except OSError:
            return None

    def _read_interfaces(self) -> tuple[OwnInterface, ...]:
        """Return the interfaces that mDNS should use now. Warn and return none if they cannot be read."""
        try:
            return list_own_interfaces(self._interfaces, self._leave_out())
        except OSError as error:
            self._warn_once(f"cannot read this system's addresses: {error}; trying again")
            return ()

    def _wake_if_changed(self, watch: AddressWatch) -> None:
        if watch.has_changed(self._leave_out()):
            self._wake.set()

    def _read_orders(self, orders: socket.socket) -> None:
        received = orders.recv(4_096)
        self._is_renewal_due |= 1 in received
        self._responder.use_names(self._names())
        if not received:
            asyncio.get_running_loop().remove_reader(orders)
            self.stopping = True
        self._wake.set()

    def _warn_once(self, sentence: str) -> None:
        """Log a warning, unless it has been logged since a session last opened."""
        if sentence not in self._logged_warnings:
            self._logged_warnings.add(sentence)
            log.warning("discovery: %s", sentence)
