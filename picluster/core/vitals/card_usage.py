"""What uses the space of a card that is nearly full, and the command that frees each part."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.readable_sizes import format_size

AS_ROOT = "picluster run -l {node} --root --"
SENTENCES = {
    "container": "The container {name} has written {size} outside its volumes{where}. "
    "These files are temporary. To delete them: picluster restart {name}",
    "local-data": "The container {name} stores {size} without a volume{where}. "
    "Delete files in /var/lib/picluster-containers/{name}: picluster ssh {node}",
    "volume": "The volume {name} takes {size}. Delete files in its app. "
    "If it has a size in the inventory, lower or remove it and run: picluster up",
    "removed-volume": "The removed volume {name} still takes {size}: picluster services remove {name} --delete-data",
    "images": "Images take {size}. To delete an app's images: picluster services remove NAME",
    "kept": "Set-aside data takes {size}. You can list or delete it: picluster services kept",
    "backups": "Backups take {size}. To prune more tonight, lower [backup] days, weeks or months and run: picluster up",
    "backup-cache": f"The backup cache takes {{size}}: {AS_ROOT} "
    "restic cache --cleanup --max-age=0 --cache-dir=/var/cache/picluster-backup",
    "packages": f"Downloaded packages take {{size}}: {AS_ROOT} apt-get clean",
    "log": "The log of {name} takes {size}. Lower logging's max-size in its Compose file and run: picluster up",
    "journal": f"The journal takes {{size}}: {AS_ROOT} journalctl --vacuum-size=50M",
    "other": "Other files take {size}{where}. Delete any you do not need: picluster ssh {node}",
    "uncounted": f"{{size}} could not be counted, or are in deleted files that are still open: {AS_ROOT} du -xh -t 500M /",
}
"""The sentence for each kind of use that `picluster.monitoring.remote.card_usage` reports."""


@frozen_dataclass
class CardUser:
    """Something that takes space on a card, such as a volume or the journal."""

    kind: str
    bytes: int
    name: str = ""
    """The name of the container or volume."""
    folder: str = ""
    """The folder that has most of these bytes, if there is one."""


@frozen_dataclass
class CardUsage:
    users: tuple[CardUser, ...] = ()
    """What takes the space, the largest first. It is empty while the card has room."""
    is_counting: bool = False
    """Whether newer figures are about to come."""


def describe_card_usage(users: Iterable[CardUser], node: str) -> str:
    """Say what takes space on the node's card, each with the command that frees it. A kind of a later release counts as
    other files."""
    sentences = []
    for user in users:
        template = SENTENCES.get(user.kind, SENTENCES["other"])
        where = f", mostly in {user.folder}" if user.folder else ""
        sentences.append(template.format(name=user.name, size=format_size(user.bytes), where=where, node=node))
    return ". ".join(sentences)
