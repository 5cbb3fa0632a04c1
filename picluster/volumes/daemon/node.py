"""Dependencies of the replicator: this node's disks, the other nodes, the lease, and the clock."""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Iterable, Mapping
from dataclasses import field
from pathlib import Path
from typing import Protocol

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.volume_notes import format_kill_note, kill_note_name
from picluster.core.model.volume_space import Space
from picluster.volumes.daemon.scheduler import Scheduler
from picluster.volumes.rules.lineage import Lineage
from picluster.volumes.rules.messages import AnswerKind, Request
from picluster.volumes.rules.mirror import Mirror
from picluster.volumes.rules.record import Record
from picluster.volumes.rules.space_ranks import Rank


class SnapshotStorage(Protocol):
    """The volumes on this node's disk: `picluster.volumes.system.btrfs`. Every method raises VolumeError."""

    def prepare(self, volume: Volume) -> None:
        """Create the volume's btrfs file system if there is none, and mount it at the replicator's own mount point."""

    def grow(self, volume: Volume) -> None:
        """Give a prepared volume on the card the size that the inventory names, also while it is in use."""

    def size_mb(self, volume: Volume) -> int:
        """Return the size of the volume's file on the card, or 0 if it has none."""

    def space(self, volume: Volume) -> Space:
        """Return the volume's used and free space."""

    def is_mounted(self, volume: Volume) -> bool:
        """Return whether the data is mounted at the volume's path, where services use it."""

    def turn(self, volume: Volume) -> int:
        """Return the turn (the numbered opening of the volume) of this node's newest data, or 0 if there is none."""

    def note_turn(self, volume: Volume, turn: int) -> None:
        """Replace the note of the turn in which a service last used the data here."""

    def position(self, volume: Volume) -> str:
        """Return the name of the newest snapshot whose data is here, or an empty string if there is no data."""

    def lineage(self, volume: Volume) -> Lineage:
        """Return the stored identity and ancestors of this node's copy."""

    def note_lineage(self, volume: Volume, lineage: Lineage) -> None:
        """Store the identity and ancestors of this node's copy durably, if they have changed."""

    def begin_empty(self, volume: Volume, lineage: Lineage) -> None:
        """Create empty data with this lineage, on a node that has none."""

    def snapshots(self, volume: Volume) -> list[str]:
        """Return the names of the complete snapshots, the oldest first."""

    def get_spooled_snapshot(self, volume: Volume) -> str:
        """Return the name of the snapshot that is only in the spool, or an empty string."""

    def apply_spool(self, volume: Volume) -> None:
        """Turn the snapshot in the volume's spool into a subvolume, if there is one."""

    def end_spooling(self, volume: Volume) -> None:
        """Apply the volume's spool, and store no more snapshots in it."""

    def has_damaged_spool(self, volume: Volume) -> bool:
        """Return whether the spool has a confirmed snapshot that cannot be applied."""

    def discard_spool(self, volume: Volume) -> None:
        """Delete the volume's spool without applying it."""

    def list_spool_bases(self, volume: Volume) -> list[str]:
        """Return the snapshots that are kept only because the spools of other nodes rest on them."""

    def note_bases(self, volume: Volume, names: Iterable[str]) -> None:
        """Mark these snapshots as kept only because spools rest on them."""

    def copied_at(self, volume: Volume) -> float | None:
        """Return when the newest data here arrived or got its last snapshot, by the time of day; None if that is
        unknown."""

    def guess_change(self, volume: Volume, name: str) -> bool | None:
        """Guess, without a write, whether the open volume has changed since the snapshot `name`. Return None if only a sync
        could tell."""

    def uncounted_bytes(self, volume: Volume) -> int:
        """Return how much space the writes since the last commit take."""

    def flush(self, volume: Volume) -> None:
        """Write all changes to the card, and have the kernel free the space of deleted snapshots."""

    def have_same_version(self, volume: Volume, name: str, other: str) -> bool:
        """Return whether two snapshots were written by the same version of the volume's services.

        `name` and `other` are the names of the snapshots; "live" means the data in use.
        """

    def measure_trial_s(self, volume: Volume) -> float | None:
        """Return for how long the services have been writing to the subvolume of a trial, or None if they do not."""

    def lacks_data_before_trial(self, volume: Volume, name: str) -> bool:
        """Return whether the services write to the subvolume of a trial, and `live` has changes beyond the snapshot."""

    def limit_card_share(self, volume: Volume, is_limited: bool) -> None:
        """Set or lift the limit that keeps the volume's large writes from holding up others on the card.

        The limit is set if `is_limited` is True.
        """

    def open(self, volume: Volume, turn: int) -> str:
        """Mount this node's newest data at the volume's path for a turn, and return a description of that data."""

    def close(self, volume: Volume) -> None:
        """Unmount the data from the volume's path."""

    def release(self, volume: Volume) -> None:
        """Unmount the file system, unless a service uses it."""

    def move(self, volume: Volume) -> None:
        """Bring the data from the file on the card to the disk set in the inventory."""

    def has_changes_since(self, volume: Volume, name: str) -> bool:
        """Return whether a service has written anything here that the snapshot `name` lacks. With an empty name, return
        whether a service has ever written here."""

    def set_aside(self, volume: Volume, prefix: str = "") -> str:
        """Keep the data that a service has used here, since another node has written since. Return its new path, or an empty
        string if there is no such data. Only a `prefix` lets it expire (`picluster.volumes.rules.kept_names`)."""

    def keep_snapshot(self, volume: Volume, name: str, prefix: str = "") -> str:
        """Keep a copy of a snapshot, like `set_aside`. Return its path, or an empty string if it is kept already."""

    def drop_live(self, volume: Volume) -> None:
        """Delete the data that a service has used here."""

    def tidy(self, volume: Volume) -> None:
        """Delete incomplete snapshots, and set-aside data that has expired, unless that is all the data here."""

    def delete_history(self, volume: Volume, wanted_for: Rank) -> None:
        """Delete the data from before an update, if it has to give way to data of this rank."""

    def snapshot(self, volume: Volume, turn: int) -> str:
        """Take a snapshot of the present data if necessary, and return its name."""

    def send(self, volume: Volume, name: str, parent: str | None) -> Generator[bytes, None, None]:
        """Return a snapshot as a stream of `btrfs send`, or only its difference to `parent`."""

    def estimate_send_bytes(self, volume: Volume, name: str, parent: str | None) -> int:
        """Return about how many bytes `send` yields for this snapshot and parent."""

    def receive(self, volume: Volume, name: str, pieces: Iterable[bytes], base: str = "") -> None:
        """Store a snapshot from its stream, so that it is on the card when this returns. With a `base`, which is the
        stream's parent, it may be spooled.

        `pieces` is the stream of `btrfs send`.
        """

    def delete(self, volume: Volume, names: Iterable[str]) -> None:
        """Delete these snapshots."""


class MirrorStorage(Protocol):
    """The mirrored volumes of this node: `picluster.volumes.system.drbd`. Every method raises VolumeError."""

    def prepare(self, volume: Volume) -> Mirror:
        """Create and attach the mirror's disk if necessary, and return its state."""

    def state(self, volume: Volume) -> Mirror:
        """Return the state of the volume's DRBD device."""

    def size_mb(self, volume: Volume) -> int:
        """Return the size of the mirror's file, or 0 if it has none."""

    def space(self, volume: Volume) -> Space:
        """Return the used and free space of a mirror that is open."""

    def file(self, volume: Volume) -> Path:
        """Return the path of the file that holds the mirror's data, on the card or on a disk."""

    def connect(self, volume: Volume, *, gives_way: bool) -> None:
        """Connect the mirror with the other node. With `gives_way`, this node's data is replaced if the two have
        diverged."""

    def find_new_ends(self, volume: Volume) -> tuple[tuple[str, int], tuple[str, int]] | None:
        """Return the addresses of a new connection, if they differ from those of the present one."""

    def break_connection(self, volume: Volume) -> None:
        """End the connection as a failure of the network would. Does nothing if this node uses the disk."""

    def begin(self, volume: Volume) -> None:
        """Declare two new disks to be in sync, and have the next opening format them."""

    def open(self, volume: Volume) -> str:
        """Promote the disk, mount it at the volume's path, and return a description of its data."""

    def close(self, volume: Volume) -> None:
        """Unmount and demote the disk after its service has ended."""

    def resume(self, volume: Volume) -> None:
        """Complete the writes that wait for an answer about the other node."""

    def release(self, volume: Volume) -> None:
        """Disconnect and detach the disk."""

    def accept(self, volume: Volume) -> None:
        """Store the mark that a user has chosen this node's data, although the other node had newer data."""

    def has_data(self, volume: Volume) -> bool:
        """Return whether this node's disk has data, and will not be filled from the volume's folder."""

    def was_accepted(self, volume: Volume) -> bool:
        """Return whether a user has chosen this node's data, although the other node had newer data."""

    def clear_accepted_mark(self, volume: Volume) -> None:
        """Remove the mark that a user has chosen this node's data."""


class RecordStore(Protocol):
    """The records that this node stores as a voter: `picluster.volumes.system.record_file`."""

    def read(self, volume: str) -> Record:
        """Return this voter's record of a volume, or an empty record if it has none."""

    def write(self, volume: str, record: Record) -> None:
        """Store a volume's record durably, unless this voter has a newer one. Raises OSError, and then the record does not
        count as written."""


class StartLists(Protocol):
    """The files that services read when they start: `picluster.volumes.system.start_lists`. Every method raises OSError."""

    volumes: Mapping[str, str]
    """The name of one volume of each service that may run on this node and on another one."""

    def record(self, service: str) -> bytes:
        """Record which files a service opens during a start that begins now, and return the list when that is over."""
        ...

    def load(self, service: str) -> bytes:
        """Return the stored list of the files that a service reads at its start; empty if there is none."""

    def save(self, service: str, content: bytes) -> None:
        """Replace the stored list of the files that a service reads at its start."""

    def read_ahead(self, services: Collection[str]) -> None:
        """Read the start files and the newest data of these services into the page cache."""


class PeerCall(Protocol):
    """Sends a request, and data after it, to another node's replicator. Raises VolumeError."""

    def __call__(self, node: str, request: Request[AnswerKind], pieces: Iterable[bytes] = (), /) -> AnswerKind:
        """Send the request and then `pieces` to a node's replicator, and return its answer."""


@frozen_dataclass
class LocalNode:
    """The node on which the replicator runs."""

    name: str
    voters: Callable[[], tuple[str, ...]]
    volumes: Callable[[], Mapping[str, Volume]]
    """The copied volumes of the inventory."""
    files: SnapshotStorage
    disks: MirrorStorage
    records: RecordStore
    call: PeerCall
    lease_ns: Callable[[str], int]
    """Returns until when the services of a volume may run here, on the clock of `now_ns`; 0 if they may not."""
    now_ns: Callable[[], int]
    log: Callable[[str], None]
    write_note: Callable[[str, str], None]
    """Writes a text under a name, for the executor and for `up`. The note with a volume's name says why services cannot use
    this node's copy; an empty text: they can."""
    fit_owners: Callable[[Volume], None]
    """Gives the files of a volume that was opened to the users whom they had on the other node. Raises OSError."""
    reset: Callable[[str], None]
    """Resets the board; the argument is the reason."""
    users: Callable[[str], Collection[str]] = lambda _volume: ()
    """The services of a volume that have processes here."""
    report_kept: Callable[[str, str], None] = lambda _volume, _place: None
    """Tells users that data of a volume was set aside that the other nodes lack, and where it is."""
    report_space: Callable[[str], None] = lambda _text: None
    """Warns users that a volume runs full."""
    report_use: Callable[[str, int, float | None], None] = lambda _volume, _fill_percent, _copy_age_s: None
    """Tells dashboards how full a volume in use is, and how old its copies are; None: no copy could take over."""
    check_place: Callable[[Volume], None] = lambda _volume: None
    """Raises DataMisplacedError if a service would use other data than that which is copied."""
    epoch: Callable[[], int] = lambda: 1
    """Returns the epoch of the inventory that names these voters."""
    failed_since_ns: Callable[[str], int | None] = lambda _volume: None
    """When the storage of a volume last worked, if it has failed (`picluster.volumes.daemon.storage_watch`)."""
    report_last_seconds: Callable[[str, str], None] = lambda _volume, _place: None
    """Works like `report_kept`, where no more was set aside than `keep` allows to lose."""
    kill: Callable[[str], None] = lambda _service: None
    """Kills all processes of a service."""
    may_pause: Callable[[str], bool] = lambda _volume: False
    """Whether the executor pauses the services of a volume when their lease is late."""
    is_frozen: Callable[[str], bool] = lambda _volume: False
    """Whether the executor has frozen all services of a volume that have processes."""
    is_unbroken: Callable[[str, int], bool] = lambda _volume, _end_ns: True
    """Whether no other node has held the address of a volume since `lease_ns` gave this time."""
    report_pause: Callable[[str], None] = lambda _holder: None
    """Tells the agent that another node has paused its services."""
    has_booted: bool = False
    """Whether this is the first replicator since the boot."""
    wall_s: Callable[[], float] = lambda: 0.0
    """The time of day, which only messages use."""
    running_at_address: Callable[[str], Collection[str]] = lambda _volume: ()
    """The single-instance services that are at the address of a volume's services and have processes here."""
    is_awaited: Callable[[str], bool] = lambda _volume: False
    """Whether the start of a service waits for a volume."""
    has_layers: Callable[[str], bool] = lambda _volume: False
    """Whether the services of a volume have left files here that they will take into it."""
    has_initial_data: Callable[[Volume], bool] = lambda _volume: True
    """Whether the directory at a volume's path has files. Raises OSError."""
    read_note: Callable[[str], str | None] = lambda _name: None
    """Returns what `write_note` has written since the boot, even in an earlier replicator."""
    scheduler: Scheduler = field(default_factory=Scheduler)

    def close_by_force(self, volume: Volume, unmount: Callable[[Volume], None], *, is_taken: bool = False) -> None:
        """Kill the services that still use a volume, and then unmount it. Raises VolumeError.

        This is the one way to close a volume whose services have not stopped. The executor may be late, or have paused them,
        and with a renewal they would write beside the volume. `is_taken` says that another node holds it now, which the
        executor then reports as the cause.
        """
        for service in self.users(volume.name):
            try:
                self.write_note(kill_note_name(service), format_kill_note(self.now_ns(), is_taken=is_taken))
            except OSError as error:  # the kill must not depend on the note
                self.log(f"cannot record why {service} is killed: {error}")
            self.kill(service)
            self.log(f"killing {service}: the lease of its volume {volume.name} has ended")
        unmount(volume)
