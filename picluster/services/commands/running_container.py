"""Finds the container that a name means, and the node that runs it."""

from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.errors import PiclusterError
from picluster.provision.commands.ssh_session import Session
from picluster.services.commands.start_stop import require_services
from picluster.services.orders.control import get_service_view


def choose_container(inventory: Inventory, name: str, path: Path) -> Service:
    """Return the container service that the name means. Raises PiclusterError if there is none, or the name is ambiguous.

    The name of an app means its only container, or the only one that clients use. `path` names the inventory in messages.
    """
    parts = require_services(inventory, name, path)
    service = next((part for part in parts if len(parts) == 1 or part.name == name), None)
    if service is None and len(client_facing := [part for part in parts if part.is_used_by_clients]) == 1:
        [service] = client_facing
    if service is None:
        choices = ", ".join(f"{name}/{part.name.removeprefix(f'{name}-')}" for part in parts)
        raise PiclusterError(f"{name} has several containers. Choose one of {choices}")
    if service.container is None:
        raise PiclusterError(f"{name} does not run in a container. Log in to its node: picluster ssh NODE")
    return service


def find_running_nodes(session: Session, service: Service) -> list[Node]:
    """Ask the cluster on which nodes the service is active, and return them. Raises PiclusterError if it runs nowhere."""
    node_names = get_service_view(Cluster(session.pool, session.inventory).fetch_snapshot(), service.name).active_on
    nodes = [node for node in session.inventory.nodes if node.name in node_names]
    if not nodes:
        raise PiclusterError(f"{service.name} is not running on any node; picluster services shows why")
    return nodes
