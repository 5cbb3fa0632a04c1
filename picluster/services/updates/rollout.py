"""Carries out updates from the controller: stage on all nodes, try where the service runs, conclude on the others.

A service that runs everywhere is tried on one node after the other, the holder of its address last. The first failure ends
that, and the node on which it happened has put itself back.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from picluster.agent.clients.agent_client import ask_agent, ask_status
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.serialization import rebuilt
from picluster.core.model.services import Run, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import ControlError, ProvisionError
from picluster.provision.nodes.node_client import Labelled, obey
from picluster.provision.nodes.pool import NodePool, Task, Value
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Shell
from picluster.provision.steps import Stamp, encoded
from picluster.services.control import OneAgent, move_address_away
from picluster.services.updates.changes import Group, Held
from picluster.services.updates.record import (
    PROGRAM,
    Result,
    Update,
    UpdateVolume,
    Verdict,
    offer_name,
    step_texts,
)

__all__ = ["Ending", "Rollout", "offer_of"]

ANSWER_S = 300.0
TRIAL_S = 30_000.0
"""The node has its own limits, from the inventory."""
LOOK_S = 0.5
MOVING_LOOKS = 120


@dataclass(slots=True)
class Ending:
    """How the update of one group has ended."""

    names: tuple[str, ...]
    """Of the services that were to change."""
    id: str = ""
    """Of the update. Nodes refuse to try or conclude another one."""
    failure: str = ""
    """With the program's last lines; empty if it has succeeded."""
    notes: list[str] = field(default_factory=list)
    updated: list[str] = field(default_factory=list)
    """The nodes that have the new version."""
    is_undone: bool = False
    """Whether the new version itself has failed."""
    reloads: bool = False
    """Whether the services go on answering, so that their address can stay."""


def offer_of(group: Group, held: Held, new_id: str, inventory: str, inventory_before: str) -> Update:
    links = ({"do": "image_link", "service": step.service} for step in held.images)
    return Update(
        group.name,
        new_id,
        tuple(service.unit for service in group.services),
        held.changed,
        tuple(UpdateVolume(one.name, one.path, one.copy_s > 0, one.mirrored) for one in group.volumes),
        step_texts((*links, *map(encoded, held.steps))),
        inventory=inventory,
        inventory_before=inventory_before,
        reloads=held.reloads,
    )


class Rollout:
    """Methods raise ProvisionError if a node fails."""

    def __init__(self, pool: NodePool, inventory: Inventory, who: str, pause: Callable[[float], None]) -> None:
        self._pool, self._inventory, self._who, self._pause = pool, inventory, who, pause

    def stage(self, offers: Mapping[str, Update]) -> None:
        """`offers` by node. They may contain secrets, so they travel as a step."""

        def task(node: Node, shell: Shell) -> None:
            offer = offers[node.name]
            step = Stamp(offer_name(offer.name), offer.written())
            obey(shell, node.name, [Labelled(step, f"the new version of {offer.name}")], (), self._who, lambda _: None)
            self.call(node, shell, "stage", offer.name)

        self.on(list(offers), task)

    def decide(self, group: Group, nodes: Sequence[str], ending: Ending, *, rehearses: bool, follows: bool = False) -> None:
        """Try what is staged on these nodes, and conclude it on all of them. `follows`: the others change when the data has
        reached them."""
        places = self._places(group, nodes)
        waiting = list(nodes)
        for name in places:
            result = self._try(group, name, ending, rehearses=rehearses)
            ending.notes += [f"{name}: {note}" for note in result.notes]
            if result.verdict is Verdict.IDLE:
                continue
            waiting.remove(name)
            if result.verdict is not Verdict.PROVEN:
                ending.failure, ending.is_undone = _told_failure(result, name, ending, group), True
                self._finish(group, waiting, ending, "old")
                return
            ending.updated.append(name)
        is_tried = bool(ending.updated)
        self._finish(group, waiting, ending, "follow" if follows and is_tried and group.run is Run.ONCE else "new")
        ending.updated += waiting
        self._start(group, waiting, every=group.run is Run.EVERYWHERE or bool({*places} & {*waiting}))

    def _finish(self, group: Group, nodes: Sequence[str], ending: Ending, how: str) -> None:
        self.on(nodes, lambda node, shell: self.call(node, shell, "finish", group.name, how, f"id={ending.id}"))

    def on(self, names: Sequence[str], task: Task[Value], silence_s: float = ANSWER_S) -> dict[str, Value | None]:
        nodes = [node for node in self._inventory.nodes if node.name in names]
        outcomes = self._pool.each(nodes, task, silence_s, quietly=True)
        if failures := [f"{name}: {outcome.failure}" for name, outcome in outcomes.items() if not outcome.ok]:
            raise ProvisionError("; ".join(failures))
        return {name: outcome.value for name, outcome in outcomes.items()}

    def call(self, node: Node, shell: Shell, *words: str) -> Any:
        """The result of the node's program. In the node's thread."""
        last: dict[str, Any] = {"error": "the program for updates wrote nothing"}

        def hear(line: str) -> None:
            nonlocal last
            if not line.startswith("{"):
                last = {"error": line} if line.strip() and "result" not in last else last
            elif "say" in (message := json.loads(line)):
                self._pool.prompts.tell(Progress(node.name, Kind.STAGE, message["say"]))
            else:
                last = message

        shell.run(f"{shlex.join((*PROGRAM, *words))} 2>&1", hear, root=True)
        if "error" in last:
            raise ProvisionError(last["error"])
        return last["result"]

    def snapshot(self, nodes: Sequence[str]) -> ClusterSnapshot | None:
        for name in nodes:
            with suppress(ProvisionError):
                return self.on([name], lambda _, shell: ask_status(shell).cluster)[name]
        return None

    def _try(self, group: Group, name: str, ending: Ending, *, rehearses: bool) -> Result:
        words = ("try", group.name, *["rehearse"] * rehearses, *["first"] * (not ending.updated), f"id={ending.id}")

        def task(node: Node, shell: Shell) -> Any:
            for service in (
                one for one in group.services if one.run is Run.EVERYWHERE and one.address and not ending.reloads
            ):
                move_address_away(OneAgent(shell), service.name, name, self._pause)
            return self.call(node, shell, *words)

        try:
            return rebuilt(Result, self.on([name], task, TRIAL_S)[name])
        finally:
            self._pool.prompts.watcher.hear(Progress(name, Kind.ENDED, ""))

    def _places(self, group: Group, nodes: Sequence[str]) -> list[str]:
        """The nodes for trials, in their order. A service that is just moving or starting is waited for."""
        names, address, holder = {service.name for service in group.services}, group.services[0].address, None
        for _ in range(MOVING_LOOKS):
            seen = self.snapshot(nodes)
            views = [view for view in seen.services if view.name in names and not view.stopped] if seen else []
            holder = next((one.holder for one in seen.addresses if one.name == address), None) if seen else None
            states = [one.state for view in views for one in view.nodes if one.node == holder]
            is_settled = states and all(state is ServiceState.RUNNING or state.is_trouble for state in states)
            if group.run is Run.EVERYWHERE or is_settled or (seen and not views):
                break
            self._pause(LOOK_S)
        if group.run is Run.ONCE:
            return [name for name in nodes if name == holder or holder is None]
        return sorted(nodes, key=lambda name: name == holder)

    def _start(self, group: Group, nodes: Sequence[str], *, every: bool) -> None:
        """On nodes without a trial, services that have failed get a new chance. `every`: all of them are started."""
        seen = self.snapshot(nodes)
        views = [view for view in seen.services if not view.stopped] if seen else []
        names = {service.name for service in group.services}

        def task(node: Node, shell: Shell) -> None:
            for view in views:
                has_failed = any(one.node == node.name and one.state.is_trouble for one in view.nodes)
                if view.name in names and (every or has_failed):
                    with suppress(ControlError):  # as in maintenance
                        ask_agent(shell, do="restart-service", service=view.name)

        self.on(nodes, task)


def _told_failure(result: Result, node: str, ending: Ending, group: Group) -> str:
    names = " and ".join(ending.names)
    left = " and ".join((*result.unsaved, *(service.name for service in group.outside)))
    if result.verdict is Verdict.REFUSED:
        text = f"{names} stays as it was, since the new version failed in its rehearsal on {node}: {result.reason}"
    elif left or result.is_down:
        text = f"the new version of {names} failed on {node}: {result.reason}\nThe earlier version is installed again"
        text += ", but does not work" * result.is_down
        text += f". The data of {left} was not put back; if it was changed, see picluster restore" * bool(left)
    else:
        text = f"{names} is back as it was on {node}, since the new version failed: {result.reason}"
    others = [f"{' and '.join(ending.updated)} kept the new version, which works there"] * bool(ending.updated)
    return "\n".join([text, *(f"| {line}" for line in result.lines), *others])
