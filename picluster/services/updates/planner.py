"""Decides which apps get an `Update`, from the versions that the nodes have and those that they should have. It is pure.

Its notices tell what the updates do to running apps. With the plan's changes, they name every restart.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

from picluster.agent.install.agent import INVENTORY
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Container
from picluster.core.model.inventory import MAX_INVENTORY_BYTES
from picluster.core.model.services import Service
from picluster.core.texts.amounts import join_with_and
from picluster.inventory.groups import ServiceGroup, group_services_by_data
from picluster.inventory.images.builds import is_built_image
from picluster.inventory.stored import StoredInventory, read_installed
from picluster.provision.facts import Facts
from picluster.provision.node_context import file_text_of
from picluster.provision.plan import RESTART_NOTICE, Change, ChangeTarget, NodePlan, TargetKind
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.remote.steps.units import ChangeUnit
from picluster.provision.restarts import RUNNING
from picluster.provision.versions import VersionChange
from picluster.services.containers.install import unit_path
from picluster.services.containers.private_values import make_hider, replace_in_container, values_path
from picluster.services.updates.deployment import Deployment, HeldInventory
from picluster.services.updates.items import is_container_file
from picluster.services.updates.node_paths import release_path
from picluster.services.updates.update import Update, add_network_users
from picluster.services.updates.versions import can_exchange_containers


def describe_effects(
    services: Sequence[Service], plans: Sequence[NodePlan], updates: Sequence[Update], facts: Mapping[str, Facts]
) -> list[str]:
    """Return the lines that the changes in these `plans` lack. `services` are all of the new inventory."""
    lines = [line for update in updates for line in _describe_new_version(update, facts)]
    for plan in (plan for plan in plans if plan.changes):
        meanings = {change.meaning for change in plan.changes}
        named = {service.name for service in services if RESTART_NOTICE.format(service.name) in meanings}
        running = {service.name for service in services if _is_running(service, facts[plan.node])}
        tried = [
            update
            for update in updates
            if plan.node in update.changes and any(service.name in running for service in update.restarted_group.services)
        ]
        updated = {service.name for update in tried if not update.reloads for service in update.restarted_services}
        restarted = add_network_users(named | updated, services)
        lines += (RESTART_NOTICE.format(name) for name in sorted((restarted & running) - named))
        lines += (f"{name} starts again, unless you have stopped it" for name in sorted(updated - running))
        for update in tried:
            lines += (
                f"{database.name} restarts too, since {reason}"
                if reason
                else f"{database.name} keeps running, and restarts only if the update is undone"
                for database, reason in update.judge_databases().items()
                if database.name in running and (reason or database.name not in restarted)
            )
    return list(dict.fromkeys(lines))


def _describe_new_version(update: Update, facts: Mapping[str, Facts]) -> Iterator[str]:
    images = [step for step in update.list_steps() if isinstance(step, LoadImage)]
    if images and all(is_built_image(step.reference) and not step.parts for step in images):
        return  # the plan says that they are built
    if names := list(dict.fromkeys(step.service for step in images)):
        yield f"{join_with_and(names)} {'gets a new image' if len(names) == 1 else 'get new images'}"
    elif not any(_is_running(service, facts[node]) for service in update.changed for node in update.changes):
        yield f"{update.subject} gets a new version"


def _is_running(service: Service, facts: Facts) -> bool:
    return service.unit in facts.units and facts.units[service.unit].active in RUNNING


@frozen_dataclass
class UpdatePlanner:
    """Separates the changes that need a trial from the rest of the nodes' plans."""

    services: tuple[Service, ...]
    only: Collection[str] | None = None
    """If this is given, installed services with other names keep their versions."""
    direct_apps: frozenset[str] = frozenset()
    """These apps get their changes directly, without a trial."""

    def skip_trials_for(self, names: Collection[str]) -> UpdatePlanner:
        """Return a planner that gives these services, and the rest of their apps, their changes directly, without a
        trial."""
        apps = {service.app_name for service in self.services if service.name in names}
        return replace(self, direct_apps=self.direct_apps | apps)

    def plan(self, nodes: Sequence[NodePlan], facts: Mapping[str, Facts]) -> Deployment:
        """Return the deployment for the nodes' plans, with an `Update` for each group of services whose changes need a
        trial.

        Apps in `direct_apps` get no update, and updates that `only` does not select are dropped from the plans. `facts` has
        the present state of each node, by name. It decides whether a node needs an interim inventory.
        """
        updates: list[Update] = []
        skipped: list[Update] = []
        for group in group_services_by_data(
            [service for service in self.services if service.app_name not in self.direct_apps]
        ):
            if (update := _plan_update(group, nodes, self.services)).needs_trial:
                is_wanted = self.only is None or any(service.name in self.only for service in update.changed)
                (updates if is_wanted else skipped).append(update)
        nodes = [_drop_skipped_updates(node, skipped) for node in nodes]
        held = {node: inventory for node in facts if (inventory := _plan_interim_inventory(updates, facts[node]))}
        updates = [_add_removals(update, nodes, held) for update in updates]
        return Deployment(tuple(nodes), tuple(updates), held, facts)


def _plan_update(group: ServiceGroup, nodes: Sequence[NodePlan], all_services: tuple[Service, ...]) -> Update:
    """Collect the group's old and new versions and its changes from the plans of all nodes into one `Update`."""
    versions = {node.node: version for node in nodes if (version := _find_version_change(group, node))}
    names = {name for version in versions.values() for name in version.changed}
    changed = tuple(service for service in group.services if service.name in names)
    return Update(
        old={node: version.old for node, version in versions.items()},
        new={node: version.new for node, version in versions.items()},
        group=group,
        changed=changed,
        changes={node.node: _find_changes(node, versions[node.node], changed) for node in nodes if node.node in versions},
        wanted=all_services,
        has_other_layout=any(version.has_other_layout for version in versions.values()),
    )


def _find_version_change(group: ServiceGroup, node: NodePlan) -> VersionChange | None:
    """Return the change of the group's version in the node's plan, or None if the node needs no update.

    A node without a recorded version takes part even if it has the new files, as after a power cut in a trial.
    """
    names = {service.name for service in group.services}
    for version in (change.version for change in node.changes if change.version):
        is_unrecorded = version.old.stamp.parts and not version.old.stamp.digest
        if names.issuperset(version.new.stamp.services) and (version.changed or is_unrecorded):
            return version
    return None


def _find_changes(node: NodePlan, version: VersionChange, changed: Iterable[Service]) -> tuple[Change, ...]:
    """Return the changes in the node's plan that record this version, or touch the changed services' units, files or
    images. A service that leaves this node is removed outside of the update."""
    leaving = {step.name for step in node.steps if isinstance(step, ChangeUnit) and step.enabled is False}
    targets = {target for service in changed if service.unit not in leaving for target in _list_targets(service, version)}
    changes = (change for change in node.changes if change.part == "services")
    return tuple(change for change in changes if change.version is version or change.target in targets)


def _list_targets(service: Service, version: VersionChange) -> Iterator[ChangeTarget]:
    yield ChangeTarget(TargetKind.UNIT, service.unit)
    for path in version.old.files_of(service.name) | version.new.files_of(service.name):
        yield ChangeTarget(TargetKind.FILE, path)
    if service.container:
        yield ChangeTarget(TargetKind.IMAGE, service.name)
        yield ChangeTarget(TargetKind.FILE, unit_path(service))
        yield ChangeTarget(TargetKind.FILE, release_path(service.unit))
        yield ChangeTarget(TargetKind.FILE, values_path(service.name))


def _drop_skipped_updates(node: NodePlan, skipped: Iterable[Update]) -> NodePlan:
    """Return the node's plan without the changes of the skipped updates. If there are any, no images are removed either."""
    if not (left_out := [change for update in skipped for change in update.changes_on(node.node)]):
        return node
    remaining = (change for change in node.changes if change.target.kind is not TargetKind.UNUSED_IMAGES)
    return replace(node, changes=tuple(change for change in remaining if change not in left_out))


def _plan_interim_inventory(updates: Iterable[Update], facts: Facts) -> HeldInventory | None:
    """Return the inventory that a node gets until the trials, in which updated apps keep their old containers. Return None
    if it can get the new inventory at once.

    An app is left out if its old containers do not fit the rest of the new inventory, as when a site names a new one.
    """
    installed_text = file_text_of(facts, INVENTORY)
    held = None
    for update in (update for update in updates if update.compose_app):
        app = update.compose_app
        old = _parse_app_containers(installed_text, app)
        new = [service for service in update.wanted if service.app == app]
        if not old or not can_exchange_containers(old, new) or _strip_unit_settings(old) == _strip_unit_settings(new):
            continue
        new_inventory = held.wanted if held else StoredInventory.read(next(iter(update.new.values())).inventory)
        inventory = (held.inventory if held else new_inventory).with_app(app, StoredInventory.read(installed_text))
        text = inventory.to_text()
        if len(text.encode(errors="replace")) <= MAX_INVENTORY_BYTES and read_installed(text):
            held = HeldInventory(inventory, {**(held.apps if held else {}), app: old}, new_inventory)
    return held


def _parse_app_containers(inventory_text: str, app: str) -> tuple[Service, ...]:
    """Return the app's services from the text of a node's inventory; none if that cannot be read."""
    inventory = read_installed(inventory_text)
    return tuple(service for service in inventory.services if service.app == app) if inventory else ()


def _strip_unit_settings(services: Iterable[Service]) -> set[Service]:
    """Return the services without the settings that only their units use, to compare what the node's daemons see."""

    def strip(container: Container) -> Container:
        return replace_in_container(container, make_hider(container)).without_unit_settings()

    return {replace(service, container=service.container and strip(service.container)) for service in services}


def _add_removals(update: Update, nodes: Iterable[NodePlan], held: Mapping[str, HeldInventory]) -> Update:
    """Return the update with each node's changes that remove the containers which the new version lacks.

    Only a node whose interim inventory holds back the update's app gets removals.
    """
    removals = {}
    for node in nodes:
        if node.node in update.changes and node.node in held and update.compose_app in held[node.node].apps:
            gone = update.find_gone_containers(node.node)
            removals[node.node] = tuple(change for change in node.changes if _belongs_to(change.target, gone))
    return replace(update, removals=removals)


def _belongs_to(target: ChangeTarget, containers: Iterable[Service]) -> bool:
    if target.kind is TargetKind.FILE:
        return any(is_container_file(target.name, service.name) for service in containers)
    return any(target == ChangeTarget(TargetKind.UNIT, service.unit) for service in containers)
