"""Sees to it that each mounted folder gets the owner's files, or that the owner hears why not.

    review      before the plan is shown: a file that both sides have changed refuses the run
    send_ahead  before any change: the files of large folders go into the volumes of running apps, for their next start
    complete    after the changes: an app that lacks its files is stopped, gets them, and starts. The start of a new app
                waits for this
    report      what the apps do not get

The folders themselves change only at a start (`picluster.runtime.system.mounts.seeds`), so rehearsals, trials and undos
cover them. Nothing is stored on the controller, and the next run completes an interrupted one.
"""

from __future__ import annotations

import hashlib
import math
import os
import re
import shlex
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import cast

from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.core.conditions.volume_status import advise_on_room
from picluster.core.console.copy_progress import CopyProgress
from picluster.core.console.dialogue import show_progress, show_step
from picluster.core.measures import MEGABYTE
from picluster.core.model.containers import Seed, Volume, is_within
from picluster.core.model.inventory import Inventory
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.services import Service, ServiceState
from picluster.errors import ControlError, PiclusterError, ProvisionError
from picluster.inventory.groups import group_of
from picluster.inventory.images.builds import is_built_image
from picluster.provision.facts import Facts
from picluster.provision.node_context import SourceFile
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool, Value
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Plan, Refusal, TargetKind
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.versions import stamp_name
from picluster.runtime.rules.seed_listing import Listing, SeedArchive, parse_seed_archive
from picluster.runtime.rules.seed_merge import MOST_DELETED_BYTES, describe_hidden_files, name_files
from picluster.services.commands.data_swap import bring_address_to_volume, open_volume
from picluster.services.containers.install import find_installed_image_id
from picluster.services.install.service_files import list_seed_sources, seed_name
from picluster.services.mounted_folders.protocol import FolderOrder, FolderStatus, ImageComparison
from picluster.services.mounted_folders.requests import CompareImages, SendFolderOrder
from picluster.services.mounted_folders.system.source import SeedSource
from picluster.services.orders.control import change_service_state
from picluster.services.orders.owned_stop import OwnedStop, Purpose

FILE_CONFLICT = "file-conflict"
"""The code of the refusal."""
PIECE_NUMBER = re.compile(r"\.\d+$")


@dataclass(slots=True)
class _Folder:
    """A seed in one run."""

    service: Service
    seed: Seed
    volume: Volume
    source: SeedSource
    archive: SeedArchive
    archive_digest: str
    is_edited: bool
    """Whether the plan gives any node another archive."""
    holder: str
    """The node with the folder in use, as far as that is known."""
    status: FolderStatus = field(default_factory=FolderStatus)
    is_sent: bool = False
    _listing: Listing | None = None

    @property
    def is_streamed(self) -> bool:
        return self.archive.listing is None

    @property
    def title(self) -> str:
        return f"{self.seed.source if self.seed.source != '.' else 'the folder'} of {self.service.app_name}"

    def is_on_any(self, nodes: Collection[str]) -> bool:
        return not set(nodes).isdisjoint(self.volume.nodes if self.volume.is_copied else [self.holder])

    def read_listing(self) -> Listing | None:
        """Return None if this computer has other files than the plan, as when the run keeps the app's version."""
        if self._listing is None:
            self._listing = self.archive.listing or self.source.list_files()
        return self._listing if self._listing.compute_id() == self.archive.listing_id else None

    def inspect(self, shell: Shell, listing: Listing | None = None) -> None:
        self.status = send(shell, SendFolderOrder(self._build_order(listing, None)))

    def _build_order(self, listing: Listing | None, upload: list[tuple[str, float]] | None) -> FolderOrder:
        volume, seed, text = self.volume, self.seed, listing.serialize().decode() if listing else ""
        return FolderOrder(volume.path, volume.is_copied, seed.path, seed.archive, self.archive_digest, text, upload)

    def compare(self, shell: Shell) -> None:
        """A listing can be large, so it is only sent if the folder lacks its version."""
        if not self.is_edited:
            self.inspect(shell)
        if self.is_edited or (self.status.is_open and not self.status.is_applied):
            self.inspect(shell, self.read_listing())

    def upload(self, shell: Shell) -> None:
        """Raises PiclusterError."""
        if (listing := self.read_listing()) is None:
            raise PiclusterError("it has changed since the plan was made. Run picluster up again")
        self.inspect(shell, listing)
        status = self.status
        if status.is_applied:
            return
        if status.conflicts:
            refusal = _refuse_conflicts(self)
            raise PiclusterError(f"{refusal.reason}. {refusal.way}")
        if status.is_first and listing.unreadable:
            fix = f"Copy it as root: picluster services copy {self.service.app_name}"
            raise PiclusterError(f"{name_files(self.seed.source, listing.unreadable)} cannot be read. {fix}")
        paths = list({listing.entries[path].content: path for path in status.missing}.values())
        if (needed_bytes := sum(listing.entries[path].size for path in status.missing)) > status.free_bytes:
            room = f"it needs {format_size(needed_bytes)}, but its volume only has room for {format_size(status.free_bytes)}"
            raise PiclusterError(f"{room}. {advise_on_room(self.volume)}")
        files = [(path, self.source.read_modified_time(path)) for path in paths]
        pieces = (piece for path in paths for piece in self.source.read_file(path, listing.entries[path]))
        contents = CopyProgress(needed_bytes).count_pieces(pieces)
        with show_step(f"copying {self.title} ({format_size(needed_bytes)})"):
            self.status = send(shell, SendFolderOrder(self._build_order(listing, files), contents))
        self.is_sent = True

    def describe(self, *, is_new: bool) -> Iterator[str]:
        """Yield the lines for the plan."""
        status = self.status
        is_due = self.is_edited or bool(status.missing)
        if not is_due or status.is_applied or (listing := self.read_listing()) is None:
            return
        if is_new or status.is_first:
            databases = sorted(listing.find_databases())
            including = f", with the database {name_files(self.seed.source, databases)}" if databases else ""
            yield f"{self.title} ({format_size(listing.size_bytes)}) is copied to its volume before the start{including}"
        elif not self.is_edited:
            yield f"{self.title} is outdated in its volume, so the app gets your files and restarts"
        elif (sent_bytes := sum(listing.entries[path].size for path in status.missing)) >= MEGABYTE:
            yield f"{format_size(sent_bytes)} of {self.title} are copied to its volume"
        if status.deleted_bytes > MOST_DELETED_BYTES:
            amount = format_size(status.deleted_bytes)
            yield f"you have deleted {amount} from {self.title}. On the Pis, these files are set aside"
        yield from self.source.describe_held_back()
        if listing.unreadable:
            yield f"{name_files(self.seed.source, listing.unreadable)} cannot be read, and is not copied"


class FolderDelivery:
    """The mounted folders in one round of `up`. `path` is the inventory's, and `files` are those that the nodes get."""

    def __init__(self, inventory: Inventory, path: Path, files: Mapping[str, SourceFile], pool: NodePool) -> None:
        self._inventory = inventory
        self._path = path
        self._files = files
        self._pool = pool
        self._folders: list[_Folder] = []
        self._images: list[tuple[Service, str, CompareImages]] = []

    def review(self, plan: Plan, facts: Mapping[str, Facts]) -> tuple[list[str], list[Refusal]]:
        """Return the notices and the refusals for the plan. Only an edited or a large folder costs a request."""
        self._folders = list(self._list_folders(plan, facts))
        self._images = list(self._list_new_images(plan, facts))
        notices: list[str] = []
        refusals = []
        for folder in self._folders:
            is_new = not any(node.stamps.get(stamp_name(folder.service.name)) for node in facts.values())
            try:
                if folder.holder:
                    self._run_on(folder.holder, folder.compare)
                notices += folder.describe(is_new=is_new)
            except PiclusterError as error:
                problem = f"{folder.title} cannot be compared with its files on {folder.holder}: {error}"
                notices += [] if folder.is_edited else [problem]
                if folder.is_edited:
                    refusals.append(Refusal(FILE_CONFLICT, folder.service.app_name, problem, "Run this again"))
            refusals += [_refuse_conflicts(folder)] if folder.status.conflicts else []
        return list(dict.fromkeys(notices)), list(dict.fromkeys(refusals))

    def _list_folders(self, plan: Plan, facts: Mapping[str, Facts]) -> Iterator[_Folder]:
        """The data of an app that is still under Docker comes with its migration."""
        targets = (change.target for node in plan.nodes for change in node.changes if change.steps)
        edited = {PIECE_NUMBER.sub("", target.name) for target in targets if target.kind is TargetKind.FILE}
        users: dict[str, list[tuple[Service, Seed]]] = {}
        for service in (service for service in self._inventory.services if service.container and not service.is_held):
            for seed in service.seeds:
                users.setdefault(seed_name(seed), []).append((service, seed))
        sources = list_seed_sources(self._inventory, self._path) if users else {}
        for name, pairs in users.items():
            if not (packed := self._files[name].content if name in self._files else b""):
                continue
            changed = [(service, seed) for service, seed in pairs if seed.archive in edited]
            service, seed = (changed or pairs)[0]
            archive = parse_seed_archive(packed)
            if changed or archive.listing is None:
                volume = next(volume for volume in service.volumes if volume.name == seed.volume)
                digest = hashlib.sha256(packed).hexdigest()
                # Without copies, each node has a folder of its own.
                nodes = [_find_holder(service, facts)] if volume.is_copied else [one for one in volume.nodes if one in facts]
                yield from (
                    _Folder(service, seed, volume, sources[name], archive, digest, bool(changed), one) for one in nodes
                )

    def _list_new_images(self, plan: Plan, facts: Mapping[str, Facts]) -> Iterator[tuple[Service, str, CompareImages]]:
        """Yield each container that gets a newly built image and has mounts in volumes, with its node and the request."""
        services = {service.name: service for service in self._inventory.services}
        for node in plan.nodes:
            for step in (step for step in node.steps if isinstance(step, LoadImage) and is_built_image(step.reference)):
                service = services.get(step.service)
                if not (service and service.container and _find_holder(service, facts) == node.node):
                    continue
                mounts = dict.fromkeys(service.container.mount_targets, "")
                for mount in service.container.mounts:
                    if any(is_within(mount.source, volume.path) for volume in service.volumes):
                        mounts[mount.target] = mount.source
                old_image = find_installed_image_id(service.name, facts[node.node])
                if any(mounts.values()) and old_image not in ("", step.number):
                    yield service, node.node, CompareImages(ImageComparison(old_image, step.number, mounts))

    def send_ahead(self) -> None:
        """Raises PiclusterError, and then no app has changed."""
        for folder in self._folders:
            if folder.is_streamed and folder.status.is_open and not folder.status.is_applied:
                try:
                    if folder.is_edited or folder.read_listing():
                        self._run_on(folder.holder, folder.upload)
                except PiclusterError as error:
                    if folder.is_edited:  # otherwise `complete` reports it
                        raise PiclusterError(f"nothing was done, because {_describe_failure(folder, error)}") from error

    def complete(self, cluster: Cluster, ready: Collection[str]) -> list[str]:
        """Return what has gone wrong. `ready` names the nodes that have got their changes."""
        by_volume: dict[Volume, list[_Folder]] = {}
        for folder in self._folders:
            if folder.is_streamed and not folder.status.is_applied and folder.is_on_any(ready):
                by_volume.setdefault(folder.volume, []).append(folder)
        troubles = []
        for folders in by_volume.values():
            try:
                if due := [folder for folder in folders if self._is_due(folder, cluster)]:
                    with show_step(f"bringing {due[0].title} to its volume"):
                        troubles += self._deliver_in_a_stop(due, cluster)
            except PiclusterError as error:
                troubles.append(_describe_failure(folders[0], error))
        return troubles

    def _is_due(self, folder: _Folder, cluster: Cluster) -> bool:
        """An app whose update has failed has not got the archive. A stopped one applies its files when it starts."""
        snapshot = cluster.fetch_snapshot()
        views = [view for view in snapshot.services if view.name == folder.service.name]
        if any(view.absence or (view.stopped and (folder.is_sent or not folder.is_edited)) for view in views):
            return False
        holder = holder_of(snapshot, folder.service.address)
        if folder.volume.is_copied:
            folder.holder = holder if holder and holder in folder.volume.nodes else folder.volume.nodes[0]
        elif folder.service.address and folder.holder != holder:  # it has nothing to stop there
            if not folder.is_sent and (folder.is_edited or folder.read_listing()):
                self._run_on(folder.holder, folder.upload)
            return False
        self._run_on(folder.holder, folder.inspect)
        is_missing = folder.status.is_installed and not folder.status.is_applied
        return is_missing and bool(folder.is_edited or folder.read_listing())

    def _deliver_in_a_stop(self, folders: Sequence[_Folder], cluster: Cluster) -> list[str]:
        service = folders[0].service
        volume = folders[0].volume

        def upload(folder: _Folder, login: Shell) -> None:
            shell = stop.guard(login)
            with open_volume(shell, volume, service.name):
                folder.upload(shell)

        troubles = []
        views = cluster.fetch_snapshot().services
        failed = [view.name for view in views if any(report.state is ServiceState.FAILED for report in view.nodes)]
        with OwnedStop(cluster, "up", Purpose.USE_DATA, show_progress) as stop:
            stop.stop([member.name for member in group_of(self._inventory.services, service.name).services])
            for folder in folders:
                if volume.is_copied:
                    folder.holder = bring_address_to_volume(cluster, volume, str(service.address))
                try:
                    self._run_on(folder.holder, partial(upload, folder))
                except PiclusterError as error:
                    troubles.append(_describe_failure(folder, error))
            released = stop.end()
        for name in (name for name in released if name in failed and not troubles):  # it has given up waiting for its files
            with suppress(ControlError):  # the wait for its answer tells the rest
                change_service_state(cluster, "restart", name, show=show_progress)
        return troubles

    def report(self, failed: Collection[str]) -> dict[str, list[str]]:
        """Return by app what its mounts hide. `failed` names the services that have kept their earlier version."""
        lines: dict[str, list[str]] = {}
        checks = [(one.service, one.holder, partial(_describe_hidden, one)) for one in self._folders if _is_delivered(one)]
        checks += [(service, node, partial(_describe_covered, service, request)) for service, node, request in self._images]
        for service, node, check in (check for check in checks if check[0].name not in failed):
            try:
                found = self._run_on(node, check)
            except PiclusterError as error:
                found = [f"it is not known whether a mount of {service.name} hides a changed file: {error}"]
            lines[service.app_name] = list(dict.fromkeys((*lines.get(service.app_name, ()), *found)))
        return {app: found for app, found in lines.items() if found}

    def _run_on(self, name: str, task: Callable[[Shell], Value]) -> Value:
        nodes = [node for node in self._inventory.nodes if node.name == name]
        outcome = self._pool.run_on_each(nodes, lambda _node, shell: task(shell), math.inf, quietly=True)[name]
        if not outcome.ok:
            raise ProvisionError(str(outcome.failure))
        return cast("Value", outcome.value)


def _find_holder(service: Service, facts: Mapping[str, Facts]) -> str:
    holders = (name for name, node in facts.items() if node.agent and service.address in node.agent.holds)
    return next((name for name in holders if not service.describe_missing_data(name)), "")


def _is_delivered(folder: _Folder) -> bool:
    """Tell whether this run may have merged files into a folder that had some."""
    return folder.is_sent or (folder.is_edited and folder.status.is_open and not folder.status.is_first)


def _describe_hidden(folder: _Folder, shell: Shell) -> list[str]:
    folder.inspect(shell)
    return list(describe_hidden_files(folder.seed.path, folder.status.hidden, folder.status.held_back))


def _describe_covered(service: Service, request: CompareImages, shell: Shell) -> list[str]:
    if not (paths := send(shell, request)):
        return []
    problem = (
        f"a mount hides what the new image of {service.name} has changed, such as {name_files('', [p[1:] for p in paths])}"
    )
    return [f"{problem}. To use the image's files, remove that mount from the Compose file"]


def _describe_failure(folder: _Folder, error: PiclusterError) -> str:
    return f"{folder.title} cannot be copied to its volume: {error}"


def _refuse_conflicts(folder: _Folder) -> Refusal:
    service = folder.service
    seed = folder.seed
    conflicts = folder.status.conflicts
    mounts = service.container.mounts if service.container else ()
    path = f"{folder.volume.path}/{seed.path}/{conflicts[0]}".rstrip("/")
    targets = (mount.target + path.removeprefix(mount.source) for mount in mounts if is_within(path, mount.source))
    local = shlex.quote(os.path.relpath(folder.source.top / conflicts[0]))
    remote = shlex.quote(f"{service.name}:{next(targets, '/')}")
    return Refusal(
        FILE_CONFLICT,
        service.app_name,
        f"both you and {service.app_name} have changed {name_files(seed.source, conflicts)}",
        f"To keep the app's version: picluster cp {remote} {local}. To use yours: picluster cp {local} {remote}",
    )
