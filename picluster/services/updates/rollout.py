"""Carries out updates from the controller: stage on all nodes, try where the service runs, conclude on the others.

A service that runs everywhere is tried on one node after the other, the holder of its address last. The first failure ends
that, and the node on which it happened has put itself back.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from picluster import __version__
from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import RestartService
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.serialization import rebuilt
from picluster.core.model.services import Run, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.errors import ControlError, ProvisionError
from picluster.inventory.groups import Group
from picluster.provision.facts import Question
from picluster.provision.nodes.calls import Call, call
from picluster.provision.nodes.node_client import Labelled, apply_steps, ask_facts
from picluster.provision.nodes.pool import NodePool, Task, Value
from picluster.provision.nodes.progress import Kind, Progress
from picluster.provision.nodes.shell import Shell
from picluster.provision.steps import Stamp
from picluster.provision.versions import Version, stamp_name
from picluster.services.updates.record import PROGRAM, Result, Update, Verdict, offer_name

ANSWER_S, MOVING_S = 300.0, 60.0
TRIAL_S = 30_000.0
"""The node has its own limits, from the inventory."""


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
    is_tried: bool = True
    """False if it was installed while the services did not run."""
    is_undone: bool = False
    """Whether the new version itself has failed."""
    reloads: bool = False
    """Whether a reload is enough, if the units can do that."""
    app: str = ""
    tags: tuple[str, ...] = ()
    """For each image whose tag changes: `1.25.4 → 1.25.5`, with the service if there are several."""

    @property
    def subject(self) -> str:
        return self.app or " and ".join(self.names)


class Rollout:
    """Methods raise ProvisionError if a node fails. `confirm` asks the owner."""

    def __init__(
        self,
        pool: NodePool,
        inventory: Inventory,
        who: str,
        pause: Callable[[float], None],
        confirm: Callable[[str], bool] = lambda _question: True,
    ) -> None:
        self._pool, self._inventory, self._who, self._confirm = pool, inventory, who, confirm
        self.cluster = Cluster(pool, inventory, pause)

    def update(self, group: Group, offers: Mapping[str, Update], ending: Ending, *, rehearses: bool) -> None:
        """`offers` by node. They may contain secrets, so they travel as a step. Failures are in the ending."""

        def stage(node: Node, shell: Shell) -> None:
            step = Stamp(offer_name(group.name), offers[node.name].written())
            apply_steps(
                shell, node.name, [Labelled(step, f"the new version of {group.name}")], (), self._who, lambda _: None
            )
            self.call(node, shell, "stage", group.name)

        try:
            self.on(list(offers), stage)
            digests = {offer.version.digest for offer in offers.values() if offer.version}
            self.decide(group, list(offers), ending, rehearses=rehearses, digests=digests)
        except ProvisionError as error:
            unknown = f"the update of {ending.subject} did not end: {error}"
            ending.failure = ending.failure or f"{unknown}\nIts data decides which version starts. Run picluster up again"

    def decide(
        self,
        group: Group,
        nodes: Sequence[str],
        ending: Ending,
        *,
        rehearses: bool,
        follows: bool = False,
        digests: Collection[str] = (),
    ) -> None:
        """Try what is staged on these nodes, and conclude it on all of them. `follows`: it brings other data, so it needs a
        trial, and the other nodes change when that data has reached them. `digests` are those of the staged version."""
        places, waiting, options = self._places(group, nodes), list(nodes), ["rehearse"] if rehearses else []
        for name in places:
            result = self._try(group, name, ending, options)
            if result.verdict is Verdict.UNSAVED:
                risk = f"{' and '.join(result.unsaved)} on {name} is too large to copy, and has no backup: {result.reason}"
                if not self._confirm(f"{risk}. If the new version fails, this data cannot go back. Go on?"):
                    ending.failure = f"{ending.subject} stays as it was, since {risk}"
                    self._finish(group, waiting, ending, "old")
                    return
                options.append("unsaved")
                result = self._try(group, name, ending, options)
            ending.notes += [f"{name}: {note}" for note in result.notes]
            if result.verdict is Verdict.IDLE:
                continue
            waiting.remove(name)
            if result.verdict is not Verdict.PROVEN:
                ending.failure, ending.is_undone = _describe_failure(result, name, ending, group), True
                self._finish(group, waiting, ending, "old")
                return
            ending.updated.append(name)
        if not ending.updated:
            users = self._users_apart(group, nodes)
            ending.is_tried = any(self._installed(group, name) in digests for name in users)
            if follows or (users and not ending.is_tried) or not nodes:
                fix = f"Run this again with {' and '.join(users)}" if users else "Run this again"
                ending.failure = f"{ending.subject} stays as it was, since no node has tried it. {fix}"
                self._finish(group, waiting, ending, "old")
                return
        self._finish(group, waiting, ending, "follow" if follows and group.run is Run.ONCE else "new")
        ending.updated += waiting
        self._start(group, waiting, every=group.run is Run.EVERYWHERE or bool({*places} & {*waiting}))

    def _users_apart(self, group: Group, nodes: Sequence[str]) -> list[str]:
        """The other nodes on which the services run, or may run for all that is known."""
        seen, names = self.snapshot(nodes), {service.name for service in group.services}
        users = [node.name for node in self._inventory.candidates(group.services[0])]
        if seen is not None:
            users = [node for view in seen.services if _is_of(view, names, group.services[0].app) for node in view.active_on]
            users += filter(None, [holder_of(seen, group.services[0].address)] if group.run is Run.ONCE else [])
        apart = (node for node in dict.fromkeys(users) if node not in nodes)
        return [node for node in apart if not any(service.data_elsewhere(node) for service in group.services)]

    def _installed(self, group: Group, name: str) -> str:
        """The digest of the version on that node; empty if it does not tell."""
        stamp = stamp_name(group.services[0].name)
        with suppress(ProvisionError):
            facts = self.on([name], lambda _node, shell: ask_facts(shell, Question(stamps=(stamp,))))[name]
            return Version.read(facts.stamps.get(stamp, "")).digest if facts else ""
        return ""

    def unaware(self, absent: Sequence[str], nodes: Sequence[str]) -> list[str]:
        """Those of the absent nodes that are not known to check the version of data: picluster 0.3.0 does not."""
        seen = self.snapshot(nodes) if absent else None
        return sorted({*absent} - {node.name for node in (seen.nodes if seen else ()) if node.version == __version__})

    def _finish(self, group: Group, nodes: Sequence[str], ending: Ending, how: str) -> None:
        self.on(nodes, lambda node, shell: self.call(node, shell, "finish", group.name, how, f"id={ending.id}"))

    def on(self, names: Sequence[str], task: Task[Value], silence_s: float = ANSWER_S) -> dict[str, Value | None]:
        nodes = [node for node in self._inventory.nodes if node.name in names]
        outcomes = self._pool.each(nodes, task, silence_s, quietly=True)
        if failures := [f"{name}: {outcome.failure}" for name, outcome in outcomes.items() if not outcome.ok]:
            raise ProvisionError("; ".join(failures))
        return {name: outcome.value for name, outcome in outcomes.items()}

    def call(self, node: Node, shell: Shell, *arguments: str) -> Any:
        """The result of the node's program. In the node's thread."""

        def report(text: str) -> None:
            self._pool.prompts.emit(Progress(node.name, Kind.STAGE, text))

        reply = call(shell, Call(arguments, PROGRAM, only_reads=arguments[0] == "previous"), on_progress=report)
        if reply.result is None or "error" in reply.result:
            raise ProvisionError(reply.result["error"] if reply.result else reply.problem)
        return reply.result["result"]

    def snapshot(self, nodes: Sequence[str]) -> ClusterSnapshot | None:
        for name in nodes:
            with suppress(ControlError):
                return self.cluster.snapshot(name)
        return None

    def _try(self, group: Group, name: str, ending: Ending, options: Sequence[str]) -> Result:
        words = ("try", group.name, *options, *([] if ending.updated else ["first"]), f"id={ending.id}")
        if group.run is Run.EVERYWHERE and ending.reloads:
            self.cluster.before_reload(name, group.services)
        elif group.run is Run.EVERYWHERE:
            self.cluster.before_restart(name, [service.name for service in group.services])
        try:
            return rebuilt(Result, self.on([name], lambda node, shell: self.call(node, shell, *words), TRIAL_S)[name])
        finally:
            self._pool.prompts.watcher.hear(Progress(name, Kind.ENDED, ""))

    def _places(self, group: Group, nodes: Sequence[str]) -> list[str]:
        """The nodes for trials, in their order. A service that is just moving or starting is waited for."""
        names, holder, app = {service.name for service in group.services}, None, group.services[0].app
        for _ in self.cluster.waiting(MOVING_S):
            seen = self.snapshot(nodes)
            views = [view for view in seen.services if _is_of(view, names, app) and not view.stopped] if seen else []
            views = [view for view in views if not view.is_side_part] or views
            holder = seen and holder_of(seen, group.services[0].address)
            states = [report.state for view in views for report in view.nodes if report.node == holder]
            is_settled = states and all(state is ServiceState.RUNNING or state.is_trouble for state in states)
            if group.run is Run.EVERYWHERE or is_settled or (seen and not views):
                break
        if group.run is Run.ONCE:
            return [name for name in nodes if holder in (name, None)]
        return sorted(nodes, key=lambda name: name == holder)

    def _start(self, group: Group, nodes: Sequence[str], *, every: bool) -> None:
        """On nodes without a trial, services that have failed get a new chance. `every`: all of them are started."""
        seen, names = self.snapshot(nodes), {service.name for service in group.services}
        for view in (view for view in (seen.services if seen else ()) if view.name in names and not view.stopped):
            failed = {report.node for report in view.nodes if report.state.is_trouble}
            for node in (node for node in nodes if every or node in failed):
                with suppress(ControlError):  # as in maintenance
                    self.cluster.ask(node, RestartService(view.name))


def _is_of(view: ServiceView, names: Collection[str], app: str) -> bool:
    """The installed version of an app may have other parts."""
    return view.name in names or view.app == app != ""


def _describe_failure(result: Result, node: str, ending: Ending, group: Group) -> str:
    names = ending.subject
    left = " and ".join((*result.unsaved, *(service.name for service in group.outside)))
    if result.verdict is Verdict.REFUSED:
        text = f"{names} stays as it was, since the new version failed in its rehearsal on {node}: {result.reason}"
    elif left or result.is_down:
        text = f"the new version of {names} failed on {node}: {result.reason}\nThe earlier version is installed again"
        text += ", but does not work" if result.is_down else ""
        text += f". The data of {left} was not put back; if it was changed, see picluster restore" if left else ""
    else:
        text = f"{names} is back as it was on {node}, since the new version failed: {result.reason}"
    others = [f"{' and '.join(ending.updated)} kept the new version, which works there"] if ending.updated else []
    return "\n".join([text, *(f"| {line}" for line in result.lines), *others])
