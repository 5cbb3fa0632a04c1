"""Marks a group of apps in the cluster, waits until the Pis have stopped or started them, and opens their volumes."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Sequence

from picluster.agent.clients.agents import CHANGE_S
from picluster.agent.clients.cluster import ANSWER_S, Cluster
from picluster.agent.requests import StartService, StopService
from picluster.core.app_marks import Place, find_absence
from picluster.core.conditions.reasons import Code
from picluster.core.console.dialogue import show_message
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import listed
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell
from picluster.services.answering import until_all_answer
from picluster.services.commands.data_swap import holder_with, open_volume
from picluster.services.commands.noted_marks import mark_apps, remove_origins
from picluster.services.control import ALIVE, view_of
from picluster.services.mark_storage import collect_marks, list_nodes_without_marks
from picluster.services.updates.requests import IsAtWork


class PiSide:
    """Implements `picluster.apps.moves.sequence.Pis`."""

    def __init__(
        self, session: Session, apps: Sequence[str], host: str, connect: Callable[[NodePool, Inventory], Cluster] = Cluster
    ) -> None:
        self._session = session
        self._apps = apps
        self._host = host
        self._services = [service for app in apps for service in services_named(session.inventory, app)]
        self._connect = connect
        self._cluster = connect(session.pool, session.inventory)
        self._stopped_by_order: set[str] = set()

    def read_place(self) -> Place | None:
        """Return the place of the first app, unless another one is on the other side."""
        marks = collect_marks(self._cluster.snapshot())
        absences = [find_absence(part.app_name, marks.get(part.app_name), is_held=part.is_held) for part in self._services]
        if any(absences) and not all(absences):
            raise PiclusterError(f"the Pis have only some of {listed(self._apps)}. See picluster ps")
        mark = marks.get(self._apps[0])
        return mark.place if mark else None

    def check_ready(self, *, must_start: bool) -> None:
        """Refuse before anything stops, if the Pis would not follow a mark."""
        snapshot = self._cluster.snapshot()
        if maintained := [node.name for node in snapshot.nodes if node.maintenance_s is not None]:
            raise PiclusterError(f"{maintained[0]} is in maintenance. End that: picluster maintenance off")
        if not must_start:
            return
        if older := list_nodes_without_marks(snapshot):
            raise PiclusterError(f"the release on {listed(older)} is too old for this move. Run picluster upgrade")
        for service in self._services:
            reports = [report for report in view_of(snapshot, service.name).nodes if not report.because(Code.DATA_ONLY_ON)]
            if reports and all(report.because(Code.NO_SHARE) for report in reports):
                raise PiclusterError(f"no Pi could start {service.name} ({reports[0]}). See picluster doctor")

    def mark(self, place: Place) -> None:
        if self._session.pool.reopen():  # the way back after Ctrl-C needs the Pis
            self._cluster = self._connect(self._session.pool, self._session.inventory)
        snapshot = self._cluster.snapshot()
        has_older_nodes = bool(list_nodes_without_marks(snapshot))
        if not has_older_nodes or collect_marks(snapshot).keys() & self._apps:
            mark_apps(self._session.path, self._cluster, self._apps, place, self._host)
        if has_older_nodes or self._stopped_by_order:
            self._order_instead(snapshot, place)
        if place is Place.UNPROVED_HERE:
            self._lift_stops()
        if place is Place.GIVEN_AWAY:  # a Pi that is off may have a release without marks
            for service in self._services:
                self._cluster.ask(None, StopService(service.name, lasting=True))

    def _order_instead(self, snapshot: ClusterSnapshot, place: Place) -> None:
        """Stop or start the apps by ordinary orders, since agents before 0.6.0 know no marks."""
        for service in self._services:
            if place.admits_start and service.name in self._stopped_by_order:
                self._cluster.ask(None, StartService(service.name))
            elif not place.admits_start and not view_of(snapshot, service.name).stopped:
                self._stopped_by_order.add(service.name)
                self._cluster.ask(None, StopService(service.name, lasting=True))

    def _lift_stops(self) -> None:
        """Start what was stopped by an order, as by an earlier export or the removal of an app with this name."""
        snapshot = self._cluster.snapshot()
        for service in self._services:
            if view_of(snapshot, service.name).stopped:
                self._cluster.ask(None, StartService(service.name))

    def await_stop(self) -> None:
        def has_stopped(snapshot: ClusterSnapshot) -> bool:
            views = [view_of(snapshot, service.name) for service in self._services]
            return all(view.stopped and not any(report.state in ALIVE for report in view.nodes) for view in views)

        show_message(f"stopping {listed(self._apps)} on the Pis")
        patience_s = CHANGE_S + sum(service.stop_s for service in self._services)
        if not has_stopped(self._cluster.wait(has_stopped, patience_s)):
            raise PiclusterError("it does not stop on the Pis. See picluster ps")

    def await_answer(self) -> list[str]:
        """Leave side parts to the proof, which knows whether they worked before."""
        show_message(f"starting {listed(self._apps)} on the Pis")
        cluster = self._cluster
        needed = self.list_needed_services()
        silent = until_all_answer(
            needed, cluster.snapshot, lambda _text: None, cluster.pause, time.monotonic, self._is_at_work
        )
        return [f"{part.text}\nIts log: picluster logs {part.service.app_name}" for part in silent if not part.is_minor]

    def list_apps_with_docker(self) -> list[str]:
        """Name all apps of the cluster whose marks forbid a start, also those outside the group."""
        return [app for app, mark in collect_marks(self._cluster.snapshot()).items() if not mark.place.admits_start]

    def list_stopped_apps(self) -> list[str]:
        views = self._cluster.snapshot().services
        return [app for app in self._apps if all(view.stopped for view in views if view.app_name == app)]

    def list_needed_services(self) -> list[Service]:
        snapshot = self._cluster.snapshot()
        return [service for service in self._services if not view_of(snapshot, service.name).is_side_part]

    def _is_at_work(self, service: Service, node: str, within_s: float) -> bool:
        request = IsAtWork(service.unit, within_s, tuple(volume.path for volume in service.volumes))
        return bool(send_quietly(self._session.pool, self._find_nodes(node), request, ANSWER_S)[node].value)

    def remove_origins(self) -> None:
        remove_origins(self._session.path, self._apps)

    def work_in_volume(self, volume: Volume, work: Callable[[Shell], None]) -> None:
        """Do the work on the node that may open this volume of the stopped apps."""
        user = next(service for service in self._services if volume in service.volumes)
        holder = holder_with(self._cluster, volume, str(user.address))

        def task(_node: Node, shell: Shell) -> None:
            with open_volume(shell, volume, user.name):
                work(shell)

        outcome = self._session.pool.each(self._find_nodes(holder), task, math.inf, quietly=True)[holder]
        if not outcome.ok:
            raise PiclusterError(str(outcome.failure))

    def _find_nodes(self, name: str) -> list[Node]:
        return [node for node in self._session.inventory.nodes if node.name == name]
