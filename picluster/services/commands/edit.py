"""Edit a file of an app or service, on whichever Pi has the data.

    picluster edit home-assistant configuration.yaml             open the file in your editor (VISUAL or EDITOR)
    picluster edit home-assistant /config/secrets.yaml --print   only show the file
    picluster edit wiki/web /etc/wiki.conf                       edit a file in this container's writable layer
    picluster edit home-assistant scripts.yaml --from FILE       replace or create the file from a local one

It also works while the service is stopped or has failed. The file keeps its owner and mode, and is not replaced if the
service has since changed it. See docs/guides/volumes.md.

Exit code 0: done; 1: saved, but the service is not running; 2: nothing was saved.
"""

from __future__ import annotations

import io
import sys
import tarfile
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path, PurePosixPath

from picluster.agent.clients.cluster import Cluster
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message, show_progress
from picluster.core.console.options import Completion, flag, option, word
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import Service
from picluster.core.stop_owners import describe_busy_service
from picluster.core.texts.services import describe_place
from picluster.errors import ControlError, PiclusterError, ProvisionError
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import Session, open_session
from picluster.services.commands.copy_files import CopyRequest, MissingPathError, UploadFiles, send_copy_request
from picluster.services.commands.running_container import ContainerAccess, choose_service, is_container_up, reach_container
from picluster.services.files.messages import CopyOrder
from picluster.services.health.failed_starts import FailedStarts
from picluster.services.health.readiness_wait import fetch_last_lines
from picluster.services.orders.control import await_start, change_service_state, get_service_view
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from picluster.services.system.editor import edit_in_editor
from picluster.services.volume_data.remote.volume_file import MOST_BYTES
from picluster.services.volume_data.volume_files import VolumeFile, VolumeFiles, is_outside_mounts, locate_volume_file


class EditOptions(InventoryOption):
    service: str = word(
        "SERVICE",
        completes=Completion.SERVICES,
        help="the app or service that has the file, such as home-assistant or wiki/web",
    )
    file: str = word(
        "PATH", help="the file: a path relative to the service's first volume, or the path as the service sees it"
    )
    print: bool = flag("--print", exclusive="action", help="write the file to standard output instead of editing it")
    source: Path | None = option(
        "--from",
        exclusive="action",
        parse=Path,
        metavar="FILE",
        help="read the new content from this local file (default: open an editor)",
    )
    restart: bool = flag("--restart", help="restart the service if the file has changed")
    node: str = option(
        "--node",
        completes=Completion.NODES,
        default="",
        metavar="NODE",
        help="edit the file on this node, if each node has its own data in the volume",
    )


def run(options: EditOptions) -> int:
    """Run `picluster edit`: print or change a file in a volume, restart the service if asked, and return the exit code."""
    path, inventory = open_inventory(options.inventory)
    service = choose_service(inventory, options.service, path)
    name = service.name
    if service.kept_layer and is_outside_mounts(service, options.file):
        return _edit_layer_file(path, inventory, service, options)
    file = locate_volume_file(service, options.file)
    new_content = read_source_file(options.source)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        cluster = Cluster(session.pool, inventory)
        with OwnedStop(cluster, "edit", Purpose.USE_DATA, show_progress) as stop:
            files = VolumeFiles(session.pool, inventory, cluster, stop, options.node)
            if options.print:
                _print_content(files.read(file), f"{file.volume.path}/{file.path} does not exist on {files.node}")
                return 0
            _refuse_if_in_use(cluster, name)
            if not edit_volume_file(files, file, new_content, partial(_refuse_if_in_use, cluster, name)):
                return 0
            show_lines(f"✓ {file.volume.path}/{file.path} is saved on {files.node}")
            is_starting = bool(stop.end())
        restart = "restart" if options.restart else ""
        return _apply_edit(cluster, name, "start" if is_starting else restart, options.service)


def _refuse_if_in_use(cluster: Cluster, name: str) -> None:
    """Another command may have opened the volume. A service that the agents do not know yet has no such command."""
    with suppress(ControlError):
        views = cluster.fetch_snapshot().services
        owner = next((view.stopped_for for view in views if view.name == name), None)
        if owner and owner.identity != cluster.identity:
            raise ProvisionError(describe_busy_service(name, owner))


def _apply_edit(cluster: Cluster, name: str, action: str, typed_name: str) -> int:
    """`action` is "start" for a service whose stop has just ended, "restart" if the owner wants that, or empty."""
    if action != "start" and get_service_view(cluster.fetch_snapshot(), name).stopped:
        show_message(f"{name} is still stopped. To start it: picluster services start {typed_name}")
    elif action:
        failed_starts = FailedStarts(partial(fetch_last_lines, cluster), show_lines)
        if action == "start":
            view = await_start(cluster, name, show_progress, failed_starts.watch)
        else:
            view = change_service_state(cluster, action, name, watch=failed_starts.watch)
        show_lines(f"{'✓' if view.runs_on else '✗'} {name} {describe_place(view)}")
        failed_starts.report([view], advises=False)
        return 0 if view.runs_on else 1
    else:
        show_message(f"If {name} reads it only at startup: picluster services restart {typed_name}")
    return 0


def _edit_layer_file(path: Path, inventory: Inventory, service: Service, options: EditOptions) -> int:
    new_content = read_source_file(options.source)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        cluster = Cluster(session.pool, inventory)
        was_up = is_container_up(view := get_service_view(cluster.fetch_snapshot(), service.name))
        with reach_container(session, service, "edit") as access:
            file = LayerFile(session, access, service.name, options.file)
            if options.print:
                _print_content(file.read(), f"{options.file} does not exist in {service.name}")
            if options.print or not _edit_content(options.file, file.read(), new_content, file.replace):
                return 0
        show_lines(f"✓ {options.file} is saved in the layer of {service.name}, which an update of the container replaces")
        restart = "restart" if options.restart else ""
        action = restart if was_up or view.stopped else "start"
        return _apply_edit(cluster, service.name, action, options.service)


class LayerFile:
    """A file outside a container's mounts. It is reached as by `cp`, since an overlay has to make all changes itself."""

    def __init__(self, session: Session, access: ContainerAccess, container: str, path: str) -> None:
        self._send = partial(send_copy_request, session, access.nodes[0])
        self._is_running = access.is_running
        self._order = CopyOrder(container, path, is_upload=False, follow_link=True)
        self._mode = 0o644

    def read(self) -> bytes | None:
        """Return None if there is no such file."""
        archive = io.BytesIO()

        def receive(piece: bytes) -> None:
            if archive.tell() + len(piece) > 2 * MOST_BYTES:
                raise PiclusterError(too_large)
            archive.write(piece)

        too_large = f"{self._order.path} is not a regular file of at most {MOST_BYTES // 1024} KiB. Use picluster cp"
        try:
            self._send(CopyRequest(self._order, self._is_running), receive)
        except MissingPathError:
            return None
        archive.seek(0)
        with tarfile.open(fileobj=archive) as files:
            entry = files.getmembers()[0]
            if not entry.isreg() or entry.size > MOST_BYTES or (content := files.extractfile(entry)) is None:
                raise PiclusterError(too_large)
            self._mode = entry.mode
            return content.read()

    def replace(self, old: bytes | None, new: bytes) -> None:
        if self._is_running and self.read() != old:
            raise PiclusterError(f"{self._order.path} was changed on the node in the meantime")
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as files:
            entry = tarfile.TarInfo(PurePosixPath(self._order.path).name)
            entry.size = len(new)
            entry.mode = self._mode
            entry.mtime = int(time.time())
            files.addfile(entry, io.BytesIO(new))
        self._send(UploadFiles(replace(self._order, is_upload=True), self._is_running, [archive.getvalue()]))


def read_source_file(source: Path | None) -> bytes | None:
    """Return the content of the `--from` file, or None without one. Raises PiclusterError if it is unreadable or too
    large."""
    try:
        if source is None:
            return None
        with source.open("rb") as opened_file:
            return check_size_limit(opened_file.read(MOST_BYTES + 1))
    except OSError as error:
        raise PiclusterError(f"{source} cannot be read: {error.strerror}") from error


def check_size_limit(content: bytes) -> bytes:
    """Return the content unchanged, or raise PiclusterError if it is too large for `picluster edit`."""
    if len(content) > MOST_BYTES:
        raise PiclusterError(f"the new content exceeds the limit of {MOST_BYTES // 1024} KiB")
    return content


def _print_content(content: bytes | None, if_missing: str) -> None:
    if content is None:
        raise PiclusterError(if_missing)
    sys.stdout.buffer.write(content)
    sys.stdout.flush()


def edit_volume_file(
    files: VolumeFiles, file: VolumeFile, replacement: bytes | None, before_saving: Callable[[], None] = lambda: None
) -> bool:
    """Replace the file's content on its node by `replacement`, or with None by what the user saves in an editor.

    Returns whether it has changed, and prints a message if not. A missing file is created, unless the user leaves it empty
    in the editor. Raises PiclusterError if the new content is too large.
    """

    def save(old: bytes | None, new: bytes) -> None:
        before_saving()
        files.replace(file, old, new)

    return _edit_content(file.path, files.read(file), replacement, save)


def _edit_content(
    path: str, old: bytes | None, replacement: bytes | None, save: Callable[[bytes | None, bytes], None]
) -> bool:
    with edit_in_editor(PurePosixPath(path).name, old or b"") if replacement is None else nullcontext(replacement) as new:
        if new == old or (old is None and replacement is None and not new):
            show_message("nothing has changed")
            return False
        save(old, check_size_limit(new))
    return True


COMMAND = Command(EditOptions, run)
