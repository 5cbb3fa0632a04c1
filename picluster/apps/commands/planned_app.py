"""What is known of a new app before it is planned, and the plan that results."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from pathlib import Path

from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import ServiceDraft
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.mounts.plan import FolderPlan
from picluster.apps.routes.decisions import append_doubt
from picluster.apps.routes.route import Route
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_first_few
from picluster.inventory.apps import Weight, apps_of, services_named
from picluster.inventory.images.known_images import ImageRole, find_known_image


@frozen_dataclass
class AppFacts:
    """Facts about a new app beyond its Compose file: from the Docker that runs it, and from other apps."""

    origin: str = ""
    """The machine and project that the app comes from, as in the key `from`; empty for a local folder."""
    url: str = ""
    """The URL that a reverse proxy with its own settings has for the app."""
    images: Mapping[str, str] = field(default_factory=dict)
    """The images that Docker has built, by service of the Compose file."""
    exposed: Mapping[str, Sequence[int]] = field(default_factory=dict)
    """The ports that the containers expose, by service of the Compose file."""
    list_image_ports: Callable[[str], Sequence[int]] | None = None
    """A function that returns the ports which an image exposes; none if they are unknown."""
    project: str = ""
    """The name that the routes have for the app."""
    routes: Sequence[Route] | None = None
    """The routes of the app and of all other containers on its machine. If it is None, the app's labels are read."""
    machine_address: str = ""
    site_secrets: Mapping[Path, str] = field(default_factory=dict, repr=False)
    """The files of users that were planned for the apps before it."""
    nodes: Sequence[str] = ()
    ssd_nodes: frozenset[str] = frozenset()
    read_file: Callable[[str, str], str] | None = None
    """A function that takes a service of the Compose file and a path in its container, and returns the text there."""
    folders: OldFolders = field(default_factory=OldFolders)
    taken_addresses: frozenset[str] = frozenset()
    """The floating addresses of the apps before it, which the inventory may lack."""


@frozen_dataclass
class PlannedApp:
    """An app as it would be added to the inventory, with the notes for the owner."""

    name: str
    text: str
    """The text of the inventory with the app in it."""
    after: Inventory
    """The inventory with the app in it."""
    sections: str
    """The TOML text of the new sections."""
    keys: Mapping[str, object]
    imported: ConvertedProject
    data_bytes: int | None
    """The size of the app's present data; None if some of it may not be read."""
    notes: Sequence[str]
    sites: SitePlan
    folders: FolderPlan
    is_keep_chosen: bool = False
    """Whether `keep` follows from the storage of its nodes, and not from the owner's word."""
    external_networks: frozenset[str] = frozenset()
    missing_documents: Sequence[str] = ()

    @property
    def obstacle(self) -> str:
        """The reason why the app cannot work on the Pis; empty if there is none."""
        weight, note = apps_of(self.after)[self.name].heaviest or (None, "")
        return note if weight is Weight.DOES_NOT_WORK else ""

    def add_doubts(self, verdict: str) -> str:
        """Return the verdict with what holds only while the app is new, so that `check` cannot tell."""
        doubts = [decision.doubt for decision in self.folders.decisions if decision.doubt][:1]
        if "from" not in self.keys:
            doubts += [
                f"{draft.name} needs port {port} for its first-time setup. Publish that port, or copy its existing data"
                for draft in self.imported.services
                if (port := find_known_image(draft.image).setup_port) and not find_open_port(draft, port, self.after)
            ]
            if paths := self.missing_documents:
                doubts.append(f"there is no {join_first_few(paths)}. Create what is missing, or copy the app's data")
            if parts := self._list_parts_without_proxy():
                doubts.append(f"no site or proxy uses the exposed ports of {join_first_few(parts)}")
        return append_doubt(verdict, ". Also, ".join(doubts)) if doubts and verdict.startswith("✓") else verdict

    def _list_parts_without_proxy(self) -> list[str]:
        """Return the programs that expose a port to a network outside their project, in which no other app is."""
        other_apps = (app for app in apps_of(self.after).values() if app.name != self.name)
        used_networks = {network for app in other_apps for network, _ in app.hosts}
        with_sites = {service.name for service in services_named(self.after, self.name) if service.sites}
        return [
            part
            for part, draft in zip(self.imported.names, self.imported.services, strict=True)
            if any((port, "tcp") not in draft.published for port in self.imported.exposed[part])
            and draft.name not in with_sites
            and find_known_image(draft.image).role is ImageRole.APP
            and draft.networks & self.external_networks
            and not draft.networks & used_networks
        ]


def find_open_port(draft: ServiceDraft, container_port: int, inventory: Inventory | None = None) -> int:
    """Return the number under which clients reach a TCP port of the container, also by a site in `inventory`; or 0."""
    services = (service for service in (inventory.services if inventory else ()) if service.name == draft.name)
    ports = (*draft.ports, *(port for service in services for port in service.ports))
    numbers = (port.number for port in ports if (port.inside, port.protocol) == (container_port, "tcp"))
    return container_port if draft.host_network else next(numbers, 0)
