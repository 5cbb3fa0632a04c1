"""Empties a node with the edits and moves that an owner could make, in an order that loses no copy before there is another.

Each step finds out whether it is done already, so an interrupted run is simply repeated.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from picluster.agent.clients.agents import Agents, holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import Activate
from picluster.apps.commands.first_backup import set_backup_node
from picluster.backup.relocation import BackupMove, copy_backups
from picluster.controller.cluster.commands.final_plan import is_complete
from picluster.controller.commands.handover_progress import await_services
from picluster.controller.commands.membership_editor import MembershipEditor
from picluster.controller.edits.holdings import collect_used_volumes, request_holdings
from picluster.controller.emptying.edits import (
    BACKUPS,
    Transfer,
    add_heirs,
    drop_node,
    read_notes,
    remove_notes,
    write_notes,
)
from picluster.controller.emptying.plan import EmptyingPlan, Situation
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.conditions.volume_status import describe_sending
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.model.inventory import Inventory
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.services import describe_refusal
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory.files import read_for_nodes
from picluster.inventory.toml.positions import KeyPath
from picluster.provision.nodes.calls import send_quietly
from picluster.volumes.node_requests import RelayVolumesCommand

STALL_S = 600.0
"""How long the replicas may make no progress."""
RECORDS_S = 75.0
"""Holders compare the voters' records every 30 s."""
POLL_S = 1.0
VolumeStates = Mapping[str, Mapping[str, Any]]
"""What `picluster volumes --json` tells of each volume that is open."""


@dataclass
class Emptying:
    editor: MembershipEditor
    situation: Situation
    plan: EmptyingPlan
    backups: BackupMove | None
    settings: UpSettings
    """Those of each plan of `up`."""

    @property
    def sections(self) -> frozenset[KeyPath]:
        moves_backups = self.backups or BACKUPS in read_notes(self.situation.text, self.situation.node)
        return self.plan.sections | ({("backup", "to")} if moves_backups else set())

    @property
    def keeps_backups(self) -> bool:
        """Whether the versions of the backups come along, or have been copied by an interrupted run."""
        return not self.backups.obstacle if self.backups else ("backup", "to") in self.sections

    def preview(self) -> Inventory:
        """Return what the Pis will run after the removal. Raises PiclusterError if that is not valid."""
        members = self.editor.members
        text = self._make_second_edit(self._make_first_edit(members.edition.text))
        return members.preview_removal(text, self.situation.node, self.plan.vote_heir, self.sections)

    def _make_first_edit(self, text: str) -> str:
        node = self.situation.node
        transfers = [transfer for transfer in self.plan.transfers if transfer.lists]
        text = add_heirs(text, node, transfers)
        if self.backups:
            text = set_backup_node(text, self.backups.target)
            transfers.append(Transfer(BACKUPS, self.backups.target))
        notes = read_notes(text, node) | {transfer.subject: transfer for transfer in transfers}
        return write_notes(text, node, list(notes.values()))

    def _make_second_edit(self, text: str) -> str:
        return drop_node(text, self.situation.node, self.plan.transfers)

    def carry_out(self) -> None:
        """The vote goes first, since a dead node's is missed most. An unfinished edit goes before that: until the plan of
        `up` has completed it, nodes take no other inventory."""
        if read_notes(self.situation.text, self.situation.node):
            self._hand_over_data()
            self.editor.members.finish_interrupted_step()
            self._hand_over_vote()
        else:
            self._hand_over_vote()
            self._hand_over_data()

    def _hand_over_vote(self) -> None:
        """A running node without an heir votes until it leaves."""
        if self.plan.vote_heir:
            self.editor.members.pass_vote(self.situation.node, self.plan.vote_heir)
            self._say(f"✓ {self.plan.vote_heir} now votes")
        elif self.situation.is_gone:
            self.editor.members.revoke_vote(self.situation.node)

    def _hand_over_data(self) -> None:
        """Raises PiclusterError; the node is then back in service."""
        members = self.editor.members
        node = self.situation.node
        if not (self.plan.transfers or self.sections):
            return
        try:
            if self.backups:
                copy_backups(self.editor.session.pool, self.situation.running, self.backups)
            members.write_inventory(self._make_first_edit(members.edition.text))
            if node in self.situation.reached:
                self._apply_edit("adding the new replicas" if self.plan.volumes else "updating the Pis")
                self._await_replicas()
                self._move_apps()
            text = self._make_second_edit(members.edition.text)
            if text != members.edition.text or node not in self.situation.reached:
                members.write_inventory(text)
                self._apply_edit(f"taking {node} out of the apps' nodes")
                self._await_replicas()
        except PiclusterError as error:
            if node in self.situation.in_service:
                with suppress(PiclusterError):  # the first error matters
                    self._connect().ask(node, Activate())
            again = f"picluster node remove {node}{' --gone' if self.situation.is_gone else ''}"
            raise ProvisionError(f"{error}\n{node} is still in the cluster. To continue, run again: {again}") from error
        members.write_inventory(remove_notes(members.edition.text, node))
        self._keep_other_edits()
        if self.plan.volumes:
            self._say(f"✓ the other Pis have all data of {node}'s apps")

    def await_records(self) -> None:
        """Wait until the new voter knows whose replicas are current. Until then, a takeover needs all voters."""
        pool = self.editor.session.pool
        heir = self._read_inventory().node(self.plan.vote_heir)
        names = self._fetch_volume_states().keys() if heir else ()
        if heir is None or not names:
            return
        cluster = self._connect()
        for _ in cluster.make_wait(RECORDS_S):
            holdings = send_quietly(pool, [heir], request_holdings())[heir.name].value
            if holdings and holdings.records.keys() >= {*names}:
                return
            show_progress(f"waiting until {heir.name} can vote on the volumes")
            cluster.pause(POLL_S)
        self._say(f"! {heir.name} cannot vote on all volumes yet; see picluster doctor")

    def _read_inventory(self) -> Inventory:
        return self.editor.members.installed.merge_into(*read_for_nodes(self.editor.session.path))[0]

    def _connect(self) -> Cluster:
        inventory = self.editor.members.edition.inventory
        cluster = Cluster(self.editor.session.pool, inventory)
        cluster.skip_nodes({*inventory.node_names} - {*self.situation.reached})
        return cluster

    def _say(self, text: str) -> None:
        self.editor.session.watcher.clear_display()
        show_message(text)

    def _keep_other_edits(self) -> None:
        """Compare the file with the Pis again, since both have changed."""
        self.editor.keep_applied_settings(self.situation.node, with_edits=self.editor.with_edits)
        members = self.editor.members
        members.installed = replace(members.installed, edited=self.sections)

    def _apply_edit(self, doing: str) -> None:
        self._say(doing)
        self._keep_other_edits()
        settings = replace(self.settings, limit=self.situation.reached)
        if not is_complete(self.editor.apply_plan(settings, is_step=not self.editor.with_edits)):
            raise ProvisionError("not all Pis have this step")

    def _fetch_volume_states(self) -> VolumeStates:
        inventory = self._read_inventory()
        names = {name for volume in collect_used_volumes(inventory).values() if volume.is_copied for name in volume.nodes}
        nodes = [node for node in inventory.nodes if node.name in names and node.name in self.situation.reached]
        outcomes = send_quietly(self.editor.session.pool, nodes, RelayVolumesCommand(as_json=True)).values()
        results = (outcome.value.result for outcome in outcomes if outcome.value and outcome.value.result)
        return {name: state for result in results for name, state in result.items() if state.get("open")}

    def _await_replicas(self) -> None:
        remaining = {*self.situation.reached} - {self.situation.node}
        wanted = {
            name: [node for node in volume.nodes if node in remaining]
            for name, volume in collect_used_volumes(self._read_inventory()).items()
            if name in self.plan.volumes and volume.is_copied
        }
        if wanted:
            self.editor.session.watcher.clear_display()
            await_replicas(self._connect(), wanted, self._fetch_volume_states)

    def _move_apps(self) -> None:
        """Put the node on standby, and wait until its apps respond elsewhere."""
        node = self.situation.node
        cluster = self._connect()
        addresses = replace(self.situation, snapshot=cluster.fetch_snapshot(node)).busy_addresses

        def have_successors(latest: ClusterSnapshot) -> bool:
            return all(
                any(not describe_refusal(latest, floating.name, successor) for successor in floating.successors)
                for floating in latest.addresses
                if floating.name in addresses and floating.holder == node
            )

        if not have_successors(cluster.wait(have_successors, node=node)):
            raise ProvisionError(f"not all apps of {node} have a Pi that could run them. See picluster ps")
        if not self.editor.hand_over(self.editor.members.require_node(node)):
            raise ProvisionError(f"{node} no longer responds")
        self.editor.session.watcher.clear_display()
        snapshot = cluster.wait(lambda latest: all(holder_of(latest, address) not in (None, node) for address in addresses))
        for address in addresses:
            holder = holder_of(snapshot, address)
            if holder is None or holder == node:
                raise ProvisionError(f"no other Pi has taken over {address}. See picluster status")
            self._say(f"✓ {join_with_and(await_services(cluster, address, holder))} moved to {holder}")


def await_replicas(agents: Agents, wanted: Mapping[str, Sequence[str]], fetch_states: Callable[[], VolumeStates]) -> None:
    """Wait until these nodes have a current replica of each volume. Raises ProvisionError if that makes no progress."""
    wait = agents.make_wait(STALL_S)
    seen: set[object] = set()
    for _ in wait:
        states = fetch_states()
        missing = [
            (name, node)
            for name, nodes in wanted.items()
            for node in nodes
            if node not in states.get(name, {}).get("current", ())
        ]
        if not missing:
            return
        progress = (len(missing), *(_measure_progress(states.get(name, {}), node) for name, node in missing))
        if progress not in seen:
            seen.add(progress)
            wait.extend()
        name, node = missing[0]
        text = f"the replica of {name} on {node}{_describe_replica(states.get(name), node)}"
        show_progress(f"waiting for {text}")
        agents.pause(POLL_S)
    raise ProvisionError(f"there is no progress with {text}. See picluster volumes")


def _measure_progress(state: Mapping[str, Any], node: str) -> object:
    return state.get("done_percent"), state.get("sending", {}).get(node, {}).get("sent_bytes")


def _describe_replica(state: Mapping[str, Any] | None, node: str) -> str:
    if state is None:
        return ": its app is not running"
    if sending := state.get("sending", {}).get(node):
        return f": {describe_sending(sending)}"
    if state.get("done_percent") is not None:
        return f": {state['done_percent']:.0f} %"
    return f": {problem}" if (problem := state.get("problems", {}).get(node)) else ""
