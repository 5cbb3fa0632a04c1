"""The interfaces through which backups, restores and repairs reach restic, the data of services, and the records."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, Protocol

from picluster.backup.versions import (
    PlaceRecord,
    Record,
    Version,
    VolumeContent,
)
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.services import Service

Message = Mapping[str, Any]


class Restic(Protocol):
    """A restic repository, as `picluster.backup.system.restic` implements it. Every method raises BackupError."""

    def create_repository(self) -> None:
        """Create the repository if there is none, while no other node does so."""

    def run(
        self,
        *arguments: str,
        bind_mounts: Mapping[str, str] | None = None,
        on_progress: Callable[[Message], None] = ...,
        most_s: float | None = None,
    ) -> list[Any]:
        """Run a command of restic and return its JSON messages, except those about progress, which `on_progress` gets.

        `bind_mounts` maps a path to the folder that restic sees there instead. restic is stopped after `most_s` seconds, if
        given. Raises BackupError if it fails.
        """

    def stream_json_lines(self, *arguments: str) -> Iterator[Any]:
        """Run a command of restic, and yield each line of its output as parsed JSON while it runs."""

    def read_beginning(self, version: str, path: str, size: int) -> bytes: ...

    def restore(self, version: str, target: str, *arguments: str) -> None:
        """Write the files of the version with this ID below `target`, by `restic restore` with these further arguments."""

    def measure(self, version: str, path: str) -> tuple[int, list[str]]:
        """Read a directory of a version. Return the bytes that it takes on a disk, and the files that need holes for
        that."""

    def write_sparse(self, version: str, path: str, files: Sequence[str], target: str) -> None:
        """Write these files from a version's directory `path` below `target`, with holes where they have zeros."""

    def measure_room(self, *, is_urgent: bool) -> int | None:
        """Return the bytes that a backup may add, or None if only the server knows."""

    def list_ids(self, kind: str) -> set[str]:
        """Return the IDs of the repository's `packs`, `snapshots` or `locks`.

        `kind` is one of these three words.
        """

    def salvage_packs(self, packs: Sequence[str]) -> None:
        """Replace these damaged pack files by what can be read of them. Raises BackupError before restic 0.17.

        `packs` has their IDs in the repository.
        """

    def set_aside(self, files: Sequence[str]) -> None:
        """Move these damaged files to the top of the repository, where restic ignores them. restic has no command for
        that."""


class DataAccess(Protocol):
    """The services' data, as `picluster.backup.system.service_data` implements it. Every method raises BackupError."""

    def run_dump(self, service: Service) -> None:
        """Run the service's `dump` command from the inventory, if it has one, and in its container if it has one."""

    def take_snapshots(self, volumes: Iterable[Volume]) -> AbstractContextManager[dict[str, str]]:
        """Take a read-only btrfs snapshot of each volume that allows it, and delete the snapshots after the block. Yield
        their directories by the volume's path."""

    def has_changed_since(self, paths: Iterable[str], since_s: float) -> bool:
        """Return whether anything in these directories was changed at or after that time.

        `since_s` is in seconds since the epoch.
        """

    def pause(self, service: Service, most_s: int) -> AbstractContextManager[Callable[[], bool]]:
        """Freeze the service during the block, and yield a function that says whether it is still frozen.

        It thaws after `most_s` seconds, even if the block has not ended.
        """

    def lock_volumes(self, service: Service) -> AbstractContextManager[None]:
        """Lock the service's volumes against other backups and restores during the block, and wait for any that are
        running."""

    def check_present(self, service: Service, mounts: Collection[str] = ()) -> None:
        """Raise BackupError if a volume of the service is missing, not mounted, a link, or half restored.

        `mounts` are the mount points that the disks of the volumes had at the last backup, by which a missing disk is
        noticed.
        """

    def find_mount_points(self, service: Service) -> tuple[str, ...]:
        """Return the mount points of the file systems that hold the service's uncopied volumes."""

    def count_content(self, volume: Volume) -> VolumeContent:
        """Count the files in a volume and add up their sizes. What backups leave out does not count."""

    def is_too_large(self, path: str, most_bytes: int) -> bool:
        """Return whether the files at a path, which have at most `most_bytes`, would exceed their whole file system if each
        were written out."""

    def identify_file_system(self, path: str) -> str:
        """Return the device of the file system at this path, which is the same text for all paths that share their free
        space."""

    def measure_room_without(self, volumes: Sequence[Volume]) -> int:
        """Return the bytes that a file system would have free if these volumes on it were empty."""

    def await_room(self, path: str, size: int) -> None:
        """Wait some minutes at most until `size` bytes are free at the path."""

    def clear(self, volume: Volume) -> None:
        """Delete the volume's data. The restore marker, a download and what restores have set aside stay."""

    def set_aside(self, volumes: Collection[Volume]) -> str:
        """Mark the volumes as being restored, and move their data into a new folder in each. Return that folder's name."""

    def mark_restoring(self, volumes: Iterable[Volume]) -> None:
        """Put the marker of an unfinished restore into these volumes, before anything in them changes."""

    def unmark_restoring(self, volumes: Iterable[Volume]) -> None:
        """Remove the marker of an unfinished restore from these volumes, when all of them are complete."""

    def choose_download_directory(self, volume: Volume) -> str:
        """Return the directory into which a version is downloaded, on the volume's file system."""

    def measure_room(self, path: str) -> int:
        """Return the free bytes of the file system at this path."""

    def recreate_directory(self, path: str) -> str:
        """Delete whatever is at the path, create an empty directory there, and return the path."""

    def require_empty_directory(self, path: str) -> None:
        """Create the directory if it is missing. Raises BackupError if it already has files."""

    def remove(self, path: str) -> None:
        """Delete a file or a whole directory, and ignore errors. A link is removed, and not followed."""

    def swap_in_download(self, volume: Volume, source: str) -> None:
        """Replace the volume's data by the downloaded version, without copying. `source` is the data's path in the
        version."""


class Stamps(Protocol):
    """The stamps of data, as `picluster.backup.system.data_stamps` implements them. Every method raises BackupError."""

    def check_present(self, service: Service) -> None:
        """Raise BackupError if the service awaits a recovery, or one of its folders is not marked as its real data."""

    def stamp_content(
        self, service: Service, volume: Volume, content: VolumeContent, earlier_versions: Sequence[Version]
    ) -> VolumeContent:
        """Return `content` with the stamp for a new version: the data's identity and position, and the images that wrote
        it."""

    def stamp_restored_data(
        self, service: Service, volume: Volume, content: VolumeContent, known_versions: Sequence[Version]
    ) -> None:
        """Stamp a restored volume as the installed version's data, and put an uncopied folder ahead of all
        `known_versions`."""


@frozen_dataclass
class JobDependencies:
    """Dependencies of a backup job."""

    name: str
    """The name of this node."""
    cluster: str
    restic: Restic
    data: DataAccess
    now_s: Callable[[], float]
    """Returns the time in seconds since 1970."""
    emit: Callable[[str, float], None]
    """Receives the service's name, and how much of its data is done, from 0 to 1."""
    read_record: Callable[[str], Record]
    write_record: Callable[[str, Record], None]
    cluster_files: tuple[str, ...] = ()
    """The inventory and the cluster's secrets, encrypted. Every version has them."""
    read_places: Callable[[], Mapping[str, PlaceRecord]] = dict
    write_place: Callable[[str, PlaceRecord], None] = lambda _place, _record: None
    has_backups: Callable[[], bool] = lambda: False
    """Returns whether any node is known to have made a backup. It counts while this node has recorded no repository."""
    parts: Callable[[Service], Sequence[Service]] = lambda service: (service,)
    """Returns the services that share one backup with a service (`picluster.backup.places.list_backup_group`)."""
    stamps: Stamps | None = None
    list_revoked: Callable[[], Sequence[str]] = tuple
    """Returns the digests of the VPN devices and site users that were removed. Every version names them."""
    list_nightly_images: Callable[[], Sequence[str]] = tuple
    """Returns a word for each image of the nightly run that is in use. Every version names them."""
