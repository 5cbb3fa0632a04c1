"""Marks a group of apps in the cluster, waits until the Pis have stopped or started them, and opens their volumes."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence

from picluster.agent.clients.agents import SERVICE_CHANGE_TIMEOUT_S
from picluster.agent.clients.cluster import ANSWER_S, Cluster
from picluster.agent.requests import StartService
from picluster.core.app_marks import AppPlace, find_absence
from picluster.core.conditions.reasons import Code
from picluster.core.console.dialogue import show_progress
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell
from picluster.services.commands.data_swap import bring_address_to_volume, open_volume
from picluster.services.commands.saved_app_marks import mark_apps, remove_origins
from picluster.services.health.readiness_wait import wait_until_services_answer
from picluster.services.orders.control import get_service_view, has_stopped
from picluster.services.orders.mark_storage import collect_marks
from picluster.services.updates.requests import IsAtWork


class PiSide:
    """The cluster's side of the apps that move. Implements `picluster.apps.moves.sequence.Pis`."""

    def __init__(
        self, session: Session, apps: Sequence[str], host: str, connect: Callable[[NodePool, Inventory], Cluster] = Cluster
    ) -> None:
        self._session = session
        self._apps = apps
        self._host = host
        self._services = [service for app in apps for service in services_named(session.inventory, app)]
        self._connect = connect
        self._cluster = connect(session.pool, session.inventory)

    @property
    def volumes(self) -> list[Volume]:
        return list(dict.fromkeys(volume for service in self._services for volume in service.volumes))

    def read_place(self) -> AppPlace | None:
        """Return where the group is according to its first app's mark, or None if that has no mark.

        Raises PiclusterError if the Pis have only some of the apps.
        """
        marks = collect_marks(self._cluster.fetch_snapshot())
        absences = [find_absence(part.app_name, marks.get(part.app_name), is_held=part.is_held) for part in self._services]
        if any(absences) and not all(absences):
            raise PiclusterError(f"only some of the apps {join_with_and(self._apps)} are on the Pis. See picluster ps")
        mark = marks.get(self._apps[0])
        return mark.place if mark else None

    def check_ready(self, *, must_start: bool) -> None:
        """Raise PiclusterError if a node is in maintenance, and so would not follow a mark. Call this before anything stops.

        With `must_start`, also raise if no node has a share that a service needs.
        """
        snapshot = self._cluster.fetch_snapshot()
        if nodes_in_maintenance := [node.name for node in snapshot.nodes if node.maintenance_s is not None]:
            raise PiclusterError(f"{nodes_in_maintenance[0]} is in maintenance. To end it: picluster maintenance off")
        if not must_start:
            return
        for service in self._services:
            reports = [
                report
                for report in get_service_view(snapshot, service.name).nodes
                if not report.find_reason(Code.DATA_ONLY_ON)
            ]
            if reports and all(report.find_reason(Code.NO_SHARE) for report in reports):
                raise PiclusterError(f"no Pi could start {service.name} ({reports[0]}). See picluster doctor")

    def mark(self, place: AppPlace) -> None:
        """Store in the cluster where the apps are now, which allows or forbids the Pis to run them. `UNPROVED_HERE` also
        starts their stopped services."""
        if self._session.pool.reopen():  # the way back after Ctrl-C needs the Pis
            self._cluster = self._connect(self._session.pool, self._session.inventory)
        mark_apps(self._session.path, self._cluster, self._apps, place, self._host)
        if place is AppPlace.UNPROVED_HERE:
            self._start_stopped_services()

    def _start_stopped_services(self) -> None:
        """Start the apps' services that an order has stopped, as by an earlier export or the removal of an app of this
        name."""
        snapshot = self._cluster.fetch_snapshot()
        for service in self._services:
            if get_service_view(snapshot, service.name).stopped:
                self._cluster.ask(None, StartService(service.name))

    def await_stop(self) -> None:
        """Wait until all services of the apps have stopped on the Pis. Raises PiclusterError if that takes too long."""

        def have_stopped(snapshot: ClusterSnapshot) -> bool:
            return all(has_stopped(get_service_view(snapshot, service.name)) for service in self._services)

        show_progress(f"stopping {join_with_and(self._apps)} on the Pis")
        timeout_s = SERVICE_CHANGE_TIMEOUT_S + sum(service.stop_s for service in self._services)
        if not have_stopped(self._cluster.wait(have_stopped, timeout_s)):
            raise PiclusterError(f"{join_with_and(self._apps)} did not stop on the Pis in time. See picluster ps")

    def await_answer(self) -> list[str]:
        """Wait until the apps answer on the Pis, and return a message for each service that does not.

        Side containers are left to the proof, which knows whether they worked before.
        """
        show_progress(f"starting {join_with_and(self._apps)} on the Pis")
        cluster = self._cluster
        needed_services = self.list_needed_services()
        silent_parts = wait_until_services_answer(
            needed_services, cluster.fetch_snapshot, lambda _text: None, cluster.pause, time.monotonic, self._is_at_work
        )
        return [
            f"{part.text}\nIts log: picluster logs {part.service.app_name}" for part in silent_parts if not part.is_minor
        ]

    def list_apps_with_docker(self) -> list[str]:
        """Return all apps whose marks forbid a start on the Pis since Docker has them, also those outside this group."""
        return [app for app, mark in collect_marks(self._cluster.fetch_snapshot()).items() if not mark.place.admits_start]

    def list_stopped_apps(self) -> list[str]:
        """Return the group's apps whose services are all stopped on the Pis."""
        views = self._cluster.fetch_snapshot().services
        return [app for app in self._apps if all(view.stopped for view in views if view.app_name == app)]

    def list_needed_services(self) -> list[Service]:
        """Return the apps' services without the side containers, whose failure does not fail a move by itself."""
        snapshot = self._cluster.fetch_snapshot()
        return [service for service in self._services if not get_service_view(snapshot, service.name).is_side_part]

    def _is_at_work(self, service: Service, node: str, within_s: float) -> bool:
        """Ask a node whether the starting service has written data or log lines within the last `within_s` seconds."""
        request = IsAtWork(service.unit, within_s, tuple(volume.path for volume in service.volumes))
        return bool(send_quietly(self._session.pool, self._list_nodes_named(node), request, ANSWER_S)[node].value)

    def remove_origins(self) -> None:
        """Delete the apps' key `from` in the inventory file, since they have moved in."""
        remove_origins(self._session.path, self._apps)

    def work_in_volume(self, volume: Volume, work: Callable[[Shell], None]) -> str:
        """Open a volume of the stopped apps, and call `work` with a shell on the node that has it open. Return that node.

        The apps' floating address is first brought to a node that may open the volume. There is no time limit for the work.
        Raises PiclusterError if it fails.
        """
        using_service = next(service for service in self._services if volume in service.volumes)
        holder = bring_address_to_volume(self._cluster, volume, str(using_service.address))

        def open_and_work(_node: Node, shell: Shell) -> None:
            with open_volume(shell, volume, using_service.name):
                work(shell)

        outcome = self._session.pool.run_on_each(self._list_nodes_named(holder), open_and_work, math.inf, quietly=True)[
            holder
        ]
        if not outcome.ok:
            raise PiclusterError(str(outcome.failure))
        return holder

    def _list_nodes_named(self, name: str) -> list[Node]:
        return [node for node in self._session.inventory.nodes if node.name == name]
