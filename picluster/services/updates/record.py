"""An update as a node stores it, and what the node reports of it."""

from __future__ import annotations

import enum
import json
from collections.abc import Mapping
from dataclasses import field, replace
from typing import Any, cast

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.file_format import describe_newer_format
from picluster.core.model.serialization import from_plain, to_plain
from picluster.errors import ProvisionError
from picluster.provision.versions import Version
from picluster.services.updates.items import Item, parse_item, serialize_item


@frozen_dataclass
class LastUpdate:
    """What a node tells of the last update of some services, which a rollback would take back.

    The fields are the JSON of `services rollback --dry-run`.
    """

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


ITEM_FIELDS = ("new", "old", "leftovers")
VERSION_FIELDS = ("version", "version_before")


class Phase(enum.Enum):
    """How far an update has come on one node."""

    STAGED = "staged"
    """The new version is on this node, and waits for the result of the trial."""
    TRIAL = "trial"
    """The new version is tried on this node."""
    PROVEN = "proven"
    UNDONE = "undone"


class Side(enum.Enum):
    """The version whose files are in place."""

    OLD = "old"
    NEW = "new"
    MIXED = "mixed"
    """The files are being exchanged, so the service does not start."""


class DataState(enum.Enum):
    """What the trial has done to the data on this node."""

    UNTOUCHED = "untouched"
    CHANGING = "changing"
    ON_TRIAL = "on-trial"


@frozen_dataclass
class UpdateVolume:
    name: str
    path: str
    snapshots: bool = False
    """Whether it is a btrfs subvolume; otherwise its files have to be copied."""
    mirrored: bool = False
    saved: bool = True
    """Whether its earlier data is kept. If it is too large to copy, an undo leaves it as it is."""


@frozen_dataclass
class UpdateRecord:
    """One node's part in an update of the services that share their data."""

    name: str
    """The first of these services, in alphabetical order."""
    id: str
    units: tuple[str, ...]
    """The units of all these services, in the order of their start."""
    changed: tuple[str, ...]
    """The names of the services that change."""
    volumes: tuple[UpdateVolume, ...] = ()
    new: tuple[Item, ...] = ()
    """The files, images and stamps of the new version, as far as they differ from the old one's."""
    old: tuple[Item, ...] = ()
    """The files, images and stamps that an undo puts back."""
    inventory: str = ""
    """The inventory with the new version, in its stored format."""
    inventory_before: str = ""
    reloads: bool = False
    """Whether a reload is enough, if the units can do that."""
    rolls_back: str = ""
    """The ID of an earlier update that this one takes back."""
    data_from: str = ""
    """The name of saved data with which the new version starts; empty: the present data."""
    phase: Phase = Phase.STAGED
    side: Side = Side.OLD
    data: DataState = DataState.UNTOUCHED
    proven_s: float = 0.0
    """When its trial began, in seconds since 1970; 0 on nodes that did not make it."""
    version: Version | None = None
    """The new version; None in a stored record that names none."""
    version_before: Version | None = None
    app: str = ""
    """The app whose sections in the node's inventory are exchanged too, and with them its set of containers; or empty."""
    leftovers: tuple[Item, ...] = ()
    """The files and images of containers that the new version lacks. The controller removes them after the update."""
    excused: tuple[str, ...] = ()
    """Side parts that did not work before either. They restart, and are not judged."""
    running: tuple[str, ...] = ()
    """Those of the `units` that keep running while the data is saved, and during the trial. An undo restarts them too."""

    @property
    def mark(self) -> str:
        """The text with which a volume is marked when the new version has written its data."""
        return self.version.mark if self.version else self.id

    def matches_mark(self, mark: str) -> bool:
        """Return whether a volume's mark says that this update's new version has written the data.

        Digests are compared, since another run of `up` may have brought the same version.
        """
        has_same_form = len(mark.split()) == len(self.mark.split())
        return has_same_form and (Version.from_mark(mark).digest == self.version.digest if self.version else mark == self.id)

    @property
    def saved_name(self) -> str:
        """The name of the folder or snapshot that keeps the data from before this update."""
        return f"{'rolled-back' if self.rolls_back else 'before'}-{self.id}"

    def serialize(self) -> str:
        fields = cast("dict[str, Any]", to_plain(replace(self, new=(), old=(), leftovers=())))
        fields |= {name: [serialize_item(item) for item in getattr(self, name)] for name in ITEM_FIELDS}
        fields |= {name: version.to_stored() for name in VERSION_FIELDS if (version := getattr(self, name))}
        return json.dumps(fields)

    @classmethod
    def read(cls, text: str) -> UpdateRecord:
        """Parse a record from its stored JSON. Raises ProvisionError if it is damaged or has a later format."""
        try:
            fields = {**json.loads(text)}
            if not (problem := describe_newer_format(fields)):
                values: dict[str, Any] = {name: tuple(map(parse_item, fields.pop(name, ()))) for name in ITEM_FIELDS}
                values |= {name: Version.from_stored(fields.pop(name)) for name in VERSION_FIELDS if fields.get(name)}
                return replace(from_plain(cls, fields), **values)
        except (ValueError, TypeError) as error:
            problem = str(error)
        raise ProvisionError(f"the record of an update cannot be read: {problem}")


class TrialEnding(enum.Enum):
    """How a trial or a rehearsal of a new version has ended."""

    PROVEN = "proven"
    REFUSED = "refused"
    """The new version failed in the rehearsal, so the service was not touched."""
    UNDONE = "undone"
    IDLE = "idle"
    """The service does not run on this node."""
    UNSAVED = "unsaved"
    """Some data can neither be saved nor backed up, so the owner has to agree first."""


@frozen_dataclass
class TrialResult:
    verdict: TrialEnding
    reason: str = ""
    """Why the new version has failed. With `PROVEN`, it was kept nevertheless."""
    lines: tuple[str, ...] = ()
    """The last lines of output of the program that failed."""
    notes: tuple[str, ...] = ()
    """What was skipped, and where data is kept."""
    unsaved: tuple[str, ...] = ()
    """The paths of volumes that an undo has left as the new version wrote them."""
    is_down: bool = False
    """Whether the earlier version has failed too."""


class TrialEvent(enum.Enum):
    REHEARSAL_FAILED = "rehearsal-failed"
    READY = "ready"
    """Asks whether the trial may begin."""
    LIVE = "live"
    ENDED = "ended"
    """Asks whether the controller is still there to show the failure."""


@frozen_dataclass
class TrialMessage:
    """A line of progress on which the controller acts."""

    say: str
    event: TrialEvent
    lines: tuple[str, ...] = ()
    """The last lines of output of the program that failed."""
    watch_s: float = 0.0


class Conclusion(enum.Enum):
    """How a node without a trial ends an update."""

    OLD = "old"
    NEW = "new"
    FOLLOW = "follow"
    """The node takes the new version when that version's data has arrived."""


@frozen_dataclass
class TrialOptions:
    """How a node tries an update. On the command line, each option that is set is a word."""

    stage: bool = False
    """The node first stages the update, which may only change settings of containers."""
    rehearse: bool = False
    unsaved: bool = False
    """The owner agrees that some data cannot go back."""
    first: bool = False
    """No other node has tried the update yet, so it is watched for the whole `watch_s`."""
    keep: bool = False
    """The new version stays even if it fails, so it is not watched after its first answer."""
    unattended: bool = False
    """Nobody waits for the update, so its rehearsal takes its time."""
    gated: bool = False
    """The node first stages the update. After the rehearsal it waits until the other nodes have staged it too."""
    watched: bool = False
    """The owner is at the terminal, and gets no notification of a failure that the controller has seen."""

    def as_arguments(self) -> tuple[str, ...]:
        return tuple(name for name in self.__match_args__ if getattr(self, name))

    @classmethod
    def from_arguments(cls, arguments: tuple[str, ...]) -> TrialOptions:
        return cls(*(name in arguments for name in cls.__match_args__))


def offer_stamp_name(name: str) -> str:
    """Return the name of the stamp in which the controller hands an update to a node."""
    return f"update-{name}"
