"""Volumes that are added while a Pi is off. Pure.

Such a volume waits, since voters without a record may have new cards (`picluster.volumes.rules.record`). The voters that
see it being added note that. When the silent Pi gets a new card, their notes show that there is no earlier data to wait for.
"""

from __future__ import annotations

from collections.abc import Iterator

from picluster.controller.edits.findings import join_unique_names
from picluster.controller.edits.holdings import EditSituation, collect_used_volumes
from picluster.core.majority import is_majority
from picluster.core.model.containers import Volume
from picluster.core.model.services import Service


def is_known_as_unused(situation: EditSituation, name: str) -> bool:
    """Tell whether a majority of the voters has known the volume since it was added, and has no record of any data."""
    witnesses = [node for node, holdings in situation.seen.items() if name in holdings.new_volumes]
    return is_majority(witnesses, situation.asked.configuration.voters) and not situation.latest_record(name).had_data


def list_volumes_to_note(situation: EditSituation, node: str) -> tuple[str, ...]:
    """Return the volumes that the node has to remember as new."""
    holdings = situation.seen[node]
    is_complete = situation.seen.keys() >= {*situation.asked.node_names}
    return tuple(
        name
        for name, volume in sorted(collect_used_volumes(situation.asked).items())
        if volume.is_copied and not situation.latest_record(name).had_data
        if name in holdings.new_volumes or (holdings.inventory and not is_complete and not situation.locate_data(name))
    )


def describe_waiting_apps(situation: EditSituation) -> Iterator[str]:
    """Yield a notice for each app that cannot start because its new volume needs a node that does not respond."""
    for service in situation.asked.services:
        silent = [
            node
            for volume in service.volumes
            if volume.is_copied and _is_new(situation, volume.name)
            for node in _list_needed_nodes(situation, service, volume)
            if node not in situation.seen
        ]
        if silent and not service.is_held:
            names = join_unique_names(silent)
            notice = f"{service.app_name} waits for {names} to confirm that its volume is new, and then starts by itself"
            has_cluster = any(situation.list_inventories())
            yield notice + (f". If {silent[0]} is permanently lost: picluster node replace {silent[0]}" * has_cluster)


def _is_new(situation: EditSituation, name: str) -> bool:
    is_added = situation.locate_data(name) is None
    return not situation.latest_record(name).turn and (is_added or is_known_as_unused(situation, name))


def _list_needed_nodes(situation: EditSituation, service: Service, volume: Volume) -> tuple[str, ...]:
    """A volume that begins where its address is held asks all its nodes (`picluster.volumes.daemon.first_copy`)."""
    neighbours = {other.name for other in situation.asked.services if other.address == service.address}
    begins_elsewhere = any(
        node != volume.nodes[0] and neighbours & {*holdings.containers} for node, holdings in situation.seen.items()
    )
    nodes = volume.nodes if volume.mirrored or begins_elsewhere else volume.nodes[:1]
    return (*situation.asked.configuration.voters, *nodes)
