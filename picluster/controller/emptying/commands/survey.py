"""Asks the nodes for all that the emptying of one of them depends on."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress

from picluster.agent.clients.cluster import Cluster
from picluster.controller.cluster.membership import Membership
from picluster.controller.edits.guard import ANSWER_S
from picluster.controller.edits.holdings import Holdings, request_holdings
from picluster.controller.emptying.left_behind import Departure, describe_data_left_behind
from picluster.controller.emptying.plan import Situation, list_data_paths, list_groups
from picluster.core.model.inventory import Inventory, Node
from picluster.errors import ControlError
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import call
from picluster.provision.remote.facts import collect_facts
from picluster.services.volume_data.kept_data import build_kept_search
from picluster.services.volume_data.remote.kept import list_kept_data

LISTING_S = 600.0


def fetch_holdings(pool: NodePool, nodes: Iterable[Node], paths: Sequence[str] = ()) -> dict[str, Holdings]:
    """Return the answers of the nodes that give one."""
    outcomes = send_quietly(pool, nodes, request_holdings(paths), ANSWER_S)
    return {name: outcome.value for name, outcome in outcomes.items() if outcome.value}


def survey_data_left_behind(
    pool: NodePool,
    inventory: Inventory,
    node: str,
    holdings: Mapping[str, Holdings],
    *,
    moved: Collection[str] = (),
    named: Collection[str] = (),
) -> list[str]:
    """Ask the node what it has set aside, and return the lines of `describe_data_left_behind`."""
    asked_nodes = [one for one in inventory.nodes if one.name == node and node in holdings]
    listings = send_quietly(pool, asked_nodes, call(list_kept_data, build_kept_search(inventory, node)), LISTING_S)
    kept = listings[node].value if listings else None
    return describe_data_left_behind(Departure(node, inventory, holdings, kept, moved, named), time.time())


def survey_cluster(session: Session, members: Membership, node: str, *, is_gone: bool) -> Situation:
    edition = members.edition
    groups = list_groups(edition.inventory, edition.text, node)
    paths = [path for group in groups for volume in group.volumes for path in list_data_paths(volume)]
    answers = fetch_holdings(session.pool, edition.inventory.nodes, paths)
    holdings = {name: answer for name, answer in answers.items() if answer.inventory}
    devices = tuple(device for group in groups for service in group.services for device in service.devices)
    asked_nodes = [one for one in edition.inventory.nodes if one.name in holdings and devices]
    facts = send_quietly(session.pool, asked_nodes, call(collect_facts, FactsQuery(devices=devices)), FACTS_TIMEOUT_S)
    snapshot = None
    with suppress(ControlError):
        snapshot = Cluster(session.pool, edition.inventory).fetch_snapshot() if holdings else None
    return Situation(
        node,
        edition.text,
        edition.inventory,
        members.installed.merge_into(*read_for_nodes(session.path))[0],
        members.installed.differences,
        snapshot,
        holdings,
        {name: outcome.value.devices for name, outcome in facts.items() if outcome.value},
        is_gone,
    )
