"""The units that care for the card, in the part `agent` of the wanted state. A node without services may have backups."""

from __future__ import annotations

from collections.abc import Iterator

from picluster.agent.install.companion import PART, UNITS
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import IMAGES
from picluster.core.texts.amounts import join_with_and
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.resources import Resource, TextFile
from picluster.provision.restarts import Effect, Service
from picluster.services.card.places import LIBRARIES, UNIT
from picluster.services.card.remote.repair import DiscardDamage

TRIGGER = UNIT.replace(".service", ".path")
VERIFIER = "picluster-verify.service"
VERIFIER_TIMER = "picluster-verify.timer"


@frozen_dataclass
class DamagedCard:
    """What has to go from a card that is damaged, before anything is written to it again."""

    part: str
    without_image: tuple[str, ...] = ()
    """The services for which this run has no image. Theirs stay, even if they are damaged."""
    mark: str = ""

    @property
    def question(self) -> FactsQuery:
        """A node always reports its damage."""
        return FactsQuery()

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        excused = {f"{IMAGES}/{service}" for service in self.without_image}
        if facts.python_change:  # the software may be unable to verify itself then, and count as damaged
            excused.add(LIBRARIES)
        if paths := sorted(facts.damaged - excused):
            services = tuple(path.rpartition("/")[2] for path in paths if path.startswith(f"{IMAGES}/"))
            reason = f"has missing or corrupt files: {join_with_and(paths[:3])}{' and more' * (len(paths) > 3)}"
            meaning = "the card may be failing; see picluster docs card-problems"
            yield Change(self.part, "card", reason, (DiscardDamage(services),), meaning=meaning)
        elif facts.python_change:
            yield Change(self.part, "card", f"needs a new check because {facts.python_change}", (DiscardDamage(()),))


def list_verification(context: NodeContext, damage: DamagedCard) -> Iterator[Effect]:
    """Yield the new look at a card that was repaired, after which the node can be a successor again."""
    if context.inventory.services:
        restart = ChangeUnit(VERIFIER, state="restarted")
        yield Effect(damage.part, "card", "is verified again", "verification", (damage,), (restart,))


def build_card_resources(context: NodeContext) -> Iterator[Resource]:
    """Yield the systemd units that verify the card and free space on it, if the inventory has services.

    They stay when the last service leaves: its container still has to stop, and its data may fill the card.
    """
    if not context.inventory.services:
        return
    unit, trigger = (TextFile(PART, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (UNIT, TRIGGER))
    yield from (unit, trigger, Service(PART, TRIGGER, (trigger,)))
    unit, timer = (
        TextFile(PART, f"{UNITS}/{name}", context.material.units[name].encode()) for name in (VERIFIER, VERIFIER_TIMER)
    )
    yield from (unit, timer, Service(PART, VERIFIER_TIMER, (timer,)))
