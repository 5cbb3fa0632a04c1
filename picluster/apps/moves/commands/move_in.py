"""`picluster up` for a group of apps with the key `from`: the checks, the question, and the copying of their data.

`picluster.apps.moves.sequence` has the order of the steps.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from copy import copy
from functools import partial

from picluster.apps.moves.commands.consent import Consent, MoveQuestion
from picluster.apps.moves.commands.docker_side import DockerSide
from picluster.apps.moves.commands.layer_transfer import (
    MovingLayer,
    add_layer_pairs,
    label_layers,
    plan_layers,
    stage_archived_layers,
)
from picluster.apps.moves.commands.leftovers import offer_to_comment_out
from picluster.apps.moves.commands.moving_group import MovingGroup
from picluster.apps.moves.commands.processors import check_processors
from picluster.apps.moves.commands.settings_check import check_settings
from picluster.apps.moves.commands.transfer import Transfer, plan_copies
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.listings import Listing
from picluster.apps.moves.requests import ListFolder
from picluster.apps.moves.sequence import Ending, MoveIn
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Inventory
from picluster.errors import PiclusterError, UnfinishedMoveError
from picluster.inventory.apps import AppSource, apps_of
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import identify_controller
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import call
from picluster.provision.nodes.shell import Shell
from picluster.runtime.rules.seed_listing import STORES
from picluster.services.layers.places import LAYER_FOLDERS
from picluster.services.layers.remote.caches import is_cache
from picluster.services.layers.usage import make_printable
from picluster.services.links.name_servers import list_name_servers
from picluster.services.outgoing.folder_filter import find_private_files
from picluster.services.volume_data.incoming_data import RemoveIfEmpty
from picluster.services.volume_data.remote.kept import Swap, name_replaced_data, swap_staged_data
from picluster.volumes.install.volume_space import COPIES

MOST_NAMED = 10
OWN_FOLDERS = (".replaced-", ".incoming", f"{STORES}/", f"{LAYER_FOLDERS}/")
LAYER_FILES = re.compile(rf"{LAYER_FOLDERS}/[^/]+/current/files(?=/)")


def list_arriving_apps(inventory: Inventory, names: Sequence[str]) -> list[AppSource]:
    """Return the apps that wait to move in from Docker, which have the key `from`. `names` limits them, unless empty."""
    return [app for app in apps_of(inventory).values() if app.origin and (not names or app.name in names)]


def resume_move(group: MovingGroup, consent: Consent) -> list[str]:
    """Finish or undo an interrupted move from Docker to the Pis. Raises PiclusterError.

    Returns the lines of the report if the apps have moved, and an empty list if Docker has them.
    """
    try:
        ending = MoveIn(group.pis, group.docker, group, group, consent, _IncomingFolders(group, {}, {})).resume()
    except PiclusterError as error:
        raise UnfinishedMoveError(str(error)) from error
    if ending is None:
        return []
    show_message(f"the interrupted migration of {group.names} is now complete")
    return _conclude(group, ending, consent)


def move_in(group: MovingGroup, consent: Consent, architectures: Mapping[str, str], question: MoveQuestion) -> list[str]:
    """Check a group of apps, ask the owner, and move the apps with their data from Docker to the Pis. An interrupted move is
    finished or undone first.

    Returns the lines of the report, or an empty list if the owner declines. `architectures` maps each node to its processor.
    Raises PiclusterError.
    """
    session = group.session
    show_progress(f"comparing {group.names} with what Docker runs on {group.host.name}")
    group.pis.check_ready(must_start=True)
    if lines := resume_move(group, consent):
        return lines
    members = group.read_members()
    notes = []
    for app, host, project in members:
        notes += check_settings(session.path, app, host, project, accepts_differences=consent.accepts_differences)
        notes += check_processors(session.path, session.inventory, app, host, project, architectures)
    moving_apps = [(app, project) for app, _, project in members]
    copies = plan_copies(session.inventory, moving_apps, group.host, exported=group.pis.list_apps_with_docker())
    incoming_folders = _IncomingFolders(group, copies, plan_layers(session.inventory, moving_apps, group.host))
    servers = [name for name in group.projects if name in list_name_servers(session.inventory)]
    if not question.ask(group.projects, [*notes, *group.proxy.describe_move(), *_describe_dns_outage(group, servers)]):
        return []
    session.ask_for_password(session.inventory.nodes)
    stages = _plan_stages(group, incoming_folders, servers)
    return _conclude(group, MoveIn(group.pis, group.docker, group, group, consent, incoming_folders, stages).run(), consent)


def _describe_dns_outage(group: MovingGroup, servers: Sequence[str]) -> Iterator[str]:
    for name in servers:
        if not group.host.node:
            yield f"! DNS on {group.host.name} stops after migration. Set the new IP in your router, or float the old one"
        elif len(servers) < len(group.projects):
            yield f"  DNS is down while {name} restarts. It stops last and starts first"
        else:
            yield f"  DNS is down while {name} restarts. No other app is stopped"


def _plan_stages(
    group: MovingGroup, folders: _IncomingFolders, servers: Sequence[str]
) -> list[tuple[DockerSide, _IncomingFolders]]:
    """Let the DNS servers of a group answer until the other apps have stopped, and their last changes are copied."""
    late_projects = {group.projects[name] for name in servers}
    late_volumes = {
        volume for service in group.session.inventory.services if service.app in servers for volume in service.volumes
    }
    stages = []
    for is_late in (False, True):
        parts = {name: parts for name, parts in group.docker.parts.items() if (name in late_projects) is is_late}
        volumes = [volume for volume in folders.volumes if (volume in late_volumes) is is_late]
        stages.append((DockerSide(group.host, parts), folders.limit_to(volumes)))
    return stages if all(docker.parts for docker, _ in stages) else []


def _conclude(group: MovingGroup, ending: Ending, consent: Consent) -> list[str]:
    """Deal with the old machine's lines that concern the moved apps, and return the lines of the report."""
    parts = {app.name: (group.projects[app.name], app.parts) for app in group.apps}
    return [*group.describe(ending, "migrated"), *offer_to_comment_out(group.host, parts, yes=consent.yes)]


def _list_again(
    volume: Volume, copied: Mapping[FolderPair, Listing], folders: dict[str, tuple[Listing, Listing]], shell: Shell
) -> None:
    for pair, before in copied.items():
        folders[pair.folder] = before, send(shell, ListFolder(volume, pair.folder, pair.without))


class _IncomingFolders:
    """Copies Docker's folders into the volumes. Implements `picluster.apps.moves.sequence.IncomingData`.

    What was staged stays for the next attempt.
    """

    def __init__(
        self,
        group: MovingGroup,
        copies: Mapping[Volume, Sequence[FolderPair]],
        layers: Mapping[Volume, Sequence[MovingLayer]],
    ) -> None:
        self._group = group
        self._copies = add_layer_pairs(copies, layers)
        self._layers = layers
        self._transfers: dict[Volume, Transfer] = {}
        self._inventory_text = read_for_nodes(group.session.path)[1]

    @property
    def volumes(self) -> Collection[Volume]:
        return self._copies.keys()

    def limit_to(self, volumes: Iterable[Volume]) -> _IncomingFolders:
        """Return the part for these volumes, which continues the transfers of the whole."""
        part = copy(self)
        part._copies = {volume: self._copies[volume] for volume in volumes}
        return part

    def copy_while_running(self) -> None:
        """Stage a first copy of the data in each volume, while the apps still run under Docker.

        Raises PiclusterError if the inventory or a Compose file was edited meanwhile.
        """
        for volume in self._copies:
            show_progress(f"copying the data of {volume.name} from {self._group.host.name}")
            self._group.pis.work_in_volume(volume, partial(self._copy_first_pass, volume))
        if read_for_nodes(self._group.session.path)[1] != self._inventory_text:
            raise PiclusterError("the inventory or a Compose file has been edited. Run picluster up again")

    def copy_rest(self) -> None:
        """Copy the last changes after the apps have stopped, and make the staged copies the volumes' data."""
        for volume in self._copies:
            show_progress(f"copying the final changes to {volume.name}")
            self._group.pis.work_in_volume(volume, partial(self._finish_copy, volume))

    def name_written_files(self) -> None:
        """Compare each volume with what was copied into it. A run that has copied nothing names the newest files."""
        for volume in self._transfers or self._group.pis.volumes:
            copied = self._transfers[volume].copied if self._transfers else {FolderPair("", ""): {}}
            folders: dict[str, tuple[Listing, Listing]] = {}
            show_progress(f"looking for the files that were written to {volume.name} on the Pis")
            try:
                node = self._group.pis.work_in_volume(volume, partial(_list_again, volume, copied, folders))
            except PiclusterError as error:
                show_message(f"! Anything written to {volume.name} on the Pis stays there, but cannot be listed: {error}")
                continue
            for line in _describe_written_files(
                volume, node, _find_written_files(folders), is_compared=bool(self._transfers)
            ):
                show_message(line)

    def _copy_first_pass(self, volume: Volume, shell: Shell) -> None:
        """Begin the transfer into one volume, and stage a first copy of its folders from the Docker host."""
        private = find_private_files(self._group.session.path)
        self._transfers[volume] = Transfer(self._group.host, shell, volume, self._copies[volume], private)
        self._transfers[volume].stage(is_last=False)

    def _finish_copy(self, volume: Volume, shell: Shell) -> None:
        """Copy the last changes into one volume, and swap the staged folders in. Data that it had before is set aside."""
        transfer = self._transfers[volume]
        transfer.shell = shell
        transfer.stage(is_last=True)
        folders = [pair.folder for pair in self._copies[volume]]
        layers = self._layers.get(volume, ())
        folders += list(stage_archived_layers(self._group.host, shell, volume, layers, len(folders)))
        set_aside_name = name_replaced_data(folders)
        send(
            shell,
            call(swap_staged_data, identify_controller(), Swap(volume.path, volume.is_copied, folders, set_aside_name)),
        )
        for pair in (layer.pair for layer in layers if not layer.pair.source):
            transfer.copied[pair] = send(shell, ListFolder(volume, pair.folder, pair.without))
        label_layers(self._group.host, shell, volume, layers)
        if not send(shell, RemoveIfEmpty(volume, set_aside_name)):
            show_message(f"! {volume.name} already had data on the Pis, which was set aside: picluster services kept")


def _find_written_files(folders: Mapping[str, tuple[Listing, Listing]]) -> list[str]:
    """Return the paths in a volume of the files that are new or changed, the newest first, without logs and caches.

    `folders` has each folder of the volume with its files as they came from Docker, and as they are now.
    """
    times_s = {}
    for folder, (before, now) in folders.items():
        for name, entry in now.items():
            path = posixpath.join(folder, name.decode(errors="replace")).strip("/")
            is_same = name in before and (before[name].size, before[name].modified) == (entry.size, entry.modified)
            if entry.size and not is_same and _is_app_data(path, entry.size):
                times_s[path] = float(entry.modified)
    return sorted(times_s, key=lambda path: (-times_s[path], path))


def _is_app_data(path: str, size: int) -> bool:
    """A file in a layer is judged by its path in the container."""
    if layer := LAYER_FILES.match(path):
        return not is_cache(path[layer.end() :], size)
    return not path.startswith(OWN_FOLDERS) and not is_cache(f"/{path}", size)


def _describe_written_files(volume: Volume, node: str, paths: Sequence[str], *, is_compared: bool) -> Iterator[str]:
    """Without `is_compared`, the paths also have the files that came from Docker."""
    if not paths:
        return
    count = "1 file was" if len(paths) == 1 else f"{len(paths)} files were"
    if is_compared:
        yield f"! {count} written to {volume.name} on the Pis, and Docker does not have these changes:"
    else:
        yield f"! Docker does not have what was written to {volume.name} on the Pis. The newest files are:"
    yield from (f"    {make_printable(path)}" for path in paths[:MOST_NAMED])
    if is_compared and len(paths) > MOST_NAMED:
        yield f"    and {len(paths) - MOST_NAMED} more"
    place = "in the volume" if volume.mirrored else f"in {COPIES}/{volume.name}/live"
    yield f"  They stay {place} on {node}. The next migration sets them aside: picluster services kept"
