"""What is known of a new app before it is planned, and the plan that results."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from pathlib import Path

from picluster.apps.commands.site_plan import SitePlan
from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.mounts.plan import FolderPlan
from picluster.apps.routes.route import Route
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.inventory.apps import Weight, apps_of
from picluster.inventory.survival import ALSO, find_app_needs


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
    """The nodes in the order in which they should get the app; empty if the inventory tells that."""
    room_bytes: Mapping[str, int] = field(default_factory=dict)
    """The free space of the nodes that may get a third copy of its data."""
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

    @property
    def obstacle(self) -> str:
        """The reason why the app cannot work on the Pis; empty if there is none."""
        weight, note = apps_of(self.after)[self.name].heaviest or (None, "")
        return note if weight is Weight.DOES_NOT_WORK else ALSO.join(find_app_needs(self.after, self.name).obstacles)
