"""`picluster up` offers to change the size of an app's volume: to grow one that is nearly full, and to fit a new one to
the room on the cards."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from picluster.core.conditions.reasons import Code
from picluster.core.console.dialogue import confirmed, show_message
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import size
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.model.volume_space import AMPLE_PERCENT, LEAST_GROWN_MB
from picluster.core.portable.console import has_keyboard
from picluster.core.system.files import replace_file
from picluster.core.units import MEGABYTE
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_document
from picluster.inventory.survival import free_space_mb
from picluster.inventory.toml.editor import TomlEditor, spelled
from picluster.provision.facts import Facts
from picluster.services.recipes.question import members
from picluster.volumes.install import volume_space

SHARE = 2 / 3
"""Of the room on a card. The rest is for images."""
STEP_MB = 100


@dataclass(frozen=True, slots=True)
class Offer:
    app: str
    reason: str
    size_mb: int

    @property
    def size(self) -> str:
        return f"{self.size_mb / 1_000:g} GB"


class SizeOffers:
    """For one run."""

    def __init__(self, arguments: argparse.Namespace, path: Path, snapshot: Callable[[], ClusterSnapshot]) -> None:
        self._arguments, self._path, self._snapshot = arguments, path, snapshot
        self._asked: set[str] = set()

    def ask(self, inventory: Inventory, facts: Mapping[str, Facts]) -> bool:
        """Returns whether the inventory was edited. `--yes` confirms a plan, and no edit."""
        if self._arguments.yes or not has_keyboard() or not any(app.volume for app in apps_of(inventory).values()):
            return False
        fills: dict[str, int] = {}
        with suppress(PiclusterError):  # as before the first run
            views = self._snapshot().services if any(known.agent for known in facts.values()) else ()
            fills = {view.name: fill_of(view) for view in views}
        for offer in offers(inventory, facts, fills):
            if offer.app not in self._asked:
                self._asked.add(offer.app)
                if confirmed(f'{offer.reason}. Write size = "{offer.size}" in [apps.{offer.app}]?', self._arguments):
                    document = read_document(self._path)
                    replace_file(self._path, document.encode(resized(document.text, offer)))
                    show_message(f"{self._path} has the new size; planning again")
                    return True
        return False


def fill_of(view: ServiceView) -> int:
    """In percent. The warning that makes the owner type `up` can reach an agent seconds before the figure does."""
    warned = [
        100 if found.code is Code.VOLUME_FULL else int(found.value(1) or 0)
        for found in view.running_reasons
        if found.code in (Code.VOLUME_LOW, Code.VOLUME_FULL)
    ]
    return max([(view.data and view.data.fill_percent) or 0, *warned])


def offers(inventory: Inventory, facts: Mapping[str, Facts], fills: Mapping[str, int]) -> Iterator[Offer]:
    """`fills` are percentages by service, each of its fullest volume."""
    volumes = {volume.name: volume for service in inventory.services for volume in service.volumes}
    for app in apps_of(inventory).values():
        volume = volumes.get(app.volume)
        if volume is None or not volume.is_copied or not facts.keys() >= set(volume.nodes):
            continue
        cards = [node for node in volume.nodes if not volume.disk_on(node)]
        missing = {node: volume_space.missing_bytes(inventory, node, facts[node]) for node in cards}
        room_mb = min((_room_mb(volume, facts[node], missing[node]) for node in cards), default=0)
        lacking_mb = [missing[node].get(volume.name, 0) // MEGABYTE for node in cards]
        fill = max((fills.get(user.name, 0) for user in inventory.services if user.volumes == (volume,)), default=0)
        images = (user.container.image for user in inventory.services if user.container and volume in user.volumes)
        is_tight = volume.size_mb * (100 - fill) / 100 < 1.25 * free_space_mb(images)
        if cards and min(lacking_mb) == volume.size_mb and LEAST_GROWN_MB <= room_mb < volume.size_mb:
            yield Offer(app.name, f"The cards have no room to spare for {size(volume.size_mb * MEGABYTE)}", room_mb)
        elif (fill >= AMPLE_PERCENT or is_tight) and room_mb and not any(lacking_mb) and not volume.mirrored:
            size_mb = volume.size_mb + min(volume.size_mb, room_mb)
            yield Offer(app.name, f"The volume of {app.name} is {fill} % full", max(size_mb // STEP_MB, 3) * STEP_MB)


def resized(text: str, offer: Offer) -> str:
    draft = TomlEditor(text)
    draft.set(("apps", offer.app, "size"), spelled(offer.size))
    return draft.text


def _room_mb(volume: Volume, facts: Facts, missing: Mapping[str, int]) -> int:
    """What it may take of this card, beside the other volumes that are new or grow."""
    others = sum(amount for name, amount in missing.items() if name != volume.name)
    free = facts.space.get(volume_space.COPIES, facts.free_bytes) - volume_space.spare_bytes(facts) - others
    return max(0, int(free * SHARE) // MEGABYTE // STEP_MB * STEP_MB)


def reserved_bytes(inventory: Inventory, node: str) -> dict[str, int]:
    """On the node's card, by volume."""
    return {volume.name: volume.size_mb * MEGABYTE for volume in volume_space.on_card(inventory, node)}


def space_lines(before: Inventory, after: Inventory) -> list[str]:
    """What all volumes reserve on the cards that get a new one."""
    groups: dict[str, list[str]] = {}
    for node in members(after):
        if (reserved := reserved_bytes(after, node)) != reserved_bytes(before, node):
            groups.setdefault(volume_space.spelled(reserved), []).append(node)
    lines = [f"Volumes reserve {amount} on the card of {' and of '.join(nodes)}." for amount, nodes in groups.items()]
    return [*lines, "`picluster up` checks that they fit; size_mb in the inventory changes a size."] if lines else []
