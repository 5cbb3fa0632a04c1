"""Finds a service's container on this node, for the owner's commands. This needs the full installation."""

from __future__ import annotations

from picluster.agent.system.service_processes import ServiceProcesses
from picluster.provision.remote.card.containers import StoredContainer, find_first_process, list_containers
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node

NOT_STARTED = 125
"""The exit code of `docker exec` for its own errors."""


def find_running_container(service: str) -> tuple[StoredContainer, int] | None:
    """Return the container with its first process. A rehearsal's copy has another name, and so is never found."""
    node = Node()
    for container in list_containers(node):
        if container.name == service and (pid := find_first_process(node, container)):
            return container, pid
    return None


def refuse_paused_service(service: str) -> None:
    """Raise Failure if the service is paused on this node, since another one may be running it by now."""
    if ServiceProcesses().is_frozen(service):
        raise Failure(f"{service} is paused on this node because its lease is late. See picluster ps")
