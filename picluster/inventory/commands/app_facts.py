"""What the inventory tells of an app: where it runs, how clients reach it, what is replicated, and what it needs."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator, Sequence

from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.texts.layout import format_table
from picluster.inventory.apps import DataFolder, apps_of, services_named
from picluster.inventory.survival import list_needed_paths, list_possible_hosts


def describe_app(inventory: Inventory, name: str) -> list[str]:
    """Return an indented table of the app's facts, without empty rows."""
    services = services_named(inventory, name)
    floating = inventory.configuration.find_address(services[0].address or "")
    volumes = [volume for service in services for volume in service.volumes]
    replicated = [volume.name for volume in volumes if len(volume.nodes) > 1]
    app = apps_of(inventory)[name]
    unreplicated = [_name_folder(folder) for folder in app.data if folder.volume not in replicated]
    ports = list(dict.fromkeys(_list_open_ports(services)))
    open_ports = f"{'port' if len(ports) == 1 else 'ports'} {', '.join(ports)}" if ports else "no port open to your network"
    if any(service.container and service.container.uses_host_network for service in services):
        open_ports = "any port that it opens on the host network"
    rows = {
        "runs on": [" or ".join(list_possible_hosts(inventory, services[0]))],
        "address": [f"{floating.address}, {open_ports}"] if floating else [],
        "sites": [site for service in services for site in service.sites],
        "shared network": [network for network, _ in app.hosts if not network.startswith(f"{app.project}_")],
        "replicated": [_name_folder(folder) for folder in app.data if folder.volume in replicated],
        "not replicated": [*unreplicated, *_list_written_node_paths(services)],
        "needs": [path for service in services for path in list_needed_paths(service)],
    }
    filled_rows = [(label, ", ".join(dict.fromkeys(values))) for label, values in rows.items() if any(values)]
    return format_table(filled_rows, indent="  ")


def _name_folder(folder: DataFolder) -> str:
    """Return its path as the Compose file writes it, or the name of a volume."""
    return folder.origin if folder.origin and not folder.origin.endswith("/_data") else posixpath.basename(folder.path)


def _list_open_ports(services: Sequence[Service]) -> Iterator[str]:
    for service in services:
        if (container := service.container) is None:
            continue
        yield from (str(port) for port in service.ports if port.number not in container.door_ports)
        for ports in (ports for ports in container.network.unmanaged_ports if ports.number and not ports.at):
            last = f"-{ports.number + ports.count - 1}" if ports.count > 1 else ""
            yield f"{ports.number}{last}{'' if ports.protocol == 'tcp' else f'/{ports.protocol}'}"


def _list_written_node_paths(services: Sequence[Service]) -> Iterator[str]:
    """Yield the shares and the paths of the node that containers may write to, except devices and sockets."""
    for service in services:
        if (container := service.container) is None:
            continue
        sources = [mount.source for mount in container.mounts if not mount.read_only]
        sources += [mount.source for mount in container.unmanaged_mounts if "ro" not in mount.flags]
        skipped = ("/dev", "/proc", "/sys", *(volume.path for volume in service.volumes))
        yield from (
            source
            for source in sources
            if source.startswith("/") and not source.endswith(".sock") and not any(is_within(source, one) for one in skipped)
        )
