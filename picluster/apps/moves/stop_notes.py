"""The note on a machine with Docker that says how to undo the stop of a project's containers.

It names services, since containers get new IDs when they are recreated. Each line is `SERVICE POLICY running|stopped`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.apps.moves.projects import OldContainer
from picluster.core.frozen import frozen_dataclass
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
    policies, running = _parse_stop_note(note, {container.id: container.part for container in containers})
    policies |= {container.part: container.restart for container in containers if container.restart != NO_RESTART}
    running |= {container.part for container in containers if container.is_running}
    parts = [container.part for container in containers]
    return {part: RunState(policies.get(part, NO_RESTART), part in running) for part in parts}


def format_stop_note(states: Mapping[str, RunState]) -> str:
    """Return the text of the stop note, with a line `SERVICE POLICY running|stopped` for each service."""
    return "\n".join(
        f"{part} {state.restart} {'running' if state.is_running else 'stopped'}" for part, state in states.items()
    )


def _parse_stop_note(note: str, parts_by_id: Mapping[str, str]) -> tuple[dict[str, str], set[str]]:
    """Parse a stop note into the restart policies by service, and the services that ran. Raises PiclusterError.

    The notes of release 0.5.0 have Docker commands with container IDs. `parts_by_id` translates those into services, and an
    unknown ID gives an empty name.
    """
    policies: dict[str, str] = {}
    running: set[str] = set()
    for line in note.splitlines():
        match line.split():
            case ["docker", "update", option, container_id]:
                policies[parts_by_id.get(container_id, "")] = option.removeprefix("--restart=")
            case ["docker", "start", container_id]:
                running.add(parts_by_id.get(container_id, ""))
            case [part, policy, "running"]:
                policies[part] = policy
                running.add(part)
            case [part, policy, "stopped"]:
                policies[part] = policy
            case _:
                fix = "Delete .picluster-stopped-* in root's home there, and run docker compose up -d --force-recreate"
                raise PiclusterError(f"the record of an earlier move is damaged. {fix}")
    return policies, running
