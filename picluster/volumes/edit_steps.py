"""Has nodes carry out a step of an edit, or hold services back for a restore."""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.inventory import Node
from picluster.core.model.service_notes import format_start_check, restore_marker_path
from picluster.core.model.services import Service
from picluster.errors import ProvisionError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import Call, call
from picluster.provision.software.unit_files import read_runtime_programs
from picluster.volumes.remote.awaited_restores import HeldService, await_restores


def request_awaiting(who: str, held: Sequence[Service] = (), released: Sequence[Service] = ()) -> Call[None]:
    """Keep some services from starting until their data is restored, and release others."""
    holds = [HeldService(service.name, service.unit, _build_drop_in(service.name)) for service in held]
    programs = dict(read_runtime_programs()) if held else {}
    return call(await_restores, who, holds, [service.name for service in released], programs)


def run_edit_step(pool: NodePool, nodes: Sequence[Node], step_for: Callable[[str], Call[None]], doing: str = "") -> None:
    """Send each node the step that `step_for` returns for its name. Raises ProvisionError if any node fails. `doing` names
    the activity for the progress display."""
    if not nodes:
        return
    outcomes = pool.run_on_each(nodes, lambda node, shell: send(shell, step_for(node.name)), math.inf, doing, quietly=True)
    if failures := [f"{name}: {outcome.failure}" for name, outcome in outcomes.items() if not outcome.ok]:
        raise ProvisionError("\n".join(failures))


def _build_drop_in(service: str) -> str:
    """Return the addition to the service's unit that refuses a start while its restore is awaited."""
    message = f"{Reason(Code.RESTORE_AWAITED)}. Run: picluster recover"
    check = format_start_check(service, [restore_marker_path(service)], Code.RESTORE_AWAITED, message)
    return f"[Service]\nExecCondition=+{check}\n"
