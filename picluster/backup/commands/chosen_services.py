"""Finds the services that a backup command names, on the controller and on a node."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.backup.places import add_group_volumes
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import BackupError
from picluster.inventory.apps import find_service_with_data, has_own_backup
from picluster.inventory.value_reader import suggest_option


def filter_backed_up_names(inventory: Inventory, names: Sequence[str]) -> list[str]:
    """Return those of the names that the present inventory backs up. An app's name becomes that of its service with data.

    The repository may still have versions under the other names.
    """
    excluded_names = inventory.backup.without if inventory.backup else ()
    backed_up_names = {
        service.name
        for service in inventory.services
        if has_own_backup(inventory, service) and service.name not in excluded_names
    }
    return [name for name in (find_service_with_data(inventory, name) for name in names) if name in backed_up_names]


def resolve_backup_services(inventory: Inventory, names: Sequence[str]) -> tuple[Service, ...]:
    """Return the named services, or without names all that have volumes, each with the volumes of its whole group.

    Raises BackupError if a named service is unknown, has no volumes, or is left out of backups.
    """
    services_by_name = {service.name: service for service in inventory.services}
    names = [find_service_with_data(inventory, name) for name in names]
    for name in names:
        if name not in services_by_name:
            raise BackupError(
                f"there is no service {name} in the inventory. {suggest_option(name, tuple(services_by_name))}"
            )
        if not services_by_name[name].volumes:
            fix = f'Define its data: volumes = ["{name}"] in [services.{name}], and a section [volumes.{name}]'
            raise BackupError(f"{name} has no volumes, so there is nothing to back up. {fix}")
        if inventory.backup and name in inventory.backup.without:
            raise BackupError(f"{name} is excluded from backups. Remove it from `without` in [backup]")
    return tuple(
        add_group_volumes(inventory, services_by_name[name])
        for name in names or services_by_name
        if has_own_backup(inventory, services_by_name[name])
    )
