"""What the inventory assigns to the replicator of one node, and which edits it can follow while it runs."""

from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Configuration, Inventory, Node
from picluster.core.model.services import RunMode


class Assignment:
    def __init__(self, inventory: Inventory, node: str) -> None:
        services = inventory.services
        self.inventory = inventory
        self.volumes = {volume.name: volume for service in services for volume in service.volumes if volume.is_copied}
        """All copied volumes by name, including those of other nodes."""
        self.local_volumes = [volume for volume in self.volumes.values() if node in volume.nodes]
        self.users = {
            name: [service.name for service in services if volume in service.volumes]
            for name, volume in self.volumes.items()
        }
        """The names of services, by the name of their volume."""
        addresses = {volume.name: service.address for service in services for volume in service.volumes}
        self.services_at_address = {
            name: [service.name for service in services if service.run is RunMode.ONCE and service.address == address]
            for name, address in addresses.items()
        }
        """The names of the single-instance services at the address of each volume's services."""
        self.container_volumes = {volume.name for service in services if service.container for volume in service.volumes}
        self.moving_services = {
            service.name: service.moving_volumes[0]
            for service in services
            if service.moving_volumes and not service.describe_missing_data(node)
        }
        """The name of one volume of each service that may run here and on another node."""
        self.tcp_ports = {port for service in services for port in service.tcp_ports}


def explain_restart(old: Assignment, new: Assignment) -> str:
    """Return why the replicator has to restart for this edit, or an empty text.

    It follows new volumes, and services that come, go or change. But a volume that it has begun to serve keeps its
    settings, its peers and its lease for the life of the process.
    """
    if extract_membership(old.inventory) != extract_membership(new.inventory):
        return "the subnet, nodes or voters have changed"
    for volume in old.local_volumes:
        if new.volumes.get(volume.name) != volume:
            return f"the volume {volume.name} has changed or was removed"
        if _list_leases(old, volume).isdisjoint(_list_leases(new, volume)):
            return f"the volume {volume.name} has a different lease"
        if volume.mirrored and old.tcp_ports != new.tcp_ports:
            return f"the mirror of {volume.name} may need another port"
    return ""


def extract_membership(inventory: Inventory) -> Inventory:
    """Return the part of the inventory that the replicator keeps from its start. It gets no more than this, so that nothing
    else can be out of date after a reload."""
    nodes = (Node(node.name, address=node.address, port=node.port) for node in inventory.nodes)
    configuration = Configuration(inventory.configuration.epoch, inventory.configuration.voters, ())
    return Inventory("", tuple(sorted(nodes, key=lambda node: node.name)), configuration, inventory.subnet)


def _list_leases(assignment: Assignment, volume: Volume) -> set[object]:
    """Return the name and floating address of each service that uses the volume."""
    return {(service.name, service.address) for service in assignment.inventory.services if volume in service.volumes}
