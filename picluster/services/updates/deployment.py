"""The operations of one run of `up`, in their order.

prepare     each node gets all that the running versions do not notice, such as new images
update      one app after the other gets its new version, or keeps the old one
clean up    each node removes the containers and images that nothing uses any more
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace

from picluster.agent.install.agent import INVENTORY
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node
from picluster.core.model.services import RunMode, Service
from picluster.inventory.stored import StoredInventory
from picluster.provision.facts import Facts
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change, ChangeTarget, NodePlan, TargetKind
from picluster.provision.remote.steps.files import Write
from picluster.provision.remote.steps.images import LoadImage, RemoveImages
from picluster.provision.steps import Step
from picluster.provision.versions import OFFERED_SUFFIX
from picluster.services.install.service_resources import Listing, file_entry, get_installed_entries, unit_entry
from picluster.services.updates.requests import SetContainers
from picluster.services.updates.rollout import Rollout, UpdateOutcome
from picluster.services.updates.update import Update, UpdateContext
from picluster.services.updates.versions import make_version_stamps


@frozen_dataclass
class HeldInventory:
    """A node's inventory until the trials. It is the new one, but some apps have their old containers, ports and checks."""

    inventory: StoredInventory
    apps: Mapping[str, tuple[Service, ...]]
    """The old containers, by app."""
    wanted: StoredInventory
    """The new inventory, which the node gets after the trials."""


@frozen_dataclass
class CleanUp:
    """What one node does after the updates."""

    changes: tuple[Change, ...]
    containers: tuple[SetContainers, ...]
    """If the node cannot get the whole inventory since one app has failed, these bring it the apps that have succeeded."""

    def carry_out(self, rollout: Rollout, node: Node, shell: Shell) -> None:
        for request in self.containers:
            rollout.send(node, shell, request)
        if self.changes:
            rollout.apply(node, shell, self.changes)


@frozen_dataclass
class DeploymentResult:
    endings: tuple[UpdateOutcome, ...] = ()
    left_out: Mapping[str, tuple[Change, ...]] = field(default_factory=dict)
    """The changes that each participating node has not got because an update has failed."""
    old_apps: Mapping[str, tuple[Service, ...]] = field(default_factory=dict)
    """The apps that have their old containers again."""
    awaiting_inventory: tuple[str, ...] = ()
    """The nodes that still have to get the whole inventory."""
    failures: Mapping[str, str] = field(default_factory=dict)
    """Why nodes could not clean up."""

    def list_installed_services(self, wanted_services: Iterable[Service]) -> list[Service]:
        """Return the services that the nodes have now: the wanted ones, but the old containers of apps whose update
        failed."""
        services = [service for service in wanted_services if service.app_name not in self.old_apps]
        return services + [service for containers in self.old_apps.values() for service in containers]

    def drop_skipped_changes(self, plan: NodePlan) -> NodePlan:
        """Return a later plan of the node without the changes that were skipped because an update has failed."""
        left_out = {(change.part, change.target) for change in self.left_out.get(plan.node, ())}
        changes = (change for change in plan.changes if (change.part, change.target) not in left_out)
        return replace(plan, changes=tuple(changes))


@frozen_dataclass
class Deployment:
    """The plans and updates of one run of `up`. Apply `plan_preparation` to each node, and then call `carry_out`."""

    nodes: tuple[NodePlan, ...] = ()
    updates: tuple[Update, ...] = ()
    held: Mapping[str, HeldInventory] = field(default_factory=dict)
    """The interim inventory of each node that keeps old containers until the trials."""
    facts: Mapping[str, Facts] = field(default_factory=dict)

    def describe(self) -> tuple[NodePlan, ...]:
        def list_update_notes(node: str) -> list[str]:
            return [note for update in self._list_updates_on(node) for note in update.describe()]

        return tuple(replace(node, notes=(*node.notes, *list_update_notes(node.node))) for node in self.nodes)

    def find_untouched(self, services: Sequence[Service]) -> tuple[str, ...]:
        """Return the services of the apps that get no update, and that wait for no service which gets one."""
        updated = {service.name for update in self.updates for service in update.group.services}
        apps = {service.app_name for service in services if not updated.isdisjoint((service.name, *service.after))}
        return tuple(service.name for service in services if service.app_name not in apps)

    def plan_preparation(self, node: NodePlan) -> NodePlan:
        """Return the part of the node's plan that is applied before the updates, since no running version notices it."""
        deferred = [change for update in self.updates for change in update.changes_on(node.node)]
        if not deferred and node.node not in self.held:
            return node
        deferred += self._find_deferred_image_removals(node)
        entries = self._find_entries_to_keep(node.node, deferred)

        def adapt_step(step: Step, *, waits: bool) -> Step | None:
            """Return the step as it is applied before the updates, or None if it `waits` for one.

            A waiting image is loaded under another name, and the inventory is replaced by the interim one.
            """
            if isinstance(step, Listing):
                return Listing(step.entries | entries)
            if isinstance(step, Write) and step.path == INVENTORY and node.node in self.held:
                return replace(step, content=self.held[node.node].inventory.to_text().encode(errors="surrogateescape"))
            if waits and isinstance(step, LoadImage):
                return replace(step, service=step.service + OFFERED_SUFFIX)
            return None if waits else step

        changes = []
        for change in node.changes:
            waits = change in deferred
            if steps := tuple(filter(None, (adapt_step(step, waits=waits) for step in change.steps))):
                changes.append(replace(change, steps=steps, rolls="" if waits else change.rolls))
        return replace(node, changes=tuple(changes))

    def find_postponed_images(self, node: NodePlan) -> tuple[Change, ...]:
        """Return the changes of the node's preparation that the rehearsals need not wait for: the images for its updates,
        if it runs none of these apps."""
        groups = [update.group for update in self._list_updates_on(node.node)]
        agent = self.facts[node.node].agent if groups else None
        if agent is None or any(
            group.run is not RunMode.ONCE or group.services[0].address in agent.holds for group in groups
        ):
            return ()
        return tuple(
            change
            for change in self.plan_preparation(node).changes
            if all(isinstance(step, LoadImage) and step.service.endswith(OFFERED_SUFFIX) for step in change.steps)
        )

    def carry_out(self, context: UpdateContext, ready: Collection[str]) -> DeploymentResult:
        """Carry out the updates on the `ready` nodes, which are prepared, and then remove old containers and images there.

        An app whose update has failed keeps its old containers. The result has the outcome of each update, the changes that
        each node has missed, and the failures of the clean-up.
        """
        results: list[tuple[Update, UpdateOutcome]] = []
        for update in self.updates:
            is_last = update is self.updates[-1] and not self.held
            results.append((update, update.carry_out(replace(context, is_last=is_last), ready, self.facts)))
            ready = [node for node in ready if node not in results[-1][1].unprepared]
        failed_apps = {update.compose_app for update, ending in results if ending.failure and not ending.is_kept}
        old_apps = {app: held.apps[app] for held in self.held.values() for app in held.apps if app in failed_apps}
        left_out: dict[str, tuple[Change, ...]] = {}
        clean_ups: dict[str, CleanUp] = {}
        for node in (node for node in self.nodes if node.node in self.held or self._list_updates_on(node.node)):
            succeeded = [update for update, ending in results if node.node in ending.updated]
            missed = [
                change for update in self.updates if update not in succeeded for change in update.changes_on(node.node)
            ]
            changes = tuple(self._plan_removals(node, succeeded, missed, context.id))
            containers: tuple[SetContainers, ...] = ()
            if missed:
                missed += self._find_deferred_image_removals(node)
            if old_apps and node.node in self.held:
                missed += [change for change in node.changes if change.part == "agent"]
                containers = tuple(self._plan_containers(self.held[node.node], failed_apps))
            left_out[node.node] = tuple(missed)
            if node.node in ready:
                clean_ups[node.node] = CleanUp(changes, containers)
        rollout = context.rollout
        failures = rollout.try_on_nodes(clean_ups, lambda node, shell: clean_ups[node.name].carry_out(rollout, node, shell))
        awaiting = () if old_apps else tuple(node for node in self.held if node in ready)
        return DeploymentResult(tuple(ending for _, ending in results), left_out, old_apps, awaiting, failures)

    def _plan_removals(
        self, node: NodePlan, succeeded: Sequence[Update], missed: Sequence[Change], update_id: str
    ) -> Iterator[Change]:
        """Yield the node's changes after the updates: remove old containers and images, and record versions and managed
        files.

        The versions of the `succeeded` updates are stamped with `update_id`. `missed` are the changes that were not made.
        """
        for update in succeeded:
            for change in update.removals.get(node.node, ()):
                yield replace(change, steps=tuple(step for step in change.steps if not isinstance(step, Listing)))
            # A node that still waits for the new data has not recorded the version itself.
            yield Change("services", "the version", "", make_version_stamps(update.make_version_stamp(node.node, update_id)))
        for change in self._find_deferred_image_removals(node):
            yield replace(change, steps=(RemoveImages(),)) if missed else change
        listings = [step for step in node.steps if isinstance(step, Listing)]
        if listings and succeeded:
            entries = listings[-1].entries | self._find_entries_to_keep(node.node, missed)
            yield Change("services", "the list of files", "", (Listing(entries),))

    def _plan_containers(self, held: HeldInventory, failed_apps: Collection[str]) -> Iterator[SetContainers]:
        """Yield a request for each held-back app whose update has succeeded, to put its new containers into the
        inventory."""
        for update in self.updates:
            if update.compose_app in held.apps and update.compose_app not in failed_apps:
                yield SetContainers(update.group.name, update.compose_app, held.wanted)

    def _list_updates_on(self, node: str) -> list[Update]:
        return [update for update in self.updates if node in update.changes]

    def _find_deferred_image_removals(self, node: NodePlan) -> list[Change]:
        """Return the node's changes that remove unused images, if they have to wait for an update; otherwise none."""
        changes = node.changes if self._list_updates_on(node.node) else ()
        return [change for change in changes if change.target.kind is TargetKind.UNUSED_IMAGES]

    def _find_entries_to_keep(self, node: str, changes: Iterable[Change]) -> frozenset[str]:
        """Return the entries that the node's list of managed files and units has to keep until these changes are made."""
        return get_installed_entries(self.facts[node]).intersection(_make_list_entry(change.target) for change in changes)


def _make_list_entry(target: ChangeTarget) -> str:
    return unit_entry(target.name) if target.kind is TargetKind.UNIT else file_entry(target.name)
