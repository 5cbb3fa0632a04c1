"""Deletes a volume that has left the inventory: its file on the card, and what the voter has recorded of it.

The file goes first. So a run that is interrupted leaves a record without data, which stops a new volume of that name until
this is repeated; data without a record could be taken for the newest.
"""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Any

from picluster.provision.remote.edits.holdings import LEFT, PLACE, RECORDS, read
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import alone
from picluster.provision.remote.manifest import synced
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import Talk
from picluster.provision.remote.steps.files import put_file

__all__ = ["delete", "serve"]

REPLICATOR = "picluster-volumes.service"
DETACH_S = 10.0
"""The kernel detaches a loop device when the last program has closed it, such as udev."""


def serve(_talk: Talk, node: Node, request: dict[str, Any]) -> None:
    """The request `delete_volume`."""
    with alone(node, request):
        try:
            delete(node, request["name"])
        except OSError as error:
            raise Failure(f"{error.filename}: {error.strerror}") from error


def delete(node: Node, name: str) -> None:
    file, top = node.at(f"{PLACE}/{name}.btrfs"), node.at(f"{PLACE}/{name}")
    if file.exists():
        _unmount(node, file)
        file.unlink()
        synced(file.parent)
    if top.is_dir():
        top.rmdir()
    if name in read(node, RECORDS):
        runs = node.commands.ask("systemctl", "is-active", REPLICATOR) is not None
        if runs:  # it has the records in memory, and would write them back
            node.commands.run("systemctl", "stop", REPLICATOR)
        try:
            _forget(node, RECORDS, name)
        finally:
            if runs:
                node.commands.run("systemctl", "start", REPLICATOR)
    _forget(node, LEFT, name)


def _unmount(node: Node, file: Path) -> None:
    """Also at the volume's own path: a replicator that has left with its last volume could not close that."""
    sources = {line.split()[-2] for line in node.text("/proc/self/mountinfo").splitlines()}
    for loop in sources.intersection(_loops(node, file)):
        node.commands.run("umount", "--all-targets", loop)
    deadline_s = time.monotonic() + DETACH_S
    while _loops(node, file):
        if time.monotonic() > deadline_s:
            raise Failure(f"{file} is still in use. Reboot this node, and run this again")
        time.sleep(0.1)


def _loops(node: Node, file: Path) -> list[str]:
    return [line.partition(":")[0] for line in node.commands.run("losetup", "--associated", str(file))]


def _forget(node: Node, path: str, name: str) -> None:
    if name in (known := read(node, path)):
        put_file(node.at(path), json.dumps({key: value for key, value in known.items() if key != name}).encode(), 0o644)
