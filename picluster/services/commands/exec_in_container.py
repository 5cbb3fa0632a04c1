"""`picluster services exec`: runs a command in a container, on whichever node has it."""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from contextlib import suppress

from picluster.agent.commands.node_inventory import NODE_INVENTORY, is_on_node
from picluster.core.console.command import Command
from picluster.core.console.options import flag, option, repeated, words
from picluster.core.console.silence import SILENCE_NOTICE
from picluster.core.login_shell import join_words, mark_command, skip_greeting
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import Service
from picluster.core.portable.processes import capture, relay_output, replace_process
from picluster.errors import PiclusterError
from picluster.inventory.commands.inventory_option import resolve_inventory_name
from picluster.provision.commands.chosen_nodes import build_ssh_target, locate_ssh_target, open_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import NodeConnector, open_session
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.secrets import Secrets, open_secrets
from picluster.provision.ssh.openssh import build_openssh_command
from picluster.services.card.places import PROGRAMS
from picluster.services.commands.running_container import choose_container, find_running_nodes
from picluster.services.commands.service_options import ServiceArgument

INVENTORY_OPTIONS = ("-i", "--inventory")
OPTIONS_WITH_VALUE = (*INVENTORY_OPTIONS, "-u", "--user", "--workdir", "-e", "--env", "--entrypoint")
TERMINAL_SWITCHES = re.compile(r"-[itT]+|--interactive|--tty")
"""Docker's switches, of which only -T matters: input is always passed on, and a terminal is used if there is one."""


def separate_exec_command(arguments: Sequence[str]) -> list[str]:
    """Rewrite Docker-style arguments of `exec` for the parser, as the options, the name, `--` and the command.

    `-i` means the inventory if the name of one follows it. It may also stand after the container's name, or with a `.toml`
    file at the very end.
    """
    options = list[str]()
    names = list[str]()
    remaining = list(arguments)
    if (
        "--" not in remaining
        and len(remaining) > 2
        and remaining[-2] in INVENTORY_OPTIONS
        and remaining[-1].endswith(".toml")
    ):
        options = remaining[-2:]
        remaining = remaining[:-2]
    while remaining and (not names or remaining[0].startswith("-")) and remaining[0] != "--":
        argument = re.sub(r"^-w=?(?=.)", "--workdir=", remaining.pop(0))
        if TERMINAL_SWITCHES.fullmatch(argument) and not (argument == "-i" and _has_inventory_name(remaining[:1])):
            options += ["-T"] if "T" in argument else []
        elif argument in (*OPTIONS_WITH_VALUE, "-w"):
            options += ["--workdir" if argument == "-w" else argument, *remaining[:1]]
            del remaining[:1]
        else:
            (options if argument.startswith("-") else names).append(argument)
    command = remaining[1:] if remaining[:1] == ["--"] else remaining
    return [*options, *names, *(["--", *command] if command else [])]


def _has_inventory_name(arguments: Sequence[str]) -> bool:
    """Return whether one of the arguments ends with `.toml` or is the name of an existing inventory."""
    with suppress(PiclusterError):
        return any(argument.endswith(".toml") or resolve_inventory_name(argument) for argument in arguments)
    return False


AS_ROOT = 'if [ "$(id -u)" = 0 ]; then exec "$@"; fi; exec sudo "$@"'


class ProcessOptions(ServiceArgument):
    """The options that `exec` and `services run` share."""

    user: str | None = option(
        "-u", "--user", help="run the command as this container user, or as UID:GID (default: the container's user)"
    )
    workdir: str | None = option(
        "--workdir",
        metavar="FOLDER",
        help="run the command in this folder of the container (default: its working directory)",
    )
    env: tuple[str, ...] = repeated(
        "-e", "--env", metavar="NAME=VALUE", help="set this environment variable for the command; may be repeated"
    )
    no_tty: bool = flag("-T", "--no-tty", help="do not allocate a terminal (default: allocate one if you are at a terminal)")

    def uses_terminal(self) -> bool:
        return sys.stdin.isatty() and sys.stdout.isatty() and not self.no_tty

    def list_podman_options(self) -> list[str]:
        """Raises PiclusterError for a variable without a value."""
        if without_value := [pair for pair in self.env if "=" not in pair]:
            raise PiclusterError(f"-e {without_value[0]} has no value. Use -e {without_value[0]}=VALUE")
        settings = (*(("env", pair) for pair in self.env), ("user", self.user), ("workdir", self.workdir))
        return [f"--{name}={value}" for name, value in settings if value]


class ExecOptions(ProcessOptions):
    command: tuple[str, ...] = words("COMMAND", help="the command to run in the container, with its arguments (default: sh)")


def run(options: ExecOptions) -> int:
    path, inventory = open_inventory(NODE_INVENTORY if is_on_node(options.inventory) else options.inventory)
    podman_options = options.list_podman_options()
    service = choose_container(inventory, options.service, path)
    at_terminal = options.uses_terminal()
    command = [*f"{PROGRAMS}.direct_exec".split(), "--interactive", *(["--tty"] if at_terminal else [])]
    command += [*podman_options, service.name, *(options.command or ["sh"])]
    as_root = ["sh", "-c", AS_ROOT, "-", *command]
    if path == NODE_INVENTORY:
        _require_local_container(service)
        SILENCE_NOTICE.suspend()
        replace_process(as_root)
    watcher = QuietWatcher(inventory.nodes)
    connector = NodeConnector(inventory, open_secrets(path), Prompts(watcher))
    with open_session(path, inventory, watcher, connector=connector) as session:
        node = find_running_nodes(session, service)[0]
    program, *ssh_options = build_node_ssh_command(inventory, session.secrets, node, connector.reached_hosts.get(node.name))
    SILENCE_NOTICE.suspend()
    if at_terminal:
        replace_process([program, "-t", "-o", "LogLevel=ERROR", *ssh_options, join_words(as_root)])
    return relay_output([program, "-T", *ssh_options, mark_command(as_root)], skip_greeting)


def _require_local_container(service: Service) -> None:
    """Raise PiclusterError unless the service's container is running or starting on this node."""
    if capture(["systemctl", "is-active", service.unit], None).output.strip() not in ("active", "activating"):
        raise PiclusterError(
            f"{service.name} is not running on this node. Run this on the computer with the inventory, or on the node that "
            "picluster services shows. Instead of a cron job, use a timer; see picluster docs timers"
        )


def build_node_ssh_command(inventory: Inventory, secrets: Secrets, node: Node, reached_host: str | None = None) -> list[str]:
    """A node that has just been reached at its own address is not searched for."""
    login = NodeConnector(inventory, secrets, Prompts(QuietWatcher([node])))
    is_at_home = reached_host == str(node.address)
    target = build_ssh_target(node) if is_at_home else locate_ssh_target(inventory, node, login.configuration)
    return build_openssh_command(target, login.credentials.key_file, login.trust, login.configuration)


COMMAND = Command(ExecOptions, run, only_looks=True, respell=separate_exec_command)
