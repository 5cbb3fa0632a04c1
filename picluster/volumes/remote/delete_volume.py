"""Measures or deletes a volume that has left the inventory: its data on the card and on a disk, and the voter's record.

The data goes first. So a run that is interrupted leaves a record without data, which stops a new volume of that name until
this is repeated; data without a record could be taken for the newest.
"""

from __future__ import annotations

import json
import time
from collections.abc import Sequence
from pathlib import Path

from picluster.core.mount_table import OWN_MOUNTS, parse_mounts
from picluster.core.node_stores import Fate
from picluster.core.portable.atomic import sync_directory
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import (
    RECORDS,
    REMOVED_VOLUMES_FILE,
    VOLUMES_ROOT,
    classify_mounts,
    find_disk_device,
    mount_temporarily,
    read_json_note,
)
from picluster.provision.remote.replicator import REPLICATOR
from picluster.provision.remote.steps.files import put_file
from picluster.provision.remote.steps.stores import delete_owned
from picluster.volumes.remote.folders import forget_folder

DETACH_S = 10.0
"""The kernel detaches a loop device when the last program has closed it, such as udev."""
MEASURE_S = 120.0


def delete_volume(node: Node, who: str, name: str, serial: str, folder: str, containers: Sequence[str]) -> None:
    """Delete a volume's files and its record for good, the plain `folder` if one is named, and all of `containers`."""
    with lock_node(node, who):
        for container in containers:
            delete_owned(node, (Fate.DATA, Fate.LOG), "container", container)
        delete_volume_data(node, name, serial, folder)


def measure_volume(node: Node, name: str, serial: str) -> int:
    """Return the bytes that a volume uses on the disk with this serial number. What snapshots share counts once."""
    with mount_temporarily(node, find_disk_device(node, serial), "noatime") as disk:
        total = sum(file.stat().st_size for file in disk.glob(f"{name}.drbd"))
        if (disk / name).is_dir():
            command = ("btrfs", "filesystem", "du", "--summarize", "--raw", str(disk / name))
            total += sum(map(int, node.commands.run(*command, most_s=MEASURE_S)[-1].split()[1:3]))
    return total


def delete_volume_data(node: Node, name: str, serial: str = "", folder: str = "") -> None:
    """Delete a volume's data from the card, from the disk `serial` and from `folder`, and then this node's records of it.
    The replicator is stopped while its records are changed."""
    volumes_folder = node.locate(VOLUMES_ROOT)
    _delete_image_files(node, volumes_folder, name)
    if serial:
        _delete_on_disk(node, name, find_disk_device(node, serial))
    for file in (volumes_folder / name, *volumes_folder.glob(f"{name}.*")):
        if file.is_dir():
            file.rmdir()
        elif file.suffix in (".first", ".accepted", ".spool"):
            file.unlink()
    delete_owned(node, [Fate.DATA], "volume", name)
    if folder and str(node.locate(folder)) not in classify_mounts(node):
        node.commands.run("rm", "--recursive", "--force", "--one-file-system", str(node.locate(folder)))
    if name in read_json_note(node, RECORDS):
        was_running = node.commands.ask("systemctl", "is-active", REPLICATOR) is not None
        if was_running:  # it has the records in memory, and would write them back
            node.commands.run("systemctl", "stop", REPLICATOR)
        try:
            _remove_record(node, RECORDS, name)
        finally:
            if was_running:
                node.commands.run("systemctl", "start", REPLICATOR)
    if removed_volume := read_json_note(node, REMOVED_VOLUMES_FILE).get(name):
        forget_folder(node, removed_volume["path"])
    _remove_record(node, REMOVED_VOLUMES_FILE, name)


def _delete_image_files(node: Node, folder: Path, name: str) -> None:
    """Unmount and delete a volume's btrfs and DRBD image files in this folder."""
    for file in (folder / f"{name}.{kind}" for kind in ("btrfs", "drbd", "new")):
        if file.exists():
            _detach_image_file(node, file, name)
            file.unlink()
            sync_directory(folder)


def _delete_on_disk(node: Node, name: str, device: str) -> None:
    """Unmount and delete a volume's image files and subvolumes on a disk. Other volumes may stay in use on the same disk.
    `device` is the disk's device file, which is mounted meanwhile."""
    with mount_temporarily(node, device, "noatime") as disk:
        _delete_image_files(node, disk, name)
        volume_mount = str(node.locate(f"{VOLUMES_ROOT}/{name}.disk"))
        for mount in reversed(parse_mounts(node.read_text(OWN_MOUNTS))):
            if mount.point == volume_mount or (mount.source == device and f"{mount.root}/".startswith(f"/{name}/")):
                node.commands.run("umount", mount.point)
        paths = [line.partition(" path ")[2] for line in node.commands.run("btrfs", "subvolume", "list", str(disk))]
        if subvolumes := sorted((str(disk / path) for path in paths if f"{path}/".startswith(f"{name}/")), reverse=True):
            node.commands.run("btrfs", "subvolume", "delete", "--commit-after", *subvolumes)


def _detach_image_file(node: Node, file: Path, name: str) -> None:
    """Unmount a volume's image file, stop its mirror, and wait until its loop devices are gone. A replicator that was
    removed with its last volume could not do that. Raises Failure if the file stays in use."""
    for loop in _list_loop_devices(node, file):
        mirrors = [f"/dev/{holder.name}" for holder in node.locate(f"/sys/block/{Path(loop).name}/holders").glob("drbd*")]
        sources = {mount.source for mount in parse_mounts(node.read_text(OWN_MOUNTS))}
        for device in sources.intersection((loop, *mirrors)):
            node.commands.run("umount", "--all-targets", device)
        if mirrors:
            node.commands.run("drbdsetup", "down", name)
        if file.suffix == ".drbd":
            node.commands.run("losetup", "--detach", loop)
    deadline_s = time.monotonic() + DETACH_S
    while _list_loop_devices(node, file):
        if time.monotonic() > deadline_s:
            raise Failure(f"{file.name} is still in use. Reboot this node, then run this again")
        time.sleep(0.1)


def _list_loop_devices(node: Node, file: Path) -> list[str]:
    return [line.partition(":")[0] for line in node.commands.run("losetup", "--associated", str(file))]


def _remove_record(node: Node, path: str, name: str) -> None:
    """Remove a volume's entry from the JSON file at `path`, if it has one."""
    if name in (records := read_json_note(node, path)):
        put_file(
            node.locate(path), json.dumps({key: value for key, value in records.items() if key != name}).encode(), 0o644
        )
