"""Forget a node's known host key, after its card was flashed again or its keys were replaced.

At the next login picluster shows the node's new key, and you confirm it. Do this only if you know why the key has changed;
otherwise compare the key on the node itself first, as the error message describes.
"""

from __future__ import annotations

from pathlib import Path

from picluster.core.console.command import Command
from picluster.core.console.options import Completion, word
from picluster.core.model.encoding import decode
from picluster.core.system.files import replace_file
from picluster.inventory.commands.inventory_option import InventoryOption
from picluster.provision.commands.chosen_nodes import chosen, open_inventory
from picluster.provision.commands.ssh_session import alone
from picluster.provision.secrets import open_secrets
from picluster.provision.trust.known_hosts import KnownHosts


class ForgetHostOptions(InventoryOption):
    node: str = word("NODE", completes=Completion.NODES, help="such as pi3")


def run(options: ForgetHostOptions) -> int:
    path, inventory = open_inventory(options.inventory)
    [node] = chosen(inventory, (options.node,))
    with alone(path, "forget-host"):
        forgotten = forget(path, node.name)
    print(f"the host key of {node.name} is forgotten" if forgotten else f"{node.name} had no known host key")
    return 0


def forget(path: Path, name: str) -> bool:
    """Remove the node from the cluster's known_hosts; returns whether it was there."""
    file = open_secrets(path).known_hosts_path
    try:
        known = KnownHosts.parse(decode(file.read_bytes(), str(file), lenient=True).text)
    except FileNotFoundError:
        return False
    left = known.forget(name)
    if left == known:
        return False
    replace_file(file, left.text.encode("utf-8", errors="surrogateescape"))
    return True


COMMAND = Command(ForgetHostOptions, run)
