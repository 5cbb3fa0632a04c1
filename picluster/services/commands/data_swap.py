"""Replaces folders of a volume from the controller: its services stop, the data is staged and swapped in, and they start.

`picluster.volumes.remote.swap` does the swap on the node.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress

from picluster.agent.clients.agents import holder_of
from picluster.agent.clients.cluster import Cluster
from picluster.agent.requests import Move
from picluster.core.conditions.reasons import Code
from picluster.core.console.dialogue import show_lines, show_progress
from picluster.core.model.containers import Volume
from picluster.core.model.inventory import Node
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory.groups import group_of
from picluster.provision.commands.ssh_session import Session, identify_controller
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.requests import call
from picluster.provision.nodes.shell import Shell
from picluster.services.commands.start_stop import report_service_results
from picluster.services.orders.owned_stop import OwnedStop, Purpose
from picluster.services.volume_data.incoming_data import CloseVolume, DiscardIncoming, OpenVolume
from picluster.services.volume_data.remote.kept import Swap, name_replaced_data, swap_staged_data


def swap_data(
    session: Session,
    volume: Volume,
    folders: Sequence[str],
    stage: Callable[[Shell], None],
    node: str = "",
    writer: str = "",
    *,
    command: str = "services kept --restore",
) -> int:
    """Stop the services of the volume, replace these folders in it, print the result, and return the exit code. Services
    that were not stopped before are started again, also after a failure. The owner may be asked for a password.

    The replaced data is set aside in the volume. `stage` puts the new data for each folder into
    `picluster.services.volume_data.incoming_data.INCOMING`, on `node` or else on the holder of the address. `writer` is the
    version mark that the data gets, and `command` the verb that `ps` names. Raises PiclusterError.
    """
    inventory = session.inventory
    cluster = Cluster(session.pool, session.inventory)
    volume_user = next(service for service in inventory.services if volume in service.volumes)
    name = volume_user.app_name
    replaced_folder = name_replaced_data(folders)
    layers = {service.name: service.layer.volume for service in inventory.services if service.layer and "" in folders}
    containers = [container for container, home in layers.items() if home == volume.name]
    swap = call(
        swap_staged_data,
        identify_controller(),
        Swap(volume.path, volume.is_copied, folders, replaced_folder, writer, containers),
    )
    stop = OwnedStop(cluster, command, Purpose.USE_DATA, show_progress)

    def stage_and_swap(_node: Node, login: Shell) -> list[str]:
        """Stage the new data on the node and swap it into the volume. After a failure, discard what was staged."""
        shell = stop.guard(login)
        with open_volume(shell, volume, volume_user.name):
            try:
                stage(shell)
                return send(shell, swap)
            except PiclusterError as error:
                with suppress(ProvisionError):  # the first error matters, and the next attempt discards it too
                    send(shell, DiscardIncoming(volume))
                raise ProvisionError(str(error)) from error

    session.ask_for_password(candidate for candidate in inventory.nodes if candidate.name in volume.nodes)
    with stop:
        stop.stop([service.name for service in group_of(inventory.services, volume_user.name).services])
        node = bring_address_to_volume(cluster, volume, str(volume_user.address), node) if volume.is_copied else node
        [outcome] = session.pool.run_on_each(
            [candidate for candidate in inventory.nodes if candidate.name == node], stage_and_swap, math.inf, quietly=True
        ).values()
        if not outcome.ok:
            raise PiclusterError(f"the data of {name} could not be replaced on {node}: {outcome.failure}")
        has_copies = volume.is_copied and len(volume.nodes) > 1
        copies_hint = "; picluster services shows when the other Pis have their copy" if has_copies else ""
        show_lines(
            f"✓ the data of {name} is now on {node}{copies_hint}",
            f"  Its previous data is kept in {volume.path}/{replaced_folder} until you delete it: picluster services kept",
            *(f"! {note}" for note in outcome.value or ()),
        )
        return report_service_results(stop.end_and_wait(), "start")


@contextmanager
def open_volume(shell: Shell, volume: Volume, service: str) -> Iterator[None]:
    """Keep a stopped service's volume mounted within the block. A volume without copies needs no mounting."""
    if not volume.is_copied:
        yield
        return
    send(shell, OpenVolume(volume, service))
    try:
        yield
    finally:
        send(shell, CloseVolume(volume, service))


def bring_address_to_volume(cluster: Cluster, volume: Volume, address: str, target_node: str = "") -> str:
    """Make sure that a node with the volume holds the address, and return its name. Only that node may open the volume.

    The address is moved to `target_node` if one is named, or else to a node with the data if the holder lacks it. Raises
    PiclusterError if that fails.
    """
    snapshot = cluster.fetch_snapshot()
    holder = holder_of(snapshot, address)
    views = (view for view in snapshot.services if view.address == address)
    nodes_without_data = {report.node for view in views for report in view.nodes if report.find_reason(Code.DATA_ELSEWHERE)}
    if holder in nodes_without_data and not target_node:  # an address does not follow the data of stopped services
        target_node = next((node for node in volume.nodes if node not in nodes_without_data), "")
    if holder and target_node not in ("", holder):
        cluster.ask(holder, Move(address, target_node, identity=cluster.identity))
        holder = target_node if cluster.wait_until_held(address, target_node) else None
    if holder not in volume.nodes:
        raise PiclusterError(
            f"{target_node or 'a node with the volume'} did not take over the address {address}. See picluster services"
        )
    return str(holder)
