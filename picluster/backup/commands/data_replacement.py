"""Replaces the data of a service on this node by a version: when it stops, what is kept, and what a failure leaves."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path

from picluster.backup.commands.chosen_version import describe_version
from picluster.backup.commands.node_agent import (
    LocalAgent,
    close_copied_volumes,
    open_copied_volumes,
    read_replicator_state,
    require_current_copies,
    start_volume_empty,
)
from picluster.backup.commands.on_node import NodeBackups, print_progress
from picluster.backup.restoring import KeptData, RestorePlan, choose_target_volumes
from picluster.backup.versions import Version
from picluster.core.conditions.reasons import Code
from picluster.core.model.services import Service
from picluster.core.model.snapshot import ServiceView
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.services import describe_place
from picluster.errors import BackupError, PiclusterError
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import hold_work_locks
from picluster.provision.remote.node import Node
from picluster.services.layers.remote.restored_layers import fit_layers, read_layer_keys
from picluster.services.orders.control import await_start, get_service_view, refuse_if_busy
from picluster.services.orders.owned_stop import OwnedStop, Purpose

LATE_LEASE_S = 10.0
"""A lease that was only renewed late is back within this time."""


class DataReplacement:
    """One restore that replaces a service's data. The caller has locked the volumes. Every method raises PiclusterError."""

    def __init__(
        self,
        node: NodeBackups,
        service: Service,
        version: Version,
        into: Mapping[str, str],
        identity: str = "",
        *,
        discards_current: bool = False,
    ) -> None:
        """`identity` is that of a controller's command which has stopped the service for this restore."""
        self._node = node
        self._service = service
        self._version = version
        self._into = into
        self._discards_current = discards_current
        self._targets = choose_target_volumes(service, version, into)
        self._agent = LocalAgent()
        self._agent.identity = identity or self._agent.identity
        self._stop = OwnedStop(self._agent, "restore", Purpose.USE_DATA)
        self._work_locks = ExitStack()
        self._takes_over_stop = False
        self._is_stopped = False
        self._subject = service.app_name
        self._retry = f"Run picluster restore {service.app_name}"
        self.layer_notes: list[str] = []
        """Sentences on the restored files outside the containers' mounts."""
        self.was_awaited = False
        """Whether `recover` held the service back on this node; then it may do so on others."""

    def carry_out(self, *, then_start: bool) -> tuple[bool, str]:
        """Stop the services that use the data, keep it, replace it by the version, and start them again. After a failure
        they are started too, and PiclusterError is raised; half restored data then keeps them from running.

        Returns whether all that should run does run, and a sentence for the user. A service that the user has stopped stays
        stopped. With `then_start`, the controller's stop ends here too. Services that a recovery has held back for this
        restore are released, and `was_awaited` records whether there were any.
        """
        node = self._node
        service = self._service
        snapshot = self._agent.fetch_snapshot()
        refuse_if_busy(snapshot, node.list_data_users(service), self._agent.identity)
        self._takes_over_stop = then_start
        try:
            if node.name not in get_service_view(snapshot, service.name).runs_on:
                self._stop_users_and_open_volumes()  # or its attempts to start would close the volumes
            undo_note = self._replace_data()
        except PiclusterError as error:
            is_half_restored = any(map(node.data.has_unfinished_restore, service.volumes))
            with self._stop, self._work_locks:  # the marker keeps the services from half of the data
                node.restoring.discard_downloads(self._targets.values(), in_use=not self._is_stopped)
                if self._is_stopped:
                    close_copied_volumes(service)
            if is_half_restored:
                fix = f"{service.app_name} will not start until a restore has finished. {self._retry}"
                raise BackupError(f"{error}. {fix}") from error
            raise
        close_copied_volumes(service)
        self.was_awaited = node.stamps.release_awaited_services(node.list_data_users(service))
        self._work_locks.close()
        views = []
        for name in self._stop.end():
            print_progress(f"starting {name}")
            views.append(await_start(self._agent, name, lambda _text: None, lambda _view: None))
        success_text = f"{self._subject} was restored to the version from {describe_version(self._version)}, and"
        success_text += "" if self._subject == service.app_name else f" {service.app_name}"
        if all(view.name != service.name for view in views):
            return True, f"✓ {success_text} remains stopped.{undo_note}"
        all_running = all(view.runs_on for view in views)
        state_text = "; ".join(
            [
                describe_restored_service(views[0]),
                *(f"{view.name} {describe_place(view)}" for view in views[1:] if not view.runs_on),
            ]
        )
        return all_running, f"{'✓' if all_running else '✗'} {success_text} {state_text}.{undo_note}"

    def _replace_data(self) -> str:
        """Download the version, stop the services, keep the present data, and put the version in its place. If there is
        no room for both, the download comes last, after the volumes have been emptied.

        Returns a sentence about the replaced data, after a space: how to get it back, or what of it could not be read. It is
        empty if there was no data.
        """
        node = self._node
        service = self._service
        for volume in service.volumes:
            if volume.is_copied:
                node.data.check_place(volume)
            else:
                node.data.make_directory(volume)
            if node.data.has_unfinished_restore(volume) and volume not in self._targets.values():
                raise BackupError(f"a restore of {volume.path} is unfinished, and this backup has no data for it")
        node.restoring.discard_downloads(self._targets.values(), in_use=not self._is_stopped)
        earlier_folder = node.data.finish_setting_aside(service.volumes) if self._is_stopped else ""
        plan = node.restoring.plan_restore(service, self._version, self._into)
        print_progress("checking whether its current data fits in the backup")
        backs_up = not self._has_data_worth_keeping() or node.restoring.can_back_up_first(service, plan)
        if not plan.beside:
            require_current_copies(service)
            print_progress(
                f"this version does not fit alongside the current data, so {service.app_name} is stopped during the download"
            )
        else:
            if not node.restoring.can_fetch_while_running(plan):
                self._stop_users_and_open_volumes()
            print_progress(f"fetching {service.app_name} from {describe_version(self._version)}")
            node.restoring.fetch(plan)
        self._stop_users_and_open_volumes()
        replaced_keys = self._read_layer_keys()
        kept = KeptData(folder=earlier_folder) if earlier_folder else None
        if self._has_data_worth_keeping():
            print_progress("backing up its current data" if backs_up else "setting its current data aside")
            kept = node.restoring.keep_present_data(service, plan, backs_up=backs_up, before_change=self._require_lease)
        self._require_lease()
        if plan.beside:
            node.restoring.swap_in_version(service, plan)
        else:
            self._empty_and_refill(plan, kept.undo if kept else None)
        self._fit_layers(replaced_keys)
        self._require_lease()
        return _describe_kept_data(service, kept) if kept else ""

    def _require_lease(self) -> None:
        """Nodes that have lost contact with this one end the stop, and start the service on their own copy."""
        if not any(self._node.list_local_services([self._service.name]) for _ in self._agent.make_wait(LATE_LEASE_S)):
            raise BackupError(f"{self._service.app_name} has left {self._node.name} during its restore. {self._retry}")

    def _read_layer_keys(self) -> dict[str, str]:
        with suppress(OSError):  # damaged data needs its restore most
            return {
                name: key for volume in self._targets.values() for name, key in read_layer_keys(Path(volume.path)).items()
            }
        return {}

    def _fit_layers(self, replaced_keys: Mapping[str, str]) -> None:
        services = self._node.place.inventory.services
        for volume in self._targets.values():
            containers = [service.name for service in services if service.layer and service.layer.volume == volume.name]
            try:
                self.layer_notes += fit_layers(Node(), Path(volume.path), containers, replaced_keys)
            except OSError as error:
                problem = f"Its containers may start without the files outside their mounts ({error})"
                self.layer_notes.append(f"{problem}. To restore them: picluster services kept {self._service.app_name}")

    def _has_data_worth_keeping(self) -> bool:
        """Return whether a target volume has files that are not from an unfinished restore, and that the owner wants."""
        if self._discards_current:
            return False
        data = self._node.data
        complete_volumes = [volume for volume in self._targets.values() if not data.is_half_restored(volume)]
        return any(data.count_content(volume).files for volume in complete_volumes)

    def _stop_users_and_open_volumes(self) -> None:
        """Stop all services that use the volumes, and mount the volumes. A second call does nothing.

        A volume whose data is lost begins empty, marked as an unfinished restore.
        """
        if self._is_stopped:
            return
        print_progress(f"stopping {self._service.app_name}")
        self._stop.stop(
            self._node.list_data_users(self._service), takes_over=self._takes_over_stop, while_stopping=self._lock_data
        )
        self._is_stopped = True
        identities = {content.path: content.identity for content in self._version.contents}
        lost_volumes = {path: volume for path, volume in self._targets.items() if read_replicator_state(volume).get("lost")}
        for path, volume in lost_volumes.items():
            start_volume_empty(volume, identities.get(path, ""))
            open_copied_volumes(replace(self._service, volumes=(volume,)))
            self._node.data.mark_restoring([volume])
        open_copied_volumes(self._service)
        for volume in self._service.volumes:
            self._node.data.check_place(volume)  # until now a service could have put a link there

    def _lock_data(self) -> None:
        """The locks also show the agent that this process still runs."""
        try:
            self._work_locks.enter_context(hold_work_locks(map(Path, self._stop.list_work_locks())))
        except (Failure, OSError) as error:
            raise BackupError(str(error)) from error

    def _empty_and_refill(self, plan: RestorePlan, undo_plan: RestorePlan | None) -> None:
        """Delete the present data and download the version. If that fails, restore `undo_plan` and raise BackupError."""
        restoring = self._node.restoring
        service = self._service
        failure = ""
        for attempt in filter(None, (plan, undo_plan)):
            try:
                print_progress(
                    f"emptying its volumes and fetching {service.app_name} from {describe_version(attempt.version)}"
                )
                restoring.clear_volumes(attempt)
                close_copied_volumes(
                    service
                )  # the other nodes get the empty volume at once, and the snapshots that hold the space can go
                open_copied_volumes(service)
                restoring.refill(service, attempt)
            except PiclusterError as error:
                failure = failure or str(error)
            else:
                if failure:
                    raise BackupError(f"{failure}. The data of {service.app_name} is unchanged")
                return
        raise BackupError(failure)


def _describe_kept_data(service: Service, kept: KeptData) -> str:
    app = service.app_name
    if kept.folder:
        reason = f" ({kept.problem})" if kept.problem else ""
        return (
            f"\n! Its previous data is in no backup{reason}. It stays in {kept.folder} in its volume until you restore or "
            f"delete it: picluster services kept {app}"
        )
    return (
        f" In its previous data, {kept.unreadable}."
        if kept.unreadable
        else f" To undo it, run picluster restore {app} again."
    )


def describe_restored_service(view: ServiceView) -> str:
    if not view.runs_on or any(report.state.is_trouble for report in view.nodes):
        return describe_place(view)
    remarks = (
        "no other Pi has a copy yet" if reason.code is Code.ONE_COPY else str(reason) for reason in view.running_reasons
    )
    return "; ".join((f"is running on {join_with_and(view.runs_on)} again", *dict.fromkeys(remarks)))
