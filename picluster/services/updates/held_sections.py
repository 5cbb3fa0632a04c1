"""While an app has an update, nodes keep its earlier sections in their inventories. So they go on with its earlier set of
containers, ports and checks, until the trial exchanges all of it at once."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace

from picluster.agent.install.agent import INVENTORY
from picluster.core.model.inventory import Inventory
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.app_parts import App, apps_in
from picluster.inventory.app_sections import sections_of, with_sections
from picluster.provision.facts import Facts
from picluster.provision.plan import NodePlan
from picluster.provision.steps import SMALL_BYTES, Step, Write
from picluster.services.updates.versions import can_exchange


@dataclass(frozen=True, slots=True)
class HeldSections:
    texts: Mapping[str, str]
    """By node that has any, its inventory for the time being."""
    apps: Mapping[tuple[str, str], App]
    """By node and name, as they are installed."""

    def patched(self, node: NodePlan) -> NodePlan:
        def step(planned: Step) -> Step:
            is_meant = isinstance(planned, Write) and planned.path == INVENTORY and node.node in self.texts
            return Write(INVENTORY, self.texts[node.node].encode(errors="surrogateescape")) if is_meant else planned

        return replace(node, changes=tuple(replace(change, steps=(*map(step, change.steps),)) for change in node.changes))


def _is_due(old: App, new: App) -> bool:
    def for_daemons(app: App) -> object:
        """Only its unit has the rest."""
        parts = ((part, part.container) for part in app.parts)
        return {
            replace(part, container=own and replace(own, image="", command=(), environment=(), options=()))
            for part, own in parts
        }

    return can_exchange(old.parts, new.parts) and for_daemons(old) != for_daemons(new)


def installed_text(facts: Facts) -> str:
    file = facts.files.get(INVENTORY)
    return ((file and file.content) or b"").decode(errors="replace")


def held_sections(inventory: Inventory, text: str, names: Iterable[str], facts: Mapping[str, Facts]) -> HeldSections:
    """For the apps with these names. One whose earlier sections do not fit the rest of the inventory is left out, as when a
    site names its new container."""
    texts, apps, wanted = dict[str, str](), dict[tuple[str, str], App](), apps_in(inventory.services)
    read: dict[str, dict[str, App]] = {}

    def apps_of(some: str) -> dict[str, App]:
        if some not in read:
            try:
                read[some] = (
                    apps_in(load(some, "the inventory").services)
                    if len(some.encode(errors="replace")) <= SMALL_BYTES
                    else {}
                )
            except InventoryError:
                read[some] = {}
        return read[some]

    for name in names:
        for node, installed in ((node, installed_text(known)) for node, known in facts.items()):
            if (old := apps_of(installed).get(name)) and _is_due(old, wanted[name]):
                held = with_sections(texts.get(node, text), name, sections_of(installed, name))
                if name in apps_of(held):
                    texts[node], apps[node, name] = held, old
    return HeldSections(texts, apps)
