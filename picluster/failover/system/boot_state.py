"""Files that survive restarts of a node's agent within one boot: the longest terms that it granted as a voter, and orders of
users: standby, maintenance and stopped services.

Six files in the run directory:

    longest-term    BOOT-ID TERM, the longest of all
    terms           BOOT-ID, then a line `TERM ADDRESS` for each address with its own longer lease, and one without an
                    address for all others. It is valid only if its longest term is the one in `longest-term`: else it
                    is outdated, as after a crash between the two writes.
    standby         BOOT-ID
    service-orders  BOOT-ID, then a line `NUMBER stopped|started NAME` for each service that a user stopped or started
    brief-stops     BOOT-ID, then those of these lines whose stop ends when all nodes are off
    maintenance     BOOT-ID, then a line `NUMBER on|off SECOND NAME` for each node that a user put in maintenance or took
                    out of it, with the second of this boot; without a name for all nodes

Each begins with the kernel's random number for this boot (man 4 random, boot_id), so a file of an earlier boot is ignored.
It is replaced as a whole (man 2 rename), so a reader sees the old or the new content. It is not synced, since it is useless
after a crash of the machine.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from picluster.core.model.services import ORDERS_FILE_NAME, MaintenanceOrder, ServiceOrder
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.core.portable.atomic import write_atomically

if TYPE_CHECKING:  # the companion does not need the ports
    from picluster.core.interfaces import Clock


BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
FILE_NAME = "longest-term"
TERMS_FILE_NAME = "terms"
STANDBY_FILE_NAME = "standby"
BRIEF_STOPS_FILE_NAME = "brief-stops"
MAINTENANCE_FILE_NAME = "maintenance"
LONGEST_US = LONGEST_LEASE_MS * 1_000
ORDER_PATTERN = re.compile(r"[0-9]{1,9} (stopped|started) [!-~]{1,63}")
TERM_PATTERN = re.compile(r"[0-9]{1,9}\n?")


class FileBootRecord:
    """A `picluster.core.interfaces.BootRecord` in the agent's run directory, which no other agent uses."""

    def __init__(self, run_dir: Path, clock: Clock, boot_id: str | None = None) -> None:
        """Read the recorded terms once. `boot_id` replaces the kernel's id of this boot, if the caller knows a better
        one."""
        self._file = run_dir / FILE_NAME
        self._terms_file = run_dir / TERMS_FILE_NAME
        self._standby_file = run_dir / STANDBY_FILE_NAME
        self._orders_file = run_dir / ORDERS_FILE_NAME
        self._brief_stops_file = run_dir / BRIEF_STOPS_FILE_NAME
        self._maintenance_file = run_dir / MAINTENANCE_FILE_NAME
        self._clock = clock
        self._boot_id = read_kernel_boot_id() if boot_id is None else boot_id
        self._longest_us = self._read_longest_term_us()
        self._terms_us = self._read_terms()

    def longest_term_us(self) -> int | None:
        """Return the longest lease term that is recorded for this boot, or None if nothing was granted in it."""
        return self._longest_us

    def terms_us(self) -> dict[str, int]:
        """Return the longest recorded term by address. The empty name stands for all addresses without their own."""
        return dict(self._terms_us)

    def remember_term(self, term_us: int, address: str = "") -> None:
        """Write the term to the run directory if it is longer than the recorded one, usually once in a boot for an address.
        Without `address`, it counts for all. Raises OSError if that fails. `term_us` is the length of a lease that this
        voter may grant."""
        if term_us <= max(self._terms_us.get(address, 0), self._terms_us.get("", 0)):
            return
        terms_us = {**self._terms_us, address: term_us}
        longest_us = max(terms_us.values())
        # In this order: after a crash in between the longer term counts for all addresses, which is safe.
        if longest_us != self._longest_us:
            write_atomically(self._file, f"{self._boot_id} {longest_us}\n".encode())
            self._longest_us = longest_us
        if terms_us.keys() != {""}:
            lines = [f"{address_term_us} {name}".rstrip() for name, address_term_us in terms_us.items()]
            write_atomically(self._terms_file, "\n".join([self._boot_id, *lines, ""]).encode())
        self._terms_us = terms_us

    def standby(self) -> bool:
        """Return whether standby is recorded for this boot. An unreadable file counts as no: at worst the node takes
        part."""
        try:
            return self._standby_file.read_text(encoding="ascii").strip() == self._boot_id
        except (OSError, UnicodeDecodeError):
            return False

    def remember_standby(self, standby: bool) -> None:
        """Record for this boot whether the node is on standby. Raises OSError if that fails."""
        if standby:
            write_atomically(self._standby_file, f"{self._boot_id}\n".encode())
        else:
            self._standby_file.unlink(missing_ok=True)

    def service_orders(self) -> tuple[ServiceOrder, ...]:
        """Return the orders to stop or start services that are recorded for this boot. An unreadable file is ignored, since
        the other nodes know the orders as well."""
        brief_stops = self._read_orders(self._brief_stops_file)
        orders = self._read_orders(self._orders_file)
        return tuple(replace(order, lasting=False) if order in brief_stops else order for order in orders)

    def remember_service_orders(self, orders: Iterable[ServiceOrder]) -> None:
        """Replace the recorded orders to stop or start services. Raises OSError if they cannot be written."""
        all_orders = tuple(orders)
        brief_stops = (order for order in all_orders if order.stopped and not order.lasting)
        write_atomically(
            self._brief_stops_file, "\n".join([self._boot_id, *format_service_orders(brief_stops), ""]).encode()
        )
        write_atomically(self._orders_file, "\n".join([self._boot_id, *format_service_orders(all_orders), ""]).encode())

    def _read_orders(self, file: Path) -> tuple[ServiceOrder, ...]:
        """Return the service orders in a file; none if it is unreadable or from another boot."""
        try:
            boot_id, *lines = file.read_text(encoding="utf-8").splitlines()
            return parse_service_orders(lines) if boot_id == self._boot_id else ()
        except (OSError, ValueError):
            return ()

    def maintenance(self) -> tuple[MaintenanceOrder, ...]:
        """Return the maintenance orders that are recorded for this boot. An unreadable file is ignored, since the other
        nodes know the orders as well."""
        try:
            boot_id, *lines = self._maintenance_file.read_text(encoding="utf-8").splitlines()
            rows = [line.split(" ", 3) for line in lines]
            now_s = self._now_s()
            orders = tuple(
                MaintenanceOrder(node, int(number), state == "on", now_s - int(at_s)) for number, state, at_s, node in rows
            )
        except (OSError, ValueError):
            return ()
        return orders if boot_id == self._boot_id else ()

    def remember_maintenance(self, orders: Iterable[MaintenanceOrder]) -> None:
        """Replace the recorded maintenance orders. Raises OSError if they cannot be written."""
        now_s = self._now_s()
        lines = [f"{order.number} {'on' if order.on else 'off'} {now_s - order.for_s} {order.node}" for order in orders]
        write_atomically(self._maintenance_file, "\n".join([self._boot_id, *lines, ""]).encode())

    def _now_s(self) -> int:
        return self._clock.now_ns() // 1_000_000_000

    def uptime_ns(self) -> int:
        return self._clock.now_ns()

    def _read_longest_term_us(self) -> int | None:
        """Return the term in the file `longest-term`; None if it is missing or from another boot, and the longest possible
        term if it is damaged."""
        try:
            boot_id, _, term = self._file.read_text(encoding="ascii").partition(" ")
        except FileNotFoundError:
            return None
        except (OSError, UnicodeDecodeError):
            return LONGEST_US
        if not TERM_PATTERN.fullmatch(term) or int(term) > LONGEST_US:
            # Damaged, perhaps in this boot: assume the longest term that can have been granted.
            return LONGEST_US
        return int(term) if boot_id == self._boot_id else None

    def _read_terms(self) -> dict[str, int]:
        """Return the terms by address from the file `terms`. If that is missing or outdated, the longest term counts for all
        addresses."""
        if self._longest_us is None:
            return {}
        fallback = {"": self._longest_us}
        try:
            boot_id, *lines = self._terms_file.read_text(encoding="utf-8").splitlines()
            terms_us = {name: int(term) for term, _, name in (line.partition(" ") for line in lines)}
        except (OSError, ValueError):
            return fallback
        is_valid = boot_id == self._boot_id and "" in terms_us and max(terms_us.values()) == self._longest_us
        return terms_us if is_valid else fallback


def format_service_orders(orders: Iterable[ServiceOrder]) -> list[str]:
    """Return a line `NUMBER stopped|started NAME` for each order."""
    return [f"{order.number} {'stopped' if order.stopped else 'started'} {order.service}" for order in orders]


def parse_service_orders(lines: Iterable[str]) -> tuple[ServiceOrder, ...]:
    """Parse lines of the form `NUMBER stopped|started NAME`, with all stops as lasting ones. Raises ValueError for any other
    line."""
    orders = []
    for line in lines:
        if not ORDER_PATTERN.fullmatch(line):
            raise ValueError(f"{line[:40]!r} is not a valid order")
        number, state, service = line.split()
        orders.append(ServiceOrder(service, int(number), stopped=state == "stopped", lasting=state == "stopped"))
    return tuple(orders)


def read_kernel_boot_id() -> str:
    """Return the kernel's id of this boot, or "unknown" if it cannot be read."""
    try:
        return BOOT_ID.read_text(encoding="ascii").strip()
    except OSError:
        # Not Linux. Then files of earlier boots count as well, which is safe.
        return "unknown"
