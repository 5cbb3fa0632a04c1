"""The note on a machine with Docker that says how to undo the stop of a project's containers.

It names services, since containers get new IDs when they are recreated. Each line is `SERVICE POLICY running|stopped`.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from picluster.apps.migrations import convert_stop_note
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
