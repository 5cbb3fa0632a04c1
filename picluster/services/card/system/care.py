"""Checks the card as root: deletes picluster's own leftovers, and notes the largest users for the notifier.

With the name of a container's unit that has just stopped, it only removes that container.
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Sequence

from picluster.core.model.containers import container_unit_name
from picluster.core.model.serialization import to_plain
from picluster.core.portable.atomic import write_atomically
from picluster.monitoring.remote.card_usage import find_largest_consumers, is_low_on_space
from picluster.provision.remote.card.containers import list_containers, remove_container
from picluster.provision.remote.card.spare_file import fill_spare_file
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.node import Node
from picluster.runtime.layer_places import MARK, SET_ASIDE
from picluster.services.card.places import USAGE

COUNTING_S = 45.0
UPLOAD_S = 86_400
"""How long uploads are kept, so that an interrupted `up` finds what it has sent."""


def check_card(node: Node, now_s: float) -> None:
    """Refill the spare file, and replace the record of the card's largest users of space.

    If the card is low on space, old uploads and dead containers are deleted first. The record names users only if it is
    still low afterwards. Raises Failure or OSError; the record is written even then.
    """
    try:
        if is_low_on_space(node):
            _delete_old_uploads(node, now_s)
            _remove_dead_containers(node)
        fill_spare_file(node)
    finally:
        users = find_largest_consumers(node, COUNTING_S) if is_low_on_space(node) else ()
        write_atomically(node.locate(USAGE), json.dumps({"users": to_plain(users)}).encode())


def _delete_old_uploads(node: Node, now_s: float) -> None:
    """Delete the files that `picluster up` uploaded more than a day ago."""
    for file in node.state_path("blobs").glob("*"):
        if now_s - file.stat().st_mtime > UPLOAD_S:
            file.unlink()


def _remove_dead_containers(node: Node) -> None:
    """Remove the containers whose units are inactive or have failed.

    A kill or a power cut leaves them until the next start, which a full card prevents. The list is read first: a unit that
    starts meanwhile makes a container that is not in it.
    """
    for container in list(list_containers(node)):
        state = node.commands.ask(
            "systemctl", "show", "--value", "--property=ActiveState", container_unit_name(container.name)
        )
        has_data = node.locate(f"{SET_ASIDE}/{container.name}/{MARK}").exists()  # the watch of layers sets that aside
        if (state or "").strip() in ("inactive", "failed") and not has_data:
            remove_container(node, container)


def main(stopped_units: Sequence[str]) -> int:
    """Remove the containers of `stopped_units` or, if none is named, check the whole card. Return the exit code."""
    node = Node()
    try:
        if stopped_units:
            for container in list(list_containers(node)):
                if container_unit_name(container.name) in stopped_units:
                    remove_container(node, container)
        else:
            check_card(node, time.time())
    except (Failure, OSError) as error:
        print(f"the card could not be cleaned: {error}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
