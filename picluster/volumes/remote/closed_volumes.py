"""Opens the data of a volume that no service has open."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.provision.remote.places import mount_temporarily
from picluster.volumes.remote.copies import find_newest_data, locate_spool


@contextmanager
def open_volume_data(node: Node, folder: Path, name: str, kind: str) -> Iterator[Path]:
    """Provide a directory with the newest data of the btrfs or DRBD volume whose files are in `folder`. It is mounted during
    the block if necessary. `kind` is the suffix of its image file: `drbd` is mounted read-only, while `btrfs` has its spool
    applied first, and raises Failure if it has no data."""
    top = folder / name
    file = folder / f"{name}.{kind}"
    if kind == "drbd":
        # DRBD has its own loop device, and its metadata after the file system. ext4 refuses a read-only device if it was
        # not closed cleanly.
        loop = node.commands.run("losetup", "--find", "--show", "--read-only", str(file))[-1]
        try:
            with mount_temporarily(node, loop, "ro", "-t", "ext4") as mount_point:
                yield mount_point
        finally:
            node.commands.run("losetup", "--detach", loop)
    elif top.is_mount() or not file.exists():
        yield _require_newest_data(top, locate_spool(top))
    else:
        with mount_temporarily(node, str(file), "loop,noatime,nodiscard") as mounted:
            yield _require_newest_data(mounted, locate_spool(top))


def _require_newest_data(top: Path, spool: Path) -> Path:
    """Return the folder with a mounted volume's newest data, after applying its spool. Raises Failure if there is none.
    `top` is the volume's top folder, with `live` and the snapshots."""
    newest = find_newest_data(top, spool).folder
    if not newest.is_dir():
        raise Failure(f"{top} has no data")
    return newest
