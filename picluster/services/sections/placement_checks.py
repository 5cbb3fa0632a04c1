"""Checks that the services can run where the inventory wants them: next to their data, and each with ports of its own."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.core.model.containers import Port
from picluster.core.model.services import RunMode, Service
from picluster.inventory.value_reader import Table


def check_placement(sections: Mapping[str, Table], candidates: Mapping[Service, Sequence[str]]) -> None:
    """Record in `sections` where services cannot reach their volumes, or would need the same port on one node.

    `candidates` are the nodes of each service, without regard to its data.
    """
    for service, nodes in candidates.items():
        _check_volumes(sections[service.name], service, nodes)
    _check_shared_copied_volumes(sections, tuple(candidates))
    possible_nodes = {
        service: _list_possible_nodes(service, nodes, tuple(candidates)) for service, nodes in candidates.items()
    }
    _check_ports(sections, possible_nodes)


def _list_possible_nodes(service: Service, candidates: Sequence[str], services: Sequence[Service]) -> list[str]:
    """Return the candidates that have the data which the service needs.

    A single-instance service goes only where its address goes, which needs the data of all services at that address.
    """
    moving_together = (
        [other for other in services if other.address == service.address] if service.run is RunMode.ONCE else [service]
    )
    return [node for node in candidates if not any(other.describe_missing_data(node) for other in moving_together)]


def _check_volumes(section: Table, service: Service, candidates: Sequence[str]) -> None:
    """Record a mistake for each volume that is on none of the candidates, or whose copying does not suit the service's
    `run`."""
    for volume in service.volumes:
        if not volume.nodes:
            continue  # The volume's own section reports this.
        if not set(volume.nodes) & set(candidates):
            problem = f"{service.name} can run on {', '.join(candidates)}, but its data is on {', '.join(volume.nodes)}"
            section.add("volumes", problem, f"Add one of its address's candidate nodes to [volumes.{volume.name}]")
        elif service.run is RunMode.ONCE and len(volume.nodes) > 1 and not volume.is_copied:
            problem = (
                f"{service.name} is single-instance, but would find different data on each of {', '.join(volume.nodes)}"
            )
            section.add(
                "volumes", problem, f'Add keep = "10 s" to [volumes.{volume.name}] to replicate it, or list only one node'
            )
        elif service.run is RunMode.EVERYWHERE and volume.is_copied:
            problem = f"{service.name} runs everywhere, but only one node at a time can change a copied volume"
            keys = " and ".join(
                (["keep"] if not volume.disks or len(volume.nodes) > 1 else []) + (["disks"] if volume.disks else [])
            )
            section.add("volumes", problem, f"Delete {keys} in [volumes.{volume.name}] so that each node has its own data")


def _check_shared_copied_volumes(sections: Mapping[str, Table], services: Sequence[Service]) -> None:
    """Record a mistake if services with different addresses share a copied volume, which only one node can use at a time.

    `sections` has each service's inventory table by name, and receives the mistakes.
    """
    owners: dict[str, Service] = {}
    for service in services:
        for volume in service.volumes:
            other = owners.setdefault(volume.name, service)
            if volume.is_copied and other.address != service.address:
                problem = f"{other.name} uses {volume.name} too, but has a different address, so it may run on another node"
                sections[service.name].add(
                    "volumes", problem, f"Give both the same address, or give {service.name} its own volume"
                )


def _check_ports(sections: Mapping[str, Table], possible_nodes: Mapping[Service, Sequence[str]]) -> None:
    """Record a mistake if two services that may run on one node want the same port, unless each has it at its own address.

    `possible_nodes` maps each service to check to the nodes on which it may run. `sections` has each service's inventory
    table by name, and receives the mistakes.
    """
    owners: dict[str, list[tuple[Service, Port]]] = {}
    for service, nodes in possible_nodes.items():
        for port in service.ports:
            rivals = [
                (other, other_port)
                for other, other_port in owners.get(str(port), ())
                if other is not service and port.collides(other_port)
            ]
            conflicts = [
                (other, other_port, node) for other, other_port in rivals for node in nodes if node in possible_nodes[other]
            ]
            for other, other_port, node in conflicts[:1]:
                fix = "Choose another port, or run the two on different candidate nodes"
                if port.at != other_port.at:
                    unbound_service = other if port.at else service
                    fix = f'Choose another port, or add ports_at = "address" to [services.{unbound_service.name}]'
                sections[service.name].add("ports", f"{service.name} and {other.name} both need port {port} on {node}", fix)
            owners.setdefault(str(port), []).append((service, port))
