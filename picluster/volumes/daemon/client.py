"""Asks the replicator on behalf of DRBD and of the controller's commands:

    python3 -m picluster.volumes.daemon.client open home SERVICE

Writes wait for this program if a node falls silent. So it imports little, and not the command line with all verbs, nor the
classes of `picluster.volumes.requests`.
"""

from __future__ import annotations

import sys

from picluster.runtime.system.opening_note import note_answer, note_request
from picluster.volumes.system.replicator_request import send_request

PEER_IS_OUT = 7
"""The exit code with which the handler `fence-peer` lets DRBD write alone (man 5 drbd.conf-8.4); 1 is a refusal."""
REFUSED_ACTIONS = {
    "accept": "be accepted",
    "close": "be closed",
    "discard": "be discarded",
    "grow": "grow",
    "move": "be moved",
    "start-empty": "start empty",
}
"""The words that follow "cannot" when an action fails."""


def run_request(action: str, volume: str, service: str = "") -> int:
    """Send one request about a volume to this node's replicator, print the outcome, and return the exit code.

    `service` is the service that starts or has stopped. A start also leaves a note for the executor. `action` names the
    request, such as "open", "close" or "accept". The code is 1 after an error, `PEER_IS_OUT` after a successful "strike",
    and otherwise 0.
    """
    if is_start := action == "open" and bool(service):
        note_request(volume)
    try:
        answer = send_request({"do": action, "volume": volume, "service": service}, RuntimeError)
    except RuntimeError as error:
        answer = {"error": error}
    if is_start:
        note_answer(volume, str(answer.get("error", "")))
    if "error" in answer:
        print(f"{volume} cannot {REFUSED_ACTIONS.get(action, 'be used here')}: {answer['error']}", file=sys.stderr)
        return 1
    if "data" in answer:
        print(f"{volume}: {answer['data']}", file=sys.stderr)
    return PEER_IS_OUT if action == "strike" else 0


if __name__ == "__main__":
    sys.exit(run_request(*sys.argv[1:4]))
