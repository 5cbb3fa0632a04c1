"""Reboots and shuts down nodes in an order that keeps the addresses available."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext

from picluster.agent.clients.health import spared
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import AccessError, ProvisionError, TrustError
from picluster.power.last_copies import last_copies_made
from picluster.power.outlets import together
from picluster.power.rolling import ANSWER_S, Rolling, boot_id, in_order, reboot, reporter, request_reboot
from picluster.power.vacate import vacated
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Shell

__all__ = ["reboot_all", "reboot_rolling", "shut_down", "why_not_dark"]

DOWN_S = 120.0
"""How long a node may take to shut down: systemd gives a service that does not end 90 s."""


def reboot_all(
    pool: NodePool, nodes: Iterable[Node], pause: Callable[[float], None] = time.sleep, inventory: Inventory | None = None
) -> dict[str, Outcome[None]]:
    """Reboot all at once, and wait until each is back. With the inventory, services with copied data first move to nodes
    that stay."""
    going = {node.name: node for node in nodes}

    def task(node: Node, shell: Shell) -> None:
        with vacated(shell, inventory, reporter(pool, node), going=going, pause=pause) if inventory else nullcontext():
            reboot(pool, node, shell, pause)

    with last_copies_made(pool, inventory, going, pause) if inventory else nullcontext():
        return pool.each(going.values(), task, math.inf)


def reboot_rolling(
    rolling: Rolling, pool: NodePool, nodes: Iterable[Node], pause: Callable[[float], None] = time.sleep
) -> dict[str, Outcome[None]]:
    """Reboot one after the other; each has to be back, with its agent, before the next one."""
    return rolling.one_by_one(nodes, lambda node, shell: reboot(pool, node, shell, pause), math.inf, "rebooting")


def shut_down(
    pool: NodePool,
    inventory: Inventory,
    nodes: Sequence[Node],
    holders: Iterable[str],
    pause: Callable[[float], None] = time.sleep,
) -> dict[str, Outcome[None]]:
    """Shut down nodes that do not vote first, then voters, then holders; each group at once. Waits until none of them
    answers any more."""
    voters, holding = inventory.configuration.voters, frozenset(holders)
    ordered = in_order(inventory, nodes, holding)
    groups = [
        [node for node in ordered if node.name not in voters and node.name not in holding],
        [node for node in ordered if node.name in voters and node.name not in holding],
        [node for node in ordered if node.name in holding],
    ]
    outcomes: dict[str, Outcome[None]] = {}

    def task(node: Node, shell: Shell) -> None:
        with vacated(shell, inventory, reporter(pool, node), going=[other.name for other in nodes], pause=pause):
            _switch_off(pool, node, shell, pause)

    with last_copies_made(pool, inventory, [node.name for node in nodes], pause) as off:
        for group in filter(None, groups):
            outcomes |= pool.each(group, task, math.inf)
        off |= {name for name, outcome in outcomes.items() if outcome.ok}
    return {node.name: outcomes[node.name] for node in nodes}


def _switch_off(pool: NodePool, node: Node, shell: Shell, pause: Callable[[float], None]) -> None:
    """Shut one node down, and wait until it does not answer. In the node's thread."""
    request_reboot(shell, "poweroff")
    pool.hang_up(node.name)
    pool.prompts.tell(Progress(node.name, Kind.STAGE, "shutting down"))
    deadline = time.monotonic() + DOWN_S
    while time.monotonic() < deadline:
        pause(1.0)
        try:
            pool.shell(node)
        except TrustError:
            raise
        except AccessError:
            return
        pool.hang_up(node.name)
    raise ProvisionError(f"still answers {DOWN_S:.0f} s after the command to shut down; check it before you pull its plug")


def why_not_dark(pool: NodePool, inventory: Inventory, nodes: Sequence[Node], own_boot_id: str = "") -> str:
    """Why these nodes should not lose their power now; empty if the cluster keeps a majority without them. `own_boot_id` is
    that of this machine, which could not switch its own power on again."""
    accounts, lost = Rolling(pool, inventory).accounts(), together(inventory, nodes)
    if why_not := spared(inventory, accounts, [node.name for node in lost]):
        return f"{why_not}; no floating address would answer"
    there = [node for node in lost if node.name in accounts]
    lives = pool.each(there, lambda _node, shell: boot_id(shell), ANSWER_S, quietly=True)
    own = next((name for name, one in lives.items() if own_boot_id and one.value == own_boot_id), None)
    return f"this machine is {own}, and could not switch its own power on again" if own else ""
