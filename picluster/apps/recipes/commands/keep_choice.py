"""The `keep` that `picluster services add` writes: a long one on cards, which each copy wears, and a short one on SSDs."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import TypeVar

from picluster.apps.recipes.question import list_member_names
from picluster.apps.recipes.recipe import CARD_KEEP_S, SSD_KEEP_S
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.errors import AccessError, PiclusterError
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.secrets import open_secrets
from picluster.provision.trust.known_hosts import KnownHosts
from picluster.volumes.install.volume_space import COPIES

Answer = TypeVar("Answer")
WHAT_KEEP_COVERS = "data written to disk"
ANSWER_S = 4.0
FIND_PLACE = f'place={COPIES}; [ -d "$place" ] || place=/var/lib'
LIST_DEVICES = f"""{FIND_PLACE}
lsblk --inverse --raw --noheadings --output TYPE,KNAME,RM "$(findmnt -nv --output SOURCE --target "$place" | tail -n 1)" """
FIXED_DISK = re.compile(r"disk (?:nvme|sd|vd|xvd)\w+ 0")
"""A line of lsblk for a disk that counts as an SSD. USB sticks and card readers call themselves removable. Many USB adapters
call an SSD rotating, so hard disks count too."""


class _NoQuestions(QuietWatcher):
    """A watcher for logins that fails instead of asking for a password."""

    def answer(self, question: str, *, secret: bool) -> str:  # noqa: ARG002  the watcher's interface
        """Raise AccessError instead of asking the owner.

        `question` and `secret` are ignored; the error always says that the node wants a password.
        """
        raise AccessError("the node requires a password")


def is_on_ssd(devices: Sequence[str]) -> bool:
    """Return whether the lines that `LIST_DEVICES` has printed show only fixed disks, and no card or USB stick."""
    disks = [line for line in devices if line.startswith("disk ")]
    return bool(disks) and all(map(FIXED_DISK.fullmatch, disks))


class IsOnSsd(CommandRequest[bool]):
    """Ask whether a node's volumes would lie on an SSD."""

    timeout_s = ANSWER_S

    def command(self) -> str:
        """Return the shell command that lists the block devices under the node's volumes."""
        return LIST_DEVICES

    def read(self, reply: Reply) -> bool:
        """Return whether the node's reply shows only fixed disks."""
        return reply.code == 0 and is_on_ssd(reply.lines)


class FreeBytes(CommandRequest[int | None]):
    """Ask for the free space where a node's volumes would lie."""

    timeout_s = ANSWER_S

    def command(self) -> str:
        return f'{FIND_PLACE}\ndf --output=avail --block-size=1 "$place"'

    def read(self, reply: Reply) -> int | None:
        number = "".join(reply.lines[-1:]).strip()
        return int(number) if reply.code == 0 and number.isdecimal() else None


class Architecture(CommandRequest[str]):
    """Ask for the architecture of a node's system, such as `arm64`."""

    timeout_s = ANSWER_S

    def command(self) -> str:
        return "dpkg --print-architecture"

    def read(self, reply: Reply) -> str:
        return "".join(reply.lines[-1:]).strip() if reply.code == 0 else ""


def find_architectures(inventory: Inventory, path: Path) -> dict[str, str]:
    """Return the architecture of each node that answers."""
    return {node: name for node, name in _ask_members(inventory, path, Architecture()).items() if name}


def find_ssd_nodes(inventory: Inventory, path: Path) -> frozenset[str]:
    """Return the nodes whose volumes would lie on an SSD. Those that do not answer are taken for cards."""
    return frozenset(name for name, is_ssd in _ask_members(inventory, path, IsOnSsd()).items() if is_ssd)


def measure_free_bytes(inventory: Inventory, path: Path) -> dict[str, int]:
    """Return the free space for volumes on each node that answers."""
    return {name: size for name, size in _ask_members(inventory, path, FreeBytes()).items() if size is not None}


def _ask_members(inventory: Inventory, path: Path, request: CommandRequest[Answer]) -> dict[str, Answer | None]:
    """Ask over SSH those members on which this controller has logged in before. `path` is that of the inventory."""
    try:
        known_hosts = KnownHosts.parse(open_secrets(path).known_hosts_path.read_text("utf-8-sig", errors="replace"))
        nodes = [
            node for node in inventory.nodes if node.name in list_member_names(inventory) and known_hosts.keys_of(node.name)
        ]
        with open_session(path, inventory, _NoQuestions(nodes)) as session:
            outcomes = send_quietly(session.pool, nodes, request, ANSWER_S)
    except (PiclusterError, OSError):
        return {}  # `add` works before there is any Pi
    return {name: outcome.value for name, outcome in outcomes.items()}


def choose_keep(nodes: Collection[str], ssd_nodes: Collection[str]) -> str:
    """Return the interval of copies for a new volume: "10 s" if all of its nodes have SSDs, and otherwise "60 s".

    One card among the nodes decides, since each of them may come to run the app. `ssd_nodes` names the nodes that are known
    to have SSDs. Empty `nodes` give "60 s".
    """
    return f"{SSD_KEEP_S if nodes and set(nodes) <= set(ssd_nodes) else CARD_KEEP_S} s"


def describe_keep(services: Iterable[Service]) -> list[str]:
    """Return lines that explain how much data the `keep` of these services may lose, and how it wears their disks. Only the
    usual value for cards is explained, or else that for SSDs; other values and volumes on one node give no lines."""
    chosen_s = {volume.copy_s for service in services for volume in service.volumes if len(volume.nodes) > 1}
    if CARD_KEEP_S in chosen_s:
        return [
            f'New volumes get keep = "{CARD_KEEP_S} s", to reduce SD card wear: a Pi failure loses up to a minute of '
            f"{WHAT_KEEP_COVERS}.",
            f'  A change after an idle period is replicated within seconds. On SSDs, use "{SSD_KEEP_S} s", which '
            "writes several times as much.",
        ]
    if SSD_KEEP_S in chosen_s:
        return [
            f'New volumes get keep = "{SSD_KEEP_S} s", which suits SSDs: '
            f"a Pi failure loses up to {SSD_KEEP_S} s of {WHAT_KEEP_COVERS}.",
            f'  It writes several times as much as "{CARD_KEEP_S} s", which is for SD cards.',
        ]
    return []
