"""Whether the node that would take over has the memory for it."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.core.conditions.successors import predict_service_succession
from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import MEGABYTE
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import RunMode
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.texts.amounts import join_with_and


@frozen_dataclass
class MemoryShortage:
    """A successor's lack of memory for all the services that would move to it at once from one node."""

    holder: str
    successor: str
    services: tuple[ServiceView, ...]
    free_mb: int

    @property
    def names(self) -> tuple[str, ...]:
        """The names of the apps and lone services that would move, those with the most memory first."""
        by_size = sorted(self.services, key=lambda service: -(service.memory_mb or 0))
        return tuple(dict.fromkeys(service.app_name for service in by_size))

    @property
    def needed_mb(self) -> int:
        """The memory that all the moving services use together."""
        return sum(service.memory_mb or 0 for service in self.services)

    def __str__(self) -> str:
        needed = format_size(self.needed_mb * MEGABYTE)
        free = format_size(self.free_mb * MEGABYTE)
        need = f"{self.successor} needs {needed} of memory for {join_with_and(self.names)}"
        return f"If {self.holder} fails, {need}, but has {free} free"


def find_memory_shortages(snapshot: ClusterSnapshot) -> Iterator[MemoryShortage]:
    """Yield each case in which a node has too little free memory for the services that it would take over from another."""
    services_by_move: dict[tuple[str, str], list[ServiceView]] = {}
    for service in snapshot.services:
        if service.memory_mb and service.run is RunMode.ONCE and len(service.runs_on) == 1:
            services_by_move.setdefault(
                (service.runs_on[0], predict_service_succession(snapshot, service).successor), []
            ).append(service)
    free_mb = {node.name: node.free_memory_mb for node in snapshot.nodes if node.free_memory_mb is not None}
    for (holder, successor), services in services_by_move.items():
        shortage = MemoryShortage(holder, successor, tuple(services), free_mb.get(successor, 0))
        if successor in free_mb and shortage.needed_mb > shortage.free_mb:
            yield shortage
