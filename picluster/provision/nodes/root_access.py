"""Finds out whether sudo works, before a command stops or moves anything."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.core.model.inventory import Node
from picluster.errors import SudoError
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.pool import NodePool, Outcome
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest

SUDO_TIMEOUT_S = 60.0


class TrySudo(CommandRequest[None]):
    """Do nothing as root, so that sudo asks for its password."""

    rights = Rights.ROOT

    def command(self) -> str:
        return "true"


def require_root(pool: NodePool, nodes: Iterable[Node]) -> dict[str, Outcome[None]]:
    """Try sudo on the nodes, which may ask the user for its password. Raises SudoError if it refuses on any of them.

    A node that is not reached only has a failed outcome: a dead Pi must not keep the others from shutting down.
    """
    outcomes = send_quietly(pool, nodes, TrySudo(), SUDO_TIMEOUT_S)
    if refusals := {name: outcome.failure for name, outcome in outcomes.items() if isinstance(outcome.failure, SudoError)}:
        raise SudoError(f"cannot become root on {', '.join(refusals)}: {next(iter(refusals.values()))}")
    return outcomes
