"""What is stored with a volume's data, and noted about it. This travels to nodes, so it imports no rules."""

from __future__ import annotations

from picluster.core.frozen import frozen_dataclass


@frozen_dataclass
class DataStamp:
    """The metadata that is stored with a volume's data. Earlier releases have left some of it empty."""

    identity: str = ""
    """An ID that is made when a volume begins, and when the owner gives its data up. An empty one equals any other."""
    position: str = ""
    """A counter in the form of a snapshot's name, which grows while the data is written."""
    time_s: float = 0.0
    """The time of the last change, since 1970. It only serves people, and data without a position."""
    replaced: tuple[str, ...] = ()
    """The identities that the owner has given up for this one."""
    writer: str = ""
    """The digest of the version that wrote it."""
    installed: int = 0
    """The number of the version that wrote the data."""
    earlier_images: tuple[str, ...] = ()
    """The container images from which the data was updated."""


@frozen_dataclass
class Folder:
    """What is at the path of a volume."""

    identity: str = ""
    """The identity in the folder's mark; empty if it has no mark."""
    position: str = ""
    """A position that grows with each backup."""
    replaced: tuple[str, ...] = ()
    mount: str = "/"
    """Where its file system is mounted."""
    is_filled: bool = False
    was_used: bool = False
    """Whether a version has marked it as its own."""


@frozen_dataclass
class FolderNeed:
    """The note that a folder on one node has had data."""

    identity: str = ""
    """`on:MOUNT` where the file system takes no mark. Empty: it is not known."""
    mount: str = ""
    floor: str = ""
    """The folder's position at its last backup or restore. An old copy of the disk has a lower one."""
    is_guess: bool = False
    """Whether this is only assumed, until the nodes that would know have answered."""
