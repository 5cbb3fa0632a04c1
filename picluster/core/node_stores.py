"""All places in which a node holds something of an app. Every command that removes an app or a node works from this list.

    fate    `up` removes the app     `services remove --delete-data`    `node remove`, `node replace`    `reset`
    COPY    deleted                                                     deleted                          deleted
    LOG     expires                  deleted                            stays                            deleted
    DATA    stays                    deleted                            named in the plan                named in the plan
    KEPT    stays                    stays, and is named                named in the plan                named in the plan

A volume without replicas is at the path that the inventory names. `services kept` lists what is set aside in or beside it.
"""

from __future__ import annotations

import enum
import re
from typing import NamedTuple

BUILD_CACHE = "/var/lib/containers/picluster-build"
"""A Podman store of its own, so that a build holds no lock that the start of an app needs."""
BUILD_CONTEXTS = f"{BUILD_CACHE}/contexts"
OWNER = re.compile(r"\{(container|volume)\}")


class Fate(enum.Enum):
    COPY = "copy"
    """It was made from the owner's files or from a backup, and may contain source and passwords."""
    LOG = "log"
    DATA = "data"
    """An app has written it, and it may exist nowhere else."""
    KEPT = "kept"
    """The same, but it is deleted only by a command that names this very piece."""


class Store(NamedTuple):
    pattern: str
    """A path with wildcards, in which `{container}` or `{volume}` stands for the owner's name. It ends in a slash if only
    folders count."""
    fate: Fate
    content: str
    """What it holds, in the words of a plan."""

    def locate_owned(self, kind: str, name: str) -> str:
        """Return the pattern of all that this container or volume has here, or "" if the store has other owners."""
        before, owner, after = self.pattern.partition(f"{{{kind}}}")
        return before + name + after.partition("/")[0] if owner else ""


class StoreEntry(NamedTuple):
    """A file or folder of a store that has content."""

    store: Store
    path: str
    container: str = ""
    volume: str = ""

    def describe(self) -> str:
        owner = self.container or self.volume
        return f"{owner + ': ' if owner else ''}{self.store.content}, in {self.path}"


REPLICAS = (
    Store("/var/lib/picluster-volumes/{volume}.btrfs", Fate.DATA, "a replica, with any data that is set aside in it"),
    Store("/var/lib/picluster-volumes/{volume}.drbd", Fate.DATA, "a replica"),
)
SET_ASIDE_IN_REPLICA = Store("/var/lib/picluster-volumes/{volume}/kept/*", Fate.DATA, "data that was set aside")
BACKUPS = Store("/var/lib/picluster-backup/repository", Fate.KEPT, "a backup repository")
STORES = (
    *REPLICAS,
    SET_ASIDE_IN_REPLICA,
    Store("/var/lib/picluster-updates/{volume}/*", Fate.DATA, "data that was set aside"),
    Store("/var/lib/containers/picluster-layers/{container}/*/", Fate.DATA, "files outside its mounts"),
    Store("/var/lib/picluster-containers/{container}", Fate.DATA, "files outside its volumes"),
    Store("/var/lib/picluster-volumes/_set-aside/*/{volume}.btrfs", Fate.KEPT, "data from before an edit"),
    Store("/var/lib/picluster-volumes/_set-aside/*/{volume}.drbd", Fate.KEPT, "data from before an edit"),
    BACKUPS,
    Store("/var/lib/picluster-logs/{container}.log", Fate.LOG, "its log"),
    # Podman's images are removed once no link leads to them.
    Store("/var/lib/picluster/images/{container}", Fate.COPY, "the link to its image"),
    Store("/var/lib/picluster/images/{container}.*", Fate.COPY, "the links to its other versions"),
    Store("/var/lib/picluster/mounts/{container}", Fate.COPY, "its variables, secrets and mounted files"),
    Store("/var/lib/picluster/seeds/{container}", Fate.COPY, "the first files of its volumes"),
    Store("/var/lib/picluster/updates/{container}", Fate.COPY, "the files of its other versions"),
    Store("/var/lib/picluster/timers/*", Fate.COPY, "scheduled commands"),
    Store("/var/lib/picluster/blobs/*", Fate.COPY, "parts of images that were not loaded"),
    Store("/var/lib/picluster/image", Fate.COPY, "an image that is being loaded"),
    Store("/var/cache/picluster-nightly", Fate.COPY, "images that the nightly run has downloaded"),
    Store("/var/cache/picluster-backup/rehearsal", Fate.COPY, "restored data for a rehearsal"),
    Store("/var/lib/containers/picluster-restored", Fate.COPY, "restored data for a rehearsal"),
    # All apps share it, so it is deleted whole when one of them leaves (`picluster.services.builds.install`).
    Store(BUILD_CACHE, Fate.COPY, "source, and the layers of builds"),
)


def identify_entry(path: str) -> StoreEntry:
    """Return the store and the owner of a path that a node has listed."""
    for store in STORES:
        expression = OWNER.sub(r"(?P<\1>[^/]+)", store.pattern.rstrip("/").replace(".", r"\.").replace("*", "[^/]*"))
        if match := re.fullmatch(expression, path):
            return StoreEntry(store, path, **match.groupdict())
    raise ValueError(f"{path} is in no store")
