"""Backups of services' data, as frozen values: `[backup]` of the inventory."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from picluster.core.conditions.reasons import Code
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.service_notes import format_start_check
from picluster.core.unit_steps import describe_interrupted_restore

BACKUP_RECORDS_PATH = "/var/lib/picluster/backups.json"
"""The file in which this node records the backups and rehearsals of each service."""
SHARED_BACKUP_RECORDS_PATH = "/run/picluster-backups.json"
"""A copy of the backup records that the companion can read."""
LATE_S = 2 * 86_400
"""A backup counts as old after this time. One missed night is made up for."""
RESTORING_MARKER = ".picluster-restoring"
"""A file in a volume from before a restore changes anything until it has finished. It is copied with the data, and while it
exists no service starts and no backup is made."""
REFILLING_MARKER = ".picluster-refilling"
"""A file in a mirrored volume while an update puts earlier data back. No service starts while it exists."""


def format_restore_conditions(service: str, paths: Iterable[str], *, is_last: bool = True) -> Iterator[str]:
    """Yield the line of a unit that skips a start while a restore of these volumes is unfinished (man 5 systemd.service).

    `paths` are the volumes' directories; without any, nothing is yielded. `is_last` marks the unit's last check, which
    removes the note of an earlier refusal if it passes.
    """
    if markers := [f"{path}/{RESTORING_MARKER}" for path in paths]:
        message = describe_interrupted_restore(service)
        yield f"ExecCondition=+{format_start_check(service, markers, Code.RESTORE_UNFINISHED, message, is_last=is_last)}"


@frozen_dataclass
class Backup:
    """Where the data of services is backed up to, when, and how many versions are kept."""

    to: str
    """A node's name, an absolute path, or a repository as restic writes it: `rest:https://nas/home`."""
    at: str = "03:30"
    """The local time of day."""
    days: int = 7
    """The last version of so many days is kept."""
    weeks: int = 4
    months: int = 6
    without: tuple[str, ...] = ()
    """Services that are left out."""
    also: str = ""
    """A second place, which gets versions of its own: a path or a repository."""

    @property
    def places(self) -> tuple[str, ...]:
        """The destinations of backups: the main one, and the second if there is one."""
        return (self.to, self.also) if self.also else (self.to,)

    @property
    def first_server(self) -> str:
        """The destination that a URL among the credentials stands for, since its password may not be in the inventory."""
        return next((place for place in self.places if ":" in place and not place.startswith("/")), self.to)

    @property
    def node(self) -> str:
        """The node that has the repository, or "" if the destination is a path or a remote repository."""
        return "" if "/" in self.to or ":" in self.to else self.to

    @property
    def path(self) -> str:
        """The repository's directory on the node that makes the backup, or "" if the destination is not a path."""
        return self.to if self.to.startswith("/") else ""
