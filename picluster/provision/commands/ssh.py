"""Log in to a node with OpenSSH, using the cluster's login key and known host keys.

    picluster ssh pi3                                  open a shell on pi3
    picluster ssh pi3 -- journalctl -u picluster -f    follow the agent's log on pi3

The users, ports and jump hosts in ~/.ssh/config apply, as for all picluster commands. See: picluster docs ssh
"""

from __future__ import annotations

import shlex

from picluster.core.console.command import Command
from picluster.core.console.options import Completion, remainder, word
from picluster.core.portable.processes import replace_process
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
    """Hand this process over to OpenSSH's client, which opens a shell on the node or runs the given command."""
    path, inventory = open_inventory(options.inventory)
    [node] = select_nodes(inventory, (options.node,))
    connector = NodeConnector(inventory, open_secrets(path), Prompts(QuietWatcher([node])))
    target = locate_ssh_target(inventory, node, connector.configuration)
    arguments = build_openssh_command(target, connector.credentials.key_file, connector.trust, connector.configuration)
    command = options.command
    if command:
        arguments.append(command[0] if len(command) == 1 else shlex.join(command))
    replace_process(arguments)


COMMAND = Command(SshOptions, run, only_looks=True)
