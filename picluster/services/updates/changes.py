"""Finds the changes of a plan that update installed services. They are held back, and applied so that they can be undone.

Services that share a volume are updated together, since its data can only go back for all of them. So are the parts of an
app, and services that `after` joins at one address: a new version may migrate a database that is another service.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, replace

from picluster.core.model.containers import MOUNTS, VOLUME_CLIENT, Volume, is_within, place_of
from picluster.core.model.services import Run, Service, start_condition
from picluster.provision.facts import Facts
from picluster.provision.plan import Change
from picluster.provision.steps import ChangeUnit, LoadImage, RefreshUnit, Restore, Stamp, Step, Write
from picluster.services.containers.install import unit_path
from picluster.services.install.service_resources import LIST, drop_in_path, listed, unit_entry
from picluster.services.updates.record import own_part

__all__ = ["NEXT", "Group", "Held", "groups_of", "hold_back", "notes_of"]

NEXT = ".next"
"""Ends the name under which a node keeps the image of a service's new version."""
IMAGES_STAMP = "images"


@dataclass(frozen=True, slots=True)
class Group:
    """Services that share their data, in the order of their start."""

    services: tuple[Service, ...]
    outside: tuple[Service, ...] = ()
    """Other services that these need, and that may have data. It cannot go back with theirs."""
    running: tuple[Service, ...] = ()
    """Members that an update leaves alone."""

    @property
    def name(self) -> str:
        return min(service.name for service in (*self.services, *self.running))

    @property
    def volumes(self) -> tuple[Volume, ...]:
        """Those that can be saved and put back."""
        in_use = {volume for service in self.running for volume in service.volumes}
        return tuple(dict.fromkeys(volume for one in self.services for volume in one.volumes if volume not in in_use))

    def narrowed(self, held: Collection[Held]) -> Group:
        """If an app gets no new image on any node, only its changed containers restart."""
        if any(some.images for some in held) or not all(service.app for service in self.services):
            return self
        changed = tuple(service for service in self.services if any(service.name in some.changed for some in held))
        running = tuple(service for service in self.services if service not in changed)
        return Group(changed, (*self.outside, *(service for service in running if service.volumes)), running)

    @property
    def run(self) -> Run:
        return self.services[0].run


@dataclass(frozen=True, slots=True)
class Held:
    """What one node needs for the update of one group."""

    changed: tuple[str, ...]
    """Names of services."""
    changes: tuple[Change, ...]
    """As the plan has them."""

    @property
    def steps(self) -> tuple[Step, ...]:
        """Those that differ between the versions. An image is on the node by then."""
        return tuple(step for change in self.changes for step in change.steps if _is_of_version(step))

    @property
    def images(self) -> tuple[LoadImage, ...]:
        return tuple(step for change in self.changes for step in change.steps if isinstance(step, LoadImage))

    @property
    def reloads(self) -> bool:
        states = {step.state for change in self.changes for step in change.steps if _controls_unit(step)}  # type: ignore[attr-defined]
        return states == {"reloaded"}


def groups_of(services: Sequence[Service], *, by_volumes_only: bool = False) -> list[Group]:
    """In the order of their start. `by_volumes_only`: as picluster 0.3.0 has recorded its updates."""
    ordered = _in_order(services)
    sets: list[set[str]] = []
    for service in ordered:
        names = {other.name for other in services if other is service or {*other.volumes} & {*service.volumes}}
        names |= {other.name for other in services if not by_volumes_only and _is_joined(service, other)}
        sets = [*(some for some in sets if not some & names), names.union(*(some for some in sets if some & names))]
    return [_group(ordered, some) for some in sets]


def _is_joined(service: Service, other: Service) -> bool:
    moves_along = service.run is other.run is Run.ONCE and service.address == other.address
    return moves_along and (other.name in service.after or other.app == service.app != "")


def _group(ordered: Sequence[Service], names: set[str]) -> Group:
    members = tuple(service for service in ordered if service.name in names)
    needed = {name for service in members for name in service.after} - names
    return Group(members, tuple(other for other in ordered if other.name in needed and (other.volumes or other.container)))


def hold_back(
    groups: Sequence[Group], changes: Sequence[Change], facts: Facts
) -> tuple[tuple[Change, ...], dict[str, Held]]:
    """The changes to apply at once, and by group those of updates. Images are still brought at once."""
    services = [service for group in groups for service in group.services]
    users = Counter(path for service in services for path in _own_paths(service))
    held: dict[str, Held] = {}
    for group in groups:
        if any(_changes_its_place(service, changes) for service in group.services):
            continue
        installed = [service for service in group.services if unit_entry(service.unit) in listed(facts)]
        found = {service.name: list(_changes_of(service, services, changes)) for service in installed}
        found = {name: some for name, some in found.items() if any(_is_new_version(change, facts) for change in some)}
        mine = tuple(change for change in changes if any(change in some for some in found.values()))
        if mine and all(users[change.what] < 2 for change in mine):
            held[group.name] = Held(tuple(found), mine)
    later = [change for one in held.values() for change in one.changes]
    direct = (_preparation(change) if change in later else change for change in changes)
    return tuple(change for change in direct if change.steps), held


def notes_of(groups: Sequence[Group], changes: Sequence[Change], facts: Facts) -> Iterator[str]:
    """What the user should know before agreeing to the updates among these changes."""
    held = hold_back(groups, changes, facts)[1]
    for group in (one.narrowed([held[one.name]]) for one in groups if one.name in held and not held[one.name].reloads):
        names = " and ".join(held[group.name].changed)
        if others := " and ".join(one.name for one in group.services if one.name not in held[group.name].changed):
            yield f"the update of {names} also restarts {others}, so that all of their data can go back if it fails"
        if outside := " and ".join(service.name for service in group.outside):
            why = "which keeps running" if group.running else "which does not move with it"
            yield f"if the update of {names} fails, the data of {outside}, {why}, is not put back"


def _own_paths(service: Service) -> set[str]:
    """The files on a node that make up one version of the service. Those of other units are needed before packages."""
    given = [path for path, _ in (*service.files, *service.secrets)]
    mounted = {mount.source for mount in service.container.mounts} if service.container else set()
    paths = [place if (place := place_of(service.name, path)) in mounted else path for path in given]
    paths += [unit_path(service)] if service.container else []
    paths += [path for path, _ in (*service.generated_files, *service.certificates)]
    return {path for path in paths if not path.startswith("/etc/systemd/") or f"/{service.unit}" in path}


def _changes_of(service: Service, services: Sequence[Service], changes: Sequence[Change]) -> Iterator[Change]:
    paths = _own_paths(service)
    for change in changes:
        is_image = any(isinstance(step, LoadImage) and step.service == service.name for step in change.steps)
        is_removed = any(isinstance(step, Restore) for step in change.steps) and change.part == "services"
        is_file = _former_owner(change.what, services, changes) is service if is_removed else change.what in paths
        if is_image or is_file or _is_restart(change, service):
            yield change


def _former_owner(path: str, services: Sequence[Service], changes: Sequence[Change]) -> Service | None:
    """Of a file that has left the inventory. Outside of containers it is only known if one service restarts, and none
    leaves."""
    if is_within(path, MOUNTS):
        return next((service for service in services if is_within(path, f"{MOUNTS}/{service.name}")), None)
    leaves = any(isinstance(step, ChangeUnit) and step.enabled is False for change in changes for step in change.steps)
    restarted = [one for one in services if not one.container and any(_is_restart(change, one) for change in changes)]
    return restarted[0] if len(restarted) == 1 and not leaves else None


def _is_new_version(change: Change, facts: Facts) -> bool:
    before = found.content if (found := facts.files.get(change.what)) else None
    for step in change.steps:
        if isinstance(step, Write) and before not in (None, step.content):
            return own_part(step.path, before or b"") != own_part(step.path, step.content)
    return not _is_restart(change)


def _is_restart(change: Change, service: Service | None = None) -> bool:
    """Whether it is the restart or reload that follows the changed files."""
    is_named = service is None or change.what == service.unit.removesuffix(".service")
    return change.part == "services" and is_named and any(map(_controls_unit, change.steps))


def _changes_its_place(service: Service, changes: Sequence[Change]) -> bool:
    """Whether it gets other copied volumes, or another value of `run`. The other daemons follow the inventory at once, so
    the old version could not come back."""
    for change in changes:
        if change.what == drop_in_path(service.unit):
            lines = [line for line in change.diff.splitlines() if line.startswith(("+", "-"))]
            # A line that differs between releases is both removed and added.
            opened = Counter(line.partition(VOLUME_CLIENT)[2] for line in lines if VOLUME_CLIENT in line)
            return not lines or 1 in opened.values() or any(start_condition(service.name) in line for line in lines)
    return False


def _preparation(change: Change) -> Change:
    """The part of a change that the running version does not notice."""
    is_removal = any(isinstance(step, Restore) for step in change.steps)
    steps = (
        replace(step, service=step.service + NEXT) if isinstance(step, LoadImage) else step
        for step in change.steps
        if isinstance(step, LoadImage) or (isinstance(step, Stamp) and step.name == LIST and not is_removal)
    )
    return replace(change, steps=tuple(steps), rolls="")


def _is_of_version(step: Step) -> bool:
    return isinstance(step, Write | Restore) or (isinstance(step, Stamp) and step.name not in (LIST, IMAGES_STAMP))


def _controls_unit(step: Step) -> bool:
    return isinstance(step, ChangeUnit | RefreshUnit)


def _in_order(services: Sequence[Service]) -> list[Service]:
    waiting, ordered = list(services), []
    while waiting:
        names = {service.name for service in waiting}
        ordered.append(next((one for one in waiting if not names & {*one.after}), waiting[0]))
        waiting.remove(ordered[-1])
    return ordered
