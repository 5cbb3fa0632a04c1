"""`picluster cp`: copies files into a container or out of it, on whichever node has it."""

from __future__ import annotations

import base64
import json
import math
import re
import shlex
import sys
import tarfile
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.core.console.command import Command
from picluster.core.console.copy_progress import CopyProgress
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import DryRunOption, flag, word
from picluster.core.model.inventory import Node
from picluster.core.model.readable_sizes import format_size
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.model.services import Service
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import Session, open_session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, Reply, UploadRequest
from picluster.runtime.rules.one_off import OneOff
from picluster.services.commands.running_container import choose_container, is_container_up, reach_container
from picluster.services.files.messages import DATA, CopyOrder, CopySummary, describe_error
from picluster.services.files.system.downloads import choose_owners, open_spool
from picluster.services.files.system.packing import PIECE_BYTES, Tree, list_tree, pack_tree
from picluster.services.files.system.unpacking import unpack_tree
from picluster.services.orders.control import get_service_view
from picluster.services.outgoing.folder_filter import FolderFilter, find_private_files
from picluster.services.outgoing.private_files import PrivateFiles

PROGRAM = ("/opt/picluster/bin/python3", "-I", "-B", "-m", "picluster.services.files.system.container_side")


class CopyRequest(CommandRequest[bool]):
    """Run a copy on a node. The answer tells whether it has succeeded, and the lines go to the caller as they come."""

    rights = Rights.ROOT
    is_stream = True
    order: CopyOrder
    is_running: bool
    """Whether the container runs. Otherwise the node sets one up with its layer and mounts."""

    def command(self) -> str:
        words = (*PROGRAM, json.dumps(to_plain(self.order)))
        return shlex.join(words if self.is_running else OneOff(self.order.container, words, is_for_files=True).list_words())

    def read(self, reply: Reply) -> bool:
        """Tell whether the copy has succeeded."""
        return reply.code == 0


class UploadFiles(CopyRequest, UploadRequest[bool]):
    """Copy the files of a tar archive into a container."""

    archive: Iterable[bytes]

    def pieces(self) -> Iterable[bytes]:
        return self.archive


CONTAINER_PATH = re.compile(r"(\w[\w.-]+(?:/[\w.-]+)?):(.*)", re.DOTALL)
"""The form APP:PATH. A name needs two characters, since one letter before the colon is a drive of Windows."""
STREAM = "-"
WAS_KILLED = "it was killed, probably along with its container. See picluster events"
EXAMPLES = "For example: picluster cp ./theme gitea:/data, or picluster cp gitea/db:/backup.sql ."


class CopyFilesOptions(InventoryOption, DryRunOption):
    source: str = word(
        "SOURCE", help="the file or folder to copy: a local path, or APP:PATH; - reads a tar file from standard input"
    )
    destination: str = word(
        "DESTINATION", help="where to put the copy: APP:PATH, or a local path; - writes a tar file to standard output"
    )
    archive: bool = flag("-a", "--archive", help="preserve file ownership")
    follow_link: bool = flag("-L", "--follow-link", help="if SOURCE is a link, copy what it points to")


def run(options: CopyFilesOptions) -> int:
    """Run `picluster cp`: upload to every node that runs the container, or download from one. Return the exit code."""
    name, order = parse_copy_order(options)
    path, inventory = open_inventory(options.inventory)
    service = choose_container(inventory, name, path)
    order = replace(order, container=service.name)
    with open_session(path, inventory, QuietWatcher(inventory.nodes)) as session, ExitStack() as stack:
        if options.dry_run and not _is_running(session, service):
            show_lines(f"this would copy {options.source} to {options.destination}; {name} is not running")
            return 0
        access = stack.enter_context(reach_container(session, service, "cp"))
        nodes = access.nodes
        if len(nodes) > 1 and options.source == STREAM:
            raise PiclusterError(f"{name} runs on several Pis, and the input can be read only once. Copy a folder instead")
        try:
            if order.is_upload:
                private = find_private_files(path, apps_of(inventory).values())
                tree = list_upload(options.source, private, follow_link=options.follow_link) if order.is_one_tree else Tree()
                for node in nodes:
                    _upload(session, node, CopyRequest(order, access.is_running), tree, options)
            else:
                _download(session, nodes[0], CopyRequest(order, access.is_running), options)
        except (OSError, tarfile.TarError) as error:
            raise PiclusterError(describe_error(error)) from error
    return 0


def _is_running(session: Session, service: Service) -> bool:
    return is_container_up(get_service_view(Cluster(session.pool, session.inventory).fetch_snapshot(), service.name))


def parse_copy_order(options: CopyFilesOptions) -> tuple[str, CopyOrder]:
    """Parse SOURCE and DESTINATION into the container's name as typed, and a copy order whose container is still empty.

    Raises PiclusterError unless exactly one of the two paths is in a container.
    """
    source = CONTAINER_PATH.fullmatch(options.source)
    destination = CONTAINER_PATH.fullmatch(options.destination)
    remote = source or destination
    if source and destination:
        raise PiclusterError(
            "both paths are in a container. Copy in two steps, or put ./ before a local path that contains a colon"
        )
    if remote is None or not all((remote[2], options.source, options.destination)):
        raise PiclusterError(f"one path must be APP:PATH and the other must be local. {EXAMPLES}")
    return remote[1], CopyOrder(
        container="",
        path=remote[2],
        is_upload=remote is destination,
        follow_link=options.follow_link,
        keeps_owners=options.archive,
        is_one_tree=options.source != STREAM,
        only_lists=options.dry_run,
    )


def list_upload(source: str, private: PrivateFiles, *, follow_link: bool) -> Tree:
    """List the local source, and print what is left out of it. Raises PiclusterError if it belongs to a cluster."""
    folder = FolderFilter(Path(source), private)
    tree = list_tree(source, follow_link=follow_link, holds_back=folder.holds_back)
    for line in filter(None, (tree.describe_left_out(), *folder.describe())):
        show_message(line)
    return tree


def _upload(session: Session, node: Node, request: CopyRequest, tree: Tree, options: CopyFilesOptions) -> None:
    """Copy the local source into the container on this node, and print the result. A dry run only prints the size."""
    order = request.order
    amount = format_size(tree.size_bytes) if order.is_one_tree else "the input"
    if options.dry_run:
        show_lines(f"this would copy {amount} to {options.destination} on {node.name}")
        return
    pieces = pack_tree(tree) if order.is_one_tree else iter(partial(sys.stdin.buffer.read, PIECE_BYTES), b"")
    upload = UploadFiles(order, request.is_running, CopyProgress(tree.size_bytes).count_pieces(pieces))
    summary = send_copy_request(session, node, upload)
    show_lines(f"✓ copied {amount} to {summary.place} of {order.container} on {node.name}")
    if summary.is_temporary:
        show_lines(f"! {summary.place} is not in a volume, so the copy will be lost when the container restarts or moves")


def _download(session: Session, node: Node, request: CopyRequest, options: CopyFilesOptions) -> None:
    """Copy a path of the container on this node to the local destination or to standard output.

    A dry run only prints the size.
    """
    if options.dry_run:
        summary = send_copy_request(session, node, request)
        show_lines(f"this would copy {format_size(summary.size_bytes)} from {node.name} to {options.destination}")
    elif options.destination == STREAM:
        summary = send_copy_request(session, node, request, sys.stdout.buffer.write)
        sys.stdout.buffer.flush()
    else:
        owners = choose_owners(keeps_owners=options.archive)
        with open_spool(options.destination) as spool:
            summary = send_copy_request(session, node, request, spool.write)
            spool.seek(0)
            local_path = unpack_tree(spool, options.destination, owners)
        show_lines(f"✓ copied {format_size(summary.size_bytes)} from {node.name} to {local_path}")
    if summary.warning:
        show_message(summary.warning)


class MissingPathError(PiclusterError):
    """The path of a copy does not exist in the container."""


def send_copy_request(
    session: Session, node: Node, request: CopyRequest, write: Callable[[bytes], object] | None = None
) -> CopySummary:
    """Run the copy request on the node, and return the node's summary of it. Raises PiclusterError if it fails.

    `write` receives the chunks of a downloaded tar file.
    """
    summaries = []
    error_lines = []
    progress = CopyProgress()

    def handle_line(line: str) -> None:
        """Handle one line of the node's output: write a chunk of data, or collect a summary or an error line."""
        if write and line.startswith(DATA):
            piece = base64.b64decode(line.removeprefix(DATA))
            write(piece)
            progress.add(piece)
        elif line.startswith('{"'):
            summaries.append(from_plain(CopySummary, json.loads(line)))
            progress.total_bytes = summaries[-1].size_bytes
        else:
            error_lines.append(line)

    outcome = session.pool.run_on_each(
        [node], lambda _node, shell: send(shell, request, handle_line), math.inf, quietly=True
    )[node.name]
    if outcome.value and summaries:
        return summaries[-1]
    reason = describe_error(outcome.failure) if outcome.failure else "".join(error_lines[-1:]) or WAS_KILLED
    is_missing = any(summary.is_missing for summary in summaries)
    raise (MissingPathError if is_missing else PiclusterError)(f"the copy failed on {node.name}: {reason}")


COMMAND = Command(CopyFilesOptions, run, only_looks=True)
