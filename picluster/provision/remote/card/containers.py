"""Finds and removes containers on a full card, where Podman cannot even open its database.

Podman's own *layer* has the files that are in no volume: those in disposable directories, or all of a container that keeps
no layer. Each start makes a new, empty one.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from picluster.provision.remote.card.spare_file import lend_spare_space
from picluster.provision.remote.failure import Failure
from picluster.provision.remote.layers import STORE
from picluster.provision.remote.node import Node

CRUN = ("crun", "--root=/run/crun")
"""In a session of root, crun would look for its containers below XDG_RUNTIME_DIR."""


class StoredContainer(NamedTuple):
    name: str
    id: str
    layer: Path
    configuration: Path
    """The path of the container's config.json (OCI runtime specification)."""


def list_containers(node: Node) -> Iterator[StoredContainer]:
    """Yield the containers of picluster's services, read from Podman's store. Since Podman 4.4, containers with `--rm` are
    in a list of their own."""
    store = node.locate(STORE)
    for file in store.glob("overlay-containers/*containers.json"):
        for entry in json.loads(file.read_bytes()) or ():
            for name in entry.get("names", ()):
                if (node.state_path("images") / name).is_symlink():
                    layer = store / "overlay" / entry["layer"] / "diff"
                    yield StoredContainer(name, entry["id"], layer, file.parent / entry["id"] / "userdata/config.json")


def find_first_process(node: Node, container: StoredContainer) -> int | None:
    """Return the ID of the container's main process, or None if it does not run. Raises Failure if that is unknown."""
    with suppress(ValueError, LookupError):
        state = json.loads(node.commands.ask(*CRUN, "state", container.id) or "")
        return None if state["status"] == "stopped" else int(state["pid"])
    if node.locate(f"/run/crun/{container.id}/status").exists():
        raise Failure(f"crun did not report whether {container.name} is running. Try again, or reboot this node")
    return None


def remove_container(node: Node, container: StoredContainer) -> None:
    """Delete a container whose unit has ended, with the files that it wrote. One that still runs, since it was started by
    hand, stays. Raises Failure."""
    if find_first_process(node, container) is not None:
        return
    if container.layer.is_dir():
        # The layer may still be mounted, and then a deleted file would keep its blocks.
        find_command = ("find", str(container.layer), "-xdev", "-mindepth", "1")
        node.commands.run(*find_command, "-type", "f", "-size", "+0", "-exec", "truncate", "--size=0", "{}", "+")
        node.commands.run(*find_command, "-delete")
    removal = ("podman", "rm", "--force", "--ignore", "--time=0", container.id)
    with lend_spare_space(node):
        if node.commands.ask(*removal) is None:  # for one that was killed, the first attempt only corrects its state
            node.commands.run(*removal)
