"""Puts together the object that surveys and changes the nodes in a round of `picluster up`."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.controller.commands.generated_secrets import HAD_DATA, refuse_second_backup_password
from picluster.controller.edits.guard import EditGuard
from picluster.controller.plan.commands.backup_history import StoredHistory
from picluster.controller.plan.commands.local_copy import LocalFolder
from picluster.controller.plan.commands.node_material import prepare_material
from picluster.controller.plan.commands.up_output import UpOutput
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.controller.plan.node_planner import Images, NodePlanner
from picluster.controller.plan.up import ClusterProvisioner, Updates
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.system.network.tcp_check import probe_host_by_tcp
from picluster.inventory.apps import services_named
from picluster.provision.commands.console import LiveWatcher
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.facts import Facts
from picluster.provision.node_context import Material
from picluster.provision.software.agent_wheels import collect_agent_wheels
from picluster.provision.steps import Blob
from picluster.services.commands.rollback import new_update_id
from picluster.services.containers.image_choice import ContainerImages
from picluster.services.mounted_folders.commands.delivery import FolderDelivery
from picluster.services.updates.planner import UpdatePlanner
from picluster.services.updates.rollout import Rollout
from picluster.services.updates.update import UpdateContext
from picluster.volumes.commands.disk_erasure import DiskErasureConsent


class ProvisionerFactory:
    """Holds what all plans of a run share."""

    def __init__(
        self,
        session: Session,
        images: ContainerImages,
        erasure: DiskErasureConsent,
        output: UpOutput,
        confirm: Callable[[str], bool],
    ) -> None:
        """`confirm` tells whether a trial may run on data that cannot be rolled back."""
        self._session = session
        self._images = images
        self._erasure = erasure
        self._output = output
        self._confirm = confirm
        self._last_planner: NodePlanner | None = None
        self._had_data = (session.path.with_suffix(".secrets") / HAD_DATA).exists()

    def create(
        self,
        settings: UpSettings,
        inventory: Inventory,
        content: bytes,
        own_text: bytes,
        own: Inventory,
        *,
        reuses_facts: bool = False,
    ) -> ClusterProvisioner:
        """Return the object that surveys and changes the nodes for this inventory, with its planner and its guard of edits.

        `content` is the inventory's text for the nodes, and `own_text` that of the owner's inventory `own`. Missing
        keys and certificates are created, in a dry run only in a copy of the secrets.
        """
        wants_services = not settings.only or "services" in settings.only
        images: Images = partial(self._images.for_nodes, inventory) if wants_services else lambda _facts: {}
        refuse_second_backup_password(self._session, inventory)
        material = self.prepare_material(settings, inventory, content)
        wheels = partial(self._fetch_wheels, settings.wheels)
        for_nodes = settings.installed_files.merge_into(material)
        planner = NodePlanner(inventory, for_nodes, wheels, images)
        if reuses_facts and self._last_planner:
            planner.inherit_facts(self._last_planner)
        self._last_planner = planner
        allowed = settings.allow_downgrade
        updates = self._configure_updates(settings, inventory)
        pool = self._session.pool
        folder = LocalFolder(
            self._session.secrets,
            inventory,
            own_text,
            material,
            lambda: self._images.notes,
            settings.if_outdated,
            settings.installed_files,
            _list_updated_services(settings, inventory) if settings.names else None,
            own,
            self._images.adopted,
        )
        edits = EditGuard(
            inventory,
            content.decode(),
            pool,
            identify_controller(),
            settings.lost,
            settings.expects_data or self._had_data,
            folder,
            settings.is_recovery,
            None if settings.is_recovery else StoredHistory(self._session, inventory, material.backup),
        )
        folders = FolderDelivery(inventory, self._session.path, for_nodes.service_files, pool)
        return ClusterProvisioner(
            inventory,
            pool,
            planner,
            identify_controller(),
            is_address_reachable,
            allow_downgrade=allowed,
            updates=updates,
            edits=edits if settings.guards_edits else None,
            folders=None if settings.is_recovery else folders,
        )

    def prepare_material(self, settings: UpSettings, inventory: Inventory, content: bytes) -> Material:
        material = prepare_material(
            self._session,
            inventory,
            content,
            self._output.show_message_once,
            dry_run=settings.dry_run,
            fallback=settings.installed_files.contents,
        )
        return replace(material, erasable=self._erasure.list_confirmed_disks(inventory))

    def _configure_updates(self, settings: UpSettings, inventory: Inventory) -> Updates:
        is_watched = isinstance(self._session.watcher, LiveWatcher) and not settings.is_unattended
        rollout = Rollout(
            self._session.pool,
            inventory,
            identify_controller(),
            time.sleep,
            self._confirm,
            is_unattended=settings.is_unattended,
            is_watched=is_watched,
        )
        only = _list_updated_services(settings, inventory) if settings.keeps_versions else None
        return Updates(
            UpdatePlanner(inventory.services, only),
            UpdateContext(rollout, new_update_id(), settings.rehearses, self._images.pin_earlier_image, settings.undoes),
        )

    def _fetch_wheels(self, folder: Path | None, facts: Mapping[str, Facts]) -> Mapping[str, tuple[Blob, ...]]:
        """Return the Python wheels that each of these nodes needs, by node.

        `facts` maps the nodes' names to what the survey found on them.
        """
        return collect_agent_wheels(facts, folder, self._output.show_message)


def _list_updated_services(settings: UpSettings, inventory: Inventory) -> list[str]:
    """Return the services of the named apps, and those that follow them, such as the reverse proxy."""
    named = [service.name for name in settings.names for service in services_named(inventory, name)]
    return named + [service.name for service in inventory.services if service.generated_files and settings.names]


def is_address_reachable(floating: FloatingAddress, port: int, most_s: float) -> bool:
    """Return whether the address answers on this TCP port; also True if this machine cannot tell, since the agents have
    reported it."""
    return probe_host_by_tcp(floating.address, port, most_s) is not False
