"""Asks the nodes what they have, and carries out a verdict around the plan of `up`.

The steps on the nodes are in `picluster.controller.edits.remote.carry`. All nodes finish one step before any begins the
next. Until the switch a failure undoes everything; after it the services stay stopped until a run has completed the edit.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Protocol

from picluster.agent.clients.agents import Agents, bring_address
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import StartService
from picluster.backup.relocation import BackupMove, copy_backups
from picluster.controller.edits.empty_starts import BackupHistory, refuse_empty_start
from picluster.controller.edits.findings import describe_stopped_services, join_unique_names
from picluster.controller.edits.folder_needs import FolderNeeds
from picluster.controller.edits.holdings import EditSituation, Holdings, UnfinishedEdit, request_holdings, runners
from picluster.controller.edits.moved_apps import list_apps_to_await
from picluster.controller.edits.node_notes import NodeNotes, find_unmarked_folders
from picluster.controller.edits.outdated_copies import AppliedSettings, LocalCopy
from picluster.controller.edits.remote.carry import DataCopy, copy_volume_data, hold_units, release_units, switch_volumes
from picluster.controller.edits.remote.notes import record_applied_settings, record_removed_volumes, record_renames
from picluster.controller.edits.verdict import EditVerdict, is_edited, judge_edit, list_paths_to_measure
from picluster.controller.edits.volume_migrations import list_installed_users
from picluster.controller.edits.volume_room import explain_unmeasured_folders
from picluster.controller.protection_costs import describe_edit_costs, find_backup_move
from picluster.core.app_marks import AppPlace
from picluster.core.model.inventory import Inventory, Node
from picluster.core.model.services import RunMode
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.errors import BackupError, ControlError, PiclusterError, ProvisionError
from picluster.power.last_copies import await_copies, stop_running_services
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import Call, call
from picluster.provision.nodes.shell import Shell
from picluster.provision.plan import NodePlan, Plan
from picluster.services.orders.control import change_service_state
from picluster.services.orders.mark_storage import store_marks
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from picluster.volumes.edit_steps import run_edit_step

ANSWER_S = 300.0
"""How long a node may take to report its data. Measuring large directories takes minutes."""
RECORD_S = 30.0
PARTS = frozenset({"agent", "services"})
"""The parts of a plan that bring the inventory and the services."""
REFUSED = "this edit was refused, so no node was changed"
NOT_APPLIED = "The edit was not applied, and the data has not moved"
AGENTS_S = 15.0
"""How long agents may take to answer. They may have just restarted."""


class InventoryFolder(Protocol):
    def read(self) -> LocalCopy: ...

    def store(self, applied: AppliedSettings) -> None: ...


def record_settings(
    folder: InventoryFolder, on_nodes: Mapping[str, AppliedSettings], nodes: Iterable[Node], pool: NodePool, who: str
) -> dict[str, AppliedSettings]:
    """Have the `nodes` of this run and the inventory's folder store its settings. Return the new records by node.

    A node that fails here is busy or cannot write, which its own steps report. It gets the record with the next run.
    """
    copy = folder.read()
    for_nodes, for_copy = copy.build_records(copy.choose_newest(on_nodes.values()))
    stored = {}
    if lacking := [node for node in nodes if on_nodes[node.name] != for_nodes]:
        outcomes = send_quietly(pool, lacking, call(record_applied_settings, who, for_nodes), RECORD_S)
        stored = {name: for_nodes for name, outcome in outcomes.items() if outcome.ok}
    if (for_copy != copy.last or copy.secrets_name) and (stored or for_nodes in on_nodes.values()):
        folder.store(for_copy)
    return stored


@dataclass
class EditGuard:
    """Protects the data of services during one run of `up`. Call `review`, then `begin`, apply the plan, and call `end`."""

    inventory: Inventory
    text: str
    """The inventory as nodes get it."""
    pool: NodePool
    who: str
    lost: frozenset[str] = frozenset()
    """The nodes that the owner has given up."""
    expects_data: bool = False
    """Whether new cards are known to replace earlier ones."""
    folder: InventoryFolder | None = None
    is_recovery: bool = False
    history: BackupHistory | None = None
    pause: Callable[[float], None] = time.sleep
    cluster: Callable[[NodePool, Inventory, Callable[[float], None]], Agents] = Cluster
    verdict: EditVerdict = field(default_factory=EditVerdict)
    notes: NodeNotes | None = None
    """The writer of the nodes' notes. It is None unless a review has judged the edit and accepted it."""
    _now: EditSituation | None = None
    _backup_move: BackupMove | None = None
    _stopped: tuple[str, ...] = ()
    _stop: OwnedStop | None = None
    _freed: Sequence[str] = ()
    _planned: tuple[str, ...] = ()
    _applied: dict[str, AppliedSettings] = field(default_factory=dict)
    """The record of each node that has answered."""

    def review(self, plan: Plan, answered: Collection[str], only: Collection[str]) -> Plan:
        """Ask the nodes what data they have, and judge the edit of the inventory. Return the plan with notices for the user,
        or without any changes if the edit is refused.

        The verdict is stored for `begin` and `end`. `answered` names the nodes to ask. If `only` limits the run to parts
        outside of `PARTS`, the plan is returned unjudged.
        """
        self.verdict = EditVerdict()
        self._now = None
        self._backup_move = None
        self.notes = None
        if only and not PARTS & {*only}:
            return plan
        holdings_by_node, failures = self._fetch_holdings(answered)
        nodes = tuple(
            NodePlan(node.node, problem=failures[node.node]) if node.node in failures else node for node in plan.nodes
        )
        planned = tuple(node.node for node in nodes if not node.problem and node.node in holdings_by_node)
        if any(is_edited(self.inventory, holdings) for holdings in holdings_by_node.values()) or find_unmarked_folders(
            self.inventory, holdings_by_node
        ):
            holdings_by_node |= self._fetch_holdings(
                {*self.inventory.node_names} - {node.node for node in nodes} - self.lost
            )[0]
            holdings_by_node = self._fetch_holdings(holdings_by_node, holdings_by_node)[0]
        changeable = frozenset(node for node in planned if node in holdings_by_node and {*(only or PARTS)} >= PARTS)
        unable = {(node.node, service): why for node in nodes for service, why in node.unable}
        copy = self.folder.read() if self.folder else None
        self._now = EditSituation(
            self.inventory,
            holdings_by_node,
            changeable,
            unable,
            self.text,
            self.lost,
            copy,
            self.expects_data,
            self.is_recovery,
            self.history is not None and self.history.is_first_setup,
        )
        self._planned = planned
        self._applied = {node: holdings.applied for node, holdings in holdings_by_node.items()}
        self.verdict = judge_edit(self._now)
        if not self.verdict.refusals:
            self.notes = NodeNotes(
                self._now, planned, lambda names: self._fetch_holdings(names)[0], self._run_step, self.who
            )
            self._backup_move = find_backup_move(self.pool, self._now)
            dead = [node.node for node in nodes if node.node not in answered]
            costs = describe_edit_costs(self._now, dead, self._backup_move)
            return Plan(nodes, (*self.verdict.notices, *dict.fromkeys(self.notes.describe_missing_data()), *costs))
        refusals = tuple(explain_unmeasured_folders(self._now, refusal) for refusal in self.verdict.refusals)
        return Plan(tuple(NodePlan(node.node, problem=node.problem or REFUSED) for node in nodes), (), refusals)

    def begin(self) -> bool:
        """Copy backups that move, write the nodes' notes, stop the services that the edit affects, and move their data.

        Returns whether the edit holds services on any node until `end`; notes alone do not count. Nothing is done if
        `review` has not judged the edit, or has refused it. Raises ProvisionError. The stopped services are remembered,
        including those of an interrupted edit.
        """
        situation = self._now
        verdict = self.verdict
        if situation is None or verdict.refusals:
            return False
        if self._backup_move:
            copy_backups(self.pool, self.inventory, self._backup_move)
        if any(is_edited(self.inventory, holdings) and holdings.inventory for holdings in situation.seen.values()):
            self._recheck_verdict(situation)  # a service may have moved while the user read the plan
        if self.history:
            refuse_empty_start(situation, self._planned, self.history)
        self._record_settings()
        for app in list_apps_to_await(situation):
            store_marks(
                self._connect_to_agents(situation.seen),
                [app],
                AppPlace.AWAITED,
                situation.find_app_marks()[app].host,
                time.time(),
            )
        self._freed = self.notes.write_before_services() if self.notes else ()
        if verdict.removed or verdict.returned:
            volumes = {volume.name: volume for volume in verdict.removed}
            users = {name: [service.name for service in list_installed_users(situation, name)] for name in volumes}
            step = call(record_removed_volumes, self.who, volumes, verdict.returned, users)
            self._run_step(sorted(situation.changeable), lambda _node: step)
        if old_names := {rename.new: rename.old for rename in verdict.renames}:
            self._run_step(sorted(situation.changeable), lambda _node: call(record_renames, self.who, old_names))
        self._stopped = tuple(
            name for holdings in situation.seen.values() if holdings.journal for name in holdings.journal.stopped
        )
        if verdict.nodes and not verdict.resumes:
            self._stop_services_and_copy_data(situation)
        self._close_removed_volumes(situation)
        if not verdict.nodes:
            return False
        if verdict.carries:
            names = [
                volume.name for carry in verdict.carries if not carry.folders for volume in (carry.home.volume, carry.to)
            ]
            try:
                self._run_step(
                    verdict.nodes,
                    lambda node: call(switch_volumes, self.who, names, self.text, self._list_source_disks(node)),
                )
            except ProvisionError as error:
                raise ProvisionError(f"{error}\n{self._describe_unfinished_edit()}") from error
        return True

    def end(self, ready: Collection[str]) -> tuple[str, ...]:
        """Start the services again if all nodes that need the edit are `ready`. Returns what went wrong.

        `ready` names the nodes that got their changes. New services that count as stopped are started too. Those that only
        waited for the voters are restarted in any case.
        """
        return (*self._end_edit(ready), *self._copy_late_backups())

    def _copy_late_backups(self) -> tuple[str, ...]:
        """Copy what nodes have stored at the old place before they got the plan. Returns what went wrong."""
        move = self._backup_move
        try:
            if move:
                copy_backups(self.pool, self.inventory, move)
        except BackupError:
            return ("a backup that was made during this run may not have been copied. Make a new one: picluster backup",)
        return ()

    def _end_edit(self, ready: Collection[str]) -> tuple[str, ...]:
        if self._now is not None and not self.verdict.refusals:
            self._record_settings()  # an update that was undone has pinned its earlier image again
        if self._freed:
            with suppress(ControlError):  # a refusal counts until the next attempt, or a stop
                agents = self._connect_to_agents(ready)
                for view in (
                    view for view in agents.fetch_snapshot().services if view.name in self._freed and not view.stopped
                ):
                    with OwnedStop(agents, "up", Purpose.KEEP_DOWN) as stop:
                        stop.stop([view.name])
        if not self.verdict.nodes:
            self._start_new_services(ready)
            return ()
        if not {*ready} >= {*self.verdict.nodes}:
            return (self._describe_unfinished_edit(),)
        try:
            self._release_services(is_applied=True)
        except PiclusterError as error:
            return (f"{error}\n{self._describe_unfinished_edit()}",)
        self._start_new_services(ready)
        return ()

    def _record_settings(self) -> None:
        if self.folder:
            nodes = self._select_nodes(self._planned)
            self._applied |= record_settings(self.folder, self._applied, nodes, self.pool, self.who)

    def _close_removed_volumes(self, situation: EditSituation) -> None:
        """Stop the services of copied volumes that leave the inventory, and wait for their last copies.

        A replicator forgets a volume with the new inventory. Then it would stay mounted, without a last copy.
        """
        closing = {volume.name: volume for volume in self.verdict.removed if volume.is_copied}
        if not closing:
            return
        users = [
            service for service in situation.installed_services if any(volume.name in closing for volume in service.volumes)
        ]
        with suppress(ControlError):  # in maintenance the agents stop nothing
            stop_running_services(self._connect_to_agents(situation.seen), situation.changeable, users, "up")
            homes = {
                node for name in closing for node, volume in situation.list_volume_versions(name) if node in volume.nodes
            }
            await_copies(self.pool, self._select_nodes(homes & situation.changeable), closing.values())

    def _start_new_services(self, ready: Collection[str]) -> None:
        """Start the newly added services that the agents report as stopped.

        The agents may remember that a service of this name was stopped, for its renaming or removal. A service whose volume
        returns counts as new. `ready` names the nodes to ask, and their agents' errors are ignored.
        """
        installed_names = (
            [{service.name for service in inventory.services} for _, inventory in self._now.list_inventories()]
            if self._now
            else []
        )
        new_names = {
            service.name
            for service in self.inventory.services
            if installed_names and service.name not in set.union(*installed_names)
        }
        # Only some nodes may have got its removal.
        new_names |= {
            service.name
            for service in self.inventory.services
            if {volume.name for volume in service.volumes} & {*self.verdict.returned}
        }
        if new_names:
            with suppress(ControlError):  # the report says that it does not run
                agents = self._connect_to_agents(ready)
                for view in agents.fetch_snapshot().services:
                    if view.stopped and view.name in new_names and not view.absence:
                        agents.ask(None, StartService(view.name, agents.identity))

    def _stop_services_and_copy_data(self, situation: EditSituation) -> None:
        """Do the part of the edit that can be undone: write the journal, stop the services, and copy their data.

        Raises ProvisionError after a failure. The services are started again first, unless an earlier run has begun the
        edit.
        """
        verdict = self.verdict
        is_first_attempt = not any(holdings.journal for holdings in situation.seen.values())
        services = [
            service for service in (*situation.installed_services, *self.inventory.services) if service.name in verdict.stops
        ]
        installed = {service.name for service in situation.installed_services}
        try:
            stopped_by_hand = self._list_stopped_services(installed.intersection(verdict.stops) - {*self._stopped})
        except ControlError as error:
            consequence = NOT_APPLIED if is_first_attempt else self._describe_unfinished_edit()
            raise ProvisionError(f"{error}\n{consequence}") from error
        self._stopped = tuple(name for name in verdict.stops if name not in stopped_by_hand)
        try:
            # The journal comes first, so that the next run knows what to start if this one is interrupted.
            journal = UnfinishedEdit(verdict.nodes, self._stopped, verdict.carries, verdict.first_starts)
            self._run_step(verdict.nodes, lambda _node: call(hold_units, self.who, journal))
            if installed.intersection(verdict.stops):
                self._start_or_stop_services("stop", verdict.stops[::-1], self._await_snapshot())
            self._run_step(
                verdict.nodes, lambda _node: call(hold_units, self.who, journal, [service.unit for service in services])
            )
            self._recheck_verdict(situation)
            if verdict.carries:
                self._run_step(verdict.nodes, self._build_copy_request, "moving data")
        except PiclusterError as error:
            consequence = self._describe_unfinished_edit()
            with suppress(PiclusterError):  # then the next run finds the journal
                if is_first_attempt:
                    self._release_services(is_applied=False)
                    consequence = NOT_APPLIED
            raise ProvisionError(f"{error}\n{consequence}") from error

    def _recheck_verdict(self, before: EditSituation) -> None:
        """Ask the nodes again, and raise ProvisionError if the edit is refused now, or if the data has moved since the
        plan."""
        holdings_by_node = self._fetch_holdings(before.seen, before.seen)[0]
        situation = replace(before, seen=holdings_by_node, changeable=before.changeable & {*holdings_by_node})
        verdict = judge_edit(situation)
        if verdict.refusals:
            refusal = explain_unmeasured_folders(situation, verdict.refusals[0])
            raise ProvisionError(f"{refusal.reason}. {refusal.way}")
        if verdict.carries != self.verdict.carries:
            raise ProvisionError("the data has moved since the plan was made. Run picluster up again")

    def _release_services(self, *, is_applied: bool) -> None:
        """Delete the edit's journal on the nodes, and start the services that it has stopped. `is_applied` is False if the
        edit is abandoned.

        After an applied edit, each address with a first start is moved to that node beforehand.
        """
        situation = self._now
        assert situation is not None
        everywhere = [
            service
            for service in self.inventory.services
            if service.run is RunMode.EVERYWHERE and service.name in self._stopped
        ]

        def build_release_request(node: str) -> Call[None]:
            """Return the request that ends the edit on a node and, if it was applied, enables the services that run
            everywhere."""
            local_services = (
                service
                for service in everywhere
                if node in runners(self.inventory, service) and (node, service.name) not in situation.unable
            )
            return call(release_units, self.who, [service.unit for service in local_services if is_applied])

        snapshot = self._await_snapshot() if self._stopped else None  # without the journal, no later run would start them
        for first_start in self.verdict.first_starts if is_applied else ():
            bring_address(self._connect_to_agents(self.verdict.nodes), first_start.address, first_start.node)
        try:
            self._run_step(self.verdict.nodes, build_release_request)
        finally:  # a node that has kept its journal starts nothing, and may never return to tell what was stopped
            if snapshot:
                self._start_or_stop_services("start", self._stopped, snapshot)
            if self._stop:
                self._stop.end()

    def _list_stopped_services(self, names: Collection[str]) -> set[str]:
        """Return those of the services that are stopped on purpose. Raises ControlError if no agent tells."""
        views = self._await_snapshot().services if names else ()
        return {view.name for view in views if view.stopped and view.name in names}

    def _await_snapshot(self) -> ClusterSnapshot:
        """Return the cluster's state from an agent of the edit's nodes. Raises ControlError if all stay silent."""
        agents = self._connect_to_agents(self.verdict.nodes)
        for _ in agents.make_wait(AGENTS_S):
            with suppress(ControlError):
                return agents.fetch_snapshot()
        try:
            return agents.fetch_snapshot()
        except ControlError as error:
            raise ControlError(f"it is unknown which services run or are stopped: {error}. See picluster doctor") from error

    def _start_or_stop_services(self, action: str, names: Sequence[str], snapshot: ClusterSnapshot) -> None:
        """Start or stop the services through the agents, so that these do not take it for a failure.

        Raises ControlError if the agents refuse or are silent, or if `services run` still uses the data.
        """
        agents = self._connect_to_agents(self.verdict.nodes)
        present_services = {view.name for view in snapshot.services if not view.absence}
        if action == "stop":
            self._stop = OwnedStop(agents, "up", Purpose.KEEP_DOWN)
            self._stop.stop([name for name in reversed(names) if name in present_services])
            return
        for name in (name for name in names if name in present_services):  # one may wait for another
            agents.ask(None, StartService(name, agents.identity))
        # Without a lost voter, a new volume cannot begin yet.
        for name in (name for name in names if name in present_services and not self.lost):
            change_service_state(agents, action, name)

    def _connect_to_agents(self, names: Collection[str]) -> Agents:
        return self.cluster(self.pool, replace(self.inventory, nodes=tuple(self._select_nodes(names))), self.pause)

    def _describe_unfinished_edit(self) -> str:
        """Return the message that says which services stay stopped, and on which nodes `up` has to succeed first."""
        waiting = describe_stopped_services(self.verdict.stops) if self.verdict.stops else "the edit is not complete"
        return f"{waiting} until picluster up has succeeded on {join_unique_names(self.verdict.nodes)}. No data is lost"

    def _build_copy_request(self, node: str) -> Call[None]:
        """Return the request that makes this node copy its data from the old volumes to the new ones."""
        carries = sorted((carry for carry in self.verdict.carries if node in carry.copiers), key=lambda carry: carry.folders)
        copies = [
            DataCopy(old.name, old.path, carry.home.kind, old.disk_on(node), carry.to.path, carry.folders)
            for carry in carries
            for old in (carry.home.volume,)
        ]
        return call(copy_volume_data, self.who, copies, self._list_source_disks(node))

    def _list_source_disks(self, node: str) -> list[str]:
        """Return the serial numbers of the node's disks from which the edit takes data."""
        return sorted({carry.home.volume.disk_on(node) for carry in self.verdict.carries} - {""})

    def _fetch_holdings(
        self, names: Collection[str], earlier_holdings: Mapping[str, Holdings] | None = None
    ) -> tuple[dict[str, Holdings], dict[str, str]]:
        """Ask the named nodes what data they have. Return their answers and their errors, both by node.

        If `earlier_holdings` are given, the folders that the edit affects are measured too.
        """
        paths = list_paths_to_measure(self.inventory, earlier_holdings) if earlier_holdings else ()
        needs = FolderNeeds(self.inventory, earlier_holdings or {})

        def ask_for_holdings(node: Node, shell: Shell) -> Holdings:
            return send(
                shell, request_holdings(list(paths), [volume.path for volume in needs.list_plain_volumes(node.name)])
            )

        outcomes = self.pool.run_on_each(self._select_nodes(names), ask_for_holdings, ANSWER_S, quietly=True)
        holdings_by_node = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
        return holdings_by_node, {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}

    def _run_step(self, names: Collection[str], step_for: Callable[[str], Call[None]], progress_text: str = "") -> None:
        """Have each of the named nodes carry out the step that `step_for` returns for it. Raises ProvisionError."""
        run_edit_step(self.pool, self._select_nodes(names), step_for, progress_text)

    def _select_nodes(self, names: Collection[str]) -> list[Node]:
        return [node for node in self.inventory.nodes if node.name in names]
