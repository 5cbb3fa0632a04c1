"""The updates of one run of `picluster up`: takes them out of the plan, and carries them out after all other changes."""

from __future__ import annotations

import tomllib
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace

from picluster.core.model.containers import unit_of
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.errors import ProvisionError
from picluster.inventory.app_sections import sections_of
from picluster.inventory.groups import Group, groups_of
from picluster.provision.facts import Facts
from picluster.provision.nodes.node_client import apply_steps, labelled
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change, NodePlan, Plan
from picluster.provision.steps import ChangeUnit, LoadImage, RefreshUnit, RemoveImages, Restore, Stamp, Step, Write, encoded
from picluster.provision.versions import OFFERED, VersionChange
from picluster.services.containers.install import image_marker, unit_path
from picluster.services.image_tags import version_of
from picluster.services.install.service_resources import LIST, file_entry, unit_entry
from picluster.services.updates.held_sections import HeldSections, held_sections, installed_text
from picluster.services.updates.record import PROGRAM, Update, UpdateVolume, is_of_parts, step_texts
from picluster.services.updates.rollout import Ending, Rollout
from picluster.services.updates.versions import paths_of, stamps_of

KNOWS_UPDATES = f"{PROGRAM[0]} -c 'import picluster.services.updates' 2>&1"


@dataclass(frozen=True, slots=True)
class GroupUpdate:
    """The update of one group on all nodes."""

    group: Group
    """The services that restart."""
    changed: tuple[str, ...]
    versions: Mapping[str, VersionChange]
    changes: Mapping[str, tuple[Change, ...]]
    """By node, as the plan has them."""
    running: Group
    """Parts of an app that keep running, so that their data cannot go back."""

    @property
    def app(self) -> str:
        """Empty unless all services that change are parts of one."""
        apps = {service.app for service in self.group.services if service.name in self.changed}
        return apps.pop() if len(apps) == 1 else ""

    def steps(self, *nodes: str) -> list[Step]:
        """On these nodes, or on all."""
        changes = (change for node in nodes or self.changes for change in self.changes[node] if not change.version)
        return [step for change in changes for step in change.steps]

    @property
    def reloads(self) -> bool:
        return {step.state for step in self.steps() if isinstance(step, ChangeUnit | RefreshUnit)} == {"reloaded"}

    def notes(self) -> Iterator[str]:
        """What the user should know before agreeing."""
        names = " and ".join(self.changed)
        if self.app and not self.group.outside:
            return
        if others := " and ".join(service.name for service in self.group.services if service.name not in self.changed):
            yield f"the update of {names} also restarts {others}, so that all of their data can go back if it fails"
        if outside := " and ".join(service.name for service in self.group.outside):
            why = "which keeps running" if self.running.services else "which does not move with it"
            yield f"if the update of {names} fails, the data of {outside}, {why}, is not put back"


def updates_of(inventory: Inventory, plan: Plan) -> Iterator[GroupUpdate]:
    """A node joins even if it has the new files already, as after a power cut in a trial."""
    for group in groups_of(inventory.services):
        names = {service.name for service in group.services}
        planned = [(node, change.version) for node in plan.nodes for change in node.changes if change.version]
        planned = [(node, own) for node, own in planned if names.issuperset(own.version.services)]
        planned = [(node, own) for node, own in planned if own.changed or (own.before.parts and not own.before.digest)]
        changed = [service for service in group.services if any(service.name in own.changed for _, own in planned)]
        changes = {node.node: tuple(_changes_of(node, own, replace(group, services=(*changed,)))) for node, own in planned}
        versions, running = {node.node: own for node, own in planned}, Group("", ())
        update = GroupUpdate(group, tuple(service.name for service in changed), versions, changes, running)
        is_whole = any(isinstance(s, LoadImage) for s in update.steps()) or any(own.is_whole for _, own in planned)
        if all(service.app for service in group.services) and not is_whole:
            running = Group("", tuple(service for service in group.services if service not in changed))
            outside = (*group.outside, *(service for service in running.services if service.volumes))
            update = replace(update, group=Group(group.name, tuple(changed), outside), running=running)
        if is_whole or any(isinstance(step, Write | Restore) for step in update.steps()):
            yield update


def without(node: NodePlan, held: Collection[Change]) -> NodePlan:
    """Only what the running versions do not notice. Images are brought at once."""

    def preparation(change: Change) -> Iterator[Step]:
        for step in change.steps:
            if isinstance(step, LoadImage):
                yield replace(step, service=step.service + OFFERED)
            elif isinstance(step, Stamp) and step.name == LIST and not _is_removal(change):
                yield step

    changes = (
        replace(change, steps=(*preparation(change),), rolls="") if change in held else change for change in node.changes
    )
    return replace(node, changes=tuple(change for change in changes if change.steps and RemoveImages() not in change.steps))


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
    are_left_out: bool = False
    """Whether installed services keep their versions, other than those in `wanted`."""
    wanted: Collection[str] = ()
    left_out: dict[str, list[Change]] = field(default_factory=dict)
    """By node with updates, the changes that it has not got, since their update has failed."""
    _updates: Sequence[GroupUpdate] = ()
    _later: dict[str, list[Change]] = field(default_factory=dict)
    _facts: Mapping[str, Facts] = field(default_factory=dict)
    _held: HeldSections = field(default_factory=lambda: HeldSections({}, {}))
    _removals: dict[tuple[str, str], list[Change]] = field(default_factory=dict)
    """By node and app, the changes that remove containers which its new version lacks."""
    _failed_apps: set[str] = field(default_factory=set)
    _of_agent: dict[str, list[Change]] = field(default_factory=dict)
    """By node, the changes that bring the inventory to its daemons."""

    @property
    def unfinished(self) -> list[str]:
        """After the updates, the nodes that have to get the whole inventory."""
        return [] if self._failed_apps else list(self._held.texts)

    def in_place(self, services: Sequence[Service]) -> Sequence[Service]:
        """After the updates: an app whose update has failed has its earlier parts."""
        earlier = {name: app for (_, name), app in self._held.apps.items() if name in self._failed_apps}
        return [
            *(one for one in services if one.app not in earlier),
            *(one for app in earlier.values() for one in app.parts),
        ]

    def with_notes(self, plan: Plan) -> Plan:
        """The plan, which also tells what else an update affects, and what an undo would not put back."""
        if self.are_left_out:
            others = [update for update in updates_of(self.inventory, plan) if {*update.changed}.isdisjoint(self.wanted)]
            plan = Plan(tuple(_as_installed(node, others) for node in plan.nodes))
        updates = [update for update in updates_of(self.inventory, plan) if not update.reloads]
        notes = (
            (note for update in updates if node.node in update.changes for note in update.notes()) for node in plan.nodes
        )
        return Plan(tuple(replace(node, notes=(*node.notes, *own)) for node, own in zip(plan.nodes, notes, strict=True)))

    def hold_back(self, plan: Plan, facts: Mapping[str, Facts], *, upgrades: bool) -> Plan:
        """The plan without updates. `upgrades`: whether it also brings this version of picluster to the nodes."""
        updates = list(updates_of(self.inventory, plan))
        names = [node.node for node in plan.nodes if any(node.node in update.changes for update in updates)]
        if not names or not (upgrades or self._can_update(names)):
            return plan
        self._updates, self._facts, nodes = updates, facts, []
        self._held = held_sections(self.inventory, self.text, filter(None, (update.app for update in updates)), facts)
        for node in plan.nodes:
            held = [change for update in updates for change in update.changes.get(node.node, ())]
            self._of_agent[node.node] = [change for change in node.changes if change.part == "agent"]
            for update in (update for update in updates if node.node in update.changes):
                self._removals[node.node, update.app] = self._removals_of(node, update.app)
            removals = [change for (name, _), some in self._removals.items() if name == node.node for change in some]
            rest = replace(node, changes=tuple(change for change in node.changes if change not in removals))
            nodes.append(self._held.patched(without(rest, held) if held else rest))
            if held:
                self.left_out[node.node] = []
                self._later[node.node] = [change for change in node.changes if RemoveImages() in change.steps]
        return Plan(tuple(nodes))

    def _removals_of(self, node: NodePlan, app: str) -> list[Change]:
        gone = self._gone(node.node, app)
        return [change for change in node.changes if change.part == "services" and is_of_parts(change.what, gone)]

    def _gone(self, node: str, app: str) -> list[str]:
        """The parts that its new version lacks."""
        old, names = self._held.apps.get((node, app)), {service.name for service in self.inventory.services}
        return [part.name for part in (old.parts if old else ()) if part.name not in names]

    def carry_out(self, ready: Collection[str]) -> list[Ending]:
        """`ready` are the nodes that have all other changes."""
        endings = [self._update(update, ready) for update in self._updates]
        for name in self._held.texts if self._failed_apps else ():
            self.left_out.setdefault(name, []).extend(self._of_agent[name])
        with suppress(ProvisionError):  # the check afterwards finds what is left
            self.rollout.on([name for name in ready if name in self._later or name in self._held.texts], self._tidy)
        return endings

    def _update(self, update: GroupUpdate, ready: Collection[str]) -> Ending:
        ending = Ending(update.changed, self.new_id, reloads=update.reloads, app=update.app)
        names, ending.tags = ending.subject, self._new_tags(update)
        offers = {name: self._offer(update, name) for name in update.changes if name in ready}
        absent = sorted({name for volume in update.group.volumes if volume.is_copied for name in volume.nodes} - {*ready})
        has_image = any(isinstance(step, LoadImage) for step in update.steps())
        if has_image and (unaware := self.rollout.unaware(absent, list(offers))):
            problem = f"{names} stays as it was, since {' and '.join(unaware)} might run the old version on the new data"
            ending.failure = f"{problem}. Run this with all of its nodes, or add --no-undo"
        else:
            self.rollout.update(update.group, offers, ending, rehearses=self.rehearses and not update.running.services)
        if ending.is_undone:
            ending.notes.append(self._keep_images(update, ending))
        elif absent and not ending.failure:
            ending.notes.append(f"{' and '.join(absent)} takes over only if it has this version too: picluster up")
        self._failed_apps |= {name for _, name in self._held.apps if name == update.app and ending.failure}
        for name, changes in update.changes.items():
            if name not in ending.updated:
                self.left_out[name] += [*changes, *self._later[name], *self._removals.pop((name, update.app), ())]
            elif version := offers[name].version:  # a node with picluster 0.3.0 has not recorded it
                self._later[name] += [Change("services", "the version", "", stamps_of(version))]
        return ending

    def _new_tags(self, update: GroupUpdate) -> tuple[str, ...]:
        installed = {}
        with suppress(tomllib.TOMLDecodeError):
            installed = tomllib.loads(installed_text(self._facts[min(update.changes)])).get("services", {})
        tags = {
            one.name: [version_of(image).partition("@")[0] for image in (installed[one.name]["image"], one.container.image)]
            for one in update.group.services
            if one.container and "image" in installed.get(one.name, {})
        }
        tags = {name: pair for name, pair in tags.items() if pair[0] != pair[1]}
        return tuple(f"{name} " * (len(tags) > 1) + " → ".join(pair) for name, pair in tags.items())

    def _offer(self, update: GroupUpdate, node: str) -> Update:
        steps, planned, gone = update.steps(node), update.versions[node], self._gone(node, update.app)
        removed = [
            step
            for change in self._removals.get((node, update.app), ())
            for step in change.steps
            if isinstance(step, Restore)
        ]
        links = [{"do": "image_link", "service": step.service} for step in steps if isinstance(step, LoadImage)]
        files = [step for step in steps if isinstance(step, Write | Restore | Stamp) and not _is_list(step)]
        volumes = (volume for volume in update.group.volumes if volume not in update.running.volumes)
        number = max(other.version.number for other in update.versions.values())
        return Update(
            update.group.name,
            self.new_id,
            (*(service.unit for service in update.group.services), *map(unit_of, gone)),
            update.changed,
            tuple(UpdateVolume(volume.name, volume.path, volume.copy_s > 0, volume.mirrored) for volume in volumes),
            step_texts((*links, *map(encoded, files))),
            inventory=self.text,
            inventory_before=installed_text(self._facts[node]),
            reloads=update.reloads,
            version=replace(planned.version, number=number, update=self.new_id),
            version_before=planned.before,
            app=update.app * ((node, update.app) in self._held.apps),
            leftovers=step_texts((*({"do": "image_link", "service": name} for name in gone), *map(encoded, removed))),
        )

    def _keep_images(self, update: GroupUpdate, ending: Ending) -> str:
        """Note the earlier images again, so that the next run does not repeat the update. Returns what the user should
        know."""
        name = next(name for name in update.changes if name not in ending.updated)
        facts, kept = self._facts[name], []
        others = [service for service in self.inventory.services if service not in update.group.services]
        for step in (step for step in update.steps(name) if isinstance(step, LoadImage)):
            before = facts.files.get(image_marker(step.service))
            is_shared = ending.updated or any(
                other.container and other.container.image == step.reference for other in others
            )
            kept.append(before is not None and not is_shared and self.keep_image(step.reference, before.digest, facts))
        if kept and all(kept):
            return "picluster up stays with the earlier image, until the next picluster services update"
        return "the inventory still has the change, so the next picluster up tries it again"

    def _tidy(self, node: Node, shell: Shell) -> None:
        """Remove containers and images that nothing uses, and take them off the node's list."""
        left = self.left_out.get(node.name, [])
        removals = [change for (name, _), some in self._removals.items() if name == node.name for change in some]
        changes = [
            replace(change, steps=tuple(step for step in change.steps if not _is_own_list(step))) for change in removals
        ]
        changes += [
            replace(change, steps=(RemoveImages(),)) if change in left else change
            for change in self._later.get(node.name, ())
        ]
        if self._failed_apps:  # the nodes of an update that did not end conclude it by themselves
            for update in self._updates:
                if (node.name, update.app) in self._held.apps and update.app not in self._failed_apps:
                    self.rollout.call(
                        node, shell, "sections", update.group.name, update.app, sections_of(self.text, update.app)
                    )
        done = [change for update in self._updates for change in update.changes.get(node.name, ()) if change not in left]
        gone = {file_entry(change.what) for change in done if _is_removal(change)}
        if gone := gone | {entry(change.what) for change in removals for entry in (file_entry, unit_entry)}:
            lines: list[str] = []
            shell.run(f"cat /var/lib/picluster/stamps/{LIST}", lines.append, root=True)
            stamp = Stamp(LIST, "\n".join(line for line in lines if line not in gone))
            changes += [Change("services", "the list of files", "", (stamp,))] if lines else []
        if changes:
            apply_steps(shell, node.name, labelled(changes), (), self.who, lambda _progress: None)

    def _can_update(self, names: list[str]) -> bool:
        """Nodes with picluster 0.2.0 get their changes directly."""
        with suppress(ProvisionError):
            return not any(self.rollout.on(names, lambda _, shell: shell.run(KNOWS_UPDATES, lambda _line: None)).values())
        return False


def _as_installed(node: NodePlan, updates: Sequence[GroupUpdate]) -> NodePlan:
    held = [change for update in updates for change in update.changes.get(node.node, ())]
    kept = (change for change in node.changes if change not in held and not (held and RemoveImages() in change.steps))
    return replace(node, changes=tuple(kept))


def _changes_of(node: NodePlan, planned: VersionChange, changed: Group) -> Iterator[Change]:
    """Those that lead to this version: images, files and restarts of the changed services."""
    names, subjects = {service.name for service in changed.services}, set()
    for service in changed.services:
        subjects |= {service.unit.removesuffix(".service"), *paths_of(service.name, planned.version, planned.before)}
        subjects |= {unit_path(service)} if service.container else set()
    for change in node.changes:
        images = {step.service for step in change.steps if isinstance(step, LoadImage)}
        if change.version is planned or images & names or (change.part == "services" and change.what in subjects):
            yield change


def _is_removal(change: Change) -> bool:
    return any(isinstance(step, Restore) for step in change.steps)


def _is_own_list(step: Step) -> bool:
    return isinstance(step, Stamp) and step.name == LIST


def _is_list(step: Step) -> bool:
    """The stamps of files and images cover all services."""
    return isinstance(step, Stamp) and step.name in (LIST, "images")
