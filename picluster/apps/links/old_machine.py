"""What is known of a machine with Docker, and where each of its containers will run."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import field

from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Port
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.inventory.apps import apps_of
from picluster.inventory.images.known_images import find_known_image
from picluster.services.links.peers import get_links


@frozen_dataclass
class OldMachine:
    """A machine with Docker, with the results of searching its containers' settings for links."""

    name: str
    address: str
    """The machine's IPv4 address in the network of the Pis; empty if it has none."""
    projects: Sequence[OldProject]
    lines: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The lines that may name a container or the machine, by the path of their file. They may be secret."""
    unsearched: Sequence[str] = ()
    """The folders that were not searched completely."""
    listening: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """The TCP ports that are open to the house, by the ID of each container in the machine's network."""


@frozen_dataclass
class PlacedContainer:
    """A container of Docker, with the service and floating address that it gets on the Pis, if it moves."""

    old: OldContainer
    project: str
    ports: tuple[Port, ...]
    """The ports that it has on the machine."""
    service: Service | None = None
    """The service that the container becomes, or has become; None if it stays with Docker."""
    new_address: str = ""

    @property
    def app(self) -> str:
        """The name of the container's app on the Pis; empty if it stays with Docker."""
        return self.service.app if self.service else ""

    @property
    def name(self) -> str:
        """The name for messages: `APP` or `APP/PART` if the container moves, or else its name in Docker."""
        if not self.service:
            return self.old.name
        return self.app if self.service.name == self.app else f"{self.app}/{self.old.part}"

    @property
    def is_proxy(self) -> bool:
        """Whether the container is a reverse proxy that sites replace. Its links are routes, which have decisions of their
        own."""
        return not self.service and find_known_image(self.old.image).instead == "sites"


def place_containers(machine: OldMachine, inventory: Inventory) -> Iterator[PlacedContainer]:
    """Yield each container of the machine with the service and address that it gets. Stopped ones that stay are skipped."""
    services = {service.name: service for service in inventory.services}
    service_by_part: dict[tuple[str, str], Service] = {}
    for app in apps_of(inventory).values():
        host, _, project_name = app.origin.partition(":")
        for part, name in app.parts.items():
            if host == machine.name or (machine.address and get_links(services[name]).old_address == machine.address):
                service_by_part |= {
                    (project, part): services[name]
                    for project in ([project_name] if project_name else [app.name, app.project])
                }
    for project in machine.projects:
        for container in project.containers:
            ports = (*container.ports, *(Port(number, number) for number in machine.listening.get(container.id, ())))
            service = service_by_part.get((project.name, container.part))
            floating = inventory.configuration.find_address(service.address or "") if service else None
            if service or container.is_running:
                yield PlacedContainer(container, project.name, ports, service, str(floating.address) if floating else "")
