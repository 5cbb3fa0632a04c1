"""Observes containers under Docker, or on the Pis. Whatever fails there is returned as unknown."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.agent.clients.cluster import Cluster
from picluster.apps.moves.commands.old_proxy import GroupMember
from picluster.apps.moves.proof.observation import ContainerView, InsideView, Part, Unknown
from picluster.apps.moves.proof.observation_script import (
    RUN_INPUT,
    LookInside,
    Search,
    build_observation_script,
    parse_inside_views,
)
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.conditions.working import observe_containers
from picluster.core.model.inventory import Node
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.health.known_checks import find_starting_page
from picluster.services.orders.control import get_service_view
from picluster.services.updates.requests import CheckNow, FreshHealth

OBSERVE_TIMEOUT_S = 600.0
Views = dict[Part, ContainerView | Unknown]


def observe_docker(members: Sequence[GroupMember], searches: Mapping[Part, Search]) -> Views:
    """Return whether each container in `searches` works under Docker, and which mounts, ports and links it sees. A missing
    container counts as not working.

    If a host fails, its containers are `Unknown`.
    """
    views: Views = {}
    for host in dict.fromkeys(host for _, host, _ in members):
        apps = {project.name: app.name for app, member_host, project in members if member_host is host}
        host_searches = {part: search for part, search in searches.items() if part.app in apps.values()}
        try:
            views |= dict.fromkeys(host_searches, ContainerView(works=False)) | _observe_host(host, apps, host_searches)
        except PiclusterError as error:
            views |= dict.fromkeys(host_searches, Unknown(f"a command failed {error}"))
    return views


def _observe_host(host: DockerHost, apps_by_project: Mapping[str, str], searches: Mapping[Part, Search]) -> Views:
    """Return the health and the inside view of each container in `searches` that exists on this Docker host.

    A container without a process has no inside view.
    """
    projects = {
        apps_by_project[project.name]: project for project in host.read_projects() if project.name in apps_by_project
    }
    containers = {
        part: container
        for part in searches
        if part.app in projects and (container := projects[part.app].container_of(part.name))
    }
    searches_by_id = {container.id: searches[part] for part, container in containers.items() if container.process_id}
    inside_views = (
        parse_inside_views(
            host.run_script(RUN_INPUT, fed=build_observation_script("docker", searches_by_id)).splitlines(), searches_by_id
        )
        if searches_by_id
        else {}
    )
    return {
        part: ContainerView(
            not container.has_failed and container.health != "unhealthy",
            container.health == "starting" and not container.has_failed,
            inside_views.get(container.id),
        )
        for part, container in containers.items()
    }


def observe_pis(session: Session, searches: Mapping[Part, Search]) -> Views:
    """Return whether each container in `searches` works on the Pis, and which mounts, ports and links it sees.

    What cannot be observed is `Unknown`.
    """
    apps = apps_of(session.inventory)
    try:
        snapshot = Cluster(session.pool, session.inventory).fetch_snapshot()
        services = {part: get_service_view(snapshot, apps[part.app].parts[part.name]) for part in searches}
    except PiclusterError as error:
        return dict.fromkeys(searches, Unknown(str(error)))
    holders = {part: service.active_on[0] for part, service in services.items() if service.active_on}

    def look_into_containers(node: Node, shell: Shell) -> dict[str, InsideView | Unknown | None]:
        return send(
            shell, LookInside({services[part].name: searches[part] for part in holders if holders[part] == node.name})
        )

    nodes = [node for node in session.inventory.nodes if node.name in holders.values()]
    outcomes = session.pool.run_on_each(nodes, look_into_containers, OBSERVE_TIMEOUT_S, quietly=True)
    working = observe_containers(services.values())
    health = _check_now(session, {services[part].name: holder for part, holder in holders.items()})
    working = {name: works and name not in (*health.starting, *health.failing) for name, works in working.items()}
    views: Views = {}
    for part, service in services.items():
        inside: InsideView | Unknown | None = None
        if outcome := outcomes.get(holders.get(part, "")):
            inside = outcome.value[service.name] if outcome.value else Unknown(f"{holders[part]} failed: {outcome.failure}")
        is_starting = not service.runs_on and not any(report.state.is_trouble for report in service.nodes)
        views[part] = ContainerView(working[service.name], is_starting or service.name in health.starting, inside)
    return views


def _check_now(session: Session, holders: Mapping[str, str]) -> FreshHealth:
    """Have the nodes repeat the health checks of these services. The reports of a node may be half a minute old, and stand
    alone only if it does not answer."""
    checked = [
        service.name
        for service in session.inventory.services
        if service.name in holders and service.container and (service.container.health or find_starting_page(service))
    ]

    def check_on_node(node: Node, shell: Shell) -> FreshHealth:
        return send(shell, CheckNow(tuple(name for name in checked if holders[name] == node.name)))

    nodes = [node for node in session.inventory.nodes if node.name in map(holders.get, checked)]
    outcomes = session.pool.run_on_each(nodes, check_on_node, OBSERVE_TIMEOUT_S, quietly=True)
    answers = [outcome.value for outcome in outcomes.values() if outcome.value]
    return FreshHealth(
        tuple(name for answer in answers for name in answer.starting),
        tuple(name for answer in answers for name in answer.failing),
    )
