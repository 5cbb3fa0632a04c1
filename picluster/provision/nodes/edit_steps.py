"""Has nodes carry out the steps of `picluster.provision.remote.edits`."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Mapping, Sequence

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.inventory import Node
from picluster.core.model.service_notes import start_check
from picluster.core.model.services import Service
from picluster.errors import ProvisionError
from picluster.provision.nodes.calls import ask
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.shell import Shell

AWAITED = "/var/lib/picluster/awaited"


def edit_step(
    pool: NodePool, nodes: Sequence[Node], who: str, step: str, more: Callable[[str], Mapping[str, object]]
) -> None:
    """`more` gives the rest of the request for a node. Raises ProvisionError."""

    def task(node: Node, shell: Shell) -> None:
        ask(shell, {"do": "edit", "who": who, "step": step, **more(node.name)})

    outcomes = pool.each(nodes, task, math.inf, "moving data" if step == "copy" else "", quietly=True) if nodes else {}
    if failures := [f"{name}: {outcome.failure}" for name, outcome in outcomes.items() if not outcome.ok]:
        raise ProvisionError("\n".join(failures))


def hold_request(held: Iterable[Service], released: Iterable[Service]) -> dict[str, object]:
    """For the step `await`."""

    def drop_in(name: str) -> str:
        message = f"{Reason(Code.RESTORE_AWAITED)}. Run: picluster recover"
        return f"[Service]\nExecCondition=+{start_check(name, [f'{AWAITED}/{name}'], Code.RESTORE_AWAITED, message)}\n"

    return {"hold": {one.name: (one.unit, drop_in(one.name)) for one in held}, "release": [one.name for one in released]}
