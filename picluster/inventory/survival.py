"""Whether services survive a dead Pi, as far as the inventory tells."""

from __future__ import annotations

from collections.abc import Sequence

from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Run, Service
from picluster.inventory.apps import apps_of

DATABASES = ("postgres", "postgis", "pgvector", "timescaledb", "mariadb", "mysql", "mongo", "influxdb", "couchdb")
"""Names of images."""


def homes_of(inventory: Inventory, service: Service) -> list[str]:
    """The nodes that can run it. One that runs once needs the data of all others at its address."""
    floating = inventory.configuration.floating(service.address or "") if service.run is Run.ONCE else None
    nodes = (node.name for node in inventory.candidates(service) if not service.data_elsewhere(node.name))
    return [name for name in nodes if floating is None or floating.is_home(name)]


def keeps_no_data(image: str, options: Sequence[str]) -> bool:
    """For a container without a volume: whether it is a database that is meant to have one."""
    has_mount = any(option.startswith(("--tmpfs", "--volume", "--mount")) for option in options)
    return program_of(image) in DATABASES and not has_mount


def program_of(image: str) -> str:
    """Its name without registry, owner and version."""
    return image.partition("@")[0].rpartition("/")[2].partition(":")[0]


def survives(inventory: Inventory, name: str, services: Sequence[Service]) -> bool:
    return not _app_obstacle(inventory, name) and not _obstacle(inventory, services)


def told_survival(inventory: Inventory, name: str, services: Sequence[Service]) -> str:
    """One line for these services, which have that name together."""
    if obstacle := _app_obstacle(inventory, name):
        return f"! {name} does not work on these Pis: {obstacle}."
    if obstacle := _obstacle(inventory, services):
        return f"! {name} does not survive a dead Pi: {obstacle}."
    lost_s = max((volume.copy_s for service in services for volume in service.volumes), default=0)
    loss = f", and loses about the last {lost_s} s of its changes" if lost_s else ""
    needs = [path for service in services for path in service.devices]
    needs += [path for service in services if service.container for path in service.container.shares]
    condition = f", if each of its Pis has {' and '.join(dict.fromkeys(needs))}" if needs else ""
    return f"✓ {name} survives a dead Pi{loss}{condition}."


def survival_lines(inventory: Inventory) -> list[str]:
    """A line for each app and each other service; those that do not survive come last."""
    groups: dict[str, list[Service]] = {}
    for service in inventory.services:
        groups.setdefault(service.title, []).append(service)
    names = sorted(groups, key=lambda name: not survives(inventory, name, groups[name]))
    return [told_survival(inventory, name, groups[name]) for name in names]


def _app_obstacle(inventory: Inventory, name: str) -> str:
    app = apps_of(inventory).get(name)
    return app.obstacle if app else ""


def _obstacle(inventory: Inventory, services: Sequence[Service]) -> str:
    """The cause and the cure; empty if there is none."""
    configuration = inventory.configuration
    if (
        any(service.address for service in services)
        and len(configuration.voters) + configuration.tie_breaker <= configuration.majority
    ):
        return "without it the voters have no majority. Add a third Pi, or a witness: picluster node add"
    for service in services:
        if len(homes := homes_of(inventory, service)) < 2:
            return _why_alone(inventory, service, homes)
        if service.container and not service.volumes and keeps_no_data(service.container.image, service.container.options):
            return f"the database {service.name} has no volume, so it would start empty. Give it one"
    return ""


def _why_alone(inventory: Inventory, service: Service, homes: Sequence[str]) -> str:
    together = inventory.services_of(service.address) if service.address and service.run is Run.ONCE else (service,)
    owners: dict[Volume, Service] = {volume: other for other in (*together, service) for volume in other.volumes}
    for volume, owner in owners.items():
        if len(volume.nodes) < 2:
            is_whole = volume.name == owner.app
            what, section = ("its data", "apps") if is_whole else (f"the volume {volume.name}", "volumes")
            keep = "" if volume.is_copied or owner.run is Run.EVERYWHERE else ', and keep = "10 s"'
            return f"{what} is only on {volume.nodes[0]}. Add a second node to nodes in [{section}.{volume.name}]{keep}"
    if len(inventory.candidates(service)) < 2:
        key = f"nodes in [apps.{service.app}]" if service.app else f"candidates in [addresses.{service.address}]"
        return f"only {homes[0]} may run it. Add a second node{f' to {key}' if service.address else ''}"
    return f"{homes[0] if homes else 'no node'} alone has all of its data. Give all of its volumes the same nodes"
