"""`picluster services kept`: lists the data that was set aside on all nodes, and restores or deletes a piece of it."""

from __future__ import annotations

import json
import posixpath
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

from picluster.agent.clients.cluster import Cluster
from picluster.core.console.command import Command
from picluster.core.console.dialogue import confirm, show_lines, show_message
from picluster.core.console.options import DryRunOption, JsonOption, YesOption, flag, option
from picluster.core.model.containers import is_within
from picluster.core.model.inventory import Node
from picluster.core.model.serialization import to_plain
from picluster.core.model.services import Service
from picluster.core.texts.layout import format_table
from picluster.errors import ControlError, PiclusterError, ProvisionError
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, identify_controller, lock_cluster, open_session
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.node_client import ask_facts
from picluster.provision.nodes.requests import call
from picluster.provision.nodes.shell import Shell
from picluster.provision.versions import Version, stamp_name
from picluster.services.commands.data_swap import swap_data
from picluster.services.commands.service_options import OptionalServiceArgument
from picluster.services.commands.start_stop import require_services
from picluster.services.volume_data.kept_data import (
    DeleteReplacedByRestore,
    ListReplacedByRestores,
    build_kept_search,
    build_volume_place,
    describe_piece,
    map_layer_destinations,
)
from picluster.services.volume_data.remote.kept import (
    KeptPiece,
    delete_kept_data,
    list_kept_data,
    stage_kept_data,
    stage_kept_layer,
)
from picluster.volumes.commands.newest_backup import describe_newest_backup
from picluster.volumes.install.volume_space import COPIES
from picluster.volumes.rules.admission import Program, Source, StartVerdict, admit
from picluster.volumes.rules.data_marks import DataStamp

ANSWER_S = 600.0
OWN_KEYS = ("writer", "is_whole")
LATER_VERSION_KINDS = ("failed-update", "rolled-back")
"""The kinds of kept data that were written by a version which has been taken back."""


class KeptOptions(OptionalServiceArgument, YesOption, DryRunOption, JsonOption):
    restore: str | None = option(
        "--restore",
        metavar="ID",
        exclusive="action",
        help="put the set-aside data with this ID back into its volume; the current data is set aside",
    )
    delete: str | None = option(
        "--delete", metavar="ID", exclusive="action", help="permanently delete the set-aside data with this ID"
    )
    into: str | None = option(
        "--into",
        metavar="VOLUME",
        help="make --restore put the data into this volume (default: the volume that it came from). "
        "For a container's writable layer, give a path such as /data to restore only that directory",
    )
    any_version: bool = flag(
        "--any-version", help="allow --restore even if the data was written by a later version of the service"
    )


def run(options: KeptOptions) -> int:
    """Run `picluster services kept`: list the data that was set aside, or restore or delete a piece. Return the exit
    code."""
    path, inventory = open_inventory(options.inventory)
    services = require_services(inventory, options.service, path) if options.service else ()
    names = {name for service in services for volume in service.volumes for name in (volume.name, volume.was)}
    names |= {service.name for service in services}
    paths = tuple(f"{volume.path}/" for service in services for volume in service.volumes)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        pieces, warnings = _fetch_kept_data(session)
        pieces = [piece for piece in pieces if not services or piece.volume in names or piece.place.startswith(paths)]
        if not (piece_id := options.restore or options.delete):
            json_pieces = [{key: value for key, value in to_plain(piece).items() if key not in OWN_KEYS} for piece in pieces]  # type: ignore[union-attr]
            if options.json:
                print(json.dumps({"kept": json_pieces, "unseen": warnings}, indent=2))
            else:
                show_lines(*describe_kept_data(pieces, warnings, time.time()))
                _name_closed_volumes(session, services or inventory.services)
            return 1 if warnings else 0
        if (piece := next((piece for piece in pieces if piece.id == piece_id), None)) is None:
            raise PiclusterError(
                "\n".join([f"there is no kept data with the ID {piece_id}. See picluster services kept", *warnings])
            )
        if piece.kind == "before-restore" and options.restore:
            raise PiclusterError(f"this data is a backup. To restore it: picluster restore {piece.volume} --id {piece.id}")
        if piece.kind == "removed" and options.delete:
            raise PiclusterError(
                f"all copies of a volume must be deleted together: picluster services remove {piece.volume} --delete-data"
            )
        with lock_cluster(path, "services kept"):
            ask_owner = partial(_ask_owner, dry_run=options.dry_run, yes=options.yes)
            if options.restore and piece.kind == "outside-volumes":
                return _restore_layer(session, piece, ask_owner, options.into)
            if options.restore:
                return _restore_piece(session, piece, ask_owner, options.into, any_version=options.any_version)
            return _delete_piece(session, piece, ask_owner)


def _name_closed_volumes(session: Session, services: Sequence[Service]) -> None:
    with suppress(ControlError):  # the listing names the nodes that do not answer
        views = Cluster(session.pool, session.inventory).fetch_snapshot().services
        in_use = {view.address for view in views if view.active_on}
        closed = (service for service in services if service.layer and service.address not in in_use)
        if apps := sorted({service.app_name for service in closed if service.locate_layer_files()[0].is_copied}):
            show_message(f"Layers inside a volume are listed only while its app runs. Not running: {', '.join(apps)}")


def describe_kept_data(pieces: Sequence[KeptPiece], warnings: Sequence[str], now_s: float) -> Iterator[str]:
    """Yield the listing of the data that was set aside: two lines for each piece, the warnings, and a closing hint."""
    rows = format_table((piece.id, piece.volume, describe_piece(piece, now_s)) for piece in pieces)
    for row, piece in zip(rows, pieces, strict=True):
        yield row
        only_path = piece.folders[0] if piece.kind == "replaced" and len(piece.folders) == 1 else ""
        yield f"          {piece.place}{only_path} on {piece.node}"
    yield from (f"! {warning}" for warning in warnings)
    if pieces:
        yield "To restore one: picluster services kept --restore ID. To delete one: --delete ID"
    elif not warnings:
        yield "no data is set aside on the Pis"


def _fetch_kept_data(session: Session) -> tuple[list[KeptPiece], list[str]]:
    """Ask all nodes for the data that they have set aside, including the backups that were made before restores.

    Returns the pieces, the newest first, and a warning for each node, disk or backup list that could not be read.
    """
    inventory = session.inventory
    pieces: list[KeptPiece] = []
    warnings = []
    outcomes = session.pool.run_on_each(
        inventory.nodes,
        lambda node, shell: send(shell, call(list_kept_data, build_kept_search(inventory, node.name))),
        ANSWER_S,
        quietly=True,
    )
    for name, outcome in outcomes.items():
        if outcome.value is None:
            warnings.append(f"the kept data on {name} could not be listed: {outcome.failure}")
        else:
            pieces += outcome.value.pieces
            warnings += [f"the disk {serial} of {name} is not connected" for serial in outcome.value.absent_disks]
    volume_nodes = {name for service in inventory.services for volume in service.volumes for name in volume.nodes}
    nodes = [node for node in inventory.nodes if inventory.backup and node.name in volume_nodes and outcomes[node.name].ok]
    backups = session.pool.run_on_each(
        nodes, lambda node, shell: send(shell, ListReplacedByRestores(node.name)), ANSWER_S, quietly=True
    )
    pieces += {piece.id: piece for outcome in backups.values() for piece in outcome.value or ()}.values()
    warnings += [f"{node} cannot list the backups: {outcome.failure}" for node, outcome in backups.items() if not outcome.ok]
    return sorted(pieces, key=lambda piece: -piece.time_s), warnings


def _delete_piece(session: Session, piece: KeptPiece, ask_owner: Callable[[str], bool]) -> int:
    """Delete a piece of kept data on its node for good, if the owner agrees. Return 0, or raise ProvisionError.

    `ask_owner` receives the question. If it returns False, nothing is deleted, and the result is 0 too.
    """
    warning = " Without it, the update cannot be rolled back on that node." if piece.kind == "before-update" else ""
    question = (
        f"Permanently delete this data of {piece.volume} on {piece.node}: {describe_piece(piece, time.time())}?{warning}"
    )
    if not ask_owner(f"{describe_newest_backup(session.pool, session.inventory, piece.volume)} {question}"):
        return 0
    is_backup = piece.kind == "before-restore"
    request = (
        DeleteReplacedByRestore(piece.id)
        if is_backup
        else call(delete_kept_data, identify_controller(), build_kept_search(session.inventory, piece.node), piece.place)
    )
    outcome = send_quietly(session.pool, _find_piece_node(session, piece), request)[piece.node]
    if not outcome.ok:
        raise ProvisionError(f"{piece.node}: {outcome.failure}")
    show_lines(f"✓ the backup {piece.id} was deleted" if is_backup else f"✓ {piece.place} on {piece.node} was deleted")
    volumes = (volume for service in session.inventory.services for volume in service.volumes)
    for volume in {volume for volume in volumes if volume.is_copied and not volume.disk_on(piece.node)}:
        if is_within(piece.place, volume.path) or is_within(piece.place, f"{COPIES}/{volume.name}"):
            effect = "returns unused space to the card later" if volume.grows else "keeps its configured size on the card"
            show_lines(f"  It was inside the volume {volume.name}, which {effect}")
    return 0


def _restore_piece(
    session: Session, piece: KeptPiece, ask_owner: Callable[[str], bool], into: str | None, *, any_version: bool
) -> int:
    """Put kept data back into its volume, or into the volume named `into`, if the owner agrees. Return the exit code.

    The present data is set aside. Raises PiclusterError if no volume fits, or if a later version has written the data and
    `any_version` is not set. `ask_owner` receives the question; if it returns False, nothing changes and the result is 0.
    """
    services_by_volume = {volume: service for service in session.inventory.services for volume in service.volumes}
    volume = next(
        (candidate for candidate in services_by_volume if (into or piece.volume) in (candidate.name, candidate.was)), None
    )
    if volume is None or piece.node not in volume.nodes or not piece.folders:
        volume_names = (
            ", ".join(candidate.name for candidate in services_by_volume if piece.node in candidate.nodes) or "it has none"
        )
        raise PiclusterError(
            f"cannot determine which volume on {piece.node} this data belongs to. Choose one with --into: {volume_names}"
        )
    service = services_by_volume[volume]
    stamp = stamp_name(services_by_volume[volume].name)
    outcomes = session.pool.run_on_each(
        _find_piece_node(session, piece), lambda _node, shell: ask_facts(shell, FactsQuery(stamps=(stamp,))), ANSWER_S
    )
    if (node_facts := outcomes[piece.node].value) is None:
        raise ProvisionError(f"{piece.node}: {outcomes[piece.node].failure}")
    installed = Version.from_stamp_text(node_facts.stamps.get(stamp, ""))
    name = service.app_name
    if is_of_later_version(piece, installed) and not any_version:
        raise PiclusterError(
            f"this data was written by a later version of {name}. Install that version first, or add --any-version"
        )
    paths = " and ".join(volume.path + folder for folder in piece.folders)
    description = describe_piece(piece, time.time())
    effect = f"{name} will be stopped temporarily; its current data is kept."
    question = f"Replace {paths} on {piece.node} with this data: {description}? {effect}"
    if not ask_owner(question):
        return 0

    def stage_piece(shell: Shell) -> None:
        """Put the kept data into the volume's staging folder on the node."""
        search = build_kept_search(session.inventory, piece.node)
        target = build_volume_place(session.inventory, volume)
        send(shell, call(stage_kept_data, identify_controller(), search, piece.place, target))

    return swap_data(session, volume, piece.folders, stage_piece, piece.node, installed.mark if installed.digest else "")


def _restore_layer(session: Session, piece: KeptPiece, ask_owner: Callable[[str], bool], into: str | None) -> int:
    """Copy the files of a layer to where its container sees them now: into a mount, or into its present layer."""
    service = next((service for service in session.inventory.services if service.name == piece.volume), None)
    if service is None or service.layer is None or piece.node not in service.locate_layer_files()[0].nodes:
        problem = f"{piece.node} does not store files for a container named {piece.volume}"
        raise PiclusterError(f"{problem}. Copy what you need from {piece.place} on that node")
    volume = service.locate_layer_files()[0]
    directory = posixpath.normpath(into) if into and into.startswith("/") else "/"
    if into and not into.startswith("/") and into not in (volume.name, service.name, service.app):
        raise PiclusterError(
            f"the files of {service.name} are in the volume {volume.name}. Specify that volume or a directory"
        )
    destinations = map_layer_destinations(service)
    innermost = max((target for target in destinations if is_within(directory, target)), key=len)
    wanted = {folder for target, folder in destinations.items() if target == innermost or is_within(target, directory)}
    affected = [folder for folder in piece.folders if folder in wanted]
    folders = [folder for folder in affected if not any(is_within(folder, outer) for outer in affected if outer != folder)]
    if is_whole := piece.is_whole and directory == "/":
        folders = [str(destinations["/"])]
    if not folders or "/" in folders:
        problem = f"it has no files in {directory} that belong in a folder of the volume {volume.name}"
        raise PiclusterError(f"{problem}. See {piece.place} on {piece.node}")
    subject = f"Copy the files in {directory} into {service.name}: {describe_piece(piece, time.time())}?"
    risk = (
        " This also overwrites files from its image; to restore one directory, add --into /PATH." if directory == "/" else ""
    )
    if is_whole:
        subject, risk = f"Give {service.name} this layer again: {describe_piece(piece, time.time())}?", ""
    if not ask_owner(f"{subject}{risk} {service.app_name} will be stopped temporarily; its current data is kept."):
        return 0
    search = build_kept_search(session.inventory, piece.node)
    place = build_volume_place(session.inventory, volume)
    request = call(stage_kept_layer, identify_controller(), search, piece.place, place, folders=folders, directory=directory)
    return swap_data(session, volume, folders, lambda shell: send(shell, request), piece.node)


def is_of_later_version(piece: KeptPiece, installed: Version) -> bool:
    """Return whether the kept data was written by a later version of the service than the installed one.

    A rollback is installed later than the version that it takes back, so such data is recognised by its kind.
    """
    writer_version = Version.from_mark(piece.writer)
    program = Program(installed.digest, 0 if piece.kind in LATER_VERSION_KINDS else installed.number, replaces=None)
    return (
        admit(
            program, None, [Source(piece.id, DataStamp(writer=writer_version.digest, installed=writer_version.number))]
        ).verdict
        is StartVerdict.LATER
    )


def _ask_owner(question: str, *, dry_run: bool, yes: bool) -> bool:
    """Ask the question, unless `yes` answers it, and return whether the owner agrees. A dry run only prints it, and returns
    False. With False, "nothing was done" is printed."""
    if dry_run:
        show_lines(question)
    if dry_run or not confirm(question, yes=yes):
        show_message("nothing was done")
        return False
    return True


def _find_piece_node(session: Session, piece: KeptPiece) -> list[Node]:
    """Return the node that has this piece of data, as a list of at most one."""
    return [node for node in session.inventory.nodes if node.name == piece.node]


COMMAND = Command(KeptOptions, run)
