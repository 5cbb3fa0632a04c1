"""What programs of a node can ask its replicator. `picluster.core.requests` has their form."""

from __future__ import annotations

from picluster.core.requests import Request


class GetVolumes(Request, do="state"):
    """The answer has `volumes`: by name, the state of this node's copy."""


class ReloadInventory(Request, do="reload"):
    """The replicator follows the inventory when it answers. It refuses an edit that needs a restart."""


class OpenVolume(Request, do="open"):
    """The answer has `data`, which tells people what data that is."""

    volume: str
    service: str = ""


class CloseVolume(Request, do="close"):
    volume: str
    service: str = ""
    """The one that has stopped. Without it the volume is closed in any case."""


class AdmitFolders(Request, do="admit-folders"):
    """It is refused unless the service may start on its volumes that are not copied."""

    service: str
    folders: str
    """Each line is VOLUME=PATH."""


class CheckVolume(Request, do="check"):
    """Read all of the copy. The answer has `damaged`."""

    volume: str


class AcceptCopy(Request, do="accept"):
    volume: str


class StartEmpty(Request, do="start-empty"):
    volume: str
    identity: str = ""
    """That of the backup which is restored."""


class MoveToDisk(Request, do="move"):
    volume: str


class GrowVolume(Request, do="grow"):
    volume: str


class MarkPeerStale(Request, do="strike"):
    """DRBD wants to write without the other node."""

    volume: str


class DiscardCopy(Request, do="discard"):
    volume: str


KINDS = tuple(kind for kind in Request.__subclasses__() if kind.__module__ == __name__)
