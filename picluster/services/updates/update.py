"""The operation that brings a new version of an installed app. It describes itself for the plan, and carries itself out."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from picluster.core.model.services import Run, Service
from picluster.inventory.groups import Group
from picluster.provision.facts import Facts
from picluster.provision.plan import Change
from picluster.provision.steps import ChangeUnit, LoadImage, RefreshUnit, Restore, Stamp, Step, Write
from picluster.provision.versions import AppVersion, Version
from picluster.services.containers.install import image_marker
from picluster.services.image_tags import version_of
from picluster.services.install.service_resources import LIST
from picluster.services.updates.items import FileItem, ImageItem, Item, StampItem
from picluster.services.updates.record import UpdateRecord, UpdateVolume
from picluster.services.updates.rollout import Ending, Rollout

SHARED_STAMPS = (LIST, "images")
"""These cover all services of a node, so no undo takes them back."""


@dataclass(frozen=True, slots=True)
class UpdateContext:
    """What the updates of one run share."""

    rollout: Rollout
    id: str
    rehearses: bool = True
    keep_image: Callable[[str, str, Facts], bool] = lambda _reference, _manifest, _facts: False
    """This makes later runs choose the image with this manifest again, and returns whether they will."""


@dataclass(frozen=True, slots=True)
class Update:
    """Replace the old version of an app by the new one, and bring the old one back if the new one fails.

    All mappings are by node, since a node may have missed an earlier update.
    """

    old: Mapping[str, AppVersion]
    new: Mapping[str, AppVersion]
    group: Group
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
        """The app from a Compose file to which all changed services belong, if there is one."""
        apps = {service.app for service in self.changed}
        return apps.pop() if len(apps) == 1 else ""

    @property
    def has_new_image(self) -> bool:
        return any(isinstance(step, LoadImage) for step in self.steps())

    @property
    def needs_trial(self) -> bool:
        return self.has_other_layout or any(isinstance(step, LoadImage | Write | Restore) for step in self.steps())

    @property
    def reloads(self) -> bool:
        return {step.state for step in self.steps() if isinstance(step, ChangeUnit | RefreshUnit)} == {"reloaded"}

    @property
    def only_changes_settings(self) -> bool:
        """As with Compose, only the changed containers of an app restart then."""
        return all(service.app for service in self.group.services) and not (self.has_new_image or self.has_other_layout)

    @property
    def running(self) -> tuple[Service, ...]:
        """The containers that keep running, so that their data cannot go back."""
        unchanged = tuple(service for service in self.group.services if service not in self.changed)
        return unchanged if self.only_changes_settings else ()

    @property
    def restarted(self) -> Group:
        running = self.running
        services = tuple(service for service in self.group.services if service not in running)
        return Group(self.group.name, services, (*self.group.outside, *(service for service in running if service.volumes)))

    def steps(self, *nodes: str) -> list[Step]:
        """Return the steps on these nodes, or on all."""
        changes = (change for node in nodes or self.changes for change in self.changes[node] if not change.version)
        return [step for change in changes for step in change.steps]

    def changes_on(self, node: str) -> tuple[Change, ...]:
        return (*self.changes.get(node, ()), *self.removals.get(node, ()))

    def stamp_for(self, node: str, update_id: str) -> Version:
        number = max(version.stamp.number for version in self.new.values())
        return replace(self.new[node].stamp, number=number, update=update_id)

    def describe(self) -> Iterator[str]:
        """Yield what the user should know before agreeing."""
        restarted = self.restarted
        if self.reloads or (self.compose_app and not restarted.outside):
            return
        names = _join_names(self.changed)
        if others := _join_names(service for service in restarted.services if service not in self.changed):
            yield f"the update of {names} also restarts {others}, so that all of their data can go back if it fails"
        if restarted.outside:
            why = "which keeps running" if self.running else "which does not move with it"
            yield f"if the update of {names} fails, the data of {_join_names(restarted.outside)}, {why}, is not put back"

    def carry_out(self, context: UpdateContext, ready: Collection[str], facts: Mapping[str, Facts]) -> Ending:
        """Update the `ready` nodes, which have all other changes of the plan. A failure is in the result."""
        group = self.restarted
        names = tuple(service.name for service in self.changed)
        ending = Ending(names, context.id, reloads=self.reloads, title=self.subject, tags=self._describe_tags())
        offers = {node: self._make_offer(node, context.id) for node in self.changes if node in ready}
        absent = sorted({node for volume in group.volumes if volume.is_copied for node in volume.nodes} - {*ready})
        if self.has_new_image and (unaware := context.rollout.unaware(absent, list(offers))):
            risk = f"{' and '.join(unaware)} might run the old version on the new data"
            ending.failure = (
                f"{self.subject} stays as it was, since {risk}. Run this with all of its nodes, or add --no-undo"
            )
            return ending
        rehearses = context.rehearses and not self.only_changes_settings
        context.rollout.update(group, offers, ending, rehearses=rehearses, at_once=self._can_begin_at_once())
        if ending.is_undone and self._keep_old_images(context, ending, facts):
            ending.notes.append("picluster up stays with the earlier image, until the next picluster services update")
        elif ending.is_undone:
            ending.notes.append("the inventory still has the change, so the next picluster up tries it again")
        elif absent and not ending.failure:
            ending.notes.append(f"{' and '.join(absent)} takes over only if it has this version too: picluster up")
        return ending

    def _can_begin_at_once(self) -> bool:
        """Tell whether the trial need not wait for the other nodes. Only a mirror shows them what the trial writes."""
        is_mirrored = any(volume.mirrored for volume in self.restarted.volumes)
        are_containers = all(service.container and service.run is Run.ONCE for service in self.changed)
        return self.only_changes_settings and are_containers and not is_mirrored and not self.removals

    def _make_offer(self, node: str, update_id: str) -> UpdateRecord:
        group = self.restarted
        in_use = {volume for service in self.running for volume in service.volumes}
        volumes = (volume for volume in group.volumes if volume not in in_use)
        gone = self.find_gone_containers(node) if node in self.removals else ()
        removed = (step for change in self.removals.get(node, ()) for step in change.steps if isinstance(step, Restore))
        return UpdateRecord(
            name=group.name,
            id=update_id,
            units=tuple(service.unit for service in (*group.services, *gone)),
            changed=tuple(service.name for service in self.changed),
            volumes=tuple(UpdateVolume(volume.name, volume.path, volume.copy_s > 0, volume.mirrored) for volume in volumes),
            new=tuple(_make_items(self.steps(node))),
            inventory=self.new[node].inventory,
            inventory_before=self.old[node].inventory,
            reloads=self.reloads,
            version=self.stamp_for(node, update_id),
            version_before=self.old[node].stamp,
            app=self.compose_app if node in self.removals else "",
            leftovers=(*(ImageItem(service.name) for service in gone), *_make_items(removed)),
        )

    def find_gone_containers(self, node: str) -> list[Service]:
        """Return the containers of the old version that the new inventory lacks."""
        names = {service.name for service in self.wanted}
        return [service for service in self.old[node].containers_of(self.compose_app) if service.name not in names]

    def _describe_tags(self) -> tuple[str, ...]:
        node = min(self.changes)
        old_images = self.old[node].images
        changes = {
            name: f"{_tag_of(old_images[name])} → {_tag_of(image)}"
            for name, image in self.new[node].images.items()
            if _tag_of(old_images.get(name, image)) != _tag_of(image)
        }
        return tuple(f"{name} {change}" if len(changes) > 1 else change for name, change in changes.items())

    def _keep_old_images(self, context: UpdateContext, ending: Ending, facts: Mapping[str, Facts]) -> bool:
        """Note the old images again after an undo. Returns whether that keeps the next run from repeating the update."""
        if ending.updated:
            return False
        node = next(iter(self.changes))
        members = {service.name for service in self.group.services}
        shared = {service.container.image for service in self.wanted if service.container and service.name not in members}

        def keep(step: LoadImage) -> bool:
            marker = facts[node].files.get(image_marker(step.service))
            if marker is None or step.reference in shared:
                return False
            return context.keep_image(step.reference, marker.digest, facts[node])

        kept = [keep(step) for step in self.steps(node) if isinstance(step, LoadImage)]
        return bool(kept) and all(kept)


def _make_items(steps: Iterable[Step]) -> Iterator[Item]:
    """Yield what these steps leave on a node. Restarts are left to the trial."""
    for step in steps:
        match step:
            case LoadImage():
                yield ImageItem(step.service)
            case Write():
                yield FileItem(step.path, step.content, step.mode, step.owner)
            case Restore():
                yield FileItem(step.path, None)
            case Stamp() if step.name not in SHARED_STAMPS:
                yield StampItem(step.name, step.value)


def _join_names(services: Iterable[Service]) -> str:
    return " and ".join(service.name for service in services)


def _tag_of(image: str) -> str:
    return version_of(image).partition("@")[0]
