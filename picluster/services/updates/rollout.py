"""Carries out updates from the controller: stage on all nodes, try where the service runs, conclude on the others.

A service that runs everywhere is tried on one node after the other, the holder of its address last. The first failure ends
that, and the node on which it happened has put itself back.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial

from picluster import __version__
from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import RestartService
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import RunMode, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, ServiceView
from picluster.core.stop_owners import describe_busy_service
from picluster.core.texts.links import find_app_address
from picluster.errors import AccessError, ControlError, ProvisionError
from picluster.inventory.groups import ServiceGroup
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.node_client import apply_steps, ask_facts, label_steps
from picluster.provision.nodes.pool import NodePool, Task, Value
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.requests import NodeRequest, call
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import Change
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.versions import OFFERED_SUFFIX, Version, stamp_name
from picluster.services.updates.record import (
    Conclusion,
    TrialEnding,
    TrialEvent,
    TrialMessage,
    TrialOptions,
    TrialResult,
    UpdateRecord,
    offer_stamp_name,
)
from picluster.services.updates.remote.trials import Answer, answer_trial, await_trial, end_following
from picluster.services.updates.requests import FinishUpdate, StageUpdate, TryUpdate, UpdateRequest
from picluster.services.updates.shared_data import list_data_users, list_outside_data

ANSWER_S = 300.0
MOVING_S = 60.0
LOADING_S = 1_800.0
TRIAL_S = 30_000.0
"""The seconds for which the controller waits for a trial. The node has its own limits, from the inventory."""
UNSAVED_ADVICE = "Make a backup possible. To go on without a way back, give picluster up or rollback --without-backup"


@dataclass(slots=True)
class UpdateOutcome:
    names: tuple[str, ...]
    """The names of the services that were to change."""
    id: str = ""
    """The ID of the update. Nodes refuse to try or conclude another one."""
    failure: str = ""
    """The message of a failure, with the program's last lines; empty if the update has succeeded."""
    notes: list[str] = field(default_factory=list)
    """Remarks that are printed below the result."""
    updated: list[str] = field(default_factory=list)
    """The nodes that have the new version."""
    is_tried: bool = True
    """False if it was installed while the services did not run."""
    is_undone: bool = False
    """Whether the new version itself has failed."""
    reloads: bool = False
    """Whether a reload is enough, if the units can do that."""
    title: str = ""
    """What messages call these services, such as their app."""
    tags: tuple[str, ...] = ()
    """A text such as `1.25.4 → 1.25.5` for each image whose tag changes, with the service if there are several."""
    is_down: bool = False
    """Whether the earlier version has failed too, after an undo."""
    undoes: bool = True
    """Whether the new version is undone if it fails."""
    is_kept: bool = False
    """Whether the new version has failed, and all nodes keep it."""
    is_last: bool = True
    """Whether the run has nothing else to install afterwards."""
    address: str = ""
    """Where clients reach the app, if that is known before the trial."""
    is_announced: bool = False
    """Whether the owner was told during the trial that the app is live."""
    shown_lines: tuple[str, ...] = ()
    """The program's lines that were shown when its rehearsal failed."""
    dependents: set[str] | None = None
    """The nodes that need the controller to conclude the update. None: all."""
    unprepared: dict[str, str] = field(default_factory=dict)
    """Why nodes could not get the new images. The update goes on without them."""

    @property
    def subject(self) -> str:
        return self.title or " and ".join(self.names)

    @property
    def farewell(self) -> str:
        """What Ctrl-C says during the watch; empty unless the nodes conclude the update without the controller."""
        if self.dependents is None or self.dependents:
            return ""
        rest = "" if self.is_last else ". For the other changes, run picluster up again"
        return f"the Pis finish the update of {self.subject} by themselves, and undo it if it fails{rest}"

    def describe(self) -> str:
        """Return the line that tells the owner of a successful update, or of one that was installed without a trial."""
        if not self.is_tried:
            return f"! {self.subject} was updated without a trial"
        return f"✓ {self.subject} updated{': ' if self.tags else ''}{', '.join(self.tags)}"


class Rollout:
    """Stages, tries and concludes updates on the nodes. Methods raise ProvisionError if a node fails.

    `confirm` asks the owner whether a trial may run on data that cannot be rolled back. `is_watched` says that the owner
    is at the terminal.
    """

    def __init__(
        self,
        pool: NodePool,
        inventory: Inventory,
        who: str,
        pause: Callable[[float], None],
        confirm: Callable[[str], bool] = lambda _question: False,
        *,
        is_unattended: bool = False,
        is_watched: bool = False,
    ) -> None:
        self.preparations: dict[str, Task[object]] = {}
        """What nodes have to do before they stage their first update."""
        self._is_watched = is_watched
        self._is_unattended = is_unattended
        self._pool = pool
        self._inventory = inventory
        self._who = who
        self._confirm = confirm
        self.cluster = Cluster(pool, inventory, pause)

    def update(
        self,
        group: ServiceGroup,
        offers: Mapping[str, UpdateRecord],
        outcome: UpdateOutcome,
        *,
        rehearses: bool,
        at_once: bool = False,
    ) -> None:
        """Stage the update in `offers` on each node, try it, and conclude it.

        With `at_once`, the trial begins while the other nodes are still staging. With `rehearses`, the new version is
        rehearsed meanwhile, unless the trial begins at once. A ProvisionError is not raised, but becomes
        `outcome.failure`.
        """
        nodes = list(offers)
        digests = {offer.version.digest for offer in offers.values() if offer.version}
        for view in snapshot.services if (snapshot := self.fetch_snapshot(nodes)) else ():
            if _belongs_to_group(view, group) and view.stopped_for and view.stopped_for.pins_address:
                outcome.failure = f"{outcome.subject} was not updated: {describe_busy_service(view.name, view.stopped_for)}"
                return
        holder = snapshot and holder_of(snapshot, group.services[0].address)
        if group.run is RunMode.ONCE:
            outcome.dependents = {*nodes} - {holder}
            if snapshot and not any(offer.app for offer in offers.values()):  # otherwise the snapshot has the old ports
                outcome.address = find_app_address(snapshot, self._inventory.services, outcome.subject)
        try:
            if (at_once or rehearses) and (trial_node := self._find_early_trial_node(group, nodes, is_gated=not at_once)):
                self._update_side_by_side(group, offers, outcome, trial_node, digests, is_gated=not at_once)
            else:
                self.run_on_nodes(nodes, lambda node, shell: self._stage_update(node, shell, offers, outcome), LOADING_S)
                staged = [node for node in nodes if node not in outcome.unprepared]
                self.try_and_conclude(group, staged, outcome, rehearses=rehearses, digests=digests)
        except ProvisionError as error:
            problem = f"the update of {outcome.subject} did not finish: {error}"
            outcome.failure = (
                outcome.failure or f"{problem}\nThe version that matches its data will start. Run picluster up again"
            )

    def try_and_conclude(
        self,
        group: ServiceGroup,
        nodes: Sequence[str],
        outcome: UpdateOutcome,
        *,
        rehearses: bool,
        follows: bool = False,
        digests: Collection[str] = (),
        tried: Mapping[str, TrialResult] | None = None,
    ) -> None:
        """Try the staged update where the group runs, then keep or discard it on all these nodes. `outcome` gets the result.

        The user is asked before a trial on data that cannot be saved. The first failed trial ends the update, and nodes that
        have passed keep the new version. After a success, services may be restarted on the nodes that had no trial.

        With `follows`, the update brings other data: so it needs a trial, and the other nodes change when that data has
        reached them. `tried` has the result by node, if the trial was made already.
        """
        trial_nodes = list(tried or self._find_trial_nodes(group, nodes)[0])
        untried_nodes = list(nodes)
        options = self._choose_options(outcome, rehearse=rehearses)
        for name in trial_nodes:
            result = tried[name] if tried else self._run_trial(group, name, outcome, options)
            if result.verdict is TrialEnding.UNSAVED:
                risk = f"{' and '.join(result.unsaved)} on {name} is too large to copy and has no backup: {result.reason}"
                if not self._confirm(f"{risk}. If the new version fails, this data cannot be rolled back. Continue?"):
                    outcome.failure = f"{outcome.subject} is unchanged because {risk}\n{UNSAVED_ADVICE}"
                    break
                options = replace(options, unsaved=True)
                result = self._run_trial(group, name, outcome, options)
            outcome.notes += [f"{name}: {note}" for note in result.notes]
            if result.verdict is TrialEnding.IDLE:
                continue
            untried_nodes.remove(name)
            if result.verdict is not TrialEnding.PROVEN:
                if self._is_watched and result.verdict is TrialEnding.REFUSED and result.lines == outcome.shown_lines:
                    result = replace(result, lines=())
                outcome.failure = describe_failure(result, name, outcome, group, self._inventory)
                outcome.is_undone = True
                outcome.is_down = result.is_down
                break
            outcome.updated.append(name)
            if result.reason and not outcome.undoes:
                outcome.failure = _describe_kept_failure(result, name, outcome, group)
                outcome.is_kept = group.run is RunMode.ONCE or not untried_nodes
                break
        if not outcome.updated and not outcome.failure:
            other_nodes = self._find_other_active_nodes(group, nodes)
            outcome.is_tried = any(self._fetch_installed_digest(group, name) in digests for name in other_nodes)
            if follows or ((other_nodes or self._is_unattended) and not outcome.is_tried) or not nodes:
                fix = f"Run this again and include {' and '.join(other_nodes)}" if other_nodes else "Run this again"
                outcome.failure = f"{outcome.subject} is unchanged because no node has tested the change. {fix}"
        if outcome.failure and not outcome.is_kept:
            self.send_each(untried_nodes, FinishUpdate(group.name, outcome.id, Conclusion.OLD))
            return
        conclusion = Conclusion.FOLLOW if follows and group.run is RunMode.ONCE else Conclusion.NEW
        self.send_each(untried_nodes, FinishUpdate(group.name, outcome.id, conclusion))
        outcome.updated += untried_nodes
        self._restart_services(
            group, untried_nodes, every=group.run is RunMode.EVERYWHERE or bool({*trial_nodes} & {*untried_nodes})
        )

    def _choose_options(self, outcome: UpdateOutcome, *, rehearse: bool) -> TrialOptions:
        keeps = not outcome.undoes
        return TrialOptions(
            rehearse=rehearse, unsaved=keeps, keep=keeps, unattended=self._is_unattended, watched=self._is_watched
        )

    def _find_early_trial_node(self, group: ServiceGroup, nodes: Sequence[str], *, is_gated: bool) -> str | None:
        """Return the only node for the trial, if it can stage and try in one request while the others stage."""
        trial_nodes, snapshot = self._find_trial_nodes(group, nodes) if group.run is RunMode.ONCE else ([], None)
        if snapshot is None or len(trial_nodes) != 1:
            return None
        has_gate = any((view.name, view.version) == (trial_nodes[0], __version__) for view in snapshot.nodes)
        return trial_nodes[0] if has_gate or not is_gated else None

    def _update_side_by_side(
        self,
        group: ServiceGroup,
        offers: Mapping[str, UpdateRecord],
        outcome: UpdateOutcome,
        trial_node: str,
        digests: Collection[str],
        *,
        is_gated: bool,
    ) -> None:
        """Try the update on `trial_node` while the other nodes stage it, and then conclude it. `outcome` gets the result.

        If it `is_gated`, only the rehearsal runs meanwhile, and the trial needs all others to have staged. Otherwise there
        is no rehearsal, and a node that fails to stage is like one that is off: it does not start on the data of the new
        version. That becomes a note and a failure in `outcome`. An error on `trial_node` raises ProvisionError.
        """
        trial_results: dict[str, TrialResult] = {}
        answers = {node: Answer.NOT_YET for node in offers if node != trial_node}
        options = replace(self._choose_options(outcome, rehearse=is_gated), stage=not is_gated, gated=is_gated, first=True)
        if is_gated:  # a node that needs a new login, and gets none, would never run its task
            self.run_on_nodes(offers, lambda _node, _shell: None)

        def stage_or_try(node: Node, shell: Shell) -> None:
            if node.name == trial_node:
                self._prepare_node(node, shell)
                self._upload_offer(node, shell, offers[trial_node])
                trial_results[trial_node] = self._send_trial(node, shell, group, outcome, options, answers.values())
                return
            answer = Answer.NO
            try:
                self._stage_update(node, shell, offers, outcome)
                answer = Answer.YES
            finally:
                answers[node.name] = answer

        failures = self.try_on_nodes(offers, stage_or_try, TRIAL_S)
        self._pool.prompts.watcher.handle_progress(Progress(trial_node, ProgressKind.ENDED, ""))
        if trial_node in failures:
            _raise_failures(failures)
        staged = [node for node in offers if node not in failures and node not in outcome.unprepared]
        self.try_and_conclude(group, staged, outcome, rehearses=is_gated, digests=digests, tried=trial_results)
        outcome.notes += [f"{node}: {failure}" for node, failure in failures.items()]
        if failures and not outcome.failure:
            problem = f"{outcome.subject} has its new version on {trial_node}, but not yet on {' and '.join(failures)}"
            outcome.failure = f"{problem} and cannot take over until picluster up succeeds there"

    def _prepare_node(self, node: Node, shell: Shell) -> None:
        if prepare := self.preparations.pop(node.name, None):
            prepare(node, shell)
            self._pool.prompts.emit(Progress(node.name, ProgressKind.ENDED, ""))

    def _stage_update(self, node: Node, shell: Shell, offers: Mapping[str, UpdateRecord], outcome: UpdateOutcome) -> None:
        """Send the update to the node, and have the node record it. The old version stays in place."""
        try:
            self._prepare_node(node, shell)
        except (AccessError, ProvisionError) as error:
            outcome.unprepared[node.name] = str(error)
            self._pool.disconnect(node.name)
            self._pool.prompts.emit(Progress(node.name, ProgressKind.FAILED, str(error)))
            return
        self._upload_offer(node, shell, offers[node.name])
        dependents = outcome.dependents or set()
        if self.send(node, shell, StageUpdate(offers[node.name].name, follows=node.name in dependents)):
            dependents.discard(node.name)

    def _send_trial(
        self,
        node: Node,
        shell: Shell,
        group: ServiceGroup,
        outcome: UpdateOutcome,
        options: TrialOptions,
        answers: Collection[Answer] = (),
    ) -> TrialResult:
        """Show the trial's events, and answer its questions. `answers` tell whether each other node has staged by now."""
        emit = self._pool.prompts.emit

        def take(message: TrialMessage) -> None:
            match message.event:
                case TrialEvent.READY:
                    answer = next((word for word in (Answer.NO, Answer.NOT_YET) if word in answers), Answer.YES)
                    if answer is Answer.NOT_YET:
                        emit(Progress(node.name, ProgressKind.STAGE, message.say))
                    send(shell, call(answer_trial, group.name, answer))
                case TrialEvent.ENDED:
                    send(shell, call(answer_trial, group.name, Answer.YES))
                case TrialEvent.REHEARSAL_FAILED:
                    outcome.shown_lines = message.lines
                    emit(Progress(node.name, ProgressKind.NOTE, "\n    | ".join((f"! {message.say}", *message.lines))))
                case TrialEvent.LIVE if group.run is RunMode.ONCE and message.watch_s:
                    outcome.is_announced = True
                    place = f" at {outcome.address}" if outcome.address else ""
                    emit(Progress(node.name, ProgressKind.NOTE, f"{outcome.subject} is live{place}"))
                    text = f"watching {outcome.subject} for {message.watch_s:g} s, to undo it if it fails"
                    emit(Progress(node.name, ProgressKind.STAGE, text, lasts_s=message.watch_s, farewell=outcome.farewell))
                case TrialEvent.LIVE:
                    emit(Progress(node.name, ProgressKind.STAGE, message.say))

        return self.send(node, shell, TryUpdate(group.name, outcome.id, options, take))

    def await_open_updates(self, facts: Mapping[str, Facts]) -> bool:
        """Wait until the nodes no longer work on updates that an earlier command has left to them. Tell whether the facts
        have any, and so are outdated now."""
        groups = {node: _list_open_updates(node_facts) for node, node_facts in facts.items()}

        def wait(node: Node, shell: Shell) -> None:
            for group in groups[node.name]:
                self.send(node, shell, call(await_trial, group))

        def end(node: Node, shell: Shell) -> None:
            for group in groups[node.name]:
                self.send(node, shell, call(end_following, group))

        nodes = [node for node in groups if groups[node]]
        for task in (wait, end) if nodes else ():
            self.try_on_nodes(nodes, task)  # the next plan finds a node that has failed
        return bool(nodes)

    def _upload_offer(self, node: Node, shell: Shell, offer: UpdateRecord) -> None:
        """An offer may contain secrets, so it travels as a step, and not in a command line."""
        step = WriteStamp(offer_stamp_name(offer.name), offer.serialize())
        self.apply(node, shell, [Change("services", f"the new version of {offer.name}", "", (step,))])

    def _find_other_active_nodes(self, group: ServiceGroup, nodes: Sequence[str]) -> list[str]:
        """Return the nodes outside `nodes` on which the group runs. If no agent answers, return those on which it may
        run."""
        snapshot = self.fetch_snapshot(nodes)
        active_nodes = [node.name for node in self._inventory.candidates(group.services[0])]
        if snapshot is not None:
            active_nodes = [node for view in snapshot.services if _belongs_to_group(view, group) for node in view.active_on]
            active_nodes += filter(
                None, [holder_of(snapshot, group.services[0].address)] if group.run is RunMode.ONCE else []
            )
        other_nodes = (node for node in dict.fromkeys(active_nodes) if node not in nodes)
        return [node for node in other_nodes if not any(service.describe_missing_data(node) for service in group.services)]

    def _fetch_installed_digest(self, group: ServiceGroup, node_name: str) -> str:
        """Return the digest of the group's version on that node, or an empty string if the node does not tell."""
        stamp = stamp_name(group.services[0].name)
        with suppress(ProvisionError):
            facts = self.run_on_nodes([node_name], lambda _node, shell: ask_facts(shell, FactsQuery(stamps=(stamp,))))[
                node_name
            ]
            return Version.from_stamp_text(facts.stamps.get(stamp, "")).digest
        return ""

    def run_on_nodes(self, names: Collection[str], task: Task[Value], silence_s: float = ANSWER_S) -> dict[str, Value]:
        """Run the task on these nodes in parallel, and return its value by node. Raises ProvisionError if any fails.

        A node fails if it sends nothing for `silence_s` seconds. Names that the inventory lacks are ignored.
        """
        values: dict[str, Value] = {}

        def run_and_store(node: Node, shell: Shell) -> None:
            values[node.name] = task(node, shell)

        _raise_failures(self.try_on_nodes(names, run_and_store, silence_s))
        return {name: values[name] for name in names if name in values}

    def try_on_nodes(self, names: Collection[str], task: Task[None], silence_s: float = ANSWER_S) -> dict[str, str]:
        """Run the task on these nodes side by side, and return the failures by node instead of raising.

        A node fails if it sends nothing for `silence_s` seconds. Names that the inventory lacks are ignored.
        """
        nodes = [node for node in self._inventory.nodes if node.name in names]
        outcomes = self._pool.run_on_each(nodes, task, silence_s, quietly=True)
        return {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}

    def send_each(
        self, names: Collection[str], request: UpdateRequest[Value], silence_s: float = ANSWER_S
    ) -> dict[str, Value]:
        """Send the request to these nodes in parallel, and return the answers by node. Raises ProvisionError if any fails.

        A node fails if it sends nothing for `silence_s` seconds. Names that the inventory lacks are ignored.
        """
        return self.run_on_nodes(names, lambda node, shell: self.send(node, shell, request), silence_s)

    def send(self, node: Node, shell: Shell, request: NodeRequest[Value]) -> Value:
        """Send the request to one node, show its progress, and return the answer. Call this from the node's thread."""
        return send(
            shell, request, on_progress=lambda text: self._pool.prompts.emit(Progress(node.name, ProgressKind.STAGE, text))
        )

    def apply(self, node: Node, shell: Shell, changes: Sequence[Change]) -> None:
        """Apply the changes on one node, without showing progress. Call this from the node's thread."""
        apply_steps(shell, node.name, label_steps(changes), (), self._who, lambda _progress: None)

    def fetch_snapshot(self, nodes: Sequence[str]) -> ClusterSnapshot | None:
        """Return the cluster's state from the first of these nodes whose agent answers, or None if none does."""
        for name in nodes:
            with suppress(ControlError):
                return self.cluster.fetch_snapshot(name)
        return None

    def _run_trial(self, group: ServiceGroup, node_name: str, outcome: UpdateOutcome, options: TrialOptions) -> TrialResult:
        options = replace(options, first=not outcome.updated)
        if group.run is RunMode.EVERYWHERE and outcome.reloads:
            self.cluster.prepare_reload(node_name, group.services)
        elif group.run is RunMode.EVERYWHERE:
            self.cluster.prepare_restart(node_name, [service.name for service in group.services])
        try:
            return self.run_on_nodes(
                [node_name], partial(self._send_trial, group=group, outcome=outcome, options=options), TRIAL_S
            )[node_name]
        finally:
            self._pool.prompts.watcher.handle_progress(Progress(node_name, ProgressKind.ENDED, ""))

    def _find_trial_nodes(self, group: ServiceGroup, nodes: Sequence[str]) -> tuple[list[str], ClusterSnapshot | None]:
        """Return the nodes on which the update is tried, in their order, and the last snapshot of the cluster.

        That is the holder of a single-instance group, and otherwise all nodes, the holder last. A move or a start is waited
        for.
        """
        if not nodes:
            return [], None
        show_stage = self.cluster.make_stage_reporter(nodes[0])
        for _ in self.cluster.make_wait(MOVING_S):
            snapshot = self.fetch_snapshot(nodes)
            views = (
                [view for view in snapshot.services if _belongs_to_group(view, group) and not view.stopped]
                if snapshot
                else []
            )
            views = [view for view in views if not view.is_side_part] or views
            holder = snapshot and holder_of(snapshot, group.services[0].address)
            states = [report.state for view in views for report in view.nodes if report.node == holder]
            is_settled = states and all(state is ServiceState.RUNNING or state.is_trouble for state in states)
            if group.run is RunMode.EVERYWHERE or is_settled or (snapshot and not views):
                break
            show_stage(f"waiting until {group.name} has started" if snapshot else "waiting for an agent to respond")
        if group.run is RunMode.ONCE:
            return [name for name in nodes if holder in (name, None)], snapshot
        return sorted(nodes, key=lambda name: name == holder), snapshot

    def _restart_services(self, group: ServiceGroup, nodes: Sequence[str], *, every: bool) -> None:
        """Restart the group's failed services on these nodes, which had no trial; with `every`, also those that have not
        failed.

        Services that the owner has stopped stay stopped.
        """
        snapshot = self.fetch_snapshot(nodes)
        names = {service.name for service in group.services}
        for view in (view for view in (snapshot.services if snapshot else ()) if view.name in names and not view.stopped):
            failed_nodes = {report.node for report in view.nodes if report.state.is_trouble}
            for node in (node for node in nodes if every or node in failed_nodes):
                with suppress(ControlError):  # as in maintenance
                    self.cluster.ask(node, RestartService(view.name))


def _list_open_updates(facts: Facts) -> list[str]:
    stamps = (name for name, text in facts.stamps.items() if text and name.endswith(OFFERED_SUFFIX))
    return [name.removeprefix(stamp_name("")).removesuffix(OFFERED_SUFFIX) for name in stamps]


def _raise_failures(failures: Mapping[str, str]) -> None:
    if failures:
        raise ProvisionError("; ".join(f"{node}: {failure}" for node, failure in failures.items()))


def _belongs_to_group(view: ServiceView, group: ServiceGroup) -> bool:
    """Return whether the service is in the group or in one of its apps, whose installed version may have other parts."""
    return any(view.name == service.name or view.app_name == service.app_name for service in group.services)


def _describe_kept_failure(result: TrialResult, node: str, outcome: UpdateOutcome, group: ServiceGroup) -> str:
    text = f"{outcome.subject} keeps its new version, which has failed on {node}: {result.reason}"
    return "\n".join([text, *(f"| {line}" for line in result.lines), f"To go back: picluster rollback {group.app_name}"])


def describe_failure(
    result: TrialResult, node: str, outcome: UpdateOutcome, group: ServiceGroup, inventory: Inventory
) -> str:
    """Return the message that says why the update has failed, and whose data has gone back with it."""
    names = outcome.subject
    outside = (*(service.name for service in group.outside), *list_outside_data(inventory, group))
    unrestored = " and ".join(dict.fromkeys((*result.unsaved, *outside)))
    if result.verdict is TrialEnding.REFUSED:
        text = f"{names} is unchanged because the new version failed in its rehearsal on {node}: {result.reason}"
    elif unrestored or result.is_down:
        text = f"the new version of {names} failed on {node}: {result.reason}\nThe earlier version was reinstalled"
        text += ", but does not work" if result.is_down else ""
        text += (
            f". The data of {unrestored} was not rolled back; if it was changed, see picluster restore" if unrestored else ""
        )
    else:
        text = f"{names} was rolled back on {node} because the new version failed: {result.reason}"
    remarks = [f"{' and '.join(outcome.updated)} kept the new version, which works there"] if outcome.updated else []
    if result.verdict is TrialEnding.UNDONE and not outcome.reloads and (users := list_data_users(inventory, group)):
        fate = "may have been rolled back" if result.unsaved or group.outside else "was rolled back"
        remarks.append(f"Anything that {' and '.join(users)} wrote to {names} during the trial {fate} too")
    return "\n".join([text, *(f"| {line}" for line in result.lines), *remarks])
