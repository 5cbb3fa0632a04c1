"""`picluster up --force-recreate`: stops containers, and starts them on fresh layers. No mount is touched."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager

from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.core.console.dialogue import ask_yes_or_no, show_lines, show_message, show_progress
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service
from picluster.errors import PiclusterError, ProvisionError
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.requests import call
from picluster.services.commands.running_container import (
    bring_address_to_data,
    list_dependencies,
    refuse_unless_in_control,
    send_to_node,
)
from picluster.services.commands.start_stop import control_services, report_service_results, require_services
from picluster.services.health.failed_starts import FailedStarts
from picluster.services.health.readiness_wait import fetch_last_lines
from picluster.services.layers.remote.fresh_layers import (
    ROOM_TO_START_BYTES,
    LayerSize,
    measure_layer,
    request_fresh_layer,
    withdraw_fresh_layer,
)
from picluster.services.layers.usage import build_layer_place
from picluster.services.orders.control import get_service_view
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from picluster.services.updates.node_paths import RECORDS
from picluster.services.volume_data.incoming_data import CloseVolume, OpenVolume
from picluster.volumes.commands.newest_backup import describe_newest_backup

FREEING_S = 60.0


@frozen_dataclass
class Recreation:
    names: Sequence[str]
    deletes: bool = False
    may_ask: bool = False
    """Whether the owner is offered to delete a large layer."""
    dry_run: bool = False


def recreate_containers(session: Session, order: Recreation) -> None:
    """Recreate the named containers that the nodes have, and print the result. Raises PiclusterError if one keeps its layer.

    A container that fails on its fresh layer is only reported, since the edits that `up` applies next may fix it.
    """
    named = {service.name: service for name in order.names for service in _require_containers(session, name)}
    cluster = Cluster(session.pool, session.inventory)
    snapshot = cluster.fetch_snapshot()
    installed = {view.name for view in snapshot.services}
    if not (services := [service for service in named.values() if service.name in installed]):
        return
    refuse_unless_in_control(snapshot, services)
    recreator = _Recreator(session, cluster, order)
    for service in services:
        if service.kept_layer and (node := holder_of(snapshot, service.address)) and not service.describe_missing_data(node):
            recreator.measure_and_ask(service, node)
    if order.dry_run:
        show_lines(*map(recreator.describe_plan, services))
        return
    needed = (other.name for other in list_dependencies(session.inventory, services) if other.name in installed)
    recreator.recreate(services, [name for name in needed if get_service_view(snapshot, name).stopped])


def _require_containers(session: Session, name: str) -> list[Service]:
    if containers := [service for service in require_services(session.inventory, name, session.path) if service.container]:
        return containers
    raise PiclusterError(f"{name} does not run in a container. To restart it: picluster restart {name}")


class _Recreator:
    def __init__(self, session: Session, cluster: Cluster, order: Recreation) -> None:
        self._session = session
        self._cluster = cluster
        self._order = order
        self._stop = OwnedStop(cluster, "up --force-recreate", Purpose.USE_DATA, show_progress)
        self._sizes: dict[str, LayerSize] = {}
        self._deletes: dict[str, bool] = {}
        self._requested: dict[Service, str] = {}
        """The node that was asked for each fresh layer."""

    def measure_and_ask(self, service: Service, node: str) -> None:
        """Decide whether the layer is deleted. That stays open while its volume is closed."""
        if service.name in self._sizes or not (size := self._measure(service, node)):
            return
        self._sizes[service.name] = size
        question = (
            f"The layer of {service.name} has {format_size(size.bytes)}, and its volume has {format_size(size.free_bytes)} "
            "free. Permanently delete the layer, instead of setting it aside?"
        )
        is_offered = size.is_large and self._order.may_ask and not self._order.deletes
        backup = describe_newest_backup(self._session.pool, self._session.inventory, service.name) if is_offered else ""
        self._session.watcher.clear_display()
        self._deletes[service.name] = is_offered and ask_yes_or_no(f"{backup} {question}")

    def describe_plan(self, service: Service) -> str:
        if service.kept_layer is None:
            return f"this would restart {service.name}, which starts on a fresh layer each time"
        layer = self._describe_layer(service)
        fate = f"delete {layer}" if self._order.deletes else f"set {layer} aside"
        return f"this would recreate {service.name}, and {fate}"

    def recreate(self, services: Sequence[Service], stopped_dependencies: Sequence[str]) -> None:
        names = [service.name for service in services]
        failed_starts = FailedStarts(lambda node, unit: fetch_last_lines(self._cluster, node, unit), show_lines)
        try:
            self._stop.stop(names)
            for service in filter(lambda service: service.kept_layer, services):
                self._request_fresh_layer(service)
            views = control_services(self._cluster, "start", [*stopped_dependencies, *names], watch=failed_starts.watch)
        finally:
            unchanged = self._withdraw_requests()
            self._stop.end()
        self._session.watcher.clear_display()
        for service in self._requested:
            if service not in unchanged or self._is_deleted(service):
                self._report_layer(service)
        report_service_results(views, "start")
        failed_starts.report(views, advises=False)
        if kept := [service.name for service in unchanged if not self._is_deleted(service)]:
            raise PiclusterError(f"{' and '.join(kept)} did not get as far as a fresh layer. See picluster ps")

    def _request_fresh_layer(self, service: Service) -> None:
        node = bring_address_to_data(self._cluster, service)
        if service.name not in self._sizes or self._is_deleted(service):
            with self._open_layer_volume(service, node):
                self.measure_and_ask(service, node)
                self._send_request(service, node)
        else:
            self._send_request(service, node)
        if self._is_deleted(service) and (size := self._sizes.get(service.name)) and size.fills_volume:
            self._await_room(service, node)

    def _await_room(self, service: Service, node: str) -> None:
        """The space returns when the volume's last snapshot has been replaced, which its closing has begun."""
        show_progress(f"waiting for the space of the layer of {service.name}")
        with self._open_layer_volume(service, node):
            for _ in self._cluster.make_wait(FREEING_S):
                size = self._measure(service, node)
                if size and size.free_bytes >= ROOM_TO_START_BYTES:
                    return

    def _send_request(self, service: Service, node: str) -> None:
        self._requested[service] = node
        update_mark = f"{RECORDS}/{service.unit}.open"
        request = call(request_fresh_layer, build_layer_place(service), update_mark, deletes=self._is_deleted(service))
        send_to_node(self._session, node, request, self._stop)

    def _measure(self, service: Service, node: str) -> LayerSize | None:
        return send_to_node(self._session, node, call(measure_layer, build_layer_place(service)))

    @contextmanager
    def _open_layer_volume(self, service: Service, node: str) -> Iterator[None]:
        with ExitStack() as stack:
            if service.layer and (volume := service.locate_layer_files()[0]).is_copied:
                send_to_node(self._session, node, OpenVolume(volume, service.name), self._stop)
                stack.callback(send_to_node, self._session, node, CloseVolume(volume, service.name), self._stop)
            yield

    def _withdraw_requests(self) -> list[Service]:
        """Return the services whose request was still pending. It would replace their layer at some later failover."""
        unchanged = []
        for service, node in self._requested.items():
            try:
                if send_to_node(self._session, node, call(withdraw_fresh_layer, service.name)):
                    unchanged.append(service)
            except ProvisionError as error:
                unchanged.append(service)
                show_message(f"! {error}. Until {node} reboots, a start of {service.name} there may set its layer aside")
        return unchanged

    def _is_deleted(self, service: Service) -> bool:
        return self._order.deletes or self._deletes.get(service.name, False)

    def _describe_layer(self, service: Service) -> str:
        size = self._sizes.get(service.name)
        return f"its layer ({format_size(size.bytes)})" if size else "its layer"

    def _report_layer(self, service: Service) -> None:
        layer = self._describe_layer(service)
        if self._is_deleted(service):
            show_lines(f"✓ {service.name} is recreated; {layer} was deleted")
            return
        show_lines(f"✓ {service.name} is recreated; any files in {layer} are set aside: picluster services kept")
        if (size := self._sizes.get(service.name)) and size.is_large:
            show_lines("! they take room in the volume until you delete them: picluster services kept --delete ID")
