"""What the nightly run remembers from one night to the next, and during one."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.nightly.rules.images import Sighting
from picluster.nightly.rules.report import Note


@frozen_dataclass
class Memory:
    sightings: Mapping[str, Sighting] = field(default_factory=dict)
    """By the reference of each image."""
    attempts: Mapping[str, int] = field(default_factory=dict)
    """How many updates to each digest were interrupted. A failure counts as `MOST_ATTEMPTS`."""
    tested: tuple[str, ...] = ()
    """The apps whose backups were tested, the latest last."""
    stopped_updates: tuple[str, ...] = ()
    """The system updates that were pending when one failed, as `list_update_names` gives them."""
    nights: Mapping[str, int] = field(default_factory=dict)
    """The result of `count_nights`."""


@frozen_dataclass
class UnfinishedRun:
    notes: tuple[Note, ...] = ()
    step: str = "its start"
    """What the run was doing, for a message."""
    is_rebooting: bool = False
    """Whether it was about to reboot its own node, as its last step."""


def choose_backup_to_test(apps: Sequence[str], tested: Sequence[str]) -> str:
    """Return the app whose turn it is: one that has had none, or else the one whose turn is longest ago."""
    return min(apps, key=lambda app: tested.index(app) if app in tested else -1, default="")
