"""The proof of one move of a group of apps, to the Pis or back to Docker.

It observes the containers on both sides. Whatever fails there counts as unknown.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from functools import partial
from operator import attrgetter
from typing import Self

from picluster.agent.clients.cluster import Cluster
from picluster.apps.moves.commands.old_proxy import GroupMember, find_machine_address
from picluster.apps.moves.old_routes import read_old_routes
from picluster.apps.moves.proof.comparison import (
    Finding,
    ProofResult,
    await_equality,
    choose_watched_entrances,
    compare_observations,
    list_doubts,
)
from picluster.apps.moves.proof.observation import (
    ContainerView,
    Entrance,
    InsideView,
    MountView,
    Observation,
    Part,
    Questions,
    Unknown,
)
from picluster.apps.moves.proof.observation_script import (
    RUN_INPUT,
    LookInside,
    Search,
    build_observation_script,
    parse_inside_views,
)
from picluster.apps.moves.proof.questions import Machine, Move, MovingPart
from picluster.apps.moves.system.docker_host import THIS_MACHINE, DockerHost
from picluster.apps.moves.system.visitor import OutageClient, probe_entrance, probe_first_time
from picluster.core.conditions.working import observe_containers
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.model.inventory import Inventory, Node
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.provision.commands.ssh_session import Session
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.shell import Shell
from picluster.services.health.answers import Answer
from picluster.services.health.known_checks import find_starting_page
from picluster.services.orders.control import get_service_view
from picluster.services.updates.requests import CheckNow, FreshHealth

OBSERVE_TIMEOUT_S = 600.0
Views = dict[Part, ContainerView | Unknown]


LOGIN_ADDRESS = 'set -- $SSH_CONNECTION; echo "${3:-127.0.0.1}"'
PARALLEL_REQUESTS = 8
PROGRESS_INTERVAL_S = 10.0
Observer = Callable[[Mapping[Part, Search]], Views]


class Proof:
    """Checks that apps see and answer the same after a move as before it.

    Call `observe_before` right before the stop, and `observe_after` after the start. Leaving the `with` block stops the
    client that measures the outage.
    """

    def __init__(
        self, inventory: Inventory, members: Sequence[GroupMember], pis: Observer, *, to_docker: bool = False
    ) -> None:
        """Prepare the proof for a move in either direction. `pis` is the function that observes containers on the Pis."""
        self._inventory = inventory
        self._members = members
        self._to_docker = to_docker
        docker: Observer = partial(observe_docker, members)
        self._observe_old = pis if to_docker else docker
        self._observe_new = docker if to_docker else pis
        self._machines: dict[DockerHost, Machine] = {}
        self._questions = Questions()
        self._before = Observation()
        self._after = Observation()
        self._doubts: list[str] = []
        self._closed_routes: dict[str, set[str]] = {}
        self._outage_client = OutageClient({})
        self._shown_findings: set[Finding] = set()
        self._shown_s = 0.0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._outage_client.stop()

    def observe_before(self) -> list[str]:
        """Record the apps' mounts, ports, links and routes before the move, and begin to measure the outage.

        Returns a sentence for each thing that cannot be proved. Raises PiclusterError if Docker does not answer. The
        observation is kept for `observe_after`, and replaces an earlier one together with its measuring.
        """
        show_progress(
            f"recording the mounts, ports, links and routes of {join_with_and(app.name for app, _, _ in self._members)}"
        )
        move = self._read_move()
        first_look = Observation(self._observe_old(dict.fromkeys(move.parts, Search())))
        self._questions = move.choose_questions(first_look)
        containers = Observation(self._observe_old(self._list_searches()))
        idle_apps = {part.app for part in move.parts} - containers.list_running_apps()
        entrances = [entrance for entrance in self._questions.entrances if entrance.app not in idle_apps]
        self._before = replace(
            containers, answers=_probe_in_parallel(entrances, lambda entrance: probe_first_time(entrance, entrance.old))
        )
        doubts = (*list_doubts(first_look), *list_doubts(self._before), *move.list_unprovable_routes())
        self._doubts = list(dict.fromkeys(doubt.difference for doubt in doubts))
        self._closed_routes = move.list_closed_routes()
        self._outage_client.stop()
        self._outage_client = OutageClient(choose_watched_entrances(self._before))
        return self._doubts

    def observe_after(self, now_s: Callable[[], float] = time.monotonic) -> ProofResult:
        """Observe the apps on their new side until all is as before or a difference is final, and return the verdict. This
        prints its progress while it waits, and ends the measuring of the outage.

        Entrances that were not probed before, or whose proxy has not switched, are dropped from the questions. `now_s` is
        the clock for the deadlines.
        """
        show_progress("comparing the mounts, ports, links and routes")
        self._shown_s = time.monotonic()
        unswitched_hosts = self._list_hosts_with_unchanged_proxy()
        entrances = tuple(entrance for entrance in self._before.answers if entrance.needs_switch_of not in unswitched_hosts)
        self._questions = replace(self._questions, entrances=entrances)
        findings = await_equality(self._observe_and_compare, now_s, time.sleep)
        outages_s = self._outage_client.measure_outages_s(self._after)
        self._outage_client.stop()
        differences = dict.fromkeys(finding.difference for finding in findings if finding.difference)
        return ProofResult(tuple(differences), tuple(self._doubts), tuple(findings), outages_s, self._closed_routes)

    def _read_move(self) -> Move:
        hosts = dict.fromkeys(host for _, host, _ in self._members)
        self._machines = {host: _read_machine(host, self._inventory) for host in hosts}
        services = {service.name: service for service in self._inventory.services}
        parts = {}
        for app, host, project in self._members:
            machine = self._machines[host]
            current_project = next((other for other in machine.projects if other.name == project.name), project)
            for name, service in app.parts.items():
                if container := current_project.container_of(name):
                    parts[Part(app.name, name)] = MovingPart(app, services[service], container, machine)
        return Move(self._inventory, parts, self._to_docker)

    def _list_searches(self) -> dict[Part, Search]:
        """Return which mounts, files and links to look at in each container.

        Once a container has been observed, these are the files that it had and the links that worked.
        """
        searches = {}
        for part, questions in self._questions.parts.items():
            if earlier_view := self._before.find_inside_view(part):
                files = {path: list(view.files) for path, view in earlier_view.mounts.items() if isinstance(view, MountView)}
                links = tuple(link for link, is_reached in earlier_view.links.items() if is_reached is True)
                searches[part] = Search(files, links, questions.fixed_mounts)
            else:
                searches[part] = Search(dict.fromkeys(questions.mounts, ()), questions.links, questions.fixed_mounts)
        return searches

    def _list_hosts_with_unchanged_proxy(self) -> set[str]:
        """Ask the Docker hosts, and return the names of those whose reverse proxy the move has neither stopped nor started.
        A host that does not answer is left out."""
        names = set()
        for host, machine in self._machines.items():
            with suppress(PiclusterError):  # then all its routes are asked
                if replace(machine, projects=host.read_projects()).has_running_proxy == machine.has_running_proxy:
                    names.add(machine.name)
        return names

    def _observe_and_compare(self) -> list[Finding]:
        """Observe the apps once on their new side, and return the findings of the comparison with before.

        Now and then, this prints the most urgent difference as progress. None is printed twice.
        """
        containers = self._observe_new(self._list_searches())
        self._after = Observation(containers, _probe_in_parallel(self._questions.entrances, self._probe_new_side))
        findings = compare_observations(self._questions, self._before, self._after)
        most_urgent = min(
            (finding for finding in findings if finding.difference), key=attrgetter("patience_s"), default=None
        )
        if (
            most_urgent
            and most_urgent not in self._shown_findings
            and time.monotonic() >= self._shown_s + PROGRESS_INTERVAL_S
        ):
            self._shown_findings.add(most_urgent)
            self._shown_s = time.monotonic()
            show_message(most_urgent.describe_progress())
        return findings

    def _probe_new_side(self, entrance: Entrance) -> Answer | Unknown:
        """Return what a port or route answers at its new address. HTTP is sent only where it was understood before."""
        earlier_answer = self._before.answers[entrance]
        speaks_http = entrance.name or (isinstance(earlier_answer, Answer) and earlier_answer.status)
        return probe_entrance(entrance if speaks_http else replace(entrance, scheme=""), entrance.new)


class MoveProof(Proof):
    """A proof that observes the Pis through a session, and so has to be used in that session's thread."""

    def __init__(self, session: Session, members: Sequence[GroupMember], *, to_docker: bool = False) -> None:
        super().__init__(session.inventory, members, partial(_observe_pis, session), to_docker=to_docker)


def _read_machine(host: DockerHost, inventory: Inventory) -> Machine:
    """Ask a Docker host for its address, its projects and its proxy's routes."""
    projects = host.read_projects()
    home_address = find_machine_address(host, inventory)
    address = home_address or host.run_script(LOGIN_ADDRESS, as_login=True).strip()
    if host.name != THIS_MACHINE and (address.startswith("127.") or address == "::1"):
        address = ""  # the login comes through a tunnel
    return Machine(host.name, address, bool(host.node), projects, read_old_routes(projects, host.read_files, home_address))


def _probe_in_parallel(
    entrances: Iterable[Entrance], probe: Callable[[Entrance], Answer | Unknown]
) -> dict[Entrance, Answer | Unknown]:
    """Call `probe` for each port or route in a pool of threads, and return the answers by entrance."""
    executor = ThreadPoolExecutor(PARALLEL_REQUESTS)
    try:
        futures = {entrance: executor.submit(probe, entrance) for entrance in entrances}
        return {entrance: future.result() for entrance, future in futures.items()}
    finally:
        executor.shutdown(wait=False, cancel_futures=True)  # after Ctrl-C the old app has to start at once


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


def _observe_pis(session: Session, searches: Mapping[Part, Search]) -> Views:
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
