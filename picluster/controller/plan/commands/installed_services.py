"""Asks the nodes for their services and those services' files, for commands that leave some of them as they are."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import replace

from picluster.controller.cluster.installed_files import InstalledFiles, fetch_installed_files
from picluster.controller.cluster.installed_inventory import (
    InstalledServices,
    find_installed_services_except,
)
from picluster.controller.edits.holdings import request_holdings
from picluster.controller.plan.commands.up_settings import UpSettings
from picluster.core.console.dialogue import show_message
from picluster.errors import PiclusterError
from picluster.inventory.apps import services_named
from picluster.inventory.files import read_for_nodes
from picluster.provision.commands.ssh_session import Session
from picluster.provision.facts import Facts, FactsQuery
from picluster.provision.nodes.calls import send, send_quietly
from picluster.provision.nodes.node_client import FACTS_TIMEOUT_S
from picluster.provision.nodes.requests import call
from picluster.provision.remote.facts import collect_facts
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
        outcomes = send_quietly(session.pool, nodes, call(collect_facts, question), FACTS_TIMEOUT_S)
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


ASK_S = 60.0


def keep_other_apps(session: Session, settings: UpSettings) -> UpSettings:
    """Return settings by which only the named apps get their edits. The reverse proxy and DNS follow, with their deployed
    files."""
    installed = _fetch_installed_except_named(session, settings)
    inventory = installed.merge_into(*read_for_nodes(session.path))[0]
    named = {service.name for name in settings.names for service in services_named(inventory, name)}
    following = [service.name for service in inventory.services if service.generated_files and service.name not in named]
    # Lists of users belong to the sites of the named apps too.
    own = [name for service in inventory.services if service.answers_at for _, name in service.secrets]
    files = fetch_deployed_files(session, installed, services=following, own=own)
    return replace(settings, installed=installed, installed_files=files, keeps_versions=True)


def _fetch_installed_except_named(session: Session, settings: UpSettings) -> InstalledServices:
    """Ask the nodes for the services that they run, and return these with only the named apps taken from the owner's
    file.

    Raises PiclusterError if no node that answers is set up.
    """
    inventory, content = read_for_nodes(session.path)
    outcomes = session.pool.run_on_each(
        inventory.nodes, lambda _, shell: send(shell, request_holdings()), ASK_S, "asking"
    ).values()
    names = [service.app_name for name in settings.names for service in services_named(inventory, name)]
    installed = find_installed_services_except(
        names, (outcome.value for outcome in outcomes if outcome.value), inventory, content
    )
    if not any(outcome.value and outcome.value.inventory for outcome in outcomes):
        raise PiclusterError("none of the reachable Pis is set up yet. Run picluster up without an app name")
    return installed
