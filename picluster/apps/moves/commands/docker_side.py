"""Stops the containers of a group of apps on their machine with Docker, and starts them again."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.stop_notes import find_states_before, write_note
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.console.dialogue import show_message
from picluster.core.texts.amounts import listed
from picluster.errors import PiclusterError

NOTE = 'note="$HOME/.picluster-stopped-$1"'
READ_NOTE = f'{NOTE}; [ ! -e "$note" ] || cat "$note"'
WRITE_NOTE = f'{NOTE}; printf "%s\\n" "$2" >"$note.new" && sync "$note.new" && mv "$note.new" "$note" && sync "$HOME"'
DELETE_NOTE = f'{NOTE}; rm -f "$note"'
STOP = """docker update --restart=no $* || exit
for containers; do (for container in $containers; do docker stop "$container" || exit; done) & jobs="$jobs $!"; done
code=0; for job in $jobs; do wait "$job" || code=1; done; exit $code"""
"""Each argument has the IDs of one project. Projects stop side by side, since each container may take ten seconds."""


@dataclass(frozen=True)
class DockerSide:
    """Implements `picluster.apps.moves.sequence.Docker`. Containers that were left out of an app are not touched."""

    host: DockerHost
    parts: Mapping[str, Sequence[str]]
    """By project, its services in the order of their start."""

    def list_containers(self) -> dict[str, list[OldContainer]]:
        """Return them by project, in the order of their start."""
        projects = {project.name: project.containers for project in self.host.projects()}
        return {
            name: [container for part in parts for container in projects.get(name, ()) if container.part == part]
            for name, parts in self.parts.items()
        }

    def list_running(self) -> list[str]:
        projects = self.list_containers().values()
        return [container.name for containers in projects for container in containers if container.is_running]

    def stop(self) -> None:
        show_message(f"stopping {listed(self.parts)} on {self.host.name}")
        arguments = []
        for name, containers in self.list_containers().items():
            if containers:
                states = find_states_before(self.host.output(READ_NOTE, name), containers)
                self.host.output(WRITE_NOTE, name, write_note(states))
                arguments.append(" ".join(container.id for container in reversed(containers)))
        if arguments:
            self.host.output(STOP, *arguments)
        self.check_stopped()

    def check_stopped(self) -> None:
        if running := self.list_running():
            problem = f"something has started {listed(running)} on {self.host.name}, such as a unit of systemd"
            raise PiclusterError(f"{problem}. Switch that off")

    def has_note(self) -> bool:
        return any(self.host.output(READ_NOTE, name) for name in self.parts)

    def undo_stop(self) -> None:
        """Go on after a container that does not start, so that the others run."""
        show_message(f"starting {listed(self.parts)} on {self.host.name} again")
        failures = []
        for name, containers in self.list_containers().items():
            states = find_states_before(self.host.output(READ_NOTE, name), containers)
            if not containers:
                failures.append(f"{name} has no containers on {self.host.name}. Run docker compose up -d there")
            for container in containers:
                state = states[container.part]
                try:
                    self.host.output('docker update --restart="$1" "$2"', state.restart, container.id)
                    if state.is_running:
                        self.host.output('docker start "$1"', container.id)
                except PiclusterError as error:
                    failures.append(f"{container.name} does not start {error}")
        if failures:
            raise PiclusterError("\n".join(failures))

    def delete_note(self) -> None:
        for name in self.parts:
            self.host.output(DELETE_NOTE, name)


def old_project(host: DockerHost, name: str) -> OldProject:
    if (project := host.project(name)) is None:
        raise PiclusterError(f"Docker on {host.name} has no project {name}. Run docker compose create in its folder there")
    return project
