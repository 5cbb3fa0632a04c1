"""Decides when new clients of a service wait instead of being refused: while it starts, restarts or moves, for a limited
time. A client that is refused shows an error, or pauses for longer and longer; one that waits is served at once."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.agent.hosting.service_reporter import ServiceReporter
from picluster.agent.hosting.service_states import LONGEST_WAIT_NS
from picluster.agent.interface_choice import AddressInterfaces
from picluster.core.interfaces import TcpClients
from picluster.core.model.services import ServiceReport


class WaitingClients:
    """Holds back new TCP connections to the services of this node that are about to answer."""

    def __init__(self, clients: TcpClients, services: ServiceReporter, placement: AddressInterfaces) -> None:
        self._clients = clients
        self._services = services
        self._placement = placement
        self._until_ns: dict[str, int] = {}
        """The time until which clients wait, for each service that does not answer yet."""
        self._waiting: set[str] = set()

    def let_in(self, service: str) -> None:
        """End the wait for a service that has answered, without a look at the others."""
        if service in self._waiting:
            self._waiting.remove(service)
            self._clients.let_in(service)

    def update_queues(self, now_ns: int, reports: Sequence[ServiceReport] = ()) -> None:
        """Hold back new connections to services that are about to answer, and let them in when these do or the time is over.

        Call it when a service or an address has changed, and a few times a second. A caller that has the present `reports`
        passes them, to save their computation.
        """
        awaited = self._services.list_services_about_to_answer(now_ns, reports)
        starting = {service.name: service for service in awaited if service.tcp_ports}
        self._until_ns = {name: self._until_ns.get(name, now_ns + LONGEST_WAIT_NS) for name in starting}
        should_wait = {name for name, until_ns in self._until_ns.items() if now_ns < until_ns}
        for name in self._waiting - should_wait:
            self._clients.let_in(name)
        for name in should_wait - self._waiting:
            self._clients.keep_waiting(
                self._placement.get_floating_address(starting[name].address or ""), name, starting[name].tcp_ports
            )
        self._waiting = should_wait
