"""Decides from what was found how the cluster goes on: where each service runs, and who is given up. Pure.

Silent nodes are only given up if that is needed: for a majority, since nothing but a backup is left of their data, or since
an edit or a volume waits for them. They stay in the inventory without a vote, so a new board under the same name takes
up their volumes and addresses.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.holdings import runners
from picluster.controller.recovery.data_choice import DataOrigin, Rescue, find_copy_stamp, plan_rescue
from picluster.controller.recovery.surviving_state import SurvivingState
from picluster.core.frozen import frozen_dataclass
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Role
from picluster.core.model.services import RunMode, Service
from picluster.failover.configuration_step import supersedes
from picluster.volumes.rules.admission import is_ahead
from picluster.volumes.rules.record import epoch_of


@frozen_dataclass
class RecoveryDecision:
    """How the cluster goes on: the plan for each service, and the remaining voters."""

    rescues: tuple[Rescue, ...]
    voters: tuple[str, ...] = ()
    """The voters of the new epoch, in which the silent nodes are given up; empty if the epoch stays."""

    @property
    def rescues_with_work(self) -> tuple[Rescue, ...]:
        return tuple(rescue for rescue in self.rescues if rescue.has_work)


def decide_recovery(state: SurvivingState) -> RecoveryDecision:
    """Decide where and with which data each service goes on, and whether the silent nodes lose their votes.

    They lose them if there is no majority, or if the recovery would have to wait for them. If no voter answers, the first
    answering node becomes the only one. Raises PiclusterError if a choice of the owner is invalid.
    """
    rescues = tuple(_plan_rescues(state))
    silent_voters = [name for name in state.silent_nodes if name in state.inventory.configuration.voters]
    copied = (volume for service in state.services for volume in service.volumes if volume.is_copied)
    is_awaited = state.is_interrupted or not all(map(state.has_majority_record, copied))
    lacks_copy = any(
        (rescue.emptied or rescue.source in (DataOrigin.BACKUP, DataOrigin.NOTHING))
        and _may_be_on_silent_node(state, rescue)
        for rescue in rescues
    )
    if state.has_majority and not lacks_copy and not (silent_voters and is_awaited):
        return RecoveryDecision(rescues)
    voters = tuple(name for name in state.inventory.configuration.voters if name in state.nodes)
    return RecoveryDecision(rescues, voters or tuple(state.nodes)[:1])


def has_steps(state: SurvivingState, decision: RecoveryDecision) -> bool:
    """Return whether carrying out the decision would change anything."""
    can_release_service = any(state.is_held_back(rescue.service) and not rescue.waits for rescue in decision.rescues)
    return bool(
        decision.voters
        or decision.rescues_with_work
        or state.fresh_nodes
        or state.outdated_nodes
        or state.is_interrupted
        or state.left_stopped
        or can_release_service
    )


def _may_be_on_silent_node(state: SurvivingState, rescue: Rescue) -> bool:
    """Return whether replicators still wait for a silent node that may have the service's data
    (`picluster.volumes.daemon.copy_checks`)."""
    configuration = state.inventory.configuration
    return any(
        name in configuration.voters or not supersedes(configuration.epoch, epoch_of(state.latest_record(volume).turn))
        for volume in rescue.service.volumes
        for name in volume.nodes
        if volume.is_copied and name in state.silent_nodes
    )


def _plan_rescues(state: SurvivingState) -> Iterator[Rescue]:
    """Yield a recovery plan for each service with data: on its best node, or on each node if it runs everywhere. Volumes
    that services share are recovered once."""
    decided: set[tuple[Volume, str]] = set()
    for service in sorted(state.services, key=lambda service: -len(service.volumes)):
        if service.run is RunMode.ONCE:
            homes = _rank_nodes(state, [other for other in state.services if _runs_at_same_address(service, other)])
            places = [(homes[0], homes[1:])] if homes else []
        else:
            places = [(name, []) for name in runners(state.inventory, service) if name in state.nodes]
        if not places:
            yield Rescue(service, DataOrigin.NO_NODE)
        for node, rivals in places:
            if not {(volume, node) for volume in service.volumes} <= decided:
                yield (rescue := plan_rescue(state, service, node, rivals))
                decided |= {(volume, node) for volume in service.volumes if rescue.has_work or rescue.waits}


def _runs_at_same_address(service: Service, other: Service) -> bool:
    return other.run is RunMode.ONCE and other.address == service.address


def _rank_nodes(state: SurvivingState, services: list[Service]) -> list[str]:
    """Return the answering nodes on which the services of one address could go on, the one with the best data first.

    If none of their nodes is left, return one other member, provided that backups can be restored there.
    """
    inventory = state.inventory
    volumes = [volume for service in services for volume in service.volumes]
    homes = [name for name in runners(inventory, services[0]) if name in state.nodes]
    homes = [name for name in homes if all(name in volume.nodes for volume in volumes)]
    chosen_sources = {source for service in services for source in state.choices.get(service.app_name, "").split("+")}

    def rate_node(node: str) -> tuple[bool, int, int, int, bool]:
        """Return a sort key that is highest for the node that the owner chose, and then for the most complete and newest
        data."""
        stamps = {volume: stamp for volume in volumes if (stamp := find_copy_stamp(state, volume, node))}
        others = ((find_copy_stamp(state, volume, other), stamp) for volume, stamp in stamps.items() for other in homes)
        overtaken = sum(is_ahead(other, stamp) for other, stamp in others if other)
        current = sum(state.is_current(volume, node) for volume in stamps)
        # A volume that is new to all nodes can only begin on its first one.
        return node in chosen_sources, len(stamps), -overtaken, current, node == volumes[0].nodes[0]

    if homes:
        return sorted(homes, key=rate_node, reverse=True)
    may_move = all(
        volume.copy_s and (len(volume.nodes) > 1 or not volume.disks) and state.is_backed_up(service)
        for service in services
        for volume in service.volumes
    )
    members = [node.name for node in inventory.nodes if node.name in state.nodes and node.role is Role.MEMBER]
    members.sort(key=lambda name: name not in [node.name for node in inventory.candidates(services[0])])
    return members[:1] if may_move else []
