"""`picluster services remove --delete-data`: lists and deletes the data of volumes that have left the inventory."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from functools import partial
from typing import Any

from picluster.core.console.dialogue import confirmed, show_lines, tell
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.readable_sizes import size
from picluster.core.units import MEGABYTE
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory import load
from picluster.provision.commands.chosen_nodes import opened
from picluster.provision.commands.console import watcher_for
from picluster.provision.commands.ssh_session import alone, session, who
from picluster.provision.nodes.node_client import WORDLESS, refuse
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Answer, Shell

ANSWER_S = 180.0

Holdings = Mapping[str, Answer]
"""By node, the answer of `picluster.provision.remote.edits.holdings`."""


def delete_data(arguments: argparse.Namespace) -> int:
    """Without a name, only the list."""
    path, inventory = opened(arguments)
    name = arguments.service
    if any(name in (one.name, one.app) for one in inventory.services) or name in _volumes(inventory):
        raise PiclusterError(f"{path} still has {name}. First run picluster services remove {name}, and picluster up")
    with alone(path, "services remove"), session(path, inventory, watcher_for(inventory.nodes, quiet=True)) as there:
        holdings = _holdings(there.pool, inventory)
        left = left_volumes(inventory, holdings)
        if name is None:
            show_lines(*(_told(volume, sizes) for volume, sizes in left.items()) if left else ["no data is left over"])
            return 0
        _refuse_unless_left(name, holdings, left)
        show_lines(_told(name, left[name]))
        if arguments.dry_run or not confirmed(f"Delete the data of {name} for good? Its backups stay.", arguments):
            tell("nothing was done")
            return 0
        request = {"do": "delete_volume", "who": who(), "name": name}
        for node in inventory.nodes:  # one voter at a time, since its replicator restarts
            outcome = there.pool.each([node], partial(_ask, request), ANSWER_S, quietly=True)[node.name]
            if not outcome.ok:
                raise PiclusterError(f"{node.name}: {outcome.failure}\nThe deletion is not complete. Run this again")
    show_lines(f"✓ the data of {name} is deleted")
    return 0


def left_volumes(inventory: Inventory, holdings: Holdings) -> dict[str, dict[str, int]]:
    """By volume and node, the MB that it has on the card. After an interrupted deletion, only records may be left."""
    left: dict[str, dict[str, int]] = {}
    for node, has in holdings.items():
        for name in (*has["left"], *(name for name, record in has["records"].items() if isinstance(record, list))):
            left.setdefault(name, {})
        for file, size_mb in has["files"].items():
            left.setdefault(file.partition(".")[0], {})[node] = size_mb
    return {name: sizes for name, sizes in sorted(left.items()) if name not in _volumes(inventory)}


def _refuse_unless_left(name: str, holdings: Holdings, left: Mapping[str, object]) -> None:
    for node, has in holdings.items():
        if has["inventory"] and name in _volumes(load(has["inventory"], "cluster.toml")):
            raise PiclusterError(f"{node} still uses {name}. Run picluster up first")
        was = has["left"].get(name, {"copy_s": 1})
        if f"{name}.drbd" in has["files"] or was.get("disks") or not was["copy_s"]:
            wrong = f"only volumes with snapshot copies on the cards can be deleted this way, and {name} is of another kind"
            raise PiclusterError(f"{wrong}. Delete its files with picluster ssh")
    if name not in left:
        raise PiclusterError(f"no node has data of a volume {name}. Left over: {', '.join(left) or 'nothing'}")


def _holdings(pool: NodePool, inventory: Inventory) -> Holdings:
    """Raises PiclusterError unless all nodes answer: one that kept its copy would bring it back."""
    outcomes = pool.each(inventory.nodes, partial(_ask, {"do": "holdings"}), ANSWER_S, quietly=True)
    if silent := [f"{node}: {one.failure or WORDLESS}" for node, one in outcomes.items() if not one.value]:
        raise ProvisionError(f"all nodes have to answer, so nothing was done. {'; '.join(silent)}")
    return {node: outcome.value for node, outcome in outcomes.items() if outcome.value}


def _ask(request: Mapping[str, Any], _node: Node, shell: Shell) -> Answer:
    answers = list(shell.talk(request))
    for answer in answers:
        refuse(answer)
    return answers[-1] if answers else {}


def _volumes(inventory: Inventory) -> set[str]:
    return {volume.name for service in inventory.services for volume in service.volumes}


def _told(name: str, sizes: Mapping[str, int]) -> str:
    return f"{name}  {', '.join(f'{size(mb * MEGABYTE)} on {node}' for node, mb in sizes.items()) or 'no file on a card'}"
