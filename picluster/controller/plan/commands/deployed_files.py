"""Compares the files in the inventory's folder with those that the services have on the Pis."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from picluster.controller.cluster.installed_files import InstalledFiles, fetch_installed_files
from picluster.controller.cluster.installed_inventory import InstalledServices
from picluster.core.console.dialogue import show_message
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.calls import send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S, GetFacts
from picluster.services.commands.container_images import open_container_images
from picluster.services.install.service_files import read_available_service_files


def fetch_deployed_files(
    session: Session, installed: InstalledServices, *, services: Collection[str] | None = None, own: Collection[str] = ()
) -> InstalledFiles:
    """Return what the Pis have in place of the owner's edited files, for all `services` or the named ones.

    The secrets in `own` are left out.
    """
    inventory = installed.merge_into(*read_for_nodes(session.path))[0]

    def ask(names: Collection[str], question: FactsQuery) -> Mapping[str, Facts]:
        nodes = [node for node in inventory.nodes if node.name in names]
        outcomes = send_quietly(session.pool, nodes, GetFacts(question), FACTS_TIMEOUT_S)
        return {name: outcome.value for name, outcome in outcomes.items() if outcome.value is not None}

    return fetch_installed_files(
        [
            replace(service, secrets=tuple((path, name) for path, name in service.secrets if name not in own))
            for service in inventory.services
            if services is None or service.name in services
        ],
        read_available_service_files(inventory, session.path, session.secrets),
        open_container_images(session.path, show_message).notes,
        inventory.node_names,
        ask,
    )
