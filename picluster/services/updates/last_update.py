"""What a node tells of the last update of some services, which a rollback would take back."""

from collections.abc import Mapping
from dataclasses import field

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class LastUpdate:
    """The fields are the JSON of `services rollback --dry-run`."""

    id: str = ""
    name: str = ""
    """The name that the group of services had then."""
    versions: str = ""
    """This is equal on nodes that went from the same version to the same one. It is short, since it covers secrets."""
    number: int = 0
    """The number of the installed version."""
    changed: tuple[str, ...] = ()
    """The names of the services that the update has changed."""
    units: tuple[str, ...] = ()
    running: tuple[str, ...] = ()
    """Those of the units that keep running in a rollback that keeps the data."""
    app: str = ""
    """The app whose containers the update has exchanged in the inventory, if any."""
    sections: str = ""
    """The earlier containers of `app`, in the inventory's stored format."""
    unsaved: tuple[str, ...] = ()
    """The paths of the volumes that were too large to save."""
    tried_s: float = 0.0
    """The time of the update, in seconds since 1970."""
    uses_data: bool = False
    """Whether the update has saved any volume, which a rollback would put back."""
    has_data: bool = False
    """Whether this node still has the earlier data."""
    images: Mapping[str, str] = field(default_factory=dict)
    """The ID of each service's earlier image."""
    has_files: bool = False
    """Whether the update has changed files that the owner has given."""
    written: int = 0
    """How many files of the data were written since the update."""
    newest: tuple[str, ...] = ()
    """The paths of the few files that were written last, those in mounts first."""
    address_note: str = ""
    """A note for the owner if the services have got another address, which stays."""
