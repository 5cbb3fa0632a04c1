"""Describes the services of this node to the executor, which reads no inventory."""

from __future__ import annotations

from picluster.agent.hosting.kept_orders import KeptOrders
from picluster.agent.hosting.local_rehearsals import LocalRehearsals
from picluster.agent.hosting.service_catalog import ServiceCatalog
from picluster.core.model.containers import IMAGES
from picluster.core.model.executor_messages import Task
from picluster.core.model.services import RunMode, Service


class ExecutorTasks:
    """Builds the tasks anew for each request, so that they carry the latest orders."""

    def __init__(self, catalog: ServiceCatalog, kept_orders: KeptOrders, rehearsals: LocalRehearsals) -> None:
        self._catalog = catalog
        self._kept_orders = kept_orders
        self._rehearsals = rehearsals
        self.removed_services: frozenset[str] = frozenset()
        """Services that stop because a newer inventory has them no more."""
        self.used_mb: dict[str, int] = {}
        """The memory that each service uses on another node, until it has run here."""

    def build_all_tasks(self) -> tuple[Task, ...]:
        return tuple(
            self._build_task(service)
            for service in self._catalog.local_services
            if not service.describe_missing_data(self._catalog.node)
        )

    def build_run_once_tasks(self, address: str) -> list[Task]:
        services = [
            service
            for service in self._catalog.local_services
            if service.address == address and not service.describe_missing_data(self._catalog.node)
        ]
        return [
            self._build_task(service)
            for service in services
            if service.run is RunMode.ONCE and service.name not in self.removed_services
        ]

    def _build_task(self, service: Service) -> Task:
        once = service.run is RunMode.ONCE
        stopped = self._kept_orders.is_stopped(service.name)
        return Task(
            *(service.name, service.unit, service.after, service.devices, once, service.memory_mb, stopped, service.stop_s),
            volumes=tuple(volume.name for volume in service.volumes if volume.is_copied),
            image=f"{IMAGES}/{service.name}/manifest" if service.container else "",
            restart=service.restart,
            serves=service.is_used_by_clients,
            shares=service.container.shares if service.container else (),
            priority=service.priority if service.app else None,
            start_ms=self._rehearsals.get_ready_ms(service.app_name),
            used_mb=self.used_mb.get(service.name, 0),
            may_pause=service.name in self._catalog.pausable,
            app=service.app,
        )
