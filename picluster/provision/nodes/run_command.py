"""Runs a command on many nodes in parallel: shows each line of output as it comes, and returns the exit codes."""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence

from picluster.core.model.inventory import Node
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.privileges import inspect, run_with_rights
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Shell


def run_everywhere(
    pool: NodePool,
    nodes: Iterable[Node],
    command: str,
    *,
    root: bool = False,
    enough: str = "",
    question: Sequence[str] = (),
    timeout_s: float | None = None,
) -> dict[str, Outcome[int]]:
    """Run a shell line on all nodes; the values are exit codes. Lines are sent as OUTPUT. A command may be silent up to
    `timeout_s`: a lost connection is detected anyway. `enough`: run it as root only if the login user may not
    (`picluster.provision.nodes.privileges`). `question`: words that give the same answer without a password."""

    def task(node: Node, shell: Shell) -> int:
        def emit(line: str) -> None:
            pool.prompts.emit(Progress(node.name, Kind.OUTPUT, line))

        if question and (code := inspect(shell, question, emit, timeout_s)) is not None:
            return code
        if enough:
            return run_with_rights(shell, command, emit, enough, timeout_s=timeout_s)
        return shell.run(command, emit, root=root, timeout_s=timeout_s)

    return pool.each(nodes, task, math.inf)


def worst(outcomes: Iterable[Outcome[int]]) -> int:
    """0 if all commands ended with 0, 2 if none did, otherwise 1."""
    good = [outcome.value == 0 for outcome in outcomes]
    return 0 if all(good) else 1 if any(good) else 2
