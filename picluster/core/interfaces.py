"""Everything outside the pure packages, as Protocols. The `system` folders implement them for a real machine and
`picluster.lab.simulation` for a seeded one, under the same module names.

The agent's loop is a plain `selectors` loop: a port that has something to read gives its file descriptors, and a method that
returns what has happened. No port blocks, except where its docstring says for how long.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Protocol

from picluster.core.app_marks import AppMark
from picluster.core.conditions.reasons import Reason
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.executor_messages import Answer, Request
from picluster.core.model.inventory import FloatingAddress, IPAddress
from picluster.core.model.local_network import DiscoveredAgent, NetworkInterface
from picluster.core.model.messages import TcpClient
from picluster.core.model.services import MaintenanceOrder, ServiceOrder
from picluster.core.signal_orders import Order

ALL_DESCRIPTORS: Collection[int] = range(1 << 20)
"""All possible file descriptors."""


class Clock(Protocol):
    def now_ns(self) -> int:
        """Return the nanoseconds since the machine started, suspension included (CLOCK_BOOTTIME). This time never jumps, and
        a lease that ran out while the machine slept has run out."""
        ...


class Datagrams(Protocol):
    """Unreliable datagrams of at most 1,200 bytes to and from peers."""

    @property
    def port(self) -> int:
        """The UDP port on which this node receives."""

    def filenos(self) -> tuple[int, ...]:
        """Return the descriptors that become readable when a datagram arrives."""

    def send(self, to: Endpoint, data: bytes) -> None:
        """Send the datagram, or lose it. Network errors are not raised: an unreachable peer is a normal case."""
        ...

    def receive(self, readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[tuple[Endpoint, bytes]]:
        """Return the datagrams that have arrived, each with its sender: oldest first, and at most a few hundred. `readable`
        are the descriptors that are ready to read."""
        ...

    def close(self) -> None: ...


class Beacon(Protocol):
    """Announces this agent by mDNS and watches for others."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when `sightings` has something."""
        ...

    def sightings(self) -> list[DiscoveredAgent]:
        """Return the agents whose mDNS announcements have arrived or were withdrawn since the last call."""

    def leave_out(self, addresses: Collection[IPAddress]) -> None:
        """Announce all of this machine's addresses but these from now on."""

    def announce_names(self, addresses: Mapping[str, str]) -> None:
        """Answer for these names in `.local` from now on, each with its address, unless another device has it."""

    def taken_names(self) -> tuple[tuple[str, str], ...]:
        """Return each of those names that another device has, with its address. A change makes `fileno` readable."""

    def announce_again(self) -> None:
        """Announce and query as after a start, although no address has changed."""

    def close(self) -> None:
        """Withdraw the mDNS announcement; takes at most half a second."""
        ...


@frozen_dataclass
class AddressRemoved:
    """Another program removed a held address from its interface."""

    address: str


@frozen_dataclass
class ForeignClaim:
    """Another machine's ARP or neighbour advertisement claims a floating address, held or probed."""

    address: str
    mac: str


@frozen_dataclass
class LinkChanged:
    """An interface that carries floating addresses lost or regained its carrier, or is gone."""

    interface: str
    up: bool


@frozen_dataclass
class GatewayAnswered:
    """The gateway answered the ARP request that was sent with this number."""

    number: int


@frozen_dataclass
class GateRestored:
    """Another program had removed the nftables rules that end a lease in the kernel; they are restored."""


Observation = AddressRemoved | ForeignClaim | LinkChanged | GatewayAnswered | GateRestored


class AddressKeeper(Protocol):
    """Adds floating addresses to this machine and removes them. Each call has taken effect when it returns, and takes about
    a millisecond at most. Raises `KernelError` where the kernel refuses."""

    def list_missing_protections(self) -> tuple[Reason, ...]:
        """Return a reason for each fault that this machine cannot protect against."""
        ...

    def describe_inability(self) -> str:
        """Say why this machine cannot hold any address. Return "" if it can."""
        ...

    def interfaces(self) -> Sequence[NetworkInterface] | None:
        """Return this machine's interfaces in the kernel's order, or None if no interface is needed to hold an address."""
        ...

    def own_addresses_changed(self) -> bool:
        """Tell whether `observations` has found, since the last call, that this machine's own addresses were removed or have
        moved to another interface."""
        ...

    def clear_addresses(self, addresses: Iterable[FloatingAddress]) -> None:
        """Remove all these addresses from this machine and close their gates. To be called before the agent sends its first
        datagram, and for each address that is new or has another interface, unless it is held."""
        ...

    def restore_gate(self) -> None:
        """Create the gate again if another program has removed it. A holder does so with each renewal anyway."""
        ...

    def prepare(self, floating: FloatingAddress) -> None:
        """Do the part of `hold` that can be done early, without answering for the address. Raises nothing; `hold` reports
        the errors."""
        ...

    def hold(self, floating: FloatingAddress, until_ns: int) -> bool:
        """Answer for the address until `until_ns` (of `Clock`) and no longer, even if this process never runs again. Renews
        if the address is held already. False, with the gate closed, if that time passed before the call was done."""
        ...

    def begin_renewals(self, until_ns: Mapping[str, int]) -> None:
        """Do at once what the next calls of `hold` for these held addresses have in common. A failure is left to them."""

    def let_go(self, floating: FloatingAddress) -> None:
        """Stop answering: close the gate, then remove the address. Does nothing where it is not held. If the lease has not
        ended yet, TCP connections to the address are reset first, so that their clients reconnect."""
        ...

    def forget(self, floating: FloatingAddress) -> None:
        """Remove an address that has left the inventory, and its gate. Do nothing if the address is not known."""
        ...

    def announce(self, floating: FloatingAddress) -> None:
        """Announce the address to the network: gratuitous ARP in both forms (RFC 5227, RFC 5944 section 4.6), or an
        unsolicited neighbour advertisement with the override flag (RFC 4861 section 7.2.6)."""
        ...

    def probe(self, floating: FloatingAddress) -> None:
        """Send one probe for whether another machine has the address (RFC 5227 section 2.1.1; RFC 4862 section 5.4); an
        answer comes as `ForeignClaim`."""
        ...

    def look_up(self, floating: FloatingAddress) -> bool:
        """Resolve the address as a client does, by a broadcast. False where this machine cannot do that. An answer within a
        second comes as `ForeignClaim`."""
        ...

    def ask_gateway(self, gateway: IPAddress, interface: str, number: int) -> None:
        """Ask the gateway for its hardware address; the answer comes as `GatewayAnswered`.

        `number` identifies this question, so that the answer can be matched to it.
        """
        ...

    def filenos(self) -> tuple[int, ...]:
        """Return the descriptors that become readable when `observations` may have something."""

    def observations(self, readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[Observation]:
        """Return the network events since the last call, such as removed addresses, foreign claims and changed links.
        `readable` are the descriptors that are ready to read."""
        ...

    def close(self) -> None:
        """Remove all held addresses and the nftables rules of picluster."""
        ...


class TcpClients(Protocol):
    """The TCP clients of floating addresses. Each call takes a few milliseconds at most. What the kernel cannot do is left
    undone, since no lease depends on it."""

    def list_connections(self, addresses: Collection[FloatingAddress]) -> Mapping[str, Collection[TcpClient]]:
        """Return the TCP connections to each of these addresses, by its name. If there are very many, some are left out."""
        ...

    def tickle(self, floating: FloatingAddress, client: TcpClient) -> None:
        """Make the client notice if this machine does not have its connection. One that this machine has is not harmed."""
        ...

    def keep_waiting(self, floating: FloatingAddress, service: str, ports: Collection[int]) -> None:
        """Hold back new connections from the network to these ports of the service, until `let_in` is called."""
        ...

    def let_in(self, service: str) -> None:
        """Release the connections to the service that `keep_waiting` has held back, and hold back no more."""

    def close(self) -> None: ...


class BootRecord(Protocol):
    """What a node must remember across restarts of its agent within one boot, and no longer."""

    def longest_term_us(self) -> int | None:
        """Return the longest lease term that this node has granted in this boot, or None if none was recorded."""
        ...

    def terms_us(self) -> dict[str, int]:
        """Return the longest granted term of each address that has a longer lease of its own, and under "" that of all
        others."""
        ...

    def remember_term(self, term_us: int, address: str = "") -> None:
        """Record the term, before the grant is sent. Raises OSError where /run is full; then the grant must not be sent.

        `term_us` is the length of the lease that is granted.
        """
        ...

    def standby(self) -> bool:
        """Tell whether the node is on standby by a command given in this boot."""
        ...

    def remember_standby(self, standby: bool) -> None:
        """Record whether the node is on standby, until the next boot. Raises OSError if that fails."""
        ...

    def service_orders(self) -> tuple[ServiceOrder, ...]:
        """Return the orders to stop or start services that users gave in this boot."""
        ...

    def remember_service_orders(self, orders: Iterable[ServiceOrder]) -> None:
        """Record the orders to stop or start services, until the next boot. Raises OSError if that fails."""
        ...

    def maintenance(self) -> tuple[MaintenanceOrder, ...]:
        """Return the orders that began or ended maintenance in this boot."""
        ...

    def remember_maintenance(self, orders: Iterable[MaintenanceOrder]) -> None:
        """Record the orders that began or ended maintenance, until the next boot. Raises OSError if that fails."""
        ...

    def uptime_ns(self) -> int:
        """Return how long ago this machine was switched on."""
        ...


class OrderCard(Protocol):
    """The orders for services and the marks of apps that a node keeps across boots. Nothing here waits for the card."""

    stored: frozenset[ServiceOrder | AppMark]
    """What would be read after a power cut."""
    problem: str
    """Why the last attempt to write failed; empty if it did not."""

    def store(self, orders: Iterable[ServiceOrder | AppMark]) -> None:
        """Begin to replace the stored orders. A failed attempt is repeated."""
        ...


class StopLocks(Protocol):
    """The locks that the processes of a command hold for each order that it owns (`picluster.core.stop_owners`)."""

    def read_orders(self) -> tuple[ServiceOrder, ...]:
        """Return the orders that were last stored in this boot."""
        ...

    def store_orders(self, orders: Collection[ServiceOrder]) -> None:
        """Replace the stored orders, and create their missing locks. Raises OSError."""
        ...

    def is_in_use(self, order: ServiceOrder) -> bool: ...

    def remove_locks(self, order: ServiceOrder) -> bool:
        """Remove the order's locks, so that no work can begin under them. Returns False instead while some is under way."""
        ...


class Executor(Protocol):
    """The executor, as the agent sees it: the separate process that starts and stops the services of this node that may not
    run twice."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when `answers` has something."""
        ...

    def ask(self, request: Request) -> bool:
        """Send the request without waiting. False where no executor receives it."""
        ...

    def ask_together(self, requests: Sequence[Request]) -> None:
        """Do what `ask` does for each, with one change of the firewall and of the record of leases."""

    def answers(self) -> list[Answer]:
        """Return the executor's messages that have arrived since the last call, without waiting."""

    def runs(self, service: str) -> bool:
        """Tell whether this node has any process of the service. This is read from the kernel, so it works without an
        executor."""
        ...

    def close(self) -> None: ...


class Callers(Protocol):
    """Clients of the agent's control socket on this machine. Each request is one line. No client can block the agent."""

    def filenos(self) -> tuple[int, ...]:
        """Return the descriptors that become readable when `requests` may have something."""
        ...

    def filenos_to_write(self) -> list[int]:
        """Return the descriptors that have to become writable before `flush` can send all lines."""
        ...

    def requests(self, readable: Collection[int]) -> list[tuple[int, bytes]]:
        """Read the lines that have arrived at these descriptors, and return each with its caller's number. A number is never
        used again.

        `readable` are the file descriptors that are ready to be read.
        """
        ...

    def queue_reply(self, caller: int, line: bytes) -> bool:
        """Queue a line for that caller until the next `flush`. False where the caller has disconnected."""
        ...

    def flush(self) -> None:
        """Send the queued lines to their callers, as far as that is possible without blocking."""

    def close(self) -> None: ...


class Orders(Protocol):
    """The orders to stop or reload that a daemon gets by signals."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when `take_orders` has something."""
        ...

    def take_orders(self) -> list[Order]:
        """Return the orders to stop or reload that have arrived since the last call, oldest first."""
        ...
