"""Finds out what is left: which nodes answer, what they have, and which backups there are."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import replace

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import build_agent_report
from picluster.backup.commands.chosen_version import list_service_versions
from picluster.backup.commands.over_ssh import open_data_nodes
from picluster.backup.requests import ListBackups
from picluster.backup.versions import Version
from picluster.controller.cluster.installed_inventory import InstalledServices, find_installed_services
from picluster.controller.edits.holdings import Holdings
from picluster.controller.edits.missing_files import require_app_files
from picluster.controller.recovery.surviving_state import (
    CANNOT_LIST_YET,
    SurvivingState,
    add_repository_listing,
    add_stops,
    build_holdings_request,
    build_surviving_state,
)
from picluster.core.model.inventory import Inventory
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.system.network.tcp_check import probe_host_by_tcp
from picluster.core.texts.amounts import join_with_and
from picluster.errors import AccessError, LoginError, NotStartedError, PiclusterError, TrustError
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send

ASK_S = 60.0
PROBE_S = 2.0


def survey_cluster(session: Session, agents: Cluster, choices: Mapping[str, str], *, with_edits: bool) -> SurvivingState:
    """Find out which nodes answer, what data they have, which services run, and which backups exist.

    `choices` has the owner's `--use` values by app. The services are those that the Pis have installed, or with `with_edits`
    those of the owner's file. Raises PiclusterError if a node that cannot be asked may be alive, if the inventory has an
    old epoch, or if a file of an app is missing.
    """
    owner_inventory, content = read_for_nodes(session.path)
    holdings_by_node, snapshots = _query_nodes(session, agents, owner_inventory)
    installed = InstalledServices()
    if not with_edits:
        installed = find_installed_services(holdings_by_node.values(), content, inventory=owner_inventory)
    inventory = installed.merge_into(owner_inventory, content)[0]
    require_app_files(inventory, holdings_by_node.values())  # later, a refusal would end the recovery halfway
    if any(
        build_holdings_request(inventory, name) != build_holdings_request(owner_inventory, name) for name in holdings_by_node
    ):
        holdings_by_node, snapshots = _query_nodes(session, agents, inventory)
    running = {view.name for snapshot in snapshots.values() for view in snapshot.services if view.runs_on}
    views = (view for name, snapshot in snapshots.items() for view in snapshot.nodes if view.name == name)
    epochs = {view.name: view.epoch for view in views if view.epoch is not None}
    state = replace(
        build_surviving_state(owner_inventory, inventory, installed, holdings_by_node, choices),
        running=frozenset(running),
        epochs=epochs,
    )
    state = add_stops(state, snapshots.values())
    session.watcher.clear_display()
    needs_backups = state.has_backups and state.services and state.nodes and not state.is_interrupted
    return replace(_add_backup_listings(session, state) if needs_backups else state, now_s=time.time())


def _query_nodes(
    session: Session, agents: Cluster, inventory: Inventory
) -> tuple[dict[str, Holdings], dict[str, ClusterSnapshot]]:
    """Return the holdings of the nodes that answer, and their agents' views of the cluster, both by node.

    Raises PiclusterError if a silent node may be alive, or if a node has another cluster or a newer inventory.
    """
    outcomes = session.pool.run_on_each(
        inventory.nodes, lambda node, shell: send(shell, build_holdings_request(inventory, node.name)), ASK_S, "asking"
    )
    holdings_by_node = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
    agents.skip_nodes(outcomes.keys() - holdings_by_node.keys())
    snapshots = {name: status.cluster for name, status in agents.fetch_statuses().items()}
    for node in (node for node in inventory.nodes if node.name not in holdings_by_node):
        failure = outcomes[node.name].failure
        if hearing := [
            name for name, snapshot in snapshots.items() if node.name in build_agent_report(name, snapshot).hears
        ]:
            fix = "Fix the login or turn the node off, then run this again"
            raise PiclusterError(
                f"{node.name} is still up: {join_with_and(hearing)} can hear its heartbeats. Login failed: {failure}\n{fix}"
            )
        is_reachable = node.address is not None and probe_host_by_tcp(node.address, node.access.port, PROBE_S)
        if (
            is_reachable
            or isinstance(failure, (LoginError, NotStartedError, TrustError))
            or not isinstance(failure, AccessError)
        ):
            fix = "Fix the problem or turn the node off. If another device now has its address, update the inventory"
            raise PiclusterError(f"{node.name} may still be running: {failure}\n{fix}")
    for name, holdings in holdings_by_node.items():
        if holdings.inventory and holdings.inventory.cluster != inventory.cluster:
            raise PiclusterError(f"{name} belongs to the cluster {holdings.inventory.cluster}. Check its address")
        if holdings.inventory and holdings.inventory.configuration.epoch > inventory.configuration.epoch:
            raise PiclusterError(f"{name} has a newer inventory than {session.path}. Use the newest copy")
    return holdings_by_node, snapshots


def _add_backup_listings(session: Session, state: SurvivingState) -> SurvivingState:
    """Ask the nodes for the backups in both repositories, and return the state with them.

    A node lists its own backups only once it is set up for a service with backups.
    """
    backup = state.inventory.backup
    assert backup is not None
    places = [
        *([] if backup.node in (*state.silent_nodes, *state.fresh_nodes) else [False]),
        *([True] if backup.also else []),
    ]
    with open_data_nodes(session.path, state.inventory) as backups:
        nodes = backups.select_nodes(state.nodes.keys() - {*state.fresh_nodes})
        for also in places:
            listings, failures = backups.ask(ListBackups(also=also), nodes)
            versions_by_node: dict[str, dict[str, list[Version]] | str] = dict.fromkeys(state.nodes, CANNOT_LIST_YET)
            versions_by_node |= {node: f"{node} cannot list the backups ({why})" for node, why in failures.items()}
            for node, answer in listings.items():
                versions_by_node[node] = {
                    service.name: list_service_versions(answer, service.name) for service in state.services
                }
            former = (name for answer in listings.values() for name in answer.former)
            state = replace(
                add_repository_listing(state, versions_by_node, also=also),
                former=tuple(dict.fromkeys((*state.former, *former))),
            )
    return state
