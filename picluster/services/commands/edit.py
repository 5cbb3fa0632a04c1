"""Edit a file in a service's volume, on whichever Pi has the data.

    picluster edit home-assistant configuration.yaml             open the file in your editor (VISUAL or EDITOR)
    picluster edit home-assistant /config/secrets.yaml --print   only show the file
    picluster edit home-assistant scripts.yaml --from FILE       replace or create the file from a local one

It also works while the service is stopped or has failed. The file keeps its owner and mode, and is not replaced if the
service has since changed it. See docs/guides/volumes.md.

Exit code 0: done; 1: saved, but the service is not running; 2: nothing was saved.
"""

from __future__ import annotations

import sys
from contextlib import nullcontext
from pathlib import Path, PurePosixPath

from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import StartService
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_lines, show_message
from picluster.core.console.options import Completion, flag, option, word
from picluster.core.texts.services import describe_place
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.inventory.value_reader import suggest_option
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import choose_watcher
from picluster.provision.commands.ssh_session import open_session
from picluster.services.orders.control import change_service_state, get_service_view
from picluster.services.system.editor import edit_in_editor
from picluster.services.volume_data.volume_files import MOST_BYTES, VolumeFile, VolumeFiles, locate_volume_file


class EditOptions(InventoryOption):
    service: str = word(
        "SERVICE", completes=Completion.SERVICES, help="the service whose volume has the file, such as home-assistant"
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
    services = {service.name: service for service in inventory.services}
    if (name := options.service) not in services:
        raise PiclusterError(f"there is no service {name} in {path}. {suggest_option(name, list(services))}")
    file = locate_volume_file(services[name], options.file)
    new_content = read_source_file(options.source)
    with open_session(path, inventory, choose_watcher(inventory.nodes, quiet=True)) as session:
        cluster = Cluster(session.pool, inventory)
        files = VolumeFiles(session.pool, inventory, cluster, options.node)
        try:
            changed = print_volume_file(files, file) if options.print else edit_volume_file(files, file, new_content)
        except BaseException:
            if files.stopped:
                cluster.ask(None, StartService(name))
            raise
        if not changed:
            if files.stopped:
                cluster.ask(None, StartService(name))
            return 0
        show_lines(f"✓ {file.volume.path}/{file.path} is saved on {files.node}")
        if not files.stopped and get_service_view(cluster.fetch_snapshot(), name).stopped:
            show_message(f"{name} is still stopped. To start it: picluster services start {name}")
        elif files.stopped or options.restart:
            view = change_service_state(cluster, "start" if files.stopped else "restart", name)
            show_lines(f"{'✓' if view.runs_on else '✗'} {name} {describe_place(view)}")
            return 0 if view.runs_on else 1
        else:
            show_message(f"If {name} reads it only at startup: picluster services restart {name}")
    return 0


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


def print_volume_file(files: VolumeFiles, file: VolumeFile) -> bool:
    """Write the file to standard output, and return False, since nothing changes. Raises PiclusterError if it is
    missing."""
    content = files.read(file)
    if content is None:
        raise PiclusterError(f"{file.volume.path}/{file.path} does not exist on {files.node}")
    sys.stdout.buffer.write(content)
    sys.stdout.flush()
    return False


def edit_volume_file(files: VolumeFiles, file: VolumeFile, replacement: bytes | None) -> bool:
    """Replace the file's content on its node by `replacement`, or with None by what the user saves in an editor.

    Returns whether it has changed, and prints a message if not. A missing file is created, unless the user leaves it empty
    in the editor. Raises PiclusterError if the new content is too large.
    """
    old = files.read(file)
    with (
        edit_in_editor(PurePosixPath(file.path).name, old or b"") if replacement is None else nullcontext(replacement) as new
    ):
        if new == old or (old is None and replacement is None and not new):
            show_message("nothing has changed")
            return False
        files.replace(file, old, check_size_limit(new))
    return True


COMMAND = Command(EditOptions, run)
