"""Finds the settings of the installed version. After an undo or a rollback, the node's inventory has others."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import chain
from pathlib import Path

from picluster.core.model.services import Service
from picluster.core.private_values import format_values
from picluster.inventory.stored import read_installed
from picluster.provision.versions import STAMPS
from picluster.services.containers.private_values import collect_values, has_hidden_values, reveal_service, values_path
from picluster.services.updates.node_paths import OPEN, PREVIOUS, RESTORED
from picluster.services.updates.record import UpdateRecord
from picluster.services.updates.system.migrations import read_installed_values
from picluster.services.updates.versions import has_settings_of
from picluster.volumes.system.data_versions import installed_version


def find_installed_service(service: Service, state: Path = Path(STAMPS).parent, root: Path = Path("/")) -> Service | None:
    """Return the service with the container, ports and devices of its installed version, or None if no record has them.

    Raises OSError or ProvisionError. `state` is the node's state directory, with the version stamps and the records of
    updates. `root` is the top of its file system.
    """
    version = installed_version(service.name, state / "stamps")
    inventories = filter(None, map(read_installed, _read_other_inventories(state / "updates")))
    earlier = (other for inventory in inventories for other in inventory.services if other.name == service.name)
    values = read_installed_values(service.name, root)
    match = next((one for one in chain([service], earlier) if has_settings_of(reveal_service(one, values), version)), None)
    return match and replace(service, container=match.container, ports=match.ports, devices=match.devices)


def prepare_values_file(service: Service, new_files: Mapping[str, str], folder: Path) -> str:
    """Return a file with the private values for a copy of the service's container, or "" if it has none. Raises OSError.

    `new_files` has the places of the files of another version. Only root may enter `folder`.
    """
    is_hidden = has_hidden_values(service.container)
    if is_hidden and values_path(service.name) in new_files:
        return new_files[values_path(service.name)]
    values = read_installed_values(service.name) if is_hidden else collect_values(service.container)
    if not (is_hidden or values):
        return ""
    (file := folder / f"{service.name}.values").write_bytes(format_values(values))
    return str(file)


def _read_other_inventories(updates: Path) -> Iterator[str]:
    """Yield the texts of the inventories that the records of open, concluded and undone updates keep in this folder."""
    for file in updates.glob(f"*/{RESTORED.format('*')}"):
        yield file.read_text(encoding="utf-8", errors="surrogateescape")
    for file in (*updates.glob(f"*/{OPEN}"), *updates.glob(f"*/{PREVIOUS}")):
        update = UpdateRecord.read(file.read_text(encoding="utf-8"))
        yield from (update.inventory, update.inventory_before)
