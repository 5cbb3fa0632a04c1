"""Finds out what is left: which nodes answer, what they have, and which backups there are."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import replace

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import account_of
from picluster.backup.commands.chosen_version import versions_in
from picluster.backup.commands.over_ssh import cluster_at
from picluster.backup.requests import ListBackups
from picluster.backup.versions import Version
from picluster.controller.cluster.installed_inventory import Installed, installed_on
from picluster.controller.edits.holdings import Holdings
from picluster.controller.recovery.found import NOT_YET, Found, asked_of, found_with, with_backups
from picluster.core.model.inventory import Inventory
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.system.network.tcp_check import answers
from picluster.core.texts.amounts import listed
from picluster.errors import AccessError, PiclusterError, TrustError
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send

ASK_S = 60.0
KNOCK_S = 2.0


def survey(session: Session, agents: Cluster, choices: Mapping[str, str], *, with_edits: bool) -> Found:
    """Raises PiclusterError if a node that cannot be asked may be alive, or if the inventory has an old epoch."""
    own, content = read_for_nodes(session.path)
    seen, snapshots = _answering(session, agents, own)
    installed = Installed() if with_edits else installed_on(seen.values(), content)
    inventory = installed.merged(own, content)[0]
    if any(asked_of(inventory, name) != asked_of(own, name) for name in seen):
        seen, snapshots = _answering(session, agents, inventory)
    running = {view.name for snapshot in snapshots.values() for view in snapshot.services if view.runs_on}
    views = (view for name, snapshot in snapshots.items() for view in snapshot.nodes if view.name == name)
    epochs = {view.name: view.epoch for view in views if view.epoch is not None}
    found = replace(found_with(own, inventory, installed, seen, choices), running=frozenset(running), epochs=epochs)
    session.watcher.leave()
    is_wanted = found.has_backups and found.services and found.nodes and not found.is_interrupted
    return replace(_listed(session, found) if is_wanted else found, now_s=time.time())


def _answering(
    session: Session, agents: Cluster, inventory: Inventory
) -> tuple[dict[str, Holdings], dict[str, ClusterSnapshot]]:
    outcomes = session.pool.each(
        inventory.nodes, lambda node, shell: send(shell, asked_of(inventory, node.name)), ASK_S, "asking"
    )
    seen = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
    agents.leave_out(outcomes.keys() - seen.keys())
    snapshots = {name: status.cluster for name, status in agents.statuses().items()}
    for node in (node for node in inventory.nodes if node.name not in seen):
        failure = outcomes[node.name].failure
        if hearing := [name for name, snapshot in snapshots.items() if node.name in account_of(name, snapshot).hears]:
            fix = "Mend that, or switch it off, and run this again"
            raise PiclusterError(
                f"{node.name} is not gone, since {listed(hearing)} can hear it. Its login fails: {failure}\n{fix}"
            )
        is_there = node.address is not None and answers(node.address, node.access.port, KNOCK_S)
        if is_there or isinstance(failure, TrustError) or not isinstance(failure, AccessError):
            fix = "Mend that, or switch it off. If another device has its address now, change that in the inventory"
            raise PiclusterError(f"{node.name} may be alive: {failure}\n{fix}")
    for name, has in seen.items():
        if has.inventory and has.inventory.cluster != inventory.cluster:
            raise PiclusterError(f"{name} belongs to the cluster {has.inventory.cluster}. Check its address")
        if has.inventory and has.inventory.configuration.epoch > inventory.configuration.epoch:
            raise PiclusterError(f"{name} has a newer inventory than {session.path}. Use the newest copy")
    return seen, snapshots


def _listed(session: Session, found: Found) -> Found:
    """With the versions at both places. A node lists its own ones only once it is set up for a service with backups."""
    backup = found.inventory.backup
    assert backup is not None
    places = [*([] if backup.node in (*found.silent, *found.fresh) else [False]), *([True] if backup.also else [])]
    with cluster_at(session.path, found.inventory) as backups:
        nodes = backups.named(found.nodes.keys() - {*found.fresh})
        for also in places:
            said, failures = backups.ask(ListBackups(also=also), nodes)
            lines: dict[str, dict[str, list[Version]] | str] = dict.fromkeys(found.nodes, NOT_YET)
            lines |= {node: f"{node} cannot list the backups ({why})" for node, why in failures.items()}
            for node, answer in said.items():
                lines[node] = {service.name: versions_in(answer, service.name) for service in found.services}
            former = (name for answer in said.values() for name in answer.former)
            found = replace(with_backups(found, lines, also=also), former=tuple(dict.fromkeys((*found.former, *former))))
    return found
