"""The paths and names that backups use on a node, and which services the node backs up."""

from __future__ import annotations

from dataclasses import replace

from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.apps import has_own_backup
from picluster.inventory.groups import group_of

FILES = "/etc/picluster/backup"
PASSWORD, KEY, KNOWN_HOSTS, ENVIRONMENT = (f"{FILES}/{name}" for name in ("password", "key", "known_hosts", "environment"))
CLUSTER_FILES = f"{FILES}/cluster.enc"
"""The inventory and the cluster's secrets, encrypted: this file, and more with `.1`, `.2` after it if they are long."""
MOST_PARTS = 8
CACHE = "/var/cache/picluster-backup"
DOWNLOAD_FOLDER = ".picluster-restore"
"""The folder in which an older version is put together: beside a volume or in it, on the same file system."""
SET_ASIDE_PREFIX = ".replaced-all-restore-"
"""Begins the name of a folder in a volume with the data that a restore has replaced and could not back up. Backups leave it
out, and restores leave it alone. `picluster.services.volume_data.remote.kept` lists it."""
REHEARSAL_DIRECTORY = f"{CACHE}/rehearsal"
"""The directory with restored data for a second copy of a service."""
LAYER_REHEARSAL_DIRECTORY = "/var/lib/containers/picluster-restored"
"""The same for data with a container's layer. That is the upper directory of an overlay, which a root file system on NFS or
in an overlay cannot hold. Podman's file system can."""
SERVICE = "picluster-backup.service"
TIMER = "picluster-backup.timer"

ACCOUNT = "picluster-backup"
"""The account with which other nodes reach the repository."""
HOME = "/var/lib/picluster-backup"
"""The account's home. It belongs to root, so that the account cannot change its own keys."""
AUTHORIZED_KEYS = f"{HOME}/.ssh/authorized_keys"
REPOSITORY = f"{HOME}/repository"


def list_backed_up_services(inventory: Inventory, node: str) -> tuple[Service, ...]:
    """Return the services whose data this node may have to back up, each with the volumes of its whole group. Those in
    `without` are left out, and there are none if the inventory has no `[backup]`."""
    excluded_names = inventory.backup.without if inventory.backup else ()
    return tuple(
        add_group_volumes(inventory, service)
        for service in inventory.services
        if inventory.backup
        and has_own_backup(inventory, service)
        and service.name not in excluded_names
        and not service.describe_missing_data(node)
    )


def list_backup_group(inventory: Inventory, service: Service) -> list[Service]:
    """Return the services that share one backup with this service, itself included, in the order of their start."""
    excluded_names = inventory.backup.without if inventory.backup else ()
    group = group_of(inventory.services, service.name).services
    return [
        part
        for part in group
        if part.name == service.name or (part.volumes and part.run is service.run and part.name not in excluded_names)
    ]


def add_group_volumes(inventory: Inventory, service: Service) -> Service:
    """Return a copy of the service that has the volumes of all services that share its backup.

    A database and its app's files only fit together if they are of one moment.
    """
    volumes = dict.fromkeys(volume for part in list_backup_group(inventory, service) for volume in part.volumes)
    return replace(service, volumes=tuple(volumes))
