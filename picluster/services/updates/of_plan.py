"""The updates of one run of `picluster up`: takes them out of the plan, and carries them out after all other changes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace

from picluster.agent.install.agent import INVENTORY
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import ProvisionError
from picluster.provision.facts import Facts
from picluster.provision.nodes.node_client import labelled, obey
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change, NodePlan, Plan
from picluster.provision.steps import RemoveImages, Restore, Stamp
from picluster.services.containers.install import image_marker
from picluster.services.install.service_resources import LIST, file_entry, listed, unit_entry
from picluster.services.updates.changes import Group, Held, groups_of, hold_back, notes_of
from picluster.services.updates.record import PROGRAM
from picluster.services.updates.rollout import Ending, Rollout, offer_of

__all__ = ["PlanUpdates"]

KNOWS_UPDATES = f"{PROGRAM[0]} -c 'import picluster.services.updates' 2>&1"


@dataclass
class PlanUpdates:
    """Call `hold_back`, apply the rest, then `carry_out`."""

    rollout: Rollout
    inventory: Inventory
    text: str
    """The inventory as nodes get it."""
    new_id: str
    who: str
    rehearses: bool = True
    keep_image: Callable[[str, str, Facts], bool] = lambda _reference, _manifest, _facts: False
    """Makes later runs choose the image with this manifest again; returns whether they will."""
    _held: dict[str, dict[str, Held]] = field(default_factory=dict)
    """By group and node."""
    _tidying: dict[str, tuple[Change, ...]] = field(default_factory=dict)
    _facts: Mapping[str, Facts] = field(default_factory=dict)
    _left: dict[str, list[Change]] = field(default_factory=dict)

    def with_notes(self, plan: Plan, facts: Mapping[str, Facts]) -> Plan:
        """The plan, which also tells what else an update affects, and what an undo would not put back."""
        groups = groups_of(self.inventory.services)
        notes = {node.node: tuple(notes_of(groups, node.changes, facts[node.node])) for node in plan.nodes if node.steps}
        return Plan(tuple(replace(node, notes=(*node.notes, *notes.get(node.node, ()))) for node in plan.nodes))

    def hold_back(self, plan: Plan, facts: Mapping[str, Facts], *, upgrades: bool) -> Plan:
        """The plan without updates. `upgrades`: whether it also brings this version of picluster to the nodes."""
        groups, self._facts = groups_of(self.inventory.services), facts
        split = {node.node: hold_back(groups, node.changes, facts[node.node]) for node in plan.nodes if node.steps}
        names = [name for name, (_, held) in split.items() if held]
        if not names or not (upgrades or self._can_update(names)):
            return plan
        nodes: list[NodePlan] = []
        for node in plan.nodes:
            direct, held = split[node.node] if node.node in names else (node.changes, {})
            for group, some in held.items():
                self._held.setdefault(group, {})[node.node] = some
            if held:
                self._tidying[node.node] = tuple(filter(_removes_old_images, direct))
                direct = tuple(change for change in direct if not _removes_old_images(change))
            nodes.append(replace(node, changes=direct))
        return Plan(tuple(nodes))

    @property
    def nodes(self) -> frozenset[str]:
        """Those with updates."""
        return frozenset(self._tidying)

    def left_out(self, node: str) -> list[Change]:
        """The changes that the node has not got, since their update has failed."""
        return self._left.get(node, [])

    def carry_out(self, ready: Collection[str]) -> list[Ending]:
        """`ready` are the nodes that have all other changes."""
        endings = []
        for group in groups_of(self.inventory.services):
            if held := self._held.get(group.name):
                endings.append(ending := self._update(group.narrowed(held.values()), held, ready))
                for name in held.keys() - ending.updated:
                    self._left.setdefault(name, []).extend((*held[name].changes, *self._tidying[name]))
        with suppress(ProvisionError):  # the check afterwards finds what is left
            self.rollout.on([name for name in self._tidying if name in ready], self._tidy)
        return endings

    def _update(self, group: Group, held: Mapping[str, Held], ready: Collection[str]) -> Ending:
        ending = Ending(tuple(dict.fromkeys(name for some in held.values() for name in some.changed)), self.new_id)
        ending.reloads = all(some.reloads for some in held.values())
        names, nodes = " and ".join(ending.names), [name for name in held if name in ready]
        copies = {name for one in group.services for volume in one.volumes if volume.is_copied for name in volume.nodes}
        if (absent := sorted(copies - {*ready})) and any(some.images for some in held.values()):
            wrong = f"{names} stays as it was, since {' and '.join(absent)} would run the old version on the new data"
            return replace(ending, failure=f"{wrong}. Run this with all of its nodes, or add --no-undo")
        others = [name for name in ready if name not in held and self._has_open_update(name, group)]
        offers = {name: held.get(name, Held(ending.names, ())) for name in (*nodes, *others)}
        try:
            self.rollout.stage(
                {name: offer_of(group, some, self.new_id, self.text, self._before(name)) for name, some in offers.items()}
            )
            self.rollout.decide(group, list(offers), ending, rehearses=self.rehearses)
        except ProvisionError as error:
            unknown = f"the update of {names} did not end: {error}"
            ending.failure = ending.failure or f"{unknown}\nIts data decides which version starts. Run picluster up again"
        if ending.is_undone:
            ending.notes.append(self._keep_images(group, held, ending))
        return ending

    def _has_open_update(self, node: str, group: Group) -> bool:
        """After a power cut in a trial a node has the new files, so the plan has nothing for it, and yet would go back."""
        if not any(unit_entry(service.unit) in listed(self._facts[node]) for service in group.services):
            return False
        members = (*group.services, *group.running)
        line = "grep -qs . " + " ".join(f"/var/lib/picluster/updates/{one.name}/open.json" for one in members)
        with suppress(ProvisionError):
            return self.rollout.on([node], lambda _, shell: shell.run(line, lambda _line: None, root=True))[node] == 0
        return False

    def _keep_images(self, group: Group, held: Mapping[str, Held], ending: Ending) -> str:
        """Note the earlier images again, so that the next run does not repeat the update. Returns what the user should
        know."""
        name = next(name for name in held if name not in ending.updated)
        facts, kept = self._facts[name], []
        for step in held[name].images:
            users = [one for one in self.inventory.services if one.container and one.container.image == step.reference]
            before = facts.files.get(image_marker(step.service))
            is_alone = all(one in group.services for one in users) and not ending.updated
            kept.append(before is not None and is_alone and self.keep_image(step.reference, before.digest, facts))
        if kept and all(kept):
            return "picluster up stays with the earlier image, until the next picluster services update"
        return "the inventory still has the change, so the next picluster up tries it again"

    def _tidy(self, node: Node, shell: Shell) -> None:
        """Remove images that nothing uses, and take removed files off the node's list."""
        changes, left = self._tidying[node.name], self.left_out(node.name)
        if left:
            changes = tuple(replace(change, steps=(RemoveImages(),)) for change in changes)
        done = [change for held in self._held.values() if node.name in held for change in held[node.name].changes]
        if gone := {file_entry(one.what) for one in done if one not in left and _is_removal(one)}:
            lines: list[str] = []
            shell.run(f"cat /var/lib/picluster/stamps/{LIST}", lines.append, root=True)
            stamp = Stamp(LIST, "\n".join(line for line in lines if line not in gone))
            changes = (*changes, Change("services", "the list of files", "", (stamp,))) if lines else changes
        if changes:
            obey(shell, node.name, labelled(changes), (), self.who, lambda _progress: None)

    def _can_update(self, names: list[str]) -> bool:
        """Nodes with picluster 0.2.0 get their changes directly."""
        with suppress(ProvisionError):
            return not any(self.rollout.on(names, lambda _, shell: shell.run(KNOWS_UPDATES, lambda _line: None)).values())
        return False

    def _before(self, node: str) -> str:
        found = self._facts[node].files.get(INVENTORY)
        return ((found.content if found else None) or b"").decode(errors="replace")


def _removes_old_images(change: Change) -> bool:
    return RemoveImages() in change.steps


def _is_removal(change: Change) -> bool:
    return any(isinstance(step, Restore) for step in change.steps)
