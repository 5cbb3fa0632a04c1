"""Deletes a volume that has left the inventory: its file on the card, and what the voter has recorded of it.

The file goes first. So a run that is interrupted leaves a record without data, which stops a new volume of that name until
this is repeated; data without a record could be taken for the newest.
"""

from __future__ import annotations

import json
from typing import Any

from picluster.provision.remote.edits.holdings import LEFT, PLACE, RECORDS, mounts, read
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.lock import alone
from picluster.provision.remote.manifest import synced
from picluster.provision.remote.node import Node
from picluster.provision.remote.protocol import Talk
from picluster.provision.remote.steps.files import put_file

__all__ = ["delete", "serve"]

REPLICATOR = "picluster-volumes.service"


def serve(_talk: Talk, node: Node, request: dict[str, Any]) -> None:
    """The request `delete_volume`."""
    with alone(node, request):
        try:
            delete(node, request["name"])
        except OSError as error:
            raise Failure(f"{error.filename}: {error.strerror}") from error


def delete(node: Node, name: str) -> None:
    file, top = node.at(f"{PLACE}/{name}.btrfs"), node.at(f"{PLACE}/{name}")
    if str(top) in mounts(node):
        node.commands.run("umount", str(top))
    if file.exists():
        if any(node.commands.run("losetup", "--associated", str(file))):
            raise Failure(f"{file} is still in use. Reboot this node, and run this again")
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


def _forget(node: Node, path: str, name: str) -> None:
    if name in (known := read(node, path)):
        put_file(node.at(path), json.dumps({key: value for key, value in known.items() if key != name}).encode(), 0o644)
