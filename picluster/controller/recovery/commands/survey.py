"""Finds out what is left: which nodes answer, what they have, and which backups there are."""

from __future__ import annotations

import argparse
import time
from collections.abc import Collection
from dataclasses import dataclass, replace
from pathlib import Path

from picluster.agent.clients.cluster import Cluster
from picluster.agent.clients.health import account_of
from picluster.backup.commands.awaited_restores import AwaitedRestores
from picluster.backup.commands.chosen_services import known_services
from picluster.backup.commands.chosen_version import versions_in
from picluster.backup.commands.over_ssh import cluster
from picluster.backup.versions import Version
from picluster.controller.edits.holdings import Holdings, read_holdings
from picluster.controller.recovery.decision import Found, Source, decide
from picluster.core.model.inventory import Node
from picluster.core.system.network.tcp_check import answers
from picluster.core.texts.amounts import listed
from picluster.errors import AccessError, PiclusterError, TrustError
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.node_client import refuse
from picluster.provision.nodes.shell import Shell

ASK_S = 60.0
KNOCK_S = 2.0


def survey(there: Session, agents: Cluster) -> Found:
    """Raises PiclusterError if a node that cannot be asked may be alive, or if the inventory is an old copy."""
    inventory = there.inventory
    outcomes = there.pool.each(inventory.nodes, _ask, ASK_S, "asking")
    seen = {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}
    agents.leave_out(outcomes.keys() - seen.keys())
    snapshots = {name: status.cluster for name, status in agents.statuses().items()}
    for node in (node for node in inventory.nodes if node.name not in seen):
        failure = outcomes[node.name].failure
        if hearing := [name for name, snapshot in snapshots.items() if node.name in account_of(name, snapshot).hears]:
            mend = "Mend that, or switch it off, and run this again"
            raise PiclusterError(
                f"{node.name} is not gone, since {listed(hearing)} can hear it. Its login fails: {failure}\n{mend}"
            )
        is_there = node.address is not None and answers(node.address, node.access.port, KNOCK_S)
        if is_there or isinstance(failure, TrustError) or not isinstance(failure, AccessError):
            mend = "Mend that, or switch it off. If another device has its address now, change that in the inventory"
            raise PiclusterError(f"{node.name} may be alive: {failure}\n{mend}")
    for name, has in seen.items():
        if has.inventory and has.inventory.cluster != inventory.cluster:
            raise PiclusterError(f"{name} belongs to the cluster {has.inventory.cluster}. Check its address")
        if has.inventory and has.inventory.configuration.epoch > inventory.configuration.epoch:
            raise PiclusterError(f"{name} has a newer inventory than {there.path}. Use the newest copy")
    running = {view.name for snapshot in snapshots.values() for view in snapshot.services if view.runs_on}
    awaited = AwaitedRestores(there.path).read()
    views = (view for name, snapshot in snapshots.items() for view in snapshot.nodes if view.name == name)
    epochs = {view.name: view.epoch for view in views if view.epoch is not None}
    found = Found(
        inventory, known_services(inventory, ()), seen, frozenset(running), awaited, now_s=time.time(), epochs=epochs
    )
    if found.has_backups and any(rescue.source in (Source.OLDER_COPY, Source.BACKUP) for rescue in decide(found).rescues):
        there.watcher.leave()
        return replace(found, backups=list_backups(there.path, found, seen.keys() - set(found.fresh)).newest)
    return found


def _ask(_node: Node, shell: Shell) -> Holdings:
    said = list(shell.talk({"do": "holdings", "paths": []}))
    for answer in said:
        refuse(answer)
    return read_holdings(said[-1])


@dataclass(frozen=True, slots=True)
class Listing:
    newest: dict[tuple[str, str], Version]
    """By service and node, the newest version without a mark; failing that, the newest."""
    able: frozenset[tuple[str, str]] = frozenset()
    """Services and the nodes that could restore them now."""
    also: bool = False
    """Whether these are the versions of the second place."""
    failure: str = ""
    """Why no node lists any."""


def list_backups(path: Path, found: Found, names: Collection[str]) -> Listing:
    """As these nodes see them, at the first place that has any."""
    backup, failure = found.inventory.backup, ""
    assert backup is not None
    places = [] if backup.node in (*found.silent, *found.fresh) else [False]
    with cluster(argparse.Namespace(inventory=path), ()) as there:
        nodes = there.named(names)
        for also in (*places, *([True] if backup.also else [])) if nodes else ():
            said, failures = there.run(["backup", "--list", *(["--also"] if also else [])], nodes)
            lines = {
                (service.name, node): versions_in(said[node], service.name) for node in said for service in found.services
            }
            newest = {key: max(reversed(line), key=lambda version: not version.marks) for key, line in lines.items() if line}
            if newest:
                able = frozenset((service, node) for node, answer in said.items() for service in answer.get("able", ()))
                return Listing(newest, able, also)
            failure = failure or "; ".join(failures.values())
    return Listing({}, failure=failure)
