"""Observes containers under Docker, or on the Pis. Whatever fails there is returned as unknown."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.agent.clients.cluster import Cluster
from picluster.apps.moves.commands.old_proxy import Member
from picluster.apps.moves.proof.inside import RUN_INPUT, LookInside, Search, read_views, write_script
from picluster.apps.moves.proof.observation import ContainerView, InsideView, Part, Unknown
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.conditions.working import observe_containers
from picluster.core.model.inventory import Node
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.control import view_of

LOOK_S = 600.0
Views = dict[Part, ContainerView | Unknown]


def observe_docker(members: Sequence[Member], searches: Mapping[Part, Search]) -> Views:
    views: Views = {}
    for host in dict.fromkeys(host for _, host, _ in members):
        apps = {project.name: app.name for app, other, project in members if other is host}
        asked = {part: search for part, search in searches.items() if part.app in apps.values()}
        try:
            views |= dict.fromkeys(asked, ContainerView(works=False)) | _observe_host(host, apps, asked)
        except PiclusterError as error:
            views |= dict.fromkeys(asked, Unknown(f"a command fails {error}"))
    return views


def _observe_host(host: DockerHost, apps: Mapping[str, str], searches: Mapping[Part, Search]) -> Views:
    projects = {apps[project.name]: project for project in host.projects() if project.name in apps}
    containers = {
        part: container
        for part in searches
        if part.app in projects and (container := projects[part.app].container(part.name))
    }
    running = {container.id: searches[part] for part, container in containers.items() if container.process_id}
    insides = (
        read_views(host.output(RUN_INPUT, fed=write_script("docker", running)).splitlines(), running) if running else {}
    )
    return {
        part: ContainerView(
            not container.has_failed and container.health != "unhealthy",
            container.health == "starting" and not container.has_failed,
            insides.get(container.id),
        )
        for part, container in containers.items()
    }


def observe_pis(session: Session, searches: Mapping[Part, Search]) -> Views:
    apps = apps_of(session.inventory)
    try:
        snapshot = Cluster(session.pool, session.inventory).snapshot()
        services = {part: view_of(snapshot, apps[part.app].parts[part.name]) for part in searches}
    except PiclusterError as error:
        return dict.fromkeys(searches, Unknown(str(error)))
    holders = {part: service.active_on[0] for part, service in services.items() if service.active_on}

    def look(node: Node, shell: Shell) -> dict[str, InsideView | Unknown | None]:
        return send(
            shell, LookInside({services[part].name: searches[part] for part in holders if holders[part] == node.name})
        )

    nodes = [node for node in session.inventory.nodes if node.name in holders.values()]
    outcomes = session.pool.each(nodes, look, LOOK_S, quietly=True)
    working = observe_containers(services.values())
    views: Views = {}
    for part, service in services.items():
        inside: InsideView | Unknown | None = None
        if outcome := outcomes.get(holders.get(part, "")):
            inside = outcome.value[service.name] if outcome.value else Unknown(f"{holders[part]} fails: {outcome.failure}")
        is_starting = not service.runs_on and not any(report.state.is_trouble for report in service.nodes)
        views[part] = ContainerView(working[service.name], is_starting, inside)
    return views
