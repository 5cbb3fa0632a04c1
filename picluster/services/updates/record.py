"""An update as a node stores it, and what the node reports of it."""

from __future__ import annotations

import enum
import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from picluster.core.model.containers import MOUNTS, SEEDS, unit_of
from picluster.core.model.file_format import newer_format
from picluster.core.model.serialization import plain, rebuilt
from picluster.errors import ProvisionError
from picluster.provision.versions import Version

PROGRAM = ("/opt/picluster/bin/python3", "-m", "picluster.services.updates.system.program")


class Phase(enum.Enum):
    STAGED = "staged"
    """The new version is on this node, and waits for the result of the trial."""
    TRIAL = "trial"
    """The new version is tried on this node."""
    PROVEN = "proven"
    UNDONE = "undone"


class Side(enum.Enum):
    """Whose files are in place."""

    OLD = "old"
    NEW = "new"
    MIXED = "mixed"
    """They are being exchanged, so the service does not start."""


class Data(enum.Enum):
    """What the trial has done to the data on this node."""

    UNTOUCHED = "untouched"
    CHANGING = "changing"
    ON_TRIAL = "on-trial"


@dataclass(frozen=True, slots=True)
class UpdateVolume:
    name: str
    path: str
    snapshots: bool = False
    """Whether it is a btrfs subvolume; otherwise its files have to be copied."""
    mirrored: bool = False
    saved: bool = True
    """False: it is too large to copy, so an undo leaves it as it is."""


@dataclass(frozen=True, slots=True)
class Update:
    """A change of the services that share their data: mostly of one."""

    name: str
    """The first of these services, in alphabetical order."""
    id: str
    units: tuple[str, ...]
    """Of all of them, in the order of their start."""
    changed: tuple[str, ...]
    """The names of those that change."""
    volumes: tuple[UpdateVolume, ...] = ()
    new: tuple[str, ...] = ()
    """The steps that put the new version in place, each as JSON (`picluster.provision.steps.encoded`)."""
    old: tuple[str, ...] = ()
    inventory: str = ""
    """The text that describes the new version."""
    inventory_before: str = ""
    reloads: bool = False
    """Whether a reload is enough, if the units can do that."""
    rolls_back: str = ""
    """The ID of an earlier update that this one takes back."""
    data_from: str = ""
    """The name of saved data with which the new version starts; empty: the present data."""
    phase: Phase = Phase.STAGED
    side: Side = Side.OLD
    data: Data = Data.UNTOUCHED
    proven_s: float = 0.0
    """When its trial began, in seconds since 1970; 0 on nodes that did not make it."""
    version: Version | None = None
    """None in records of picluster 0.3.0."""
    version_before: Version | None = None
    app: str = ""
    """With a name, that app's sections in the node's inventory are exchanged too, and with them its set of containers."""
    leftovers: tuple[str, ...] = ()
    """The steps that remove the containers which the new version lacks. They follow its conclusion."""
    excused: tuple[str, ...] = ()
    """Side parts that did not work before either. They restart, and are not judged."""

    @property
    def mark(self) -> str:
        """Of the data that the new version has written."""
        return self.version.mark if self.version else self.id

    def is_named_by(self, mark: str) -> bool:
        """Another run of `up` may have brought the same version."""
        is_whole = len(mark.split()) == len(self.mark.split())
        return is_whole and (Version.of_mark(mark).digest == self.version.digest if self.version else mark == self.id)

    @property
    def saved_name(self) -> str:
        """The name under which the data is kept that it replaces."""
        return f"{'rolled-back' if self.rolls_back else 'before'}-{self.id}"

    def written(self) -> str:
        return json.dumps(plain(self))

    @classmethod
    def read(cls, text: str) -> Update:
        """Raises ProvisionError."""
        try:
            found = json.loads(text)
            if not (problem := newer_format(found)):
                return rebuilt(cls, found)
        except (ValueError, TypeError) as error:
            problem = str(error)
        raise ProvisionError(f"the record of an update cannot be read: {problem}")


class Verdict(enum.Enum):
    PROVEN = "proven"
    REFUSED = "refused"
    """It failed in the rehearsal, so the service was not touched."""
    UNDONE = "undone"
    IDLE = "idle"
    """The service does not run on this node."""
    UNSAVED = "unsaved"
    """Some data can neither be saved nor backed up, so the owner has to agree first."""


@dataclass(frozen=True, slots=True)
class Result:
    """Of a trial."""

    verdict: Verdict
    reason: str = ""
    lines: tuple[str, ...] = ()
    """The last ones of the program that failed."""
    notes: tuple[str, ...] = ()
    """What was skipped, and where data is kept."""
    unsaved: tuple[str, ...] = ()
    """The paths of volumes that an undo has left as the new version wrote them."""
    is_down: bool = False
    """Whether the earlier version has failed too."""


def offer_name(name: str) -> str:
    """The stamp in which the controller hands an update to a node."""
    return f"update-{name}"


def is_of_parts(subject: str, names: Iterable[str]) -> bool:
    """Whether this unit, or this path on a node, belongs to one of these containers alone."""
    places = (
        place
        for name in names
        for place in (f"/etc/systemd/system/{unit_of(name)}", f"{MOUNTS}/{name}/", f"{SEEDS}/{name}/")
    )
    return (subject if subject.startswith("/") else f"/etc/systemd/system/{subject}").startswith((*places,))


def step_texts(steps: Iterable[Mapping[str, Any]]) -> tuple[str, ...]:
    return tuple(json.dumps(step, sort_keys=True) for step in steps)
