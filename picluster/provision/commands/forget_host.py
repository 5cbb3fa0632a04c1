"""Forget a node's known host key, after its card was flashed again or its keys were replaced.

At the next login picluster shows the node's new key, and you confirm it. Do this only if you know why the key has changed;
otherwise compare the key on the node itself first, as the error message describes.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from picluster.core.model.encoding import decode
from picluster.core.system.files import replace_file
from picluster.inventory.commands.inventory_option import add_inventory_option
from picluster.provision.commands.chosen_nodes import chosen, opened
from picluster.provision.commands.ssh_session import alone
from picluster.provision.secrets import open_secrets
from picluster.provision.trust.known_hosts import KnownHosts


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("node", help="such as pi3")
    add_inventory_option(parser)


def run(arguments: argparse.Namespace) -> int:
    path, inventory = opened(arguments)
    [node] = chosen(inventory, (arguments.node,))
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
