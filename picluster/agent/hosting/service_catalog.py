"""Which services may run on this node, which apps they form, and which of them may be paused."""

from __future__ import annotations

from picluster.agent.hosting.app_moves import AppMoves
from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.paused_services import find_pausable
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode
from picluster.failover.leaving import LONGEST_COPY_NS, LONGEST_DRAIN_NS
from picluster.inventory.app_parts import group_services_into_apps


class ServiceCatalog:
    """What follows for one node from the inventory in force, and from the updates that are on trial."""

    def __init__(self, node: str, inventory: Inventory, kept_orders: KeptOrders) -> None:
        self.node = node
        self.inventory = inventory
        self.service_addresses = _find_service_addresses(inventory)
        """Addresses that have a service, or had one."""
        self._kept_orders = kept_orders
        self._updating_until_ns: dict[str, int] = {}
        self.moves_by_app: dict[str, AppMoves] = {}
        """The state that decides whether an app should leave this node, by app."""
        self._index_services()

    def use_inventory(self, inventory: Inventory) -> None:
        self.inventory = inventory
        self.service_addresses |= _find_service_addresses(inventory)
        self._index_services()

    def _index_services(self) -> None:
        """Compute from the inventory which services may run here, which may be paused, and which apps they form.

        The failures of an app that was edited are forgotten, so that it has a new chance.
        """
        candidate_addresses = self.list_candidate_addresses()
        self.local_services = [
            service
            for service in self.inventory.services
            if service.address is None or service.address in candidate_addresses
        ]
        self.addresses = {service.name: service.address or "" for service in self.local_services}
        """The address of each service that may run here, or an empty string."""
        self.pausable = find_pausable(self.local_services, self._updating_until_ns)
        self._kept_orders.use_services(self.inventory.services)
        apps = group_services_into_apps(
            service for service in self.local_services if service.run is RunMode.ONCE and service.container
        )
        unchanged_moves = {name: moves for name, moves in self.moves_by_app.items() if moves.app == apps.get(name)}
        self.moves_by_app = {name: unchanged_moves.get(name) or AppMoves(app) for name, app in apps.items()}
        self.moves_by_part = {part.name: moves for moves in self.moves_by_app.values() for part in moves.app.parts}

    def get_app_moves(self, service: str) -> AppMoves | None:
        return self.moves_by_part.get(service)

    def list_candidate_addresses(self) -> set[str]:
        configuration = self.inventory.configuration
        return {floating.name for floating in configuration.addresses if floating.priority_of(self.node) is not None}

    def mark_updating(self, service: str, until_ns: int) -> None:
        """Keep the service's address here until `until_ns` even if it fails, since its update is on trial and would be
        undone.

        Meanwhile the service may not be paused either.
        """
        self._updating_until_ns[service] = until_ns
        self.pausable = find_pausable(self.local_services, self._updating_until_ns)

    def is_updating(self, now_ns: int, service: str) -> bool:
        return now_ns < self._updating_until_ns.get(service, 0)

    def expire_updates(self, now_ns: int) -> None:
        if self._updating_until_ns:
            self._updating_until_ns = {name: end_ns for name, end_ns in self._updating_until_ns.items() if now_ns < end_ns}
            self.pausable = find_pausable(self.local_services, self._updating_until_ns)

    @property
    def longest_stop_ns(self) -> int:
        """How long it may take to stop all services that may not run twice, copy their data, and end the requests to
        sites."""
        stop_ns = sum(service.stop_s for service in self.local_services if service.run is RunMode.ONCE) * 1_000_000_000
        # Data is copied both before and after the stop.
        stop_ns += 2 * LONGEST_COPY_NS * any(service.moving_volumes for service in self.local_services)
        return stop_ns + LONGEST_DRAIN_NS * any(service.answers_at for service in self.local_services)


def _find_service_addresses(inventory: Inventory) -> frozenset[str]:
    return frozenset(service.address for service in inventory.services if service.address is not None)
