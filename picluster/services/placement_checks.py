"""Whether the services can run where the inventory wants them: next to their data, and each with ports of its own."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.core.model.containers import Port
from picluster.core.model.services import Run, Service
from picluster.inventory.value_reader import Table


def check_places(sections: Mapping[str, Table], candidates: Mapping[Service, Sequence[str]]) -> None:
    """`candidates` are the nodes of each service, without regard to its data."""
    for service, nodes in candidates.items():
        _check_data(sections[service.name], service, nodes)
    _check_copied(sections, tuple(candidates))
    places = {service: _places(service, nodes, tuple(candidates)) for service, nodes in candidates.items()}
    _check_ports(sections, places)


def _places(service: Service, candidates: Sequence[str], services: Sequence[Service]) -> list[str]:
    """A service that runs once goes only where its address goes, which needs the data of all of its services."""
    together = [other for other in services if other.address == service.address] if service.run is Run.ONCE else [service]
    return [node for node in candidates if not any(other.data_elsewhere(node) for other in together)]


def _check_data(section: Table, service: Service, candidates: Sequence[str]) -> None:
    for volume in service.volumes:
        if not volume.nodes:
            continue  # noted there
        if not set(volume.nodes) & set(candidates):
            problem = f"{service.name} can run on {', '.join(candidates)}, but its data is on {', '.join(volume.nodes)}"
            section.add("volumes", problem, f"Name a candidate of its address in [volumes.{volume.name}]")
        elif service.run is Run.ONCE and len(volume.nodes) > 1 and not volume.is_copied:
            problem = f"{service.name} runs once, and would find other data on each of {', '.join(volume.nodes)}"
            section.add(
                "volumes", problem, f'Add keep = "10 s" to [volumes.{volume.name}] for copies, or name one node there'
            )
        elif service.run is Run.EVERYWHERE and volume.is_copied:
            problem = f"{service.name} runs everywhere, but only one node at a time can change a copied volume"
            keys = " and ".join(
                (["keep"] if not volume.disks or len(volume.nodes) > 1 else []) + (["disks"] if volume.disks else [])
            )
            section.add("volumes", problem, f"Delete {keys} in [volumes.{volume.name}]: then each node has its own data")


def _check_copied(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    """A copied volume is in use on one node at a time, so all of its services have to move together."""
    owners: dict[str, Service] = {}
    for service in services:
        for volume in service.volumes:
            other = owners.setdefault(volume.name, service)
            if volume.is_copied and other.address != service.address:
                problem = f"{other.name} uses {volume.name} too, and may run on another node: it has another address"
                sections[service.name].add(
                    "volumes", problem, f"Give both the same address, or {service.name} its own volume"
                )


def _check_ports(sections: Mapping[str, Table], places: Mapping[Service, Sequence[str]]) -> None:
    """Services that may run on the same node need different ports, unless each has them at its own address."""
    owners: dict[str, list[tuple[Service, Port]]] = {}
    for service, nodes in places.items():
        for port in service.ports:
            rivals = [
                (other, taken) for other, taken in owners.get(str(port), ()) if other is not service and port.collides(taken)
            ]
            shared = [(other, taken, node) for other, taken in rivals for node in nodes if node in places[other]]
            for other, taken, node in shared[:1]:
                fix = "Choose another port, or candidates that the two do not share"
                if port.at != taken.at:
                    everywhere = other if port.at else service
                    fix = f'Choose another port, or add ports_at = "address" to [services.{everywhere.name}]'
                sections[service.name].add("ports", f"{service.name} and {other.name} both want port {port} on {node}", fix)
            owners.setdefault(str(port), []).append((service, port))
