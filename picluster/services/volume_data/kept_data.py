"""Asks for and describes data that no service uses: what was set aside, and volumes that have left the inventory."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Mapping, Sequence
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import Service
from picluster.core.node_stores import StoreEntry, identify_entry
from picluster.core.texts.amounts import format_duration
from picluster.provision.nodes.requests import Call, Reply, SoftwareRequest, call
from picluster.services.volume_data.remote.kept import KeptPiece, KeptSearch, VolumePlace
from picluster.volumes.remote.holdings import HoldingsReport, report_holdings
from picluster.volumes.rules.kept_names import DAMAGED, WITHIN_KEEP

KIND_DESCRIPTIONS = {
    "before-update": "from before an update",
    "failed-update": "written by a failed update",
    "rolled-back": "from before a rollback",
    "not-copied": "never copied to the other Pis",
    "before-edit": "from before an edit",
    "in-the-way": "data displaced by an edit",
    "replaced": "replaced by other data",
    "removed": "from a removed volume",
    "outside-volumes": "from outside a container's mounts",
    "before-restore": "from before a restore",
}
NAME_DESCRIPTIONS = {
    WITHIN_KEEP: "the last seconds before a failover (kept for a week)",
    DAMAGED: "a damaged replica",
}
"""The data of the kind `not-copied` that `ps` does not show."""


def describe_piece(piece: KeptPiece, now_s: float) -> str:
    """Return a phrase that says why this data was set aside, how long ago, and how large it is."""
    amount = "of unknown size" if piece.bytes is None else format_size(piece.bytes)
    name = posixpath.basename(piece.place)
    descriptions = (text for prefix, text in NAME_DESCRIPTIONS.items() if name.startswith(prefix))
    description = next(descriptions, "") if piece.kind == "not-copied" else ""
    age = format_duration(max(0.0, now_s - piece.time_s))
    return f"{description or KIND_DESCRIPTIONS[piece.kind]}, {age} ago, {amount}"


def build_kept_search(inventory: Inventory, node: str) -> KeptSearch:
    all_volumes = dict.fromkeys(volume for service in inventory.services for volume in service.volumes)
    volumes = [volume for volume in all_volumes if node in volume.nodes]
    with_layers = [service for service in inventory.services if service.layer]
    return KeptSearch(
        node,
        volumes=[build_volume_place(inventory, volume) for volume in volumes],
        disks=sorted({volume.disk_on(node) for volume in volumes} - {""}),
        names=[volume.name for volume in all_volumes],
        layers={service.name: map_layer_destinations(service) for service in with_layers},
        layer_volumes={service.name: service.locate_layer_files()[0].path for service in with_layers},
    )


def build_volume_place(inventory: Inventory, volume: Volume) -> VolumePlace:
    containers = (service.container for service in inventory.services if service.container)
    sources = {mount.source for container in containers for mount in container.mounts}
    inside = {source for source in sources if is_within(source, volume.path) and source != volume.path}
    outermost = (source for source in inside if not any(is_within(source, other) for other in inside - {source}))
    folders = sorted(source.removeprefix(volume.path) for source in outermost)
    return VolumePlace(volume.name, volume.path, volume.is_copied, folders)


class ListReplacedByRestores(SoftwareRequest[list[KeptPiece]]):
    """List the backups in which restores have kept the data that they replaced."""

    node: str

    def arguments(self) -> tuple[str, ...]:
        return ("backup", "--list", "--here", "--json")

    def only_reads(self) -> bool:
        """Return True, since listing backups changes nothing."""
        return True

    def read(self, reply: Reply) -> list[KeptPiece]:
        reply.check()
        return [
            KeptPiece(
                id=version["id"][:8],
                node=self.node,
                volume=version["service"],
                kind="before-restore",
                place="the backups",
                time_s=version["time_s"],
                bytes=sum(content["bytes"] for content in version.get("contents", ())) or None,
                folders=(),
                writer="",
            )
            for version in reply.require_result()["versions"]
            if version["before_restore"]
        ]


class DeleteReplacedByRestore(SoftwareRequest[None]):
    """Delete one of the backups that `ListReplacedByRestores` lists."""

    id: str

    def arguments(self) -> tuple[str, ...]:
        return ("backup", f"--delete-replaced={self.id}", "--here")

    def read(self, reply: Reply) -> None:
        reply.check()


def map_layer_destinations(service: Service) -> dict[str, str | None]:
    """Map `/` and each mount point of the container to its folder in the layer's volume, or to None if it is elsewhere."""
    assert service.container is not None
    top, files = service.locate_layer_files()
    destinations: dict[str, str | None] = {"/": f"/{files}", **dict.fromkeys(service.container.mount_targets)}
    mounts = (mount for mount in service.container.mounts if is_within(mount.source, top.path) and not mount.read_only)
    return destinations | {mount.target: mount.source.removeprefix(top.path) or "/" for mount in mounts}


@frozen_dataclass
class VolumeTraces:
    """Everything on a node that shows a volume, whether the inventory has that volume or not."""

    inventory: str
    """The text of the installed inventory, or an empty string."""
    files_mb: Mapping[str, int]
    recorded: Sequence[str]
    left: Mapping[str, Volume]
    mounts: Collection[str]
    filled_bytes: Mapping[str, int]
    stores: Sequence[StoreEntry] = ()
    users: Mapping[str, Sequence[str]] = field(default_factory=dict)
    """The services that used each volume in `left`, unless picluster 0.10.0 or earlier has removed it."""


def request_volume_traces(paths: Sequence[str] = ()) -> Call[VolumeTraces]:
    """The folders at `paths` are measured."""
    return call(report_holdings, paths).then(read_volume_traces)


def read_volume_traces(report: HoldingsReport) -> VolumeTraces:
    found = report.found
    return VolumeTraces(
        found.text,
        found.files,
        [name for name, record in report.records.items() if isinstance(record, list)],
        {name: from_plain(Volume, volume) for name, volume in report.left.items()},
        found.mounts,
        {**found.filled, **dict.fromkeys(found.unmeasured, 0)},
        [identify_entry(path) for path in report.stores],
        {name: volume.get("containers", ()) for name, volume in report.left.items()},
    )
