"""What the rules find in an edit. Each rule yields some of these."""

from __future__ import annotations

import enum
from collections.abc import Iterable

from picluster.controller.edits.holdings import DataMigration, FirstStart
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.provision.plan import Refusal


class RefusalCode(enum.StrEnum):
    """Why an edit is refused."""

    NODES_MISSING = "nodes-missing"
    DATA_ELSEWHERE = "data-elsewhere"
    DATA_MISSING = "data-missing"
    TWO_VERSIONS = "two-versions"
    MOUNT_POINT = "mount-point"
    PATH_IN_USE = "path-in-use"
    NO_ROOM = "no-room"
    NO_NODE = "no-node"
    UNCLEAR_RENAME = "unclear-rename"
    FOLDER_CHANGED = "folder-changed"
    UNFINISHED = "unfinished"
    MOVED_IN = "moved-in"
    WITH_DOCKER = "with-docker"
    FILE_MISSING = "file-missing"
    EXTERNAL_VOLUME = "external-volume"
    OPENS_PORTS = "opens-ports"
    OUTDATED_COPY = "outdated-copy"
    MAJORITY_LOST = "majority-lost"


@frozen_dataclass
class Notice:
    """A line under "You will notice"."""

    text: str


@frozen_dataclass
class RequiredNodes:
    """The change is only safe if all of these nodes get it in one run."""

    subject: str
    change: str
    nodes: tuple[str, ...]


@frozen_dataclass
class RequiredStop:
    """The service must not run while nodes have different inventories."""

    service: str


@frozen_dataclass
class RemovedVolume:
    """A volume that leaves the inventory. The nodes remember where its data is."""

    volume: Volume


@frozen_dataclass
class RenamedContainer:
    """A container with a layer gets another name. The nodes remember both."""

    old: str
    new: str


Finding = Refusal | Notice | RequiredNodes | RequiredStop | DataMigration | RemovedVolume | FirstStart | RenamedContainer


def describe_stopped_services(services: Iterable[str]) -> str:
    """Return a phrase such as "wiki and notes stay stopped"."""
    names = dict.fromkeys(services)
    return f"{join_unique_names(names)} {'stay' if len(names) > 1 else 'stays'} stopped"


def join_unique_names(names: Iterable[str]) -> str:
    """Join the names without duplicates, as in "pi1, pi2 and pi3". There must be at least one."""
    *first, last = dict.fromkeys(names)
    return f"{', '.join(first)} and {last}" if first else last
