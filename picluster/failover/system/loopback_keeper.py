"""Simulates floating addresses on machines without network namespaces: each is a UDP port on 127.0.0.1.

A port, like an address, has one owner at a time: the holder binds the port without SO_REUSEADDR or SO_REUSEPORT, so the
kernel refuses a second one. The keeper also acts as the service at the address: a request has eight bytes, and the answer
the same eight bytes and the node's name. It needs no root and works on every system.

Limitation: the kernel does not know when the lease ends. A frozen process keeps its port without answering, and its
successor is refused until it continues or ends. So there are never two answers, but meanwhile there is none.
"""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.interfaces import ALL_DESCRIPTORS, Clock, GatewayAnswered, Observation
from picluster.core.model.inventory import FloatingAddress, IPAddress
from picluster.errors import KernelError

HOST = "127.0.0.1"
REQUEST_BYTES = 8
MOST_REQUESTS_AT_ONCE = 256
"""The most requests of one port that are answered in one turn of the agent's loop."""


@dataclass(slots=True)
class HeldPort:
    """A bound port and the end of its lease."""

    socket: socket.socket
    until_ns: int


class LoopbackAddressKeeper:
    """A `picluster.core.interfaces.AddressKeeper` on loopback. It answers only while the agent's loop runs."""

    def __init__(self, node: str, ports: Mapping[str, int], clock: Clock) -> None:
        """Create a keeper that holds nothing yet. `ports` has the UDP port of each floating address, by the address's
        name."""
        self._name = node.encode()
        self._ports = dict(ports)
        self._clock = clock
        self._held_ports: dict[str, HeldPort] = {}
        self._gateway_answers: list[Observation] = []

    def list_missing_protections(self) -> tuple[Reason, ...]:
        """Return the warning that a frozen agent keeps its port beyond its lease."""
        text = (
            "Floating addresses are ports on loopback here: a frozen agent keeps its port, "
            "so its address moves only after the agent resumes or exits."
        )
        return (Reason(Code.OTHER, (text,)),)

    def describe_inability(self) -> str:
        """Return an empty string, since nothing keeps this process from holding addresses."""
        return ""  # binding a port needs no permission

    def interfaces(self) -> None:
        """Return None, since a port has no interface."""

    def own_addresses_changed(self) -> bool:
        """Return False, since the loopback address never changes."""
        return False

    def clear_addresses(self, addresses: Iterable[FloatingAddress]) -> None:
        """Close the ports of these addresses. Nothing of an earlier process remains, since ports are released with their
        process."""
        for floating in addresses:
            self.let_go(floating)

    def restore_gate(self) -> None:
        """Do nothing, since a port has no gate."""

    def prepare(self, floating: FloatingAddress) -> None:
        """Do nothing, since a bound port answers at once."""

    def begin_renewals(self, until_ns: Mapping[str, int]) -> None:
        """Ports have nothing in common."""

    def hold(self, floating: FloatingAddress, until_ns: int) -> bool:
        """Bind the address's port, or keep it, until `until_ns`. Return False, with the port closed, if that time has
        passed.

        Raises KernelError if another process has the port, or none is configured for the address.
        """
        if self._clock.now_ns() >= until_ns:
            self.let_go(floating)
            return False
        held_port = self._held_ports.get(floating.name)
        if held_port is None:
            held_port = HeldPort(self._bind_port(floating.name), until_ns)
            self._held_ports[floating.name] = held_port
        held_port.until_ns = until_ns
        return True

    def let_go(self, floating: FloatingAddress) -> None:
        self._close_port(floating.name)

    def forget(self, floating: FloatingAddress) -> None:
        self._close_port(floating.name)

    def announce(self, floating: FloatingAddress) -> None:
        """Do nothing, since a port has no neighbours."""

    def probe(self, floating: FloatingAddress) -> None:
        """Do nothing, since binding shows whether the port is free."""

    def look_up(self, _floating: FloatingAddress) -> bool:
        """Return False, since a port has no neighbours that could answer."""
        return False

    def ask_gateway(self, _gateway: IPAddress, _interface: str, number: int) -> None:
        """Pretend that the gateway answers at once: the next observations contain the answer. It repeats `number`, which
        identifies the question."""
        self._gateway_answers.append(GatewayAnswered(number))

    def filenos(self) -> tuple[int, ...]:
        return tuple(held_port.socket.fileno() for held_port in self._held_ports.values())

    def observations(self, _readable: Collection[int] = ALL_DESCRIPTORS, /) -> list[Observation]:
        """Answer the waiting requests, and return the gateway's answers since the last call. If a lease has ended, its port
        is released without an answer."""
        for name in list(self._held_ports):
            self._answer_requests(name)
        answers = self._gateway_answers
        self._gateway_answers = []
        return answers

    def close(self) -> None:
        for name in list(self._held_ports):
            self._close_port(name)

    def _bind_port(self, name: str) -> socket.socket:
        """Return a non-blocking UDP socket on the port of the named address. Raises KernelError if that cannot be bound."""
        port = self._ports.get(name)
        if port is None:
            raise KernelError(f"no loopback port is configured for {name}; add it to `ports` under [loopback]")
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.setblocking(False)
        try:
            server.bind((HOST, port))
        except OSError as error:
            server.close()
            if error.errno == errno.EADDRINUSE:
                raise KernelError(f"port {port} of {name} is still bound by another process") from error
            raise KernelError(f"port {port} of {name} cannot be bound: {error.strerror}") from error
        return server

    def _answer_requests(self, name: str) -> None:
        """Answer the requests that wait at the named address's port, or close the port if its lease has ended."""
        held_port = self._held_ports[name]
        for _ in range(MOST_REQUESTS_AT_ONCE):
            try:
                request, client = held_port.socket.recvfrom(64)
            except BlockingIOError:
                return
            except ConnectionError:
                continue  # the client has gone before its answer; some systems report that here
            # The clock is read for each answer, since the process may have been frozen in between.
            if self._clock.now_ns() >= held_port.until_ns:
                self._close_port(name)
                return
            if len(request) == REQUEST_BYTES:
                self._send_answer(held_port.socket, request + self._name, client)

    @staticmethod
    def _send_answer(server: socket.socket, answer: bytes, client: tuple[str, int]) -> None:
        try:
            server.sendto(answer, client)
        except OSError:
            return  # the client counts the request as unanswered

    def _close_port(self, name: str) -> None:
        rented = self._held_ports.pop(name, None)
        if rented is not None:
            rented.socket.close()
