"""The services that may not start on this node until their data is restored."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.provision.remote.lock import lock_node
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import STATE, Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.files import put_file, write_content

AWAITED = f"{STATE}/awaited"
AWAIT_DROP_IN = "/etc/systemd/system/{}.d/picluster-await.conf"


@frozen_dataclass
class HeldService:
    name: str
    unit: str
    drop_in: str
    """The addition to the unit that refuses a start while the service's marker file exists."""


def await_restores(
    node: Node, who: str, held: Sequence[HeldService], released: Sequence[str], programs: Mapping[str, str]
) -> None:
    """Keep some services from starting until their data is restored, and release others.

    `programs` has the scripts that the drop-ins call, by path, since a new card lacks them.
    """
    with lock_node(node, who):
        for path, program in programs.items():
            if not node.locate(path).exists():
                context = StepContext(node)
                write_content(context, path, program.encode(), 0o755, f"{os.geteuid()}:{os.getegid()}")
        for service in held:
            put_file(ensure_state_directory(node, "awaited") / service.name, service.unit.encode(), 0o644)
            drop_in = node.locate(AWAIT_DROP_IN.format(service.unit))
            drop_in.parent.mkdir(parents=True, exist_ok=True)
            put_file(drop_in, service.drop_in.encode(), 0o644)
        if release_awaiting_services(node, released) or held:
            node.commands.run("systemctl", "daemon-reload")


def release_awaiting_services(node: Node, services: Sequence[str]) -> bool:
    """Remove the markers and drop-ins that keep these services from starting before a restore. Returns whether any of them
    was held."""
    held_services = [service for service in services if service in list_awaiting_services(node)]
    for service in held_services:
        node.locate(AWAIT_DROP_IN.format(node.read_text(f"{AWAITED}/{service}"))).unlink(missing_ok=True)
        node.locate(f"{AWAITED}/{service}").unlink()
    return bool(held_services)


def list_awaiting_services(node: Node) -> list[str]:
    """Return the names of the services that may not start until their data is restored."""
    return sorted(file.name for file in node.locate(AWAITED).glob("*"))
