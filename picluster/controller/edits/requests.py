"""The requests by which `up` looks at the data of nodes, and carries an edit out.

`picluster.controller.edits.remote.carry` answers them.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from picluster.controller.edits.holdings import Holdings, Journal, read_holdings
from picluster.controller.edits.outdated_copies import AppliedSettings
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.provision.nodes.requests import RemoteRequest, last_answer
from picluster.provision.nodes.shell import Answer
from picluster.volumes.edit_steps import EditStep
from picluster.volumes.rules.uncopied_folders import FolderNeed


class GetHoldings(RemoteRequest[Holdings]):
    """Ask what a node has. It measures `paths`, and looks into the volumes without copies at `folders`."""

    do = "holdings"
    paths: Sequence[str] = ()
    folders: Sequence[str] = ()
    disks: Sequence[str] = ()
    """These are the serial numbers of disks to look at."""

    def read(self, answers: Iterable[Answer]) -> Holdings:
        """Parse the node's last answer as its holdings."""
        return read_holdings(last_answer(answers))


class HoldUnits(EditStep):
    """Write the journal, and stop these units. While the journal exists, systemd starts none of them."""

    step = "hold"
    edit: Journal
    units: Sequence[str] = ()


@frozen_dataclass
class DataCopy:
    """The data of an old volume, and the directory `to` from which the new volume begins."""

    name: str
    path: str
    kind: str
    disk: str
    to: str
    folders: Sequence[str]
    """If only a folder moves, these are its paths in the old volume and in the new one."""


class MakeCopies(EditStep):
    """Make the copies, provided that these disks are connected."""

    step = "copy"
    copies: Sequence[DataCopy]
    disks: Sequence[str]


class SwitchVolumes(EditStep):
    """Set the files of the volumes with these names aside, and take the new inventory."""

    step = "switch"
    names: Sequence[str]
    inventory: str
    disks: Sequence[str]


class ReleaseUnits(EditStep):
    """Delete the journal, and enable these units."""

    step = "release"
    enable: Sequence[str]


class RememberVolumes(EditStep):
    """Note the volumes that have left the inventory, and forget those that are back."""

    step = "remember"
    volumes: Mapping[str, Volume]
    forget: Sequence[str]
    containers: Mapping[str, Sequence[str]]
    """The services that used each volume. What else they have on a node is deleted with it."""


class NoteNewVolumes(EditStep):
    """Replace the list of the volumes that wait for their first start."""

    step = "new"
    names: Sequence[str]


class NoteRenames(EditStep):
    """Note the old name of each renamed container by its new one, so that its layer follows."""

    step = "renamed"
    old_names: Mapping[str, str]


class NoteUndoneUpdates(EditStep):
    """Note the updates that were taken back, so that a new card gets the version that runs."""

    step = "undone"
    sections: Mapping[str, Sequence[str]]


class NoteAppliedSettings(EditStep):
    """Note what this run installs, so that another copy of the inventory does not undo it."""

    step = "applied"
    settings: AppliedSettings


class NoteNeeds(EditStep):
    """Note which folders have had data, on this node and on the others, and mark the folders in `claim`."""

    step = "needs"
    own: Mapping[str, FolderNeed]
    others: Mapping[str, Mapping[str, FolderNeed]]
    paths: Sequence[str]
    claim: Sequence[str]
    earlier_images: Sequence[str]
    renamed: Mapping[str, str]
