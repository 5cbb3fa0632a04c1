"""Reboots a node, and waits until it is back."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Literal

from picluster.agent.clients.cluster import ANSWER_S
from picluster.agent.clients.waiting import Wait
from picluster.core.model.inventory import Node
from picluster.errors import AccessError, NotStartedError, ProvisionError, TrustError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.requests import CommandRequest, Reply
from picluster.provision.nodes.shell import Shell

BOOT_S = 300.0
"""How long a node may take to boot: half a minute, and minutes where it checks its file system."""
RECONNECT_PAUSE_S = 1.0
BOOT_ID = "cat /proc/sys/kernel/random/boot_id"


class GetBootId(CommandRequest[str]):
    """Get the node's boot id, which changes with every boot (random(4))."""

    timeout_s = ANSWER_S

    def command(self) -> str:
        return BOOT_ID

    def read(self, reply: Reply) -> str:
        return "".join(reply.lines).strip()


class ShutDown(CommandRequest[None]):
    """Stop all units, and then reboot or switch off."""

    rights = Rights.ROOT
    timeout_s = 30.0
    verb: Literal["reboot", "poweroff"]

    def command(self) -> str:
        return f"systemctl {self.verb} 2>&1"

    def read(self, reply: Reply) -> None:
        if reply.code:
            raise ProvisionError(f"systemctl {self.verb} exited with code {reply.code}: {' '.join(reply.lines)}")


def reboot(pool: NodePool, node: Node, shell: Shell, pause: Callable[[float], None] = time.sleep) -> None:
    """Reboot the node, and wait until it is back. Call this in the node's thread. `pause` is called with the seconds to
    sleep between attempts to connect.

    Raises AccessError if the node is not back in time, and TrustError if another machine answers.
    """
    old_boot_id = send(shell, GetBootId())
    request_reboot(shell, "reboot")
    pool.disconnect(node.name)
    pool.prompts.emit(Progress(node.name, ProgressKind.STAGE, "rebooting"))
    for _ in Wait(BOOT_S, pause):
        pause(RECONNECT_PAUSE_S)
        try:
            if send(pool.get_shell(node), GetBootId()) != old_boot_id:
                return
            problem = "it has not shut down yet"
        except TrustError:
            raise
        except AccessError as error:
            problem = str(error)
        pool.disconnect(node.name)  # a node that goes down does not close its connections
    raise AccessError(f"did not come back within {BOOT_S:.0f} s of the reboot command: {problem}")


def request_reboot(shell: Shell, verb: Literal["reboot", "poweroff"]) -> None:
    """Tell systemd to reboot or power off the node. Once that has begun, the connection may end without an answer."""
    try:
        send(shell, ShutDown(verb))
    except NotStartedError:
        raise
    except AccessError:
        return
