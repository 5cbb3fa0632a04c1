"""Asks the nodes for all that the emptying of one of them depends on."""

from __future__ import annotations

from contextlib import suppress

from picluster.agent.clients.cluster import Cluster
from picluster.controller.cluster.membership import Membership
from picluster.controller.edits.guard import ANSWER_S
from picluster.controller.edits.requests import GetHoldings
from picluster.controller.emptying.plan import Situation, list_data_paths, list_groups
from picluster.errors import ControlError
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import FactsQuery
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S, GetFacts


def survey_cluster(session: Session, members: Membership, node: str, *, is_gone: bool) -> Situation:
    edition = members.edition
    groups = list_groups(edition.inventory, edition.text, node)
    paths = [path for group in groups for volume in group.volumes for path in list_data_paths(volume)]
    outcomes = send_quietly(session.pool, edition.inventory.nodes, GetHoldings(paths), ANSWER_S)
    holdings = {name: outcome.value for name, outcome in outcomes.items() if outcome.value and outcome.value.inventory}
    devices = tuple(device for group in groups for service in group.services for device in service.devices)
    asked_nodes = [one for one in edition.inventory.nodes if one.name in holdings and devices]
    facts = send_quietly(session.pool, asked_nodes, GetFacts(FactsQuery(devices=devices)), FACTS_TIMEOUT_S)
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
