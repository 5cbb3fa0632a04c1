"""Runs the owner's command on many nodes in parallel, shows each line of output as it comes, and returns the exit codes."""

from __future__ import annotations

import math
from collections.abc import Iterable

from picluster.core.model.inventory import Node
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Shell


def run_everywhere(
    pool: NodePool,
    nodes: Iterable[Node],
    command: str,
    *,
    root: bool = False,
    timeout_s: float | None = None,
) -> dict[str, Outcome[int]]:
    """Run a shell line on all nodes; the values are exit codes. Lines are sent as OUTPUT. A command may be silent up to
    `timeout_s`: a lost connection is detected anyway."""

    def task(node: Node, shell: Shell) -> int:
        def emit(line: str) -> None:
            pool.prompts.emit(Progress(node.name, Kind.OUTPUT, line))

        return shell.run(command, emit, root=root, timeout_s=timeout_s)

    return pool.each(nodes, task, math.inf)


def worst(codes: Iterable[int | None]) -> int:
    """0 if all commands ended with 0, 2 if none did, otherwise 1."""
    good = [code == 0 for code in codes]
    return 0 if all(good) else 1 if any(good) else 2
