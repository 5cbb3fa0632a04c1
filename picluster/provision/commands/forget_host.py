"""Forget a node's known host key, after its card was reflashed or its keys were replaced.

    picluster forget-host pi3    forget the SSH host key of pi3

At the next login picluster shows the node's new key, and you confirm it. Do this only if you know why the key has changed;
otherwise compare the key on the node itself first, as the error message describes. See: picluster docs ssh
"""

from __future__ import annotations

from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.options import Completion, word
from picluster.core.model.text_encoding import decode
from picluster.core.system.files import replace_file
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import open_inventory, select_nodes
from picluster.provision.commands.ssh_session import lock_cluster
from picluster.provision.secrets import open_secrets
from picluster.provision.trust.known_hosts import KnownHosts


class ForgetHostOptions(InventoryOption):
    node: str = word("NODE", completes=Completion.NODES, help="the node whose host key to forget, such as pi3")


def run(options: ForgetHostOptions) -> int:
    """Forget the named node's host key while the cluster is locked, print the result, and return the exit code."""
    path, inventory = open_inventory(options.inventory)
    [node] = select_nodes(inventory, (options.node,))
    with lock_cluster(path, "forget-host"):
        was_known = remove_known_host_key(path, node.name)
    print(f"forgot the host key of {node.name}" if was_known else f"{node.name} had no known host key")
    return 0


def remove_known_host_key(path: Path, name: str) -> bool:
    """Remove a node from the known_hosts of the inventory at `path`. Returns whether it was listed there."""
    file = open_secrets(path).known_hosts_path
    try:
        known_hosts = KnownHosts.parse(decode(file.read_bytes(), str(file), lenient=True).text)
    except FileNotFoundError:
        return False
    remaining_hosts = known_hosts.forget(name)
    if remaining_hosts == known_hosts:
        return False
    replace_file(file, remaining_hosts.text.encode("utf-8", errors="surrogateescape"))
    return True


COMMAND = Command(ForgetHostOptions, run)
