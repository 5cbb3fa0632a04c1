"""Log in to a node with OpenSSH, using the cluster's login key and known host keys.

    picluster ssh pi3                                  open a shell on pi3
    picluster ssh pi3 -- journalctl -u picluster -f    follow the agent's log on pi3

The users, ports and jump hosts in ~/.ssh/config apply, as for all picluster commands. See: picluster docs ssh
"""

from __future__ import annotations

import sys

from picluster.core.console.command import Command
from picluster.core.console.options import Completion, remainder, word
from picluster.core.login_shell import join_words, mark_line, skip_greeting
from picluster.core.portable.processes import relay_output, replace_process
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import locate_ssh_target, open_inventory, select_nodes
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.commands.ssh_session import NodeConnector
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.secrets import open_secrets
from picluster.provision.ssh.openssh import build_openssh_command


class SshOptions(InventoryOption):
    node: str = word("NODE", completes=Completion.NODES, help="the node to log in to, such as pi3")
    command: tuple[str, ...] = remainder("-- COMMAND", help="the command to run on the node (default: open a shell)")


def run(options: SshOptions) -> int:
    """Open a shell on the node with OpenSSH's client, or run the given command. A file or pipe gets only its output."""
    path, inventory = open_inventory(options.inventory)
    [node] = select_nodes(inventory, (options.node,))
    connector = NodeConnector(inventory, open_secrets(path), Prompts(QuietWatcher([node])))
    target = locate_ssh_target(inventory, node, connector.configuration)
    arguments = build_openssh_command(target, connector.credentials.key_file, connector.trust, connector.configuration)
    command = options.command
    if not command:
        replace_process(arguments)
    line = command[0] if len(command) == 1 else join_words(command)
    if sys.stdout.isatty():
        replace_process([*arguments, line])
    return relay_output([arguments[0], "-T", *arguments[1:], mark_line(line)], skip_greeting)


COMMAND = Command(SshOptions, run, only_looks=True)
