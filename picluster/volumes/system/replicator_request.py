"""Sends a request (`picluster.volumes.requests`) to this node's replicator.

It imports almost nothing, since a takeover waits for programs that begin with it.
"""

from __future__ import annotations

from picluster.core.model.volume_notes import RESTARTING_S, SOCKET, STARTING_S
from picluster.core.system.request_client import RequestClient

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping
    from typing import Any


RUN_PLACE = "/run/picluster-volumes"


def send_request(
    request: Mapping[str, str], error: type[Exception], place: str = RUN_PLACE, answer_s: float = 3_600.0
) -> dict[str, Any]:
    """Send a request to this node's replicator, and return its answer. Raises `error` if the replicator refuses, or does not
    run.

    `place` is the folder of the replicator's socket, and `answer_s` the longest wait for the answer.
    """
    client = RequestClient(f"{place}/{SOCKET}", "replicator", "picluster-volumes", error, confirms=False)
    return client.ask(request, answer_s, RESTARTING_S if request["do"] == "close" else STARTING_S)
