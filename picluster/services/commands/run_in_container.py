"""`picluster services run`: runs a command in a new container with a service's image, variables, network and data."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from picluster.agent.clients.cluster import Cluster
from picluster.core.console.command import Command
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.console.options import flag, option, words
from picluster.core.console.progress_line import PROGRESS_LINE
from picluster.core.console.silence import SILENCE_NOTICE
from picluster.core.login_shell import join_words, mark_command, skip_greeting
from picluster.core.model.services import Service
from picluster.core.portable.processes import relay_output, run_interactively
from picluster.core.texts.services import describe_place
from picluster.errors import PiclusterError
from picluster.provision.commands.chosen_nodes import open_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import open_session
from picluster.runtime.rules.one_off import OneOff
from picluster.services.commands.exec_in_container import (
    AS_ROOT,
    ProcessOptions,
    build_node_ssh_command,
    separate_exec_command,
)
from picluster.services.commands.running_container import (
    choose_container,
    list_dependencies,
    reach_container,
    refuse_unless_in_control,
)
from picluster.services.orders.control import get_service_view
from picluster.services.orders.owned_stop import OwnedStop, Purpose

KEEPALIVE = ("-o", "ServerAliveInterval=5", "-o", "ServerAliveCountMax=4")
"""Without these, the command would wait for ever for a node that has lost its power or its cable."""


class RunOptions(ProcessOptions):
    command: tuple[str, ...] = words("COMMAND", help="the command and its arguments (default: the container's own command)")
    entrypoint: str | None = option("--entrypoint", metavar="COMMAND", help="run this in place of the image's entry point")
    no_deps: bool = flag("--no-deps", help="do not start the stopped containers that this one depends on")
    rm: bool = flag("--rm", help="has no effect, since the container is always removed")


def run(options: RunOptions) -> int:
    """Return the command's exit code. Services that were started or stopped for it are put back as they were."""
    path, inventory = open_inventory(options.inventory)
    podman_options = (*options.list_podman_options(), *_format_entrypoint(options.entrypoint))
    service = choose_container(inventory, options.service, path)
    order = OneOff(service.name, options.command, podman_options, options.uses_terminal())
    as_root = ["sh", "-c", AS_ROOT, "-", "env", "--unset=XDG_RUNTIME_DIR", *order.list_words()]
    with open_session(path, inventory, QuietWatcher(inventory.nodes)) as session:
        cluster = Cluster(session.pool, inventory)
        with (
            _run_dependencies(cluster, [] if options.no_deps else list_dependencies(inventory, [service])),
            reach_container(session, service, "services run") as access,
        ):
            program, *ssh_options = build_node_ssh_command(inventory, session.secrets, access.nodes[0])
            PROGRESS_LINE.erase()
            SILENCE_NOTICE.suspend()
            sys.stdout.flush()
            if order.has_terminal:
                return run_interactively(
                    [program, "-t", "-o", "LogLevel=ERROR", *KEEPALIVE, *ssh_options, join_words(as_root)]
                )
            return relay_output([program, "-T", *KEEPALIVE, *ssh_options, mark_command(as_root)], skip_greeting)


def _format_entrypoint(entrypoint: str | None) -> list[str]:
    if entrypoint is None:
        return []
    try:
        command = shlex.split(entrypoint)
    except ValueError as error:
        raise PiclusterError(f"--entrypoint is not a valid command: {error}") from error
    return [f"--entrypoint={json.dumps(command) if command else ''}"]


@contextmanager
def _run_dependencies(cluster: Cluster, dependencies: Sequence[Service]) -> Iterator[None]:
    snapshot = cluster.fetch_snapshot()
    stopped = [service for service in dependencies if get_service_view(snapshot, service.name).stopped]
    with OwnedStop(cluster, "services run", Purpose.KEEP_DOWN, show_progress) as orders:
        if names := [service.name for service in stopped]:
            refuse_unless_in_control(snapshot, stopped)
            show_message(f"starting {' and '.join(names)} until the command has ended")
            for view in orders.start(names):
                if not view.runs_on:
                    raise PiclusterError(f"{view.name} {describe_place(view)}. To run without it, add --no-deps")
        yield


COMMAND = Command(RunOptions, run, respell=separate_exec_command)
