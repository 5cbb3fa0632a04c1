"""Requests about data that no service uses: what was set aside, and volumes that have left the inventory."""

from __future__ import annotations

import hashlib
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import field
from typing import ClassVar, TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.serialization import from_plain
from picluster.core.model.services import Service
from picluster.core.node_stores import StoreEntry, identify_entry
from picluster.provision.nodes.requests import RemoteRequest, Reply, SoftwareRequest, last_answer
from picluster.provision.nodes.shell import Answer

Value = TypeVar("Value")


@frozen_dataclass
class KeptPiece:
    """One piece of data that was set aside, as `picluster.services.volume_data.remote.kept` lists it."""

    id: str
    node: str
    volume: str
    kind: str
    place: str
    time_s: float
    bytes: int | None
    """The size, or None if it could not be measured in time."""
    folders: tuple[str, ...]
    """The folders of the volume that the piece has. An empty name stands for the whole volume."""
    writer: str
    is_whole: bool = False
    """Whether it is a layer that can take the place of its container's present one."""


@frozen_dataclass
class KeptPieces:
    pieces: Sequence[KeptPiece]
    absent_disks: Sequence[str]


class _KeptRequest(RemoteRequest[Value]):
    """The node looks for data in and beside the volumes that the inventory gives it."""

    do = "kept"
    step: ClassVar[str]
    who: str
    inventory: Inventory
    node: str

    def message(self) -> Mapping[str, object]:
        """Return the request to send: the step, and the volumes and disks in which the node looks for kept data."""
        all_volumes = dict.fromkeys(volume for service in self.inventory.services for volume in service.volumes)
        volumes = [volume for volume in all_volumes if self.node in volume.nodes]
        return {
            "step": self.step,
            "who": self.who,
            "node": self.node,
            "names": [volume.name for volume in all_volumes],
            "volumes": [
                {
                    "name": volume.name,
                    "path": volume.path,
                    "is_copied": volume.is_copied,
                    "folders": self._list_folders(volume),
                }
                for volume in volumes
            ],
            "layers": {
                service.name: map_layer_destinations(service) for service in self.inventory.services if service.layer
            },
            "layer_volumes": {
                service.name: service.locate_layer_files()[0].path for service in self.inventory.services if service.layer
            },
            "disks": sorted({volume.disk_on(self.node) for volume in volumes} - {""}),
        }

    def _list_folders(self, volume: Volume) -> list[str]:
        """Return the outermost folders of the volume that containers mount."""
        containers = (service.container for service in self.inventory.services if service.container)
        sources = {mount.source for container in containers for mount in container.mounts}
        inside = {source for source in sources if is_within(source, volume.path) and source != volume.path}
        outermost = (source for source in inside if not any(is_within(source, other) for other in inside - {source}))
        return sorted(source.removeprefix(volume.path) for source in outermost)


class ListKeptData(_KeptRequest[KeptPieces]):
    step = "list"

    def read(self, answers: Iterable[Answer]) -> KeptPieces:
        """Return the pieces that the node has listed, each with a short ID, and the disks that it could not see."""
        answer = last_answer(answers)
        pieces = []
        for piece in answer["pieces"]:
            digest = hashlib.sha256(f"{self.node} {piece['place']}".encode(errors="replace")).hexdigest()
            pieces.append(from_plain(KeptPiece, {"id": digest[:8], **piece, "node": self.node}))
        return KeptPieces(pieces, answer["unseen"])


class DeleteKeptData(_KeptRequest[None]):
    step = "delete"
    place: str

    def message(self) -> Mapping[str, object]:
        """Return the request to send, with the location of the piece to delete."""
        return {**super().message(), "place": self.place}


class StageKeptData(_KeptRequest[None]):
    """Copy the piece at `place` into an open volume, from where it can be swapped in."""

    step = "stage"
    place: str
    volume: Volume

    def message(self) -> Mapping[str, object]:
        """Return the request to send, with the location of the piece and the volume to copy it into."""
        return {**super().message(), "place": self.place, "path": self.volume.path, "is_copied": self.volume.is_copied}


class StageKeptLayer(StageKeptData):
    """Stage these `folders` of the volume, with the files that a layer has below this `directory` of its container."""

    folders: Sequence[str]
    directory: str

    def message(self) -> Mapping[str, object]:
        return {**super().message(), "folders": list(self.folders), "directory": self.directory}


class ListReplacedByRestores(SoftwareRequest[list[KeptPiece]]):
    """List the backups in which restores have kept the data that they replaced."""

    node: str

    def arguments(self) -> tuple[str, ...]:
        """Return the arguments of the picluster command that lists the backups on the node."""
        return ("backup", "--list", "--here", "--json")

    def only_reads(self) -> bool:
        """Return True, since listing backups changes nothing."""
        return True

    def read(self, reply: Reply) -> list[KeptPiece]:
        """Return a piece of kept data for each listed backup that was made before a restore."""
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


class GetVolumeTraces(RemoteRequest[VolumeTraces]):
    """Ask for the traces of volumes, and have the folders at these paths measured."""

    do = "holdings"
    paths: Sequence[str] = ()

    def read(self, answers: Iterable[Answer]) -> VolumeTraces:
        """Return the traces of volumes from the node's last answer."""
        answer = last_answer(answers)
        recorded_names = [name for name, record in answer["records"].items() if isinstance(record, list)]
        former_volumes = {name: from_plain(Volume, volume) for name, volume in answer["left"].items()}
        return VolumeTraces(
            answer["inventory"],
            answer["files"],
            recorded_names,
            former_volumes,
            answer["mounts"],
            answer["filled"],
            [identify_entry(path) for path in answer["stores"]],
            {name: volume.get("containers", ()) for name, volume in answer["left"].items()},
        )


class MeasureOnDisk(RemoteRequest[int]):
    """Ask how many bytes a volume takes on the disk with this serial number."""

    do = "delete_volume"
    name: str
    disk: str

    def message(self) -> Mapping[str, object]:
        """Return a request for deleting the volume, with the flag that makes the node only measure it."""
        return {**super().message(), "only_measure": True}

    def read(self, answers: Iterable[Answer]) -> int:
        """Return the number of bytes that the node has measured."""
        return int(last_answer(answers, "measured")["bytes"])


class DeleteVolume(RemoteRequest[None]):
    """Delete a volume's files and its record for good, the plain `folder` if one is named, and all of `containers`."""

    do = "delete_volume"
    who: str
    name: str
    disk: str
    folder: str
    containers: Sequence[str] = ()
