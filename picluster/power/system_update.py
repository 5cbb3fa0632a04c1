"""Installs the distribution's updates on one node after the other.

    all nodes at once    refresh the lists, download
    then each in turn    standby → its services answer elsewhere → install → reboot if needed → all is well again

A node installs only once its services answer on other nodes. So if a service fails with its new version, the last node that
can run it keeps the old one. What was not well at the beginning need not be well afterwards.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace

from picluster.agent.clients.agents import list_held_addresses
from picluster.agent.clients.cluster import SETTLE_TIMEOUT_S, Cluster
from picluster.agent.requests import Activate, Standby
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node
from picluster.core.model.services import ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, NodeState
from picluster.core.model.status import AgentStatus
from picluster.errors import ControlError, PiclusterError, ProvisionError
from picluster.power.reboots import reboot
from picluster.power.remote.updates import (
    PendingUpdates,
    download_updates,
    install_updates,
    list_updates,
    remove_old_kernels,
)
from picluster.power.update_readiness import (
    explain_why_node_is_needed,
    list_services_bound_to,
    list_unchecked_services,
    list_unsettled_problems,
)
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import Outcome
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, SoftwareRequest, call
from picluster.provision.nodes.shell import Shell
from picluster.provision.remote.marks import STANDBY_MARK

RECOVERY_S = 600.0
"""How long services may take to answer again. The time begins anew whenever a copy makes progress."""
FAILED_S = 20
"""A service that is failed for so long is not waited for."""


@frozen_dataclass
class UpdateSurvey:
    updates: PendingUpdates
    cluster: ClusterSnapshot | None
    """The cluster as the node's agent sees it, or None if the agent does not answer."""


@dataclass(slots=True)
class NodeUpdateProgress:
    """What has happened on a node, also if its update failed later."""

    after: PendingUpdates | None = None
    """The updates that are still pending after the installation; None until that has succeeded."""
    rebooted: bool = False


class InspectUpdates(SoftwareRequest[PendingUpdates | None]):
    def arguments(self) -> tuple[str, ...]:
        return ("updates",)

    def read(self, reply: Reply) -> PendingUpdates:
        return reply.read(PendingUpdates)


class MarkStandby(CommandRequest[None]):
    """Note on the node that an update has put it on standby, so that the next run may end that."""

    rights = Rights.ROOT
    timeout_s = SETTLE_TIMEOUT_S
    is_set: bool

    def command(self) -> str:
        return f"{'touch' if self.is_set else 'rm -f'} {STANDBY_MARK}"


class SystemUpdate:
    """One rolling update of the nodes' packages. Call `survey`, `download` and `install` in this order."""

    def __init__(self, cluster: Cluster, who: str) -> None:
        self._cluster = cluster
        self._pool = cluster.pool
        self._inventory = cluster.inventory
        self._who = who
        self._preexisting_problems: set[str] | None = None
        """The problems that the cluster has had all the time."""
        self.turns = {name: NodeUpdateProgress() for name in cluster.inventory.node_names}

    def survey(self, nodes: Sequence[Node]) -> dict[str, Outcome[UpdateSurvey]]:
        """Refresh the package lists on the nodes, and return each node's pending updates and view of the cluster. A node's
        outcome is a failure if it is in maintenance, or if its updates lead to a new release of the system."""

        def survey_node(node: Node, shell: Shell) -> UpdateSurvey:
            updates = send(shell, replace(call(list_updates, self._who), inspection=InspectUpdates()))
            status = self._fetch_status(node)
            if updates.new_release:
                problem = "its package sources point to a new OS release, which this command does not install"
                raise ProvisionError(f"{problem}. Set the installed release in /etc/apt/sources.list, or write a new card")
            if status and any(view.maintenance_s is not None for view in status.cluster.nodes if view.name == node.name):
                raise ProvisionError("it is in maintenance, so its services cannot move. End it: picluster maintenance off")
            return UpdateSurvey(updates, status.cluster if status else None)

        return self._pool.run_on_each(nodes, survey_node, math.inf, "looking for updates")

    def download(self, nodes: Sequence[Node]) -> dict[str, Outcome[PendingUpdates]]:
        """Download before any node is on standby, so that a full card or a dead line interrupts nothing."""

        def download_on_node(node: Node, shell: Shell) -> PendingUpdates:
            return send(shell, call(download_updates, self._who), on_progress=self._cluster.make_stage_reporter(node.name))

        return self._pool.run_on_each(nodes, download_on_node, math.inf, "downloading")

    def install(
        self, nodes: Sequence[Node], pending_updates: Mapping[str, PendingUpdates], *, may_reboot: bool
    ) -> dict[str, Outcome[None]]:
        """Install the updates on one node after the other. After the first failure, the rest are left as they are.
        `pending_updates` and the returned outcomes are by node name. Each node is on standby meanwhile, and with
        `may_reboot` is rebooted if it needs that."""

        def update_node(node: Node, shell: Shell) -> None:
            self._update_node(node, shell, pending_updates[node.name], may_reboot=may_reboot)

        return self._cluster.run_one_by_one(nodes, update_node, math.inf, "", drains=False)

    def _update_node(self, node: Node, shell: Shell, updates: PendingUpdates, *, may_reboot: bool) -> None:
        """Put a node on standby, install its updates, reboot it if needed and allowed, and wait until the cluster has
        recovered. The cluster's problems before the first node are remembered as preexisting; those that have gone by a
        later node's turn are dropped.

        After a reboot with new boot packages, old kernels are removed. A node that the owner has put on standby stays there.
        This runs in the node's thread.
        """
        report = self._cluster.make_stage_reporter(node.name)
        progress = self.turns[node.name]
        status = self._fetch_status(node)
        if status is not None:
            problem_keys = set(list_unsettled_problems(status.cluster))
            self._preexisting_problems = (
                problem_keys if self._preexisting_problems is None else self._preexisting_problems & problem_keys
            )
        on_standby = status is not None and _get_node_state(status) is NodeState.STANDBY and not updates.on_our_standby
        with self._keep_on_standby(node, needed=status is not None and not on_standby):
            report("installing")
            progress.after = send(shell, call(install_updates, self._who), on_progress=report)
            if progress.after.reboot and may_reboot:
                reboot(self._pool, node, shell, self._cluster.pause)
                progress.rebooted = True
                if status is not None:
                    self._wait_until_resolved(node, lambda _status: {}, SETTLE_TIMEOUT_S, "it has rebooted")
                if on_standby:
                    self._cluster.ask(node.name, Standby())
        if status is not None:
            self._wait_for_recovery(node, status.cluster, on_standby=on_standby)
        if progress.rebooted and any(package.boot for package in updates.packages):
            report("removing old kernels")
            send(self._pool.get_shell(node), call(remove_old_kernels, self._who), on_progress=report)

    @contextmanager
    def _keep_on_standby(self, node: Node, *, needed: bool) -> Iterator[None]:
        """Keep the node on standby during the block, if `needed`. The block begins when its services answer elsewhere.

        The standby also ends after a failure, since the node may be the only successor of another one.
        """
        if not needed:
            yield
            return
        shell = self._pool.get_shell(node)
        inventory = self._inventory
        report = self._cluster.make_stage_reporter(node.name)

        def find_obstacles(status: AgentStatus) -> dict[str, str]:
            return {"": obstacle} if (obstacle := explain_why_node_is_needed(inventory, status.cluster, node.name)) else {}

        initial_status = self._wait_until_resolved(node, find_obstacles, SETTLE_TIMEOUT_S, "left unchanged")
        held_addresses = list_held_addresses(initial_status)
        bound_services = list_services_bound_to(inventory, initial_status.cluster, node.name)
        services = [
            service for service in inventory.services if service.address in held_addresses and service not in bound_services
        ]
        moving_keys = {key for service in services for key in (f"service {service.name}", f"address {service.address}")}

        def find_unsettled_moves(status: AgentStatus) -> dict[str, str]:
            """Return the new problems of the services and addresses that are moving away from the node."""
            return {
                key: text
                for key, text in self._exclude_preexisting(list_unsettled_problems(status.cluster)).items()
                if key in moving_keys
            }

        send(shell, MarkStandby(is_set=True))
        try:
            report("going on standby")
            self._cluster.prepare_restart(node.name, [service.name for service in services])
            self._cluster.put_on_standby(node.name, report)
            self._wait_until_resolved(node, find_unsettled_moves, RECOVERY_S, "left unchanged")
            yield
        except PiclusterError:
            with suppress(PiclusterError):  # the first error matters; the next run or boot ends the standby too
                self._end_standby(node)
            raise
        self._end_standby(node)

    def _end_standby(self, node: Node) -> None:
        self._cluster.ask(node.name, Activate())
        send(self._pool.get_shell(node), MarkStandby(is_set=False))

    def _wait_for_recovery(self, node: Node, before: ClusterSnapshot, *, on_standby: bool) -> None:
        """Wait until all services answer and have passed a new check on this node, and all copies are current.

        Problems from before the update do not count. Nor, if the node stays `on_standby`, do the services that only it can
        run according to `before`. Raises ProvisionError when the time is up or a service has failed.
        """
        began_s = self._cluster.now_s()
        paused_keys = {
            f"service {service.name}" for service in list_services_bound_to(self._inventory, before, node.name) if on_standby
        }

        def find_remaining_problems(status: AgentStatus) -> dict[str, str]:
            unchecked_services = list_unchecked_services(
                self._inventory, status.cluster, node.name, self._cluster.now_s() - began_s
            )
            return {
                key: text
                for key, text in self._exclude_preexisting(
                    unchecked_services | list_unsettled_problems(status.cluster)
                ).items()
                if key not in paused_keys
            }

        self._wait_until_resolved(node, find_remaining_problems, RECOVERY_S, "it was updated")

    def _exclude_preexisting(self, current_problems: Mapping[str, str]) -> dict[str, str]:
        return {key: text for key, text in current_problems.items() if key not in (self._preexisting_problems or ())}

    def _wait_until_resolved(
        self, node: Node, find_problems: Callable[[AgentStatus], Mapping[str, str]], timeout_s: float, state: str
    ) -> AgentStatus:
        """Poll the node's agent until `find_problems` finds none, and return that status.

        The time begins anew when a copy makes progress. Raises ProvisionError, which begins with `state`, when the time is
        up or a service has failed.
        """
        report = self._cluster.make_stage_reporter(node.name)
        wait = self._cluster.make_wait(timeout_s)
        last_progress = list[str]()
        for _ in wait:
            status = self._fetch_status(node)
            open_problems = find_problems(status) if status else {"agent": "its agent is not responding"}
            if status and not open_problems:
                return status
            if (progress := [text for key, text in open_problems.items() if key.startswith("copies")]) != last_progress:
                last_progress = progress
                wait.extend()
            failed_service = next(self._list_newly_failed_services(status.cluster), "") if status else ""
            if failed_service:
                break
            report(f"waiting: {next(iter(open_problems.values()))}")
        advice = f"See picluster services logs {failed_service}" if failed_service else "See picluster doctor"
        raise ProvisionError(f"{state}, but {'; '.join(dict.fromkeys(open_problems.values()))}. {advice}")

    def _fetch_status(self, node: Node) -> AgentStatus | None:
        with suppress(ControlError):
            return self._cluster.fetch_status(node.name)
        return None

    def _list_newly_failed_services(self, cluster: ClusterSnapshot) -> Iterator[str]:
        """Yield the services that have failed on some node during the update, and do not recover."""
        for service in cluster.services:
            for report in service.nodes:
                is_new = f"service {service.name} on {report.node}" not in (self._preexisting_problems or ())
                if is_new and report.state is ServiceState.FAILED and report.for_s >= FAILED_S:
                    yield service.name


def _get_node_state(status: AgentStatus) -> NodeState | None:
    return next((view.state for view in status.cluster.nodes if view.name == status.node), None)
