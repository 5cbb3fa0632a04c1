"""An agent's answer to a status request (`picluster.agent.control`), as a value."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.model.vitals import CompanionStatus
from picluster.errors import ControlError


@frozen_dataclass
class AgentStatus:
    cluster: ClusterSnapshot
    """The cluster, as this agent sees it."""
    node: str = ""
    configuration: str = ""
    """The digest of the files that the agent runs with."""
    not_believed: Mapping[str, int] = field(default_factory=dict, hash=False)
    """How many datagrams the agent has dropped, by reason."""
    leaving: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The addresses that it is handing over, each with the progress of its data."""
    stayed: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The addresses whose last handover was cancelled, each with the reason."""
    companion: CompanionStatus | None = None
    """None unless a companion reports that runs with the same files as the agent."""


def read_status(answer: object) -> AgentStatus:
    """Parse an agent's JSON answer to a status request.

    Raises ControlError if this version cannot read the answer. Only `cluster` is required.
    """
    status = answer if isinstance(answer, Mapping) else {}
    dropped_counts = status.get("not_believed")
    try:
        return AgentStatus(
            from_plain(ClusterSnapshot, status["cluster"]),
            str(status.get("node", "")),
            str(status.get("configuration", "")),
            {str(reason): int(count) for reason, count in dropped_counts.items()}
            if isinstance(dropped_counts, Mapping)
            else {},
            dict(status.get("leaving", {})),
            dict(status.get("stayed", {})),
            from_plain(CompanionStatus, status["companion"]) if status.get("companion") else None,
        )
    except (LookupError, TypeError, ValueError) as error:
        raise ControlError(
            "cannot read the agent's status: the agent's version differs from this program's. Restart both after an upgrade"
        ) from error
