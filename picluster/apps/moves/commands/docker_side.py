"""Stops the containers of a group of apps on their machine with Docker, and starts them again.

A note on that machine says how to undo the stop. It names services, since containers get new IDs when they are recreated.
Each line is `SERVICE POLICY running|stopped`.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from picluster.apps.migrations import convert_stop_note
from picluster.apps.moves.projects import COMPOSE_LABEL_PREFIX, MOVED_NETWORK, OldContainer, OldProject
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.dialogue import show_message, show_progress
from picluster.core.frozen import frozen_dataclass
from picluster.core.texts.amounts import join_with_and
from picluster.errors import PiclusterError

NO_RESTART = "no"


@frozen_dataclass
class RunState:
    """A container's restart policy, and whether it runs."""

    restart: str
    is_running: bool


def find_states_before_stop(note: str, containers: Sequence[OldContainer]) -> dict[str, RunState]:
    """Return each service's restart policy, and whether it ran, before any attempt at a move stopped it.

    This merges the note of an earlier attempt with the containers' present state. Raises PiclusterError if the note is
    damaged.
    """
    policies, running = _parse_stop_note(convert_stop_note(note, {one.id: one.part for one in containers}))
    policies |= {container.part: container.restart for container in containers if container.restart != NO_RESTART}
    running |= {container.part for container in containers if container.is_running}
    parts = [container.part for container in containers]
    return {part: RunState(policies.get(part, NO_RESTART), part in running) for part in parts}


def format_stop_note(states: Mapping[str, RunState]) -> str:
    """Return the text of the stop note, with a line `SERVICE POLICY running|stopped` for each service."""
    return "\n".join(
        f"{part} {state.restart} {'running' if state.is_running else 'stopped'}" for part, state in states.items()
    )


def _parse_stop_note(lines: Sequence[str]) -> tuple[dict[str, str], set[str]]:
    """Parse a stop note into the restart policies by service, and the services that ran. Raises PiclusterError."""
    policies: dict[str, str] = {}
    running: set[str] = set()
    for line in lines:
        match line.split():
            case [part, policy, "running"]:
                policies[part] = policy
                running.add(part)
            case [part, policy, "stopped"]:
                policies[part] = policy
            case _:
                fix = "Delete .picluster-stopped-* in root's home there, and run docker compose up -d --force-recreate"
                raise PiclusterError(f"the record of an earlier move is damaged. {fix}")
    return policies, running


SET_NOTE_PATH = 'note="$HOME/.picluster-stopped-$1"'
READ_NOTE = f'{SET_NOTE_PATH}; [ ! -e "$note" ] || cat "$note"'
WRITE_NOTE = (
    f'{SET_NOTE_PATH}; printf "%s\\n" "$2" >"$note.new" && sync "$note.new" && mv "$note.new" "$note" && sync "$HOME"'
)
DELETE_NOTE = f'{SET_NOTE_PATH}; rm -f "$note"'
STOP_CONTAINERS = """docker update --restart=no $* || exit
for containers; do (for container in $containers; do docker stop "$container" || exit; done) & jobs="$jobs $!"; done
code=0; for job in $jobs; do wait "$job" || code=1; done; exit $code"""
"""Each argument has the IDs of one project. Projects stop side by side, since each container may take ten seconds."""
BLOCK_CONTAINERS = f'for container; do docker network connect {MOVED_NETWORK} "$container" || exit; done'
BLOCK_NETWORKS = f"""set -e; project=$1; shift
list() {{ docker network ls --format '{{{{.Name}}}}' "$@"; }}
own=$(list --filter "label={COMPOSE_LABEL_PREFIX}project=$project")
all=$(list)
for network; do
    if echo "$own" | grep -qxF "$network"; then docker network rm "$network"
    elif echo "$all" | grep -qxF "$network"; then continue; fi
    docker network create --config-only --label "{MOVED_NETWORK}=$project" "$network"
done"""
"""Of the networks after `$1`, this replaces those of the project `$1`, and those that are gone, by ones that no container
can join. Compose then creates no container, and neither `down` nor a pruning deletes such a network."""
RELEASE_NETWORKS = f'docker network ls --quiet --filter "label={MOVED_NETWORK}=$1" | xargs -r docker network rm'


@dataclass(frozen=True)
class DockerSide:
    """The Docker containers of the apps that move. Implements `picluster.apps.moves.sequence.Docker`.

    Containers that were left out of an app are not touched.
    """

    host: DockerHost
    parts: Mapping[str, Sequence[str]]
    """The Compose services of each project, in the order in which they start."""

    def list_containers(self) -> dict[str, list[OldContainer]]:
        """Ask Docker for the apps' containers, and return them by project, in the order in which they start."""
        containers_by_project = {project.name: project.containers for project in self.host.read_projects()}
        return {
            name: [
                container for part in parts for container in containers_by_project.get(name, ()) if container.part == part
            ]
            for name, parts in self.parts.items()
        }

    def list_running_containers(self) -> list[str]:
        """Return the names of the apps' containers that run under Docker now."""
        projects = self.list_containers().values()
        return [container.name for containers in projects for container in containers if container.is_running]

    def stop(self) -> None:
        """Record on the host how the containers run, stop them so that neither Docker nor a script starts them again, and
        check that they have stopped."""
        show_progress(f"stopping {join_with_and(self.parts)} on {self.host.name}")
        arguments = []
        for name, containers in self.list_containers().items():
            if containers:
                states = find_states_before_stop(self.host.run_script(READ_NOTE, name), containers)
                self.host.run_script(WRITE_NOTE, name, format_stop_note(states))
                arguments.append(" ".join(container.id for container in reversed(containers)))
        if arguments:
            self.host.run_script(STOP_CONTAINERS, *arguments)
        with suppress(PiclusterError):  # `block_starts` tries again, and reports it
            self._block_containers()
        self.check_stopped()

    def block_starts(self) -> None:
        """Make it fail to start the stopped containers, and to create new ones. If that cannot be done, say so."""
        try:
            self._block_containers()
            projects = self.host.read_projects()
            moved = {container.id for containers in self.list_containers().values() for container in containers}
            for project in projects:
                if project.name in self.parts and all(container.id in moved for container in project.containers):
                    of_others = _list_networks(other for other in projects if other is not project)
                    self.host.run_script(BLOCK_NETWORKS, project.name, *sorted(_list_networks([project]) - of_others))
        except PiclusterError as error:
            show_message(f"! Docker may still be able to start {join_with_and(self.parts)} because a step failed {error}")

    def release_networks(self) -> None:
        """Let Compose create containers again."""
        for name in self.parts:
            self.host.run_script(RELEASE_NETWORKS, name)

    def _block_containers(self) -> None:
        containers = (container for containers in self.list_containers().values() for container in containers)
        if ids := [container.id for container in containers if container.can_be_blocked and not container.is_running]:
            self.host.run_script(BLOCK_CONTAINERS, *ids)

    def check_stopped(self) -> None:
        """Raise PiclusterError if any of the apps' containers runs under Docker."""
        if running := self.list_running_containers():
            problem = f"something has started {join_with_and(running)} on {self.host.name}, such as a systemd unit"
            raise PiclusterError(f"{problem}. Disable it")

    def has_note(self) -> bool:
        """Return whether the host still has a note from an earlier `stop` of one of the projects."""
        return any(self.host.run_script(READ_NOTE, name) for name in self.parts)

    def undo_stop(self) -> None:
        """Restore the containers' restart policies, and start those that ran before `stop`.

        A container that does not start does not hold up the others. PiclusterError names all failures at the end.
        """
        show_progress(f"starting {join_with_and(self.parts)} on {self.host.name} again")
        failures = []
        for name, containers in self.list_containers().items():
            states = find_states_before_stop(self.host.run_script(READ_NOTE, name), containers)
            if not containers:
                failures.append(f"{name} has no containers on {self.host.name}. Run docker compose up -d there")
            for container in containers:
                state = states[container.part]
                try:
                    if container.is_blocked:
                        self.host.run_script('docker network disconnect --force "$1" "$2"', MOVED_NETWORK, container.id)
                    self.host.run_script('docker update --restart="$1" "$2"', state.restart, container.id)
                    if state.is_running:
                        self.host.run_script('docker start "$1"', container.id)
                except PiclusterError as error:
                    failures.append(f"{container.name} failed to start {error}")
        if failures:
            raise PiclusterError("\n".join(failures))

    def delete_note(self) -> None:
        """Delete the notes on the host in which `stop` recorded how the containers ran."""
        for name in self.parts:
            self.host.run_script(DELETE_NOTE, name)


def _list_networks(projects: Iterable[OldProject]) -> set[str]:
    return {network.name for project in projects for container in project.containers for network in container.networks}


def require_docker_project(host: DockerHost, name: str) -> OldProject:
    """Return the host's Docker project with this name. Raises PiclusterError if there is none."""
    if (project := host.read_project(name)) is None:
        raise PiclusterError(
            f"Docker on {host.name} has no project {name}. Run docker compose create in the project's folder"
        )
    return project
