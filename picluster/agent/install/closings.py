"""Lets a plan name, once, each access that it closes.

An upgrade may close something without any edit, so a comparison of inventories would miss it. A node therefore keeps a list
of what is closed on it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from picluster.agent.install.agent import INVENTORY
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory
from picluster.inventory.stored import read_installed
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.node_context import NodeContext
from picluster.provision.plan import Change
from picluster.provision.remote.steps.system import WriteStamp

PART = "services"


@frozen_dataclass
class Closing:
    """An access that the wanted state does not allow."""

    subject: str
    """Its name on the node's list, such as `port 8000 of notes`. It must stay the same in later releases."""
    effect: str
    """The rest of the sentence that begins with `subject`: who loses the access, and how to open it again."""
    has_existed: Callable[[Inventory], bool]
    """Tells from the node's earlier inventory whether anybody could have used it."""


@frozen_dataclass
class Closings:
    """The resource for one list. Yield it even if the list is empty, so that what is opened and closed again is named."""

    stamp: str
    closings: tuple[Closing, ...]
    installed: str
    """The text of the inventory that the node has before the plan."""

    @property
    def question(self) -> FactsQuery:
        return FactsQuery(stamps=(self.stamp,))

    def plan_changes(self, facts: Facts) -> Iterator[Change]:
        closings = {closing.subject: closing for closing in self.closings}
        listed = set(facts.stamps.get(self.stamp, "").splitlines())
        if listed == closings.keys():
            return
        steps = (WriteStamp(self.stamp, "\n".join(sorted(closings))),)
        earlier = read_installed(self.installed)
        noticed = [one for one in closings.values() if one.subject not in listed and earlier and one.has_existed(earlier)]
        for closing in noticed:
            yield Change(PART, closing.subject, "is not restricted", steps, meaning=f"{closing.subject} {closing.effect}")
        if not noticed:
            yield Change(PART, "list of restrictions", "differs", steps)


def record_closings(context: NodeContext, name: str, closings: Iterable[Closing]) -> Closings:
    """Return the resource that has the plan name these closings. Each feature uses a `name` of its own, such as `sites`."""
    return Closings(f"closed-{name}", tuple(closings), context.file_text(INVENTORY))
