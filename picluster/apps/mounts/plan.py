"""Gives each mount of a new app its fate, and finds the keys of `[apps.NAME]` that carry these out."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace

from picluster.apps.compose.draft import Volume
from picluster.apps.compose.mounts import DOCKER, REMOVABLE, SOCKETS
from picluster.apps.compose.stack import Imported
from picluster.apps.mounts.fates import Fate, MountFate, describe_failover
from picluster.apps.mounts.old_folders import OldFolders, has_media
from picluster.apps.mounts.placed_folders import PlacedFolder, find_taken_projects, list_placed_folders
from picluster.apps.moves.folders import overlap
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError
from picluster.inventory.apps import AppSource, services_named
from picluster.inventory.survival import homes_of


@dataclass(frozen=True, slots=True)
class NewApp:
    name: str
    project: str
    """Its name in Docker."""
    folder: str
    """The folder of its Compose file on this computer."""
    imported: Imported
    """Its Compose file, read without shares."""
    address: str = ""
    """The address that the owner wants."""
    shares: Sequence[str] | None = None
    """If the owner names them, exactly these are left."""
    settled: Collection[str] = ()
    """Folders that have a volume from an import."""


@dataclass(slots=True)
class FolderPlan:
    fates: list[MountFate] = field(default_factory=list)
    shares: list[str] = field(default_factory=list)
    volumes: dict[str, str] = field(default_factory=dict)
    folders: dict[str, str] = field(default_factory=dict)
    address: str = ""
    """The address of the apps with which it shares a folder."""
    node: str = ""
    """The only node that may run it."""
    data_bytes: int = 0


def plan_folders(app: NewApp, inventory: Inventory, old: OldFolders) -> FolderPlan:
    """Raises PiclusterError if a folder of a running Docker could not stay one."""
    return _Planner(app, inventory, old).make_plan()


class _Planner:
    def __init__(self, app: NewApp, inventory: Inventory, old: OldFolders) -> None:
        self._app = app
        self._inventory = inventory
        self._taken = find_taken_projects(inventory, old)
        self._old = replace(old, moving=old.moving | {app.project, *self._taken})
        # A Compose file that is added under a second name is meant to have other data.
        self._placed = [
            placed for placed in list_placed_folders(inventory, old) if old.machine or placed.app.folder != app.folder
        ]
        self._plan = FolderPlan(shares=list(app.shares or ()))
        self._sources = {volume: self._find_source(volume) for volume in app.imported.volumes}
        self._own_places: dict[str, str] = {}
        """The folders that were given a place in its own volume, by their sources."""

    def make_plan(self) -> FolderPlan:
        for volume, source in sorted(self._sources.items(), key=lambda item: item[1]):
            if source and volume.folder not in self._app.settled:
                self._plan.fates.append(self._leave(volume, source) or self._copy(volume, source))
        self._plan.fates += dict.fromkeys(self._list_other_fates())
        if self._app.shares is None:
            self._join_partners()
        return self._plan

    def _find_source(self, volume: Volume) -> str:
        imported = self._app.imported
        if not self._old.machine:
            is_whole = not volume.origin or volume.origin.startswith("~")
            return volume.origin if is_whole else posixpath.normpath(posixpath.join(self._app.folder, volume.origin))
        sources = [
            (mount.path, source.removesuffix(f"/{mount.path}"))
            for part, service in zip(imported.names, imported.services, strict=True)
            for mount in service.mounts
            if mount.volume == volume.name and (source := self._old.find_source(self._app.project, part, mount.target))
        ]
        return min(sources)[1] if sources else ""

    def _leave(self, volume: Volume, source: str) -> MountFate | None:
        """Leave the folder where it is, if there is a reason."""
        old = self._old
        around_projects = {use.path for use in old.uses if use.is_around_projects}
        left = (placed for placed in self._placed if not placed.place and placed.source not in around_projects)
        earlier = next((placed for placed in left if overlap(placed.source, old.find_outermost(source))), None)
        reason = self._explain_leaving(volume, source, earlier)
        if not reason:
            return None
        is_local = bool(old.machine) and not old.is_on_file_server(source)
        node = old.node if is_local else ""
        is_share = not node or old.is_folder_on_disk(source)
        if earlier and not old.machine:
            homes = homes_of(self._inventory, services_named(self._inventory, earlier.app.name)[0])
            node = homes[0] if len(homes) == 1 else ""
            is_share = earlier.is_share
        path = self._write_left_folder(volume, source, is_share=is_share)
        self._plan.node = node or self._plan.node
        machine = node or (old.machine.rpartition("@")[2] if is_local else "")
        if not machine:
            return MountFate(self._app.name, path, Fate.LEFT, f"is a share, since {reason}. Mount it on each of its Pis")
        measure = old.measures.get(source)
        if is_share and measure and measure.is_file:
            raise PiclusterError(
                f"{source} has to stay, since {reason}, but a single file cannot be a share. Mount its folder"
            )
        warnings = describe_failover(self._app.name, path, machine, node)
        if source in around_projects:
            warnings += ("Of apps that move in, it keeps only the old files.",)
        explanation = f"stays on {machine}, since {reason}"
        return MountFate(self._app.name, path, Fate.LEFT, explanation, measure.full_bytes if measure else None, warnings)

    def _explain_leaving(self, volume: Volume, source: str, earlier: PlacedFolder | None) -> str:
        if self._app.shares is not None:
            is_named = any(is_within(path, share) for path in (source, volume.origin) for share in self._app.shares)
            return "--set shares names it" if is_named else ""
        if self._old.is_on_file_server(source) and not source.startswith(DOCKER):
            return "it is on a file server"
        if any(placed.place and placed.source and is_within(source, placed.source) for placed in self._placed):
            return ""
        if reason := self._old.explain_staying(source):
            return reason
        if earlier and source.startswith("/"):
            return f"{earlier.app.name} uses {'it' if earlier.source == source else earlier.source} there"
        looks_shared = not self._old.machine and REMOVABLE.match(volume.origin) and has_media(volume.origin)
        return "its path looks like one" if looks_shared else ""

    def _write_left_folder(self, volume: Volume, source: str, *, is_share: bool) -> str:
        """Return its path on the nodes."""
        plan = self._plan
        is_named_by_path = volume.origin == volume.path
        path = volume.origin if is_share and is_named_by_path else source
        if not (is_share and is_named_by_path):
            plan.volumes[self._choose_key(volume)] = path
        if not is_share:
            plan.shares = [share for share in plan.shares if not is_within(path, share) and share != volume.origin]
        elif not any(is_within(path, share) for share in plan.shares):
            plan.shares.append(path)
        return path

    def _copy(self, volume: Volume, source: str) -> MountFate:
        old = self._old
        self._refuse_view_of_other_apps(source)
        measure = old.measures.get(source)
        warnings = tuple(dict.fromkeys(self._warn_of_old_users(source)))
        fate = MountFate(
            self._app.name, source, Fate.OWN, "goes into its volume", measure.stored_bytes if measure else None, warnings
        )
        outermost = old.find_outermost(source)
        earlier = [placed for placed in self._placed if placed.place and placed.source and overlap(placed.source, outermost)]
        uses = (
            use for use in old.list_sharing_uses(source) if use.project in old.moving - {*self._taken, self._app.project}
        )
        others = ", ".join(sorted({*(placed.app.name for placed in earlier), *(use.project for use in uses)}))
        if earlier and (obstacle := self._join_folder(volume, source, earlier)):
            if old.machine and not self._app.address:
                raise PiclusterError(
                    f"it cannot share {source} with {others}: {obstacle}. For a copy of its own, say --set address=…"
                )
            fate = replace(fate, warnings=(*warnings, f"It has other files there than {others}, since {obstacle}."))
        elif others:
            fate = replace(fate, fate=Fate.SHARED, explanation=f"stays one folder with {others}, so they move together")
            if old.machine and (here := [placed.app.name for placed in earlier if not placed.app.origin]):
                warning = f"It gets the files that {here[0]} has on the Pis. Those on {old.machine} are not copied again."
                fate = replace(fate, warnings=(*warnings, warning))
        if self._choose_key(volume) not in self._plan.volumes:
            self._place_in_own_volume(volume, source)
        self._plan.data_bytes += fate.size_bytes or 0
        return fate

    def _place_in_own_volume(self, volume: Volume, source: str) -> None:
        """Leave room for the folder around it, which another app may bring. Two paths that lead to one folder stay one."""
        for outer, folder in self._own_places.items():
            if is_within(source, outer):
                self._plan.volumes[self._choose_key(volume)] = f"{self._app.name}/{folder}{source.removeprefix(outer)}"
                return
        outermost = self._old.find_outermost(source)
        others = [other for other, path in self._sources.items() if not is_within(path, outermost)]
        is_inner = outermost != source
        folder, room = (source[1:], outermost[1:]) if is_inner else (volume.folder, volume.folder)
        if any(overlap(room, other.folder) and (is_inner or _rank(other) < _rank(volume)) for other in others):
            folder = f"_folders/{folder}"
            while any(is_within(folder, taken) and not is_inner for taken in self._own_places.values()):
                folder = f"_{folder}"
        if folder != volume.folder:
            self._plan.folders[volume.origin or volume.folder] = folder
        self._own_places[source] = folder

    def _join_folder(self, volume: Volume, source: str, earlier: Sequence[PlacedFolder]) -> str:
        """Put the folder where the earlier apps have it, or say why that is impossible."""
        inner = [placed for placed in earlier if not is_within(source, placed.source)]
        nearest = max(
            (placed for placed in earlier if placed not in inner), key=lambda placed: len(placed.source), default=earlier[0]
        )
        common = posixpath.commonpath([source, nearest.source])
        rest = nearest.source.removeprefix(common)
        place = nearest.place.removesuffix(rest) + source.removeprefix(common)
        if nearest in inner:
            if self._old.machine and (here := [placed.app.name for placed in inner if not placed.app.origin]):
                return f"{here[0]} has moved in with a part of it. Export and remove that app, and add both together"
            affected = (
                placed
                for placed in self._placed
                if is_within(placed.place, place) or (placed in inner and is_within(placed.source, source))
            )
            is_alike = all(placed.place == place + placed.source.removeprefix(source) for placed in affected)
            if not (is_alike and nearest.place.endswith(rest) and "/" in place):
                return "the parts of it are at different places on the Pis"
        if obstacle := self._join_address(nearest.app):
            return obstacle
        self._plan.volumes[self._choose_key(volume)] = place
        return ""

    def _join_address(self, other: AppSource) -> str:
        """Take the address of that app, or say why that is impossible."""
        address = str(other.specs[0].address)
        floating = self._inventory.configuration.floating(address)
        if (self._plan.address or self._app.address) not in ("", address, str(floating and floating.address)):
            return "they have different addresses"
        taken = {str(port) for service in self._inventory.services_of(address) for port in service.ports}
        if clashes := taken & {str(port) for service in self._app.imported.services for port in service.ports}:
            return f"both would need port {min(clashes)} at one address"
        self._plan.address = address
        return ""

    def _join_partners(self) -> None:
        """An app that comes later may share one folder with this app, and another with an earlier one."""
        for project in sorted(self._old.find_partners(self._app.project) - {self._app.project}):
            if project in self._taken:
                self._join_address(self._taken[project])  # an obstacle is named by the app that has both folders
            elif self._old.has_staying_folder(project):
                self._plan.node = self._old.node

    def _refuse_view_of_other_apps(self, source: str) -> None:
        uses = self._old.uses
        inner = [use.project for use in uses if use.project != self._app.project and is_within(use.path, source)]
        if inner and self._app.shares is None and any(use.is_around_projects and use.path == source for use in uses):
            problem = (
                f"it mounts {source}, which has whole projects such as {inner[0]}, and on the Pis each has its own volume"
            )
            raise PiclusterError(
                f"{problem}. Use picluster backup and picluster cp, or mount only the folders that it needs"
            )

    def _warn_of_old_users(self, source: str) -> Iterator[str]:
        if self._old.is_on_file_server(source):
            yield "It is copied from a file server. To leave it there, name it in --set shares too."
        uses = [use for use in self._old.uses if overlap(use.path, source)]
        if uses and not any(use.is_written for use in uses) and any(has_media(use.target) for use in uses):
            yield f"Files that you add on {self._old.machine} no longer arrive. To leave it there, say --set shares={source}"
        for use in uses if any(use.is_written for use in uses) else ():
            if use.project != self._app.project and (use.is_around_projects or use.project not in self._old.moving):
                yield f"{use.container} mounts {use.path}, and will see only the old files."

    def _list_other_fates(self) -> Iterator[MountFate]:
        """Yield the fates of Docker's mounts that are no folders of the Compose file's data."""
        name = self._app.name
        containers = {
            container.part: container
            for project in self._old.projects
            if project.name == self._app.project
            for container in project.containers
        }
        for part, service in zip(self._app.imported.names, self._app.imported.services, strict=True):
            mounts = {mount.target: mount for mount in service.mounts}
            for old_mount in containers[part].mounts if part in containers else ():
                source = self._old.resolve(old_mount.source)
                mount = mounts.get(old_mount.target)
                if old_mount.target in (*service.files, *service.secrets):
                    writers = (
                        use.container
                        for use in self._old.uses
                        if use.is_written and is_within(source, use.path) and use.project != self._app.project
                    )
                    warnings = tuple(f"What {writer} writes there no longer arrives." for writer in writers)
                    yield MountFate(name, source, Fate.OWN, "is installed by picluster up", warnings=warnings)
                elif mount and mount.path in service.shares:
                    yield MountFate(name, mount.path, Fate.LEFT, "is a share on a file server. Mount it on each of its Pis")
                elif not mount and old_mount.is_volume:
                    yield MountFate(name, f"{old_mount.target} of {part}", Fate.OWN, "goes into its volume")
                elif old_mount.source in SOCKETS:
                    yield MountFate(name, old_mount.source, Fate.LEFT, "is not mounted on the Pis")
                elif not (mount and mount.volume):
                    yield MountFate(name, old_mount.source, Fate.LEFT, "is that of whichever Pi runs the app")

    def _choose_key(self, volume: Volume) -> str:
        """Return its name in the keys `volumes` and `folders`. `./data` and a volume `data` have the same short one."""
        is_unique = [other.folder for other in self._app.imported.volumes].count(volume.folder) == 1
        return volume.folder if is_unique else volume.origin


def _rank(volume: Volume) -> tuple[bool, bool]:
    """Of a volume `data`, `./data` and `/data`, the first keeps its name in the app's volume."""
    return bool(volume.origin) and not volume.origin.startswith(DOCKER), not volume.origin.startswith("./")
