"""The settings of a round of `picluster up`."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

from picluster.controller.cluster.installed_files import InstalledFiles
from picluster.controller.cluster.installed_inventory import (
    InstalledServices,
)
from picluster.controller.edits.outdated_copies import IfOutdated


@dataclass(frozen=True, kw_only=True)
class UpSettings:
    """Says what a run sets up, and how."""

    names: tuple[str, ...] = ()
    """The apps and services whose edits are applied; all if it is empty."""
    yes: bool = False
    json: bool = False
    limit: tuple[str, ...] = ()
    """The nodes to set up; all if it is empty."""
    only: tuple[str, ...] = ()
    """The parts of the plan to apply, such as `agent`; all if it is empty."""
    wait_s: float | None = None
    wheels: Path | None = None
    erase: tuple[str, ...] | None = ()
    """The disks that may be erased without a question. With None, the user is not asked about any either."""
    dry_run: bool = False
    diff: bool = False
    verbose: bool = False
    reboot: bool = False
    own_machine: str | None = None
    allow_downgrade: bool = False
    accept_differences: bool = False
    allow_older_image: bool = False
    without_backup: bool = False
    rebuilds: bool = False
    """Whether images are built although their source has not changed."""
    rehearses: bool = True
    undoes: bool = True
    """Whether an update that fails is taken back."""
    is_unattended: bool = False
    """Whether nobody waits for the run. Rehearsals then take their full time, and a failed update is always notified."""
    guards_edits: bool = True
    """Whether the edit is judged, and an interrupted one is finished. Only services that the Pis run can do without."""
    installed: InstalledServices = field(default_factory=InstalledServices)
    """The services to install, if they are not those of the file."""
    installed_files: InstalledFiles = field(default_factory=InstalledFiles)
    """The files and images to install, if they are not those of the inventory's folder."""
    keeps_versions: bool = False
    """Whether updates of installed services are left to `up`."""
    lost: frozenset[str] = frozenset()
    """The nodes that the owner has given up."""
    expects_data: bool = False
    """Whether new cards are known to replace earlier ones."""
    is_recovery: bool = False
    may_add_sites: bool = True
    """Whether the result names the sites to enter in the router."""
    if_outdated: IfOutdated = IfOutdated.STOP
