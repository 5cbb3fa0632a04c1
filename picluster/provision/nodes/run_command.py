"""Runs the owner's command on many nodes in parallel, shows each line of output as it comes, and returns the exit codes."""

from __future__ import annotations

import math
from collections.abc import Iterable

from picluster.core.model.inventory import Node
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.shell import Shell


def run_everywhere(
    pool: NodePool,
    nodes: Iterable[Node],
    command: str,
    *,
    root: bool = False,
    timeout_s: float | None = None,
) -> dict[str, Outcome[int]]:
    """Run a shell line on the nodes in parallel, and return their outcomes, whose values are exit codes.

    The pool's watcher gets each line of output. A command may be silent for all of `timeout_s`, since a lost connection is
    detected anyway.
    """

    def run_on_node(node: Node, shell: Shell) -> int:
        def emit(line: str) -> None:
            pool.prompts.emit(Progress(node.name, ProgressKind.OUTPUT, line))

        return shell.run(command, emit, root=root, timeout_s=timeout_s)

    return pool.run_on_each(nodes, run_on_node, math.inf)


def combine_exit_codes(codes: Iterable[int | None]) -> int:
    """Return 0 if all commands ended with 0, 2 if none did, and otherwise 1. None in `codes` is a command without an exit
    code, and counts as failed. No codes at all give 0."""
    successes = [code == 0 for code in codes]
    if all(successes):
        return 0
    return 1 if any(successes) else 2
