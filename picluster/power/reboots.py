"""Reboots a node, and waits until it is back."""

from __future__ import annotations

import time
from collections.abc import Callable

from picluster.agent.clients.cluster import ANSWER_S
from picluster.agent.clients.waiting import Wait
from picluster.core.model.inventory import Node
from picluster.errors import AccessError, ProvisionError, TrustError
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Shell

BOOT_S = 300.0
"""How long a node may take to boot: half a minute, and minutes where it checks its file system."""
BETWEEN_CALLS_S = 1.0
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


def reboot(pool: NodePool, node: Node, shell: Shell, pause: Callable[[float], None] = time.sleep) -> None:
    """Reboot the node, and wait until it is back. In the node's thread. Raises AccessError if it is not back in time,
    and TrustError if another machine answers."""
    before = boot_id(shell)
    request_reboot(shell, "reboot")
    pool.hang_up(node.name)
    pool.prompts.emit(Progress(node.name, Kind.STAGE, "rebooting"))
    for _ in Wait(BOOT_S, pause):
        pause(BETWEEN_CALLS_S)
        try:
            if boot_id(pool.shell(node)) != before:
                return
            why_not = "it has not shut down yet"
        except TrustError:
            raise
        except AccessError as error:
            why_not = str(error)
        pool.hang_up(node.name)  # a node that goes down does not close its connections
    raise AccessError(f"not back {BOOT_S:.0f} s after it was told to reboot: {why_not}")


def request_reboot(shell: Shell, verb: str) -> None:
    """Tell systemd to `reboot` or `poweroff`. The connection may end before the answer comes."""
    lines: list[str] = []
    try:
        code = shell.run(f"systemctl {verb} 2>&1", lines.append, root=True, timeout_s=30.0)
    except TrustError:
        raise
    except AccessError:
        return
    if code:
        raise ProvisionError(f"systemctl {verb} ended with {code}: {' '.join(lines)}")


def boot_id(shell: Shell) -> str:
    """The node's boot id, which changes with every boot (random(4))."""
    lines: list[str] = []
    shell.run(BOOT_ID, lines.append, timeout_s=ANSWER_S)
    return "".join(lines).strip()
