"""The services that a command for backups means, on the controller and on a node."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.backup.places import with_all_data
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import BackupError
from picluster.inventory.apps import data_service
from picluster.inventory.value_reader import suggestion


def current(inventory: Inventory, names: Sequence[str]) -> list[str]:
    """Those of the names whose services are backed up today. The repository may have versions of the others."""
    without = inventory.backup.without if inventory.backup else ()
    today = {service.name for service in inventory.services if service.volumes and service.name not in without}
    return [name for name in (data_service(inventory, name) for name in names) if name in today]


def known_services(inventory: Inventory, names: Sequence[str]) -> tuple[Service, ...]:
    """Those that are named, or all that are backed up, each with the volumes of its group. Raises BackupError for one that
    cannot be."""
    found = {service.name: service for service in inventory.services}
    names = [data_service(inventory, name) for name in names]
    for name in names:
        if name not in found:
            raise BackupError(f"there is no service {name} in the inventory. {suggestion(name, tuple(found))}")
        if not found[name].volumes:
            fix = f'Name its data: volumes = ["{name}"] in [services.{name}], and a section [volumes.{name}]'
            raise BackupError(f"{name} has no volumes, so there is nothing to back up. {fix}")
        if inventory.backup and name in inventory.backup.without:
            raise BackupError(f"{name} is left out of backups. Delete it from the line without in [backup]")
    return tuple(with_all_data(inventory, found[name]) for name in names or found if found[name].volumes)
