"""Decides on each mount of a new app, and finds the keys of `[apps.NAME]` that carry these out."""

from __future__ import annotations

import posixpath
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field, replace

from picluster.apps.compose.conversion import ConvertedProject
from picluster.apps.compose.draft import Volume
from picluster.apps.compose.mounts import DOCKER_SOCKETS, DOCKER_VOLUMES
from picluster.apps.mounts.decisions import MountDecision, MountOutcome, warn_of_staying_folder
from picluster.apps.mounts.local_projects import (
    PlacedFolder,
    build_local_project,
    drop_separate_copies,
    find_moved_projects,
    include_apps,
    list_placed_folders,
    locate_local_source,
)
from picluster.apps.mounts.old_folders import OldFolders
from picluster.apps.mounts.regrouping import Regrouping, find_enclosing_place
from picluster.apps.moves.folder_matching import paths_overlap
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Inventory
from picluster.core.texts.amounts import join_first_few, join_with_and
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.survival import list_possible_hosts


@frozen_dataclass
class NewApp:
    """An app that is being added, with the owner's wishes for its folders."""

    name: str
    project: str
    """The name of the app's project in Docker."""
    folder: str
    """The folder of its Compose file on this computer."""
    imported: ConvertedProject
    """The app's Compose file, converted without shares."""
    address: str = ""
    """The address that the owner wants."""
    shares: Sequence[str] | None = None
    """The paths of `--set shares`. If it is not None, exactly these stay where they are."""
    settled: Collection[str] = ()
    """Folders that have a volume from an import."""


@dataclass(slots=True)
class FolderPlan:
    """The decisions on a new app's mounts, and the values of its keys `shares`, `volumes` and `folders`."""

    decisions: list[MountDecision] = field(default_factory=list)
    shares: list[str] = field(default_factory=list)
    volumes: dict[str, str] = field(default_factory=dict)
    folders: dict[str, str] = field(default_factory=dict)
    address: str = ""
    """The address of the apps with which it shares a folder."""
    regrouping: Regrouping | None = None
    neighbour_address: str = ""
    """The address of the apps that it calls or serves at a port of the loopback."""
    node: str = ""
    """The only node that may run it."""
    data_bytes: int = 0

    def edit_other_apps(self, text: str, source: str) -> str:
        """Return the inventory's text with the apps regrouped that the new one connects."""
        return self.regrouping.apply(text, source) if self.regrouping else text


def plan_folders(app: NewApp, inventory: Inventory, old_folders: OldFolders) -> FolderPlan:
    """Decide for each mount of a new app whether it is copied, shared with other apps, or left where it is.

    Raises PiclusterError if a folder that apps share under a running Docker would have to be split.
    """
    if not old_folders.machine:
        app = replace(app, project=app.name)
    project = build_local_project(app.name, app.folder, app.imported)
    return _Planner(app, inventory, include_apps(old_folders, inventory, [project])).make_plan()


class _Planner:
    """Builds the `FolderPlan` of one new app."""

    def __init__(self, app: NewApp, inventory: Inventory, old_folders: OldFolders) -> None:
        self._app = app
        self._inventory = inventory
        self._moved_projects = find_moved_projects(inventory, old_folders)
        self._old_folders = old_folders
        # A Compose file that is added under a second name is meant to have other data.
        self._placed_folders = [
            placed
            for placed in list_placed_folders(inventory, old_folders)
            if old_folders.machine or placed.app.folder != app.folder
        ]
        self._ports = [str(port) for service in app.imported.services for port in service.ports]
        self._regrouping = Regrouping(inventory, self._ports, app.address)
        self._plan = FolderPlan(shares=list(app.shares or ()), regrouping=self._regrouping)
        self._partners = old_folders.find_partners(app.project)
        self._earlier_partners = [self._moved_projects[name] for name in self._partners if name in self._moved_projects]
        self._sources = {volume: self._find_source(volume) for volume in app.imported.volumes}
        self._own_places: dict[str, str] = {}
        """The folders that were given a place in its own volume, by their sources."""
        self._reserved_folders: dict[str, str] = {}
        """The same for the outermost folders around these."""

    def make_plan(self) -> FolderPlan:
        """Decide on each mount of the app, and return the finished plan."""
        for volume, source in sorted(self._sources.items(), key=lambda pair: pair[1]):
            if source and volume.folder not in self._app.settled:
                self._plan.decisions.append(self._plan_leaving(volume, source) or self._plan_copy(volume, source))
        self._plan.decisions += dict.fromkeys(self._list_other_decisions())
        if self._app.shares is None:
            self._follow_partner_apps()
        self._plan.address = self._regrouping.address
        self._plan.neighbour_address = self._find_neighbour_address()
        self._report_regrouping()
        return self._plan

    def _find_source(self, volume: Volume) -> str:
        """Return the path at which the volume's data is now, on the Docker machine or on this one; "" if it is unknown."""
        imported = self._app.imported
        if not self._old_folders.machine:
            return locate_local_source(self._app.folder, volume.origin)
        sources = [
            (mount.path, source.removesuffix(f"/{mount.path}"))
            for part, service in zip(imported.names, imported.services, strict=True)
            for mount in service.mounts
            if mount.volume == volume.name
            and (source := self._old_folders.find_source(self._app.project, part, mount.target))
        ]
        return min(sources)[1] if sources else ""

    def _plan_leaving(self, volume: Volume, source: str) -> MountDecision | None:
        """Plan to leave the folder where it is and return that decision, or return None if the folder should be copied.

        A folder that stays on a node ties the app to that node. Raises PiclusterError if a single file on that node or on
        the old machine would have to become a share. `source` is the folder's path on the old machine.
        """
        old_folders = self._old_folders
        around_projects = {use.path for use in old_folders.uses if use.is_around_projects}
        staying_folders = (
            placed for placed in self._placed_folders if not placed.place and placed.source not in around_projects
        )
        earlier = next(
            (placed for placed in staying_folders if paths_overlap(placed.source, old_folders.find_outermost(source))), None
        )
        reason = self._explain_leaving(volume, source, earlier)
        if not reason:
            return None
        is_local = bool(old_folders.machine) and not old_folders.is_on_file_server(source)
        node = old_folders.node if is_local else ""
        is_share = not node or old_folders.is_folder_on_disk(source)
        if earlier and not old_folders.machine:
            homes = list_possible_hosts(self._inventory, services_named(self._inventory, earlier.app.name)[0])
            node = homes[0] if len(homes) == 1 else ""
            is_share = earlier.is_share
        path = self._record_staying_folder(volume, old_folders.resolve(source), is_share=is_share)
        lost_files = tuple(self._warn_of_copied_parts(source))
        measure = old_folders.measures.get(source)
        size_bytes = measure.full_bytes if measure else None
        self._plan.node = node or self._plan.node
        machine = node or (old_folders.machine.rpartition("@")[2] if is_local else "")
        if not machine:
            explanation = f"is a share because {reason}. Mount it on each of its Pis"
            return MountDecision(self._app.name, path, MountOutcome.LEFT, explanation, size_bytes, lost_files)
        if is_share and measure and measure.is_file:
            raise PiclusterError(
                f"{source} must stay in place because {reason}, but a single file cannot be a share. Mount its folder"
            )
        warnings = warn_of_staying_folder(self._app.name, path, machine, node) + lost_files
        if source in around_projects and not lost_files:
            warnings += ("It will contain only the old files of migrated apps.",)
        explanation = f"stays on {machine} because {reason}"
        return MountDecision(self._app.name, path, MountOutcome.LEFT, explanation, size_bytes, warnings)

    def _warn_of_copied_parts(self, source: str) -> Iterator[str]:
        """Yield a warning if earlier apps have taken parts of a staying folder into their volumes."""
        parts = (placed for placed in self._placed_folders if placed.place and placed.source)
        if apps := sorted({placed.app.name for placed in parts if is_within(placed.source, source)}):
            yield (
                f"New data from {join_with_and(apps)} goes to a volume, not to this folder. Use picluster backup for "
                "that data."
            )

    def _explain_leaving(self, volume: Volume, source: str, earlier: PlacedFolder | None) -> str:
        """Return why the folder stays where it is, or "" if it should be copied.

        If `--set shares` is given, it alone decides. `earlier` is an overlapping folder that an earlier app left in place.
        `source` is the folder's path on the old machine.
        """
        if self._app.shares is not None:
            is_named = any(is_within(path, share) for path in (source, volume.origin) for share in self._app.shares)
            return "--set shares lists it" if is_named else ""
        if self._old_folders.is_on_file_server(source) and not source.startswith(DOCKER_VOLUMES):
            return "it is on a file server"
        if any(placed.place and placed.source and is_within(source, placed.source) for placed in self._placed_folders):
            return ""
        if reason := self._old_folders.explain_staying(source):
            return reason
        if earlier and source.startswith("/"):
            return f"{earlier.app.name} uses {'it' if earlier.source == source else earlier.source} there"
        return ""

    def _record_staying_folder(self, volume: Volume, source: str, *, is_share: bool) -> str:
        """Enter a folder that is not copied in the plan's `volumes` and `shares`, and return its path on the nodes.

        `source` is its path on the old machine. With `is_share` it is added to the shares, unless one covers it. Otherwise
        it is a node's own folder, and the shares that cover it are removed from the plan.
        """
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

    def _plan_copy(self, volume: Volume, source: str) -> MountDecision:
        """Plan to put the folder into the app's volume, or to share it with the apps that mount it too, and return the
        decision.

        Raises PiclusterError if the folder has to be shared and cannot be. Without an old machine, or if the app has an
        address, it gets its own copy and a warning instead. `source` is the folder's old path. Its size is added to the
        plan's `data_bytes`.
        """
        old_folders = self._old_folders
        self._refuse_mount_of_other_projects(source)
        measure = old_folders.measures.get(source)
        warnings = tuple(dict.fromkeys(self._warn_of_diverging_copy(source)))
        decision = MountDecision(
            self._app.name,
            source,
            MountOutcome.OWN,
            "goes into its volume",
            measure.stored_bytes if measure else None,
            warnings,
        )
        earlier_folders = self._list_earlier_folders(source)
        other_apps = self._name_other_users(source, earlier_folders)
        if earlier_folders and (obstacle := self._try_sharing_folder(volume, source, earlier_folders)):
            if old_folders.machine and not self._app.address:
                raise PiclusterError(
                    f"it cannot share {source} with {other_apps}: {obstacle}. For a copy of its own, add --set address=…"
                )
            decision = replace(
                decision, warnings=(*warnings, f"Its files there differ from those of {other_apps} because {obstacle}.")
            )
        elif other_apps:
            decision = replace(
                decision,
                outcome=MountOutcome.SHARED,
                explanation=f"is still shared with {other_apps}, so they move together",
            )
            if old_folders.machine and (
                moved_apps := [placed.app.name for placed in earlier_folders if not placed.app.origin]
            ):
                warning = (
                    f"It will use {moved_apps[0]}'s files on the Pis. They are not copied from {old_folders.machine} again."
                )
                decision = replace(decision, warnings=(*warnings, warning))
        if decision.outcome is MountOutcome.OWN and not decision.warnings and self._is_only_read_from_host(volume):
            decision = replace(decision, warnings=(self._warn_of_private_copy(source),))
        if self._choose_key(volume) not in self._plan.volumes:
            self._place_in_own_volume(volume, source)
        self._plan.data_bytes += decision.size_bytes or 0
        return decision

    def _is_only_read_from_host(self, volume: Volume) -> bool:
        """Return whether the app only reads this path outside its own folder, so that something else has to fill it."""
        mounts = (mount for service in self._app.imported.services for mount in service.mounts)
        is_written = any(mount.volume == volume.name and not mount.read_only for mount in mounts)
        # `up` brings the files of relative paths, but only from this computer.
        filled_paths = ("./" if self._old_folders.machine else ".", DOCKER_VOLUMES)
        return not is_written and not volume.origin.startswith(filled_paths) and volume.origin != "."

    def _warn_of_private_copy(self, source: str) -> str:
        if machine := self._old_folders.machine:
            return (
                f"Files that you add on {machine} will no longer reach the app. To leave it there, add --set shares={source}"
            )
        return (
            "It becomes an empty folder in the app's volume, and the app cannot write to it. If each Pi mounts it from "
            f"a NAS, add --set shares={source}"
        )

    def _list_earlier_folders(self, source: str) -> list[PlacedFolder]:
        """Return the copied folders that belong with this one: those of the app's group, or else overlapping ones."""
        folders = [
            placed
            for placed in self._placed_folders
            if placed.place and placed.source and self._old_folders.are_one_folder(placed.source, source)
        ]
        partners = {app.name for app in self._earlier_partners}
        overlapping = [placed for placed in folders if paths_overlap(placed.source, source)]
        return [placed for placed in folders if placed.app.name in partners] or overlapping

    def _name_other_users(self, source: str, earlier: Sequence[PlacedFolder]) -> str:
        """Name the apps that see files of this folder. If one mounts a folder around it, that is named too."""
        uses = self._old_folders.list_sharing_uses(source)
        uses = [use for use in uses if use.project in self._partners and use.project != self._app.project]
        direct_uses = [use for use in uses if paths_overlap(use.path, source)]
        projects = {use.project for use in direct_uses or uses}
        names = {self._moved_projects[name].name if name in self._moved_projects else name for name in projects}
        if len(names) == 1 and len(direct_uses) == 1 and any(use.project not in projects for use in uses):
            outer = direct_uses[0].path
            return names.pop() + ("" if is_within(outer, source) else f", which mounts all of {outer}")
        return join_first_few(sorted(names)) or (earlier[0].app.name if earlier else "")

    def _place_in_own_volume(self, volume: Volume, source: str) -> None:
        """Choose the folder's path in the app's own volume, and record it in the plan.

        Room is left for the folder around it, which another app may bring. Two paths that lead to one folder stay one.
        `source` is the folder's old path. Its place is remembered, so that later folders within it go there too.
        """
        for outer, folder in self._own_places.items():
            if is_within(source, outer):
                self._plan.volumes[self._choose_key(volume)] = f"{self._app.name}/{folder}{source.removeprefix(outer)}"
                return
        folder = self._reserve_folder(volume, source) + source.removeprefix(self._old_folders.find_outermost(source))
        if folder != volume.folder:
            self._plan.folders[volume.origin or volume.folder] = folder
        self._own_places[source] = folder

    def _reserve_folder(self, volume: Volume, source: str) -> str:
        """Return the path in the app's own volume for the outermost folder around `source`."""
        outermost = self._old_folders.find_outermost(source)
        if outermost in self._reserved_folders:
            return self._reserved_folders[outermost]
        suffix = source.removeprefix(outermost)
        if suffix and self._old_folders.machine:
            folder = outermost[1:]
        elif volume.folder.endswith(suffix):
            folder = volume.folder.removesuffix(suffix)
        else:
            folder = posixpath.basename(outermost).lstrip("~") or "home"
        other_volumes = (other for other, path in self._sources.items() if not is_within(path, outermost))
        taken_folders = list(self._reserved_folders.values())
        if any(paths_overlap(folder, taken) for taken in taken_folders) or any(
            paths_overlap(folder, other.folder) and (suffix or _rank_for_folder_name(other) < _rank_for_folder_name(volume))
            for other in other_volumes
        ):
            folder = f"_folders/{folder}"
            while any(paths_overlap(folder, taken) for taken in taken_folders):
                folder = f"_{folder}"
        self._reserved_folders[outermost] = folder
        return folder

    def _try_sharing_folder(self, volume: Volume, source: str, earlier: Sequence[PlacedFolder]) -> str:
        """Plan the folder at the place where earlier apps have it and return "", or return why that is impossible.

        `source` is the folder's old path, and `earlier` has their folders that belong with it. On success the app shares
        their address. If these are only parts of the outermost folder, they are gathered in one volume.
        """
        outermost = self._old_folders.find_outermost(source)
        migrated = [placed.app.name for placed in earlier if self._old_folders.machine and not placed.app.origin]
        around = (placed for placed in earlier if is_within(source if migrated else outermost, placed.source))
        if nearest := max(around, key=lambda placed: len(placed.source), default=None):
            if obstacle := self._regrouping.try_joining([nearest.app]):
                return obstacle
            self._plan.volumes[self._choose_key(volume)] = nearest.place + source.removeprefix(nearest.source)
            return ""
        if migrated:
            return f"part of it was migrated with {migrated[0]}. Export and remove that app, then add both at once"
        parts = drop_separate_copies(earlier)
        if obstacle := self._regrouping.try_joining(part.app for part in parts):
            return obstacle
        if place := find_enclosing_place(parts, outermost, self._placed_folders):
            self._plan.volumes[self._choose_key(volume)] = place + source.removeprefix(outermost)
        self._regrouping.gather(parts, outermost, place or f"{self._app.name}/{self._reserve_folder(volume, source)}")
        return ""

    def _follow_partner_apps(self) -> None:
        """Give the app the address or node of the projects with which it shares folders, also indirectly.

        An app that comes later may share one folder with this app, and another with an earlier one. That app names an
        obstacle. Docker does not tell which of its folders earlier apps have left in place, so these keep their addresses.
        """
        old_folders = self._old_folders
        for app in self._earlier_partners:
            if not (old_folders.machine and self._regrouping.address):
                self._regrouping.try_joining([app])
        others = (name for name in self._partners if name != self._app.project and name not in self._moved_projects)
        if old_folders.node and any(map(old_folders.has_staying_folder, others)):
            self._plan.node = old_folders.node

    def _find_neighbour_address(self) -> str:
        """Nothing says that the app needs these ports, so no other app is edited for them, and no failover given up."""
        for name in self._old_folders.find_neighbours(self._app.project):
            if app := self._moved_projects.get(name):
                choice = Regrouping(self._inventory, self._ports, "")
                hosts = list_possible_hosts(self._inventory, services_named(self._inventory, app.name)[0])
                if len(hosts) > 1 and not choice.try_joining([app]):
                    return choice.address
        return ""

    def _report_regrouping(self) -> None:
        """Add the edits of other apps to the warnings of the first shared folder."""
        decisions = self._plan.decisions
        if edits := tuple(self._regrouping.describe()):
            index = next((index for index, one in enumerate(decisions) if one.outcome is MountOutcome.SHARED), 0)
            decisions[index] = replace(decisions[index], warnings=(*decisions[index].warnings, *edits))

    def _refuse_mount_of_other_projects(self, source: str) -> None:
        """Raise PiclusterError if the folder contains other whole projects, unless the owner has used `--set shares`.

        `source` is the folder's path on the old machine.
        """
        uses = self._old_folders.uses
        inner_projects = [use.project for use in uses if use.project != self._app.project and is_within(use.path, source)]
        if (
            inner_projects
            and self._app.shares is None
            and any(use.is_around_projects and use.path == source for use in uses)
        ):
            problem = (
                f"it mounts {source}, which contains entire projects such as {inner_projects[0]}, but on the Pis each "
                "has its own volume"
            )
            raise PiclusterError(
                f"{problem}. Use picluster backup and picluster cp, or mount only the folders that it needs"
            )

    def _warn_of_diverging_copy(self, source: str) -> Iterator[str]:
        """Yield warnings that the copy of a folder parts from its original, which a file server or other containers still
        have.

        `source` is the folder's path on the old machine.
        """
        if self._old_folders.is_on_file_server(source):
            yield "It is copied from a file server. To leave it there, add it to --set shares."
        uses = [use for use in self._old_folders.uses if paths_overlap(use.path, source)]
        for use in uses if any(use.is_written for use in uses) else ():
            if use.project != self._app.project and (use.is_around_projects or use.project not in self._old_folders.moving):
                yield f"{use.container} mounts {use.path} and will see only the old files."

    def _list_other_decisions(self) -> Iterator[MountDecision]:
        """Yield the decisions on the mounts that are no data folders of the Compose file: files, shares, sockets and system
        paths."""
        name = self._app.name
        containers = {
            container.part: container
            for project in self._old_folders.projects
            if project.name == self._app.project
            for container in project.containers
        }
        for part, service in zip(self._app.imported.names, self._app.imported.services, strict=True):
            mounts = {mount.target: mount for mount in service.mounts}
            for old_mount in containers[part].mounts if part in containers else ():
                source = self._old_folders.resolve(old_mount.source)
                mount = mounts.get(old_mount.target)
                if old_mount.target in (*service.files, *service.secrets):
                    writers = (
                        use.container
                        for use in self._old_folders.uses
                        if use.is_written and is_within(source, use.path) and use.project != self._app.project
                    )
                    warnings = tuple(f"Files that {writer} writes there will no longer reach the app." for writer in writers)
                    yield MountDecision(name, source, MountOutcome.OWN, "is installed by picluster up", warnings=warnings)
                elif mount and mount.path in service.shares:
                    yield MountDecision(
                        name, mount.path, MountOutcome.LEFT, "is a share on a file server. Mount it on each of its Pis"
                    )
                elif not mount and old_mount.is_volume:
                    yield MountDecision(name, f"{old_mount.target} of {part}", MountOutcome.OWN, "goes into its volume")
                elif old_mount.source in DOCKER_SOCKETS:
                    yield MountDecision(name, old_mount.source, MountOutcome.LEFT, "is not mounted on the Pis")
                elif not (mount and mount.volume):
                    yield MountDecision(name, old_mount.source, MountOutcome.LEFT, "belongs to whichever Pi runs the app")

    def _choose_key(self, volume: Volume) -> str:
        """Return the name of the volume in the keys `volumes` and `folders`: its folder if that is unique, or else its
        origin.

        `./data` and a named volume `data` have the same folder.
        """
        is_unique = [other.folder for other in self._app.imported.volumes].count(volume.folder) == 1
        return volume.folder if is_unique else volume.origin


def _rank_for_folder_name(volume: Volume) -> tuple[bool, bool]:
    """Return a sort key that decides which mount keeps a contested folder name: a volume `data`, then `./data`, then
    `/data`."""
    return bool(volume.origin) and not volume.origin.startswith(DOCKER_VOLUMES), not volume.origin.startswith("./")
