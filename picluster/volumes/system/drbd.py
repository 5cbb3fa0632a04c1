"""Volumes that DRBD mirrors to a second node (man 8 drbdadm, man 5 drbd.conf-8.4; the kernel's version is 8.4).

    /var/lib/picluster-volumes/home.drbd      the data, on the card; a loop device leads to it
    /var/lib/picluster-volumes/home.disk      the disk that the inventory names instead, with the same file
    /var/lib/picluster-volumes/home.first     the disk is new, and its file system not complete yet
    /var/lib/picluster-volumes/home.accepted  a user chose the data here, though the other node had newer
    /run/picluster-volumes/home.conf          the part of the configuration that DRBD's programs need

A mark that a power cut brought back would have the data formatted, so each change of one is synced.

When the other node falls silent, the kernel calls `drbdadm fence-peer`, and that the handler:
`picluster.volumes.daemon.client`. Writes wait until it has returned 7.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import threading
from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from picluster.core.model.containers import VOLUME_CLIENT, Volume, derive_mirror_number
from picluster.core.model.volume_space import Space
from picluster.core.portable.atomic import sync_directory
from picluster.core.system.programs import device_of, find_disk, kill_mount_users, run, space_of, unmount
from picluster.errors import VolumeError, VolumeWaitsError
from picluster.volumes.rules.mirror import Mirror
from picluster.volumes.system import drbd_kernel
from picluster.volumes.system.drbd_kernel import End
from picluster.volumes.system.reserved_files import measure_reserved_mb, reserve

LOOP_CONTROL = Path("/dev/loop-control")
RUN_DIR = Path("/run/picluster-volumes")
HANDLER = f"{VOLUME_CLIENT} strike"
BLOCK = 4096
PEER_IS_PRIMARY = "Multiple primaries not allowed"
CONFIGURATION = """resource {name} {{
    device /dev/drbd{number};
    disk {disk};
    meta-disk internal;
    disk {{ fencing resource-and-stonith; c-min-rate 8M; c-fill-target 1M; al-extents 127; }}
    handlers {{ fence-peer "{handler} {name}"; }}
    on {host} {{ address 127.0.0.1:{number}; }}
    on other-node {{ address 127.0.0.1:{number}; }}
}}
"""
"""The addresses are only for its syntax: `drbd_kernel.connect` has the real ones.

A returning node gets at least 8 MB/s while the service writes. By default DRBD gives it 250 KB/s, and there is only one copy
for hours. After a power cut the areas of 4 MB to which the node last wrote are copied: 127 of them, by default 1237.
"""

Ends = Callable[[Volume], tuple[End, End]]
"""The addresses and ports of a volume: this node's and the other one's. Raises VolumeError."""


class DrbdDisks:
    """All mirrored volumes of this node. Every method raises VolumeError."""

    def __init__(self, place: Path, key: Path, ends: Ends, node: str) -> None:
        """Manage the mirrors in the directory `place`. `key` is a file that both nodes have, and nobody else; `node` is the
        name of this node."""
        self._place = place
        self._key = key
        self._ends = ends
        self._node = node
        self._locks: dict[str, threading.Lock] = defaultdict(threading.Lock)
        self._connected_ends: dict[str, tuple[End, End]] = {}
        """The addresses with which each volume was connected."""

    # ── connection ──────────────────────────────────────────────────────────────────────────────────────────────────

    def prepare(self, volume: Volume) -> Mirror:
        """Create and attach the mirror's disk if necessary, and return its state. If the address of a node has changed, the
        connection is closed, to be made anew."""
        with self._locks[volume.name]:  # a service may start while its volume is looked at
            mirror = self._read_device_state(volume)
            if mirror is None or mirror.disk == "Diskless":
                self._write_configuration(volume, self._prepare_loop_device(volume))
                if mirror is None:
                    with suppress(VolumeError):  # an earlier attempt may have been interrupted
                        self._run_drbdadm(volume, "down")
                    self._run_drbdadm(volume, "new-resource")
                    self._run_drbdadm(volume, "new-minor")
                self._run_drbdadm(volume, "attach")
            elif (
                not mirror.is_connected
                and volume.name in self._connected_ends
                and self._ends(volume) != self._connected_ends[volume.name]
            ):
                drbd_kernel.disconnect(*self._connected_ends.pop(volume.name))
        return self.state(volume)

    def state(self, volume: Volume) -> Mirror:
        """Return the state of the volume's DRBD device. A missing device is shown as diskless and unconnected."""
        return self._read_device_state(volume) or Mirror()

    def has_data(self, volume: Volume) -> bool:
        """Return whether this node's disk has data, and will not be filled from the volume's folder."""
        has_begun = self.state(volume).disk in ("UpToDate", "Consistent", "Outdated")
        return has_begun and not self._get_mark_path(volume, "first").exists()

    def size_mb(self, volume: Volume) -> int:
        """Return the size of the mirror's file, or 0 if it has none."""
        return measure_reserved_mb(self.file(volume))

    def space(self, volume: Volume) -> Space:
        """Return the used and free space of a mirror that is open."""
        return space_of(Path(volume.path))

    def connect(self, volume: Volume, *, gives_way: bool) -> None:
        """Connect the mirror with the other node. With `gives_way`, this node's data is replaced if the two have
        diverged."""
        ends = self._ends(volume)
        if gives_way:
            self._set_mark(volume, "first", on=False)  # the other node has gone on with what was there
        secret = hashlib.sha256(self._key.read_bytes() + volume.name.encode()).hexdigest()[:40]
        if volume.name in self._connected_ends:  # it has the link still, though it gave up
            with suppress(VolumeError):
                drbd_kernel.disconnect(*self._connected_ends[volume.name])
        drbd_kernel.connect(volume.name, *ends, secret, gives_way=gives_way)
        self._connected_ends[volume.name] = ends

    def find_new_ends(self, volume: Volume) -> tuple[End, End] | None:
        """Return the addresses of a new connection, if they differ from those of the present one."""
        ends = self._ends(volume)
        return None if self._connected_ends.get(volume.name, ends) == ends else ends

    def break_connection(self, volume: Volume) -> None:
        """End the connection as a failure of the network would. Does nothing if this node uses the disk."""
        with self._locks[volume.name]:
            if volume.name in self._connected_ends and self.state(volume).role == "Secondary":
                drbd_kernel.disconnect(*self._connected_ends[volume.name])
                del self._connected_ends[volume.name]

    # ── the data ────────────────────────────────────────────────────────────────────────────────────────────────────

    def begin(self, volume: Volume) -> None:
        """Declare two new disks to be in sync, and have the next opening format them. Neither has had any data, so nothing
        has to be copied."""
        self._set_mark(volume, "first", on=True)
        drbd_kernel.skip_initial_sync(derive_mirror_number(volume.name))

    def open(self, volume: Volume) -> str:
        """Promote the disk, mount it at the volume's path, and return a description of its data.

        A new disk is first formatted, and filled with the files at that path. Nothing happens if the path is a mount
        already. Raises VolumeWaitsError while the other node uses the mirror.
        """
        device = f"/dev/drbd{derive_mirror_number(volume.name)}"
        path = Path(volume.path)
        if path.is_mount():
            return "in use already"
        # Only a user can accept data that DRBD knows to be old.
        force = self.was_accepted(volume) and self.state(volume).disk != "UpToDate"
        try:
            drbd_kernel.promote(derive_mirror_number(volume.name), force=force)
        except VolumeError as error:
            if PEER_IS_PRIMARY in str(error):
                raise VolumeWaitsError("waits for the other node, which is still using it") from error
            raise
        data_description = "its data"
        if self._get_mark_path(volume, "first").exists():
            data_description = self._format_and_fill(volume, device)
        path.mkdir(parents=True, exist_ok=True)
        run("mount", "-o", "noatime", device, str(path))
        return data_description

    def close(self, volume: Volume) -> None:
        """Unmount and demote the disk after its service has ended. Processes that still use it are ended."""
        mirror = self._read_device_state(volume)
        path = Path(volume.path)
        if mirror is None or mirror.role != "Primary":
            return
        if path.is_mount():
            kill_mount_users(path)
            unmount(path, lazily=False)
        if any(Path("/run/picluster-mounts").glob("*/*")):  # a container that is killed in its start leaves them
            with suppress(VolumeError):
                run("umount", "--all-targets", "--recursive", f"/dev/drbd{derive_mirror_number(volume.name)}")
        drbd_kernel.demote(derive_mirror_number(volume.name))

    def resume(self, volume: Volume) -> None:
        """Complete the writes that wait for an answer about the other node. The mirror is disconnected, since writes would
        wait again after the next attempt to connect."""
        if volume.name in self._connected_ends:
            with suppress(VolumeError):
                drbd_kernel.disconnect(*self._connected_ends.pop(volume.name))
        drbd_kernel.resume_writes(derive_mirror_number(volume.name))

    def release(self, volume: Volume) -> None:
        """Disconnect and detach the disk."""
        if self._read_device_state(volume) is not None:
            self._run_drbdadm(volume, "down")
            self._connected_ends.pop(volume.name, None)
        self._detach_backing_file(volume)

    # ── what a user has accepted ────────────────────────────────────────────────────────────────────────────────────

    def accept(self, volume: Volume) -> None:
        """Store the mark that a user has chosen this node's data, although the other node had newer data."""
        self._set_mark(volume, "accepted", on=True)

    def was_accepted(self, volume: Volume) -> bool:
        """Return whether a user has chosen this node's data, although the other node had newer data."""
        return self._get_mark_path(volume, "accepted").exists()

    def clear_accepted_mark(self, volume: Volume) -> None:
        """Remove the mark that a user has chosen this node's data. The other node's data is given up, or both are equal."""
        self._set_mark(volume, "accepted", on=False)

    # ── inside ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def _read_device_state(self, volume: Volume) -> Mirror | None:
        """Return the state of the volume's DRBD device, or None if there is none. The kernel module is loaded if
        necessary."""
        if not drbd_kernel.DEVICES.exists():
            run("modprobe", "drbd")
        return drbd_kernel.read_device_state(derive_mirror_number(volume.name))

    def _run_drbdadm(self, volume: Volume, subcommand: str, *arguments: str) -> None:
        """Run a subcommand of `drbdadm` on the volume's resource, with the volume's own configuration file."""
        run("drbdadm", "-c", str(RUN_DIR / f"{volume.name}.conf"), subcommand, volume.name, *arguments)

    def file(self, volume: Volume) -> Path:
        """Return the path of the file that holds the mirror's data, on the card or on a disk. A volume that has a file on
        the card stays there."""
        on_card = self._place / f"{volume.name}.drbd"
        if on_card.exists() or not volume.disk_on(self._node):
            return on_card
        return self._place / f"{volume.name}.disk" / on_card.name

    def _mount_disk(self, volume: Volume, mount_point: Path) -> None:
        """Mount the disk that the inventory names, unless it is mounted. If the mounted disk was unplugged, the mirror's
        file is detached first."""
        if mount_point.is_mount():
            if device_of(mount_point).exists():
                return
            self._detach_backing_file(volume)  # it was unplugged
        mount_point.mkdir(exist_ok=True)
        run("mount", "-o", "noatime", find_disk(volume.disk_on(self._node)), str(mount_point))

    def _detach_backing_file(self, volume: Volume) -> None:
        """Detach the loop devices of the mirror's file, and unmount its disk if it is not on the card."""
        file = self.file(volume)
        for loop in _list_loop_devices(file):
            run("losetup", "--detach", loop)
        if file.parent != self._place:
            unmount(file.parent)

    def _get_mark_path(self, volume: Volume, mark_name: str) -> Path:
        """Return the path of one of the volume's marker files, `first` or `accepted`."""
        return self._place / f"{volume.name}.{mark_name}"

    def _set_mark(self, volume: Volume, mark_name: str, *, on: bool) -> None:
        """Create or delete one of the volume's marker files, and sync that change. Raises VolumeError."""
        mark = self._get_mark_path(volume, mark_name)
        try:
            if on:
                mark.touch()
            else:
                mark.unlink(missing_ok=True)
            sync_directory(self._place)
        except OSError as error:
            raise VolumeError(f"{mark} cannot be written: {error.strerror}") from error

    def _write_configuration(self, volume: Volume, disk: str) -> None:
        """Write the volume's configuration file for `drbdadm`, with `disk` as its backing device."""
        text = CONFIGURATION.format(
            name=volume.name, number=derive_mirror_number(volume.name), disk=disk, handler=HANDLER, host=os.uname().nodename
        )
        (RUN_DIR / f"{volume.name}.conf").write_text(text, encoding="utf-8")

    def _prepare_loop_device(self, volume: Volume) -> str:
        """Return the loop device of the mirror's file. The disk is mounted, and file and device are created, as
        necessary."""
        file = self.file(volume)
        if file.parent != self._place:
            self._mount_disk(volume, file.parent)
        if not LOOP_CONTROL.exists():
            run("modprobe", "loop")
        if not file.exists():
            self._create_backing_file(volume, file, on_btrfs=file.parent != self._place)
        loops = _list_loop_devices(file)
        return loops[0] if loops else run("losetup", "--find", "--show", "--direct-io=on", str(file)).strip()

    @staticmethod
    def _create_backing_file(volume: Volume, file: Path, *, on_btrfs: bool) -> None:
        """Create the mirror's file, with all its space reserved and with DRBD's metadata.

        `on_btrfs` says that the file lies on btrfs, and switches copy-on-write off for it. An existing file is replaced.
        Raises VolumeError.
        """
        temporary = file.with_suffix(".new")
        temporary.unlink(missing_ok=True)
        try:
            temporary.touch()
            if on_btrfs:  # written in place: every write is on the disk, and the file stays in one piece
                run("chattr", "+C", str(temporary))
            reserve(temporary, volume.size_mb * 1_000_000 // BLOCK * BLOCK)
            loop = run("losetup", "--find", "--show", str(temporary)).strip()
            try:
                run("drbdmeta", "--force", str(derive_mirror_number(volume.name)), "v08", loop, "internal", "create-md")
            finally:
                run("losetup", "--detach", loop)
            temporary.replace(file)
        except OSError as error:
            raise VolumeError(f"{temporary} cannot be written: {error.strerror}") from error
        finally:
            temporary.unlink(missing_ok=True)
        sync_directory(file.parent)

    def _format_and_fill(self, volume: Volume, device: str) -> str:
        """Format a new mirror with ext4, copy the directory at the volume's path into it, and return a description of that
        data.

        `device` is the path of the mirror's block device, whose content is lost. The marker file `first` is deleted at the
        end.
        """
        path = Path(volume.path)
        mount_point = RUN_DIR / f"{volume.name}.first"
        run("mkfs.ext4", "-q", "-F", "-m", "0", "-E", "nodiscard", "-L", volume.name[:16], device, most_s=600.0)
        mount_point.mkdir(exist_ok=True)
        run("mount", device, str(mount_point))
        try:
            (mount_point / "lost+found").rmdir()
            has_files = path.is_dir() and any(path.iterdir())
            if path.is_dir():
                run("cp", "--archive", f"{path}/.", str(mount_point), most_s=3_600.0)
                shutil.copystat(path, mount_point)
                os.chown(mount_point, path.stat().st_uid, path.stat().st_gid)
        finally:
            unmount(mount_point, lazily=False)
        self._set_mark(volume, "first", on=False)
        return f"the existing contents of {path}" if has_files else "new"


def _list_loop_devices(file: Path) -> list[str]:
    return [line.partition(":")[0] for line in run("losetup", "--associated", str(file)).splitlines()]
