"""Has nodes carry out the steps of `picluster.controller.edits.remote.carry`."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from typing import ClassVar

from picluster.core.conditions.reasons import Code, Reason
from picluster.core.model.inventory import Node
from picluster.core.model.service_notes import format_start_check, restore_marker_path
from picluster.core.model.services import Service
from picluster.errors import ProvisionError
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import RemoteRequest
from picluster.provision.software.unit_files import read_runtime_programs


class EditStep(RemoteRequest[None]):
    """One step of `picluster.controller.edits.remote.carry`."""

    do = "edit"
    step: ClassVar[str]
    who: str
    """The node names this controller to others while it holds the lock."""

    def message(self) -> Mapping[str, object]:
        return {"step": self.step, **super().message()}


class GiveUpFolders(EditStep):
    """Let services start although these folders have lost their data."""

    step = "give_up"
    paths: tuple[str, ...]


class AwaitRestores(EditStep):
    """Keep some services from starting until their data is restored, and release others."""

    step = "await"
    held: Sequence[Service] = ()
    released: Sequence[Service] = ()

    def message(self) -> Mapping[str, object]:
        return {
            "step": self.step,
            "who": self.who,
            "hold": {service.name: (service.unit, _build_drop_in(service.name)) for service in self.held},
            "programs": dict(read_runtime_programs()) if self.held else {},
            "release": [service.name for service in self.released],
        }


def run_edit_step(pool: NodePool, nodes: Sequence[Node], step_for: Callable[[str], EditStep], doing: str = "") -> None:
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
