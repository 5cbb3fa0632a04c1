"""Lets a command that changes the cluster wait for the nightly run, which sees its login and ends after the present step."""

from __future__ import annotations

import math
import shlex
from collections.abc import Iterable

from picluster.core.model.inventory import Node
from picluster.core.model.nightly import UNIT
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.requests import CommandRequest
from picluster.provision.nodes.shell import Shell


class AwaitNightlyRun(CommandRequest[None]):
    """Print a line every second while the run is active."""

    is_stream = True

    def command(self) -> str:
        return shlex.join(("sh", "-c", f'while [ "$(systemctl is-active {UNIT})" = activating ]; do echo; sleep 1; done'))


def await_nightly_run(pool: NodePool, nodes: Iterable[Node]) -> None:
    """A node that does not answer makes no run, and the command reports it later."""

    def wait(node: Node, shell: Shell) -> None:
        progress = Progress(node.name, ProgressKind.STAGE, "waiting until the nightly run has finished its present step")
        send(shell, AwaitNightlyRun(), lambda _line: pool.prompts.emit(progress))

    pool.run_on_each(nodes, wait, math.inf, quietly=True)
