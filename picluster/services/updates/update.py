"""The operation that brings a new version of an installed app. It describes itself for the plan, and carries itself out."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import field, replace

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.services import RunMode, Service
from picluster.inventory.groups import ServiceGroup, sort_by_start_order
from picluster.inventory.images.builds import is_built_image
from picluster.inventory.images.known_images import ImageRole, find_known_image
from picluster.provision.facts import Facts
from picluster.provision.plan import Change
from picluster.provision.remote.steps.files import Restore, Write
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.remote.steps.units import ChangeUnit, RefreshUnit
from picluster.provision.steps import Step
from picluster.provision.versions import AppVersion, Version
from picluster.services.containers.image_tags import get_image_version
from picluster.services.containers.install import find_installed_image_id, image_marker_path
from picluster.services.install.service_resources import LIST
from picluster.services.updates.addresses import describe_new_address
from picluster.services.updates.items import FileItem, ImageItem, Item, StampItem
from picluster.services.updates.record import UpdateRecord, UpdateVolume
from picluster.services.updates.rollout import Rollout, UpdateOutcome


def is_database(service: Service) -> bool:
    """An image that is merely named like a known database does not count."""
    return service.container is not None and find_known_image(service.container.image).role is ImageRole.DATABASE


def _find_reason_to_stop(database: Service, restarted: Collection[str]) -> str:
    """Return why the database has to restart with these services, or an empty string if it can keep running.

    If it keeps running, the data for an undo is a snapshot of the running database: the state after a power cut at one
    instant, as in every takeover. That has all committed writes only if the program is a database, and if one snapshot
    covers all of its files. A store such as Redis saves its memory when it stops, so it is stopped.
    """
    if needed := [name for name in database.after if name in restarted]:
        return f"it needs {' and '.join(needed)}"
    if len(database.volumes) != 1 or not database.mounted_volumes or not database.volumes[0].copy_s:
        return "its data can be saved while it runs only if all of it is in one volume with snapshot copies"
    return ""


SHARED_STAMPS = (LIST, "images")
"""These cover all services of a node, so no undo takes them back."""


@frozen_dataclass
class UpdateContext:
    rollout: Rollout
    id: str
    rehearses: bool = True
    keep_image: Callable[[str, str, Facts], bool] = lambda _reference, _manifest, _facts: False
    """This makes later runs choose the image with this manifest again, and returns whether they will."""
    undoes: bool = True
    """Otherwise a new version is not rehearsed, and stays if it fails. The earlier one is still kept for a rollback."""
    is_last: bool = True
    """Whether the run has nothing else to install after the present update."""


@frozen_dataclass
class Update:
    """Replace the old version of an app by the new one, and bring the old one back if the new one fails.

    All mappings are by node, since a node may have missed an earlier update.
    """

    old: Mapping[str, AppVersion]
    new: Mapping[str, AppVersion]
    group: ServiceGroup
    changed: tuple[Service, ...]
    changes: Mapping[str, tuple[Change, ...]]
    """The images, files and restarts that lead from the old version to the new one."""
    wanted: tuple[Service, ...]
    """All services of the new inventory."""
    has_other_layout: bool = False
    """Whether the app gets other containers or folders."""
    removals: Mapping[str, tuple[Change, ...]] = field(default_factory=dict)
    """This has the nodes whose inventory keeps the old containers until the trial. Their changes remove those that the new
    version lacks."""

    @property
    def subject(self) -> str:
        return " and ".join(dict.fromkeys(service.app_name for service in self.changed))

    @property
    def compose_app(self) -> str:
        """The app from a Compose file to which all changed services belong, or an empty string."""
        apps = {service.app for service in self.changed}
        return apps.pop() if len(apps) == 1 else ""

    @property
    def has_new_image(self) -> bool:
        return any(isinstance(step, LoadImage) for step in self.list_steps())

    @property
    def needs_trial(self) -> bool:
        """Whether the update changes an image, a file, or the app's containers or folders, and so has to be tried."""
        return self.has_other_layout or any(isinstance(step, LoadImage | Write | Restore) for step in self.list_steps())

    @property
    def reloads(self) -> bool:
        return {step.state for step in self.list_steps() if isinstance(step, ChangeUnit | RefreshUnit)} == {"reloaded"}

    @property
    def only_changes_settings(self) -> bool:
        """Whether this is a Compose app that keeps its images, containers and folders.

        As with Compose, only the changed containers restart then.
        """
        return all(service.app for service in self.group.services) and not (self.has_new_image or self.has_other_layout)

    @property
    def untouched_services(self) -> tuple[Service, ...]:
        """The containers that keep running during the update, so that their data cannot go back.

        One that has only its layer in a volume restarts too, if nothing else keeps that volume from going back.
        """
        restarted = add_network_users({service.name for service in self.changed}, self.group.services)
        unchanged = [service for service in self.group.services if service.name not in restarted]
        at_stake = {volume for service in self.changed for volume in service.mounted_volumes}
        at_stake.difference_update(*(service.mounted_volumes for service in unchanged))
        return tuple(service for service in unchanged if self.only_changes_settings and at_stake.isdisjoint(service.volumes))

    @property
    def restarted_group(self) -> ServiceGroup:
        """The group of the services that take part in the trial, and that an undo restarts. The untouched ones with volumes
        count as outside of it."""
        running = self.untouched_services
        services = tuple(service for service in self.group.services if service not in running)
        return ServiceGroup(
            self.group.name, services, (*self.group.outside, *(service for service in running if service.mounted_volumes))
        )

    def judge_databases(self) -> dict[Service, str]:
        """Return the unchanged databases of the trial, each with the reason why it restarts; none if it keeps running."""
        services = () if self.only_changes_settings or self.reloads else self.group.services
        reasons: dict[Service, str] = {}
        for database in (service for service in services if service not in self.changed and is_database(service)):
            restarted = [service.name for service in services if reasons.get(service, True)]
            reasons[database] = _find_reason_to_stop(database, restarted)
        return reasons

    @property
    def running_databases(self) -> tuple[Service, ...]:
        """The databases that keep running during the trial, although an undo restores their data."""
        return tuple(database for database, reason in self.judge_databases().items() if not reason)

    @property
    def restarted_services(self) -> tuple[Service, ...]:
        """The services that a successful update restarts or reloads."""
        running = self.running_databases
        return tuple(service for service in self.restarted_group.services if service not in running)

    def list_steps(self, *nodes: str) -> list[Step]:
        """Return the update's provisioning steps on these nodes, or on all, without those that record the version."""
        changes = (change for node in nodes or self.changes for change in self.changes[node] if not change.version)
        return [step for change in changes for step in change.steps]

    def changes_on(self, node: str) -> tuple[Change, ...]:
        """Return all changes that the update makes on the node, including the removal of containers."""
        return (*self.changes.get(node, ()), *self.removals.get(node, ()))

    def make_version_stamp(self, node: str, update_id: str) -> Version:
        """Return the new version as the node records it: with the update's ID, and a number that is the same on all
        nodes."""
        number = max(version.stamp.number for version in self.new.values())
        return replace(self.new[node].stamp, number=number, update=update_id)

    def describe(self) -> Iterator[str]:
        """Yield the warnings for the plan: which other services restart too, and whose data an undo would not put back."""
        restarted = self.restarted_group
        if self.reloads or (self.compose_app and not restarted.outside):
            return
        names = _join_names(self.changed)
        bound = add_network_users([service.name for service in self.changed], self.group.services)
        if others := _join_names(service for service in self.restarted_services if service.name not in bound):
            yield f"the update of {names} also restarts {others}, so that all their data can be rolled back if it fails"
        if restarted.outside:
            reason = "which keeps running" if self.untouched_services else "which does not move with it"
            outside_names = _join_names(restarted.outside)
            yield f"if the update of {names} fails, the data of {outside_names}, {reason}, is not rolled back"

    def carry_out(self, context: UpdateContext, ready: Collection[str], facts: Mapping[str, Facts]) -> UpdateOutcome:
        """Stage, try and conclude the update on the `ready` nodes, which have all other changes of the plan.

        Returns the outcome, also of a failure. After an undo, the earlier images are pinned again where possible. `facts`
        has each node's state from before the update, in which the earlier images are looked up.
        """
        group = self.restarted_group
        names = tuple(service.name for service in self.changed)
        outcome = UpdateOutcome(
            names,
            context.id,
            reloads=self.reloads,
            title=self.subject,
            tags=self._describe_tags(),
            undoes=context.undoes,
            is_last=context.is_last,
        )
        offers = {node: self._make_offer(node, context.id) for node in self.changes if node in ready}
        absent = sorted({node for volume in group.volumes if volume.is_copied for node in volume.nodes} - {*ready})
        rehearses = context.rehearses and context.undoes and not self.only_changes_settings
        context.rollout.update(group, offers, outcome, rehearses=rehearses, at_once=self._can_begin_at_once())
        if outcome.failure:
            notes = (describe_new_address(names, self.old[node].inventory, self.new[node].inventory) for node in offers)
            outcome.notes += filter(None, dict.fromkeys(notes))
        are_pinned = outcome.is_undone and self._pin_old_images(context, outcome, facts)
        if outcome.is_undone and any(
            isinstance(step, LoadImage) and is_built_image(step.reference) for step in self.list_steps()
        ):
            outcome.notes.append("the source still has the change, so the next picluster up tries it again")
        elif are_pinned:
            outcome.notes.append("picluster up keeps the earlier image until the next picluster services update")
        elif outcome.is_undone:
            outcome.notes.append("the inventory still has the change, so the next picluster up tries it again")
        elif absent and not outcome.failure:
            outcome.notes.append(f"{' and '.join(absent)} cannot take over without this version. Run picluster up")
        return outcome

    def _can_begin_at_once(self) -> bool:
        """Tell whether the trial need not wait for the other nodes. Only a mirror shows them what the trial writes."""
        is_mirrored = any(volume.mirrored for volume in self.restarted_group.volumes)
        are_containers = all(service.container and service.run is RunMode.ONCE for service in self.changed)
        return self.only_changes_settings and are_containers and not is_mirrored and not self.removals

    def _make_offer(self, node: str, update_id: str) -> UpdateRecord:
        """Return the record that is sent to the node to stage this update, with the new version's files, images and stamps.

        Volumes that untouched services use are left out.
        """
        group = self.restarted_group
        in_use = {volume for service in self.untouched_services for volume in service.volumes}
        volumes = (volume for volume in group.volumes if volume not in in_use)
        gone_containers = self.find_gone_containers(node) if node in self.removals else ()
        removal_steps = (
            step for change in self.removals.get(node, ()) for step in change.steps if isinstance(step, Restore)
        )
        return UpdateRecord(
            name=group.name,
            id=update_id,
            units=tuple(service.unit for service in (*group.services, *gone_containers)),
            changed=tuple(service.name for service in self.changed),
            volumes=tuple(UpdateVolume(volume.name, volume.path, volume.copy_s > 0, volume.mirrored) for volume in volumes),
            new=tuple(_make_items(self.list_steps(node))),
            inventory=self.new[node].inventory,
            inventory_before=self.old[node].inventory,
            reloads=self.reloads,
            version=self.make_version_stamp(node, update_id),
            version_before=self.old[node].stamp,
            app=self.compose_app if node in self.removals else "",
            leftovers=(*(ImageItem(service.name) for service in gone_containers), *_make_items(removal_steps)),
            running=tuple(database.unit for database in self.running_databases),
        )

    def find_gone_containers(self, node: str) -> list[Service]:
        """Return the containers of the old version that the new inventory lacks."""
        names = {service.name for service in self.wanted}
        return [service for service in self.old[node].containers_of(self.compose_app) if service.name not in names]

    def _describe_tags(self) -> tuple[str, ...]:
        """Return a text such as `1.25.4 → 1.25.5` for each image whose tag changes, with the service if there are
        several."""
        node = min(self.changes)
        old_images = self.old[node].images
        changes = {
            name: f"{_extract_tag(old_images[name])} → {_extract_tag(image)}"
            for name, image in self.new[node].images.items()
            if _extract_tag(old_images.get(name, image)) != _extract_tag(image)
        }
        return tuple(f"{name} {change}" if len(changes) > 1 else change for name, change in changes.items())

    def _pin_old_images(self, context: UpdateContext, outcome: UpdateOutcome, facts: Mapping[str, Facts]) -> bool:
        """Pin the old images again after an undo. Return whether that keeps the next run from repeating the update.

        Nothing is pinned if a node has kept the new version. An image whose tag is also used outside the group is left out.
        The old images are those of the first changed node.
        """
        if outcome.updated:
            return False
        node = next(iter(self.changes))
        members = {service.name for service in self.group.services}
        shared_images = {
            service.container.image for service in self.wanted if service.container and service.name not in members
        }

        def pin_old_image(step: LoadImage) -> bool:
            """Pin the image that this step was to replace, unless other services share its tag. Return whether it is
            pinned."""
            marker = facts[node].files.get(image_marker_path(step.service))
            if marker is None or step.reference in shared_images:
                return False
            old_image = find_installed_image_id(step.service, facts[node]) or marker.digest
            return context.keep_image(step.reference, old_image, facts[node])

        are_pinned = [pin_old_image(step) for step in self.list_steps(node) if isinstance(step, LoadImage)]
        return bool(are_pinned) and all(are_pinned)


def add_network_users(names: Collection[str], services: Sequence[Service]) -> set[str]:
    """Return the names, with the containers that use the network of any of them. systemd stops those along with it."""
    restarted = set(names)
    for service in sort_by_start_order([one for one in services if one.container and one.container.network_owner]):
        if service.container and service.container.network_owner in restarted:
            restarted.add(service.name)
    return restarted


def _make_items(steps: Iterable[Step]) -> Iterator[Item]:
    """Yield the files, images and stamps that these steps leave on a node. Restarts are left to the trial."""
    for step in steps:
        match step:
            case LoadImage():
                yield ImageItem(step.service)
            case Write():
                yield FileItem(step.path, step.content, step.mode, step.owner)
            case Restore():
                yield FileItem(step.path, None)
            case WriteStamp() if step.name not in SHARED_STAMPS:
                yield StampItem(step.name, step.value)


def _join_names(services: Iterable[Service]) -> str:
    return " and ".join(service.name for service in services)


def _extract_tag(image: str) -> str:
    return get_image_version(image).partition("@")[0]
