"""The order of a recovery. Each step can be repeated.

A service whose data is in question is held back on the nodes before anything else changes, and until it has that data. So no
interruption lets it start on the wrong one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from picluster.controller.recovery.data_choice import DataOrigin, Rescue
from picluster.controller.recovery.decision import RecoveryDecision, decide_recovery, has_steps
from picluster.controller.recovery.surviving_state import SurvivingState
from picluster.core.model.containers import Volume
from picluster.core.model.services import RunMode, Service
from picluster.errors import PiclusterError


class RecoveryActions(Protocol):
    """The operations that a recovery performs on the nodes that answer. Every method may raise PiclusterError."""

    def survey(self) -> SurvivingState:
        """Find out which nodes, data and backups are left."""

    def confirm_plan(self, state: SurvivingState, decision: RecoveryDecision) -> bool:
        """Show what was found and decided. If there are steps, ask the owner, and return whether to take them."""

    def hold_services(self, held: Mapping[str, Sequence[Service]], released: Mapping[str, Sequence[Service]]) -> None:
        """Keep the `held` services from starting until they have their data, and let the `released` ones start. Both are by
        node."""

    def finish_edit(self, state: SurvivingState) -> None:
        """Complete an interrupted edit of the inventory, without the nodes that are silent or have a new card."""

    def drop_journals(self, nodes: Sequence[str]) -> None:
        """Make these nodes forget an interrupted edit."""

    def write_inventory(self, state: SurvivingState, decision: RecoveryDecision) -> None:
        """Write the new epoch and copies to the owner's inventory, and push it to the nodes if the epoch is new to them."""

    def set_up(self, state: SurvivingState, *, with_services: bool) -> Iterable[str]:
        """Set up the nodes that answer, and return the services that no node can run. Installed services keep their
        versions.

        Services are installed only if `with_services` is set.
        """

    def stop(self, service: str) -> None:
        """Stop the service in the whole cluster."""

    def start(self, service: str) -> None:
        """Let the stopped service start again."""

    def move_address(self, address: str, node: str) -> None:
        """Move the floating address to this node."""

    def accept(self, volume: Volume, node: str) -> None:
        """Make the node's data of the volume count as current, and give up any newer data."""

    def start_empty(self, volume: Volume, node: str) -> None:
        """Give up the volume's lost data, and let it begin empty on the node."""

    def restore(self, state: SurvivingState, rescue: Rescue) -> None:
        """Restore the backup that `rescue` has chosen on its node."""


@dataclass(slots=True)
class RecoveryOutcome:
    """What a round of a recovery has found, decided and achieved."""

    found: SurvivingState
    decision: RecoveryDecision
    is_agreed: bool = False
    down: set[str] = field(default_factory=set)
    """Services that will not run, so that nothing waits for them."""
    started: set[str] = field(default_factory=set)
    failures: list[str] = field(default_factory=list)


def recover(actions: RecoveryActions) -> RecoveryOutcome:
    """Survey the cluster, decide, ask the owner, and carry the recovery out. Return the outcome of the last round.

    There is another round if one had to finish an edit, or to set up the node that lists the backups. Raises PiclusterError.
    """
    outcome = _run_round(actions, None)
    if outcome.is_agreed and outcome.found.is_interrupted:
        outcome = _run_round(actions, outcome)
    if outcome.is_agreed and any(rescue.is_deferred for rescue in outcome.decision.rescues):
        outcome = _run_round(actions, outcome)
    return outcome


def _run_round(actions: RecoveryActions, previous: RecoveryOutcome | None) -> RecoveryOutcome:
    """Survey, decide and ask once. If the owner agrees, finish the interrupted edit, or else carry out the decision."""
    state = actions.survey()
    outcome = RecoveryOutcome(state, decide_recovery(state), failures=previous.failures if previous else [])
    outcome.down = {
        service.name
        for rescue in outcome.decision.rescues
        if rescue.waits
        for service in _list_affected_services(state, [rescue])
    }
    outcome.is_agreed = actions.confirm_plan(state, outcome.decision)
    if outcome.is_agreed and state.is_interrupted:
        _end_interrupted_edit(actions, state)
    elif outcome.is_agreed and has_steps(state, outcome.decision):
        _carry_out_decision(actions, outcome)
    return outcome


def _end_interrupted_edit(actions: RecoveryActions, state: SurvivingState) -> None:
    """A new card gets the journal before its first inventory. It takes no part in finishing the edit, so it forgets that."""
    with_journal = {name for name, holdings in state.nodes.items() if holdings.journal}
    actions.drop_journals([name for name in state.fresh_nodes if name in with_journal])
    if with_journal.difference(state.fresh_nodes):
        actions.finish_edit(state)


def _carry_out_decision(actions: RecoveryActions, outcome: RecoveryOutcome) -> None:
    """Hold the affected services back, write the inventory, set up nodes, give each service its data, and start it. Record
    the results in `outcome`."""
    state = outcome.found
    decision = outcome.decision
    work = [rescue for rescue in decision.rescues_with_work if not rescue.is_deferred]
    waiting = [rescue for rescue in decision.rescues if rescue.waits and (rescue.node or decision.voters)]
    held = _group_affected_services(state, [*work, *waiting])
    if decision.voters:  # the survivors may have missed them
        held = {node: [*held.get(node, ()), *state.unknown] for node in state.nodes}
    actions.hold_services(held, {})
    actions.write_inventory(state, decision)
    needs_install = bool(state.fresh_nodes) or any(
        rescue.source is DataOrigin.BACKUP or rescue.new_copies for rescue in decision.rescues_with_work
    )
    if state.fresh_nodes:
        actions.set_up(state, with_services=False)
    idle = [rescue for rescue in (*work, *waiting) if rescue.service.name not in state.running]
    for service in reversed(_list_affected_services(state, idle)):  # or their addresses would go from node to node
        actions.stop(service.name)
    if needs_install:
        outcome.down |= {*actions.set_up(state, with_services=True)}
    failed = [rescue for rescue in work if not _attempt_rescue(actions, outcome, rescue)]
    outcome.down |= {service.name for service in _list_affected_services(state, failed)}
    done = [rescue for rescue in decision.rescues if not rescue.waits and rescue not in failed]
    done = [rescue for rescue in done if rescue.has_work or state.is_held_back(rescue.service)]
    actions.hold_services({}, _group_affected_services(state, done))
    to_start = state.left_stopped | {service.name for service in _list_affected_services(state, [*idle, *done])}
    for service in state.inventory.services:
        if service.name in to_start - state.stopped_by_owner:  # one that is held back then tells why
            actions.start(service.name)
            outcome.started.add(service.name)
    if not needs_install:
        try:
            actions.set_up(state, with_services=False)  # for the archive in backups, and replicators that know recoveries
        except PiclusterError as error:
            outcome.failures.append(f"picluster up failed: {error}")


def _attempt_rescue(actions: RecoveryActions, outcome: RecoveryOutcome, rescue: Rescue) -> bool:
    """Move the service's address to the chosen node, and accept, empty or restore its volumes there.

    Returns whether that has succeeded. An error is added to `outcome.failures`.
    """
    try:
        if rescue.service.address and rescue.service.run is RunMode.ONCE:
            actions.move_address(rescue.service.address, rescue.node)
        for volume in rescue.accepted:
            actions.accept(volume, rescue.node)
        for volume in rescue.emptied:
            if volume not in rescue.accepted and (not volume.is_copied or outcome.found.latest_record(volume).had_data):
                actions.start_empty(volume, rescue.node)
        if rescue.version:
            actions.restore(outcome.found, rescue)
    except PiclusterError as error:
        outcome.failures.append(f"{rescue.name} did not get its data: {error}")
        return False
    return True


def _group_affected_services(state: SurvivingState, rescues: Collection[Rescue]) -> dict[str, list[Service]]:
    """Return by node the services that could start there on the data of these rescues."""
    return {
        node: _list_affected_services(
            state, [rescue for rescue in rescues if rescue.service.run is RunMode.ONCE or rescue.node == node]
        )
        for node in state.nodes
    }


def _list_affected_services(state: SurvivingState, rescues: Iterable[Rescue]) -> list[Service]:
    volumes = {volume.name for rescue in rescues for volume in rescue.service.volumes}
    return [service for service in state.inventory.services if volumes & {volume.name for volume in service.volumes}]
