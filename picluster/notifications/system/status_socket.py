"""The notifier's socket, by which `picluster notify` gets its status, and has it send a test."""

from __future__ import annotations

import os
import threading
from collections import deque
from collections.abc import Callable
from pathlib import Path

from picluster.core.model.serialization import to_plain
from picluster.core.requests import Answer, Request
from picluster.core.system.request_client import RequestClient
from picluster.errors import ControlError
from picluster.notifications.status import Status

SOCKET = "notifier.sock"
ANSWER_S = 10.0
START_S = 20.0
"""A test waits so long for a notifier that `up` has started a moment ago."""
NO_REACTION = "the notifier is not responding. See why: journalctl -u picluster-notifier"


class GetStatus(Request, do="status"):
    """A request for the notifier's `Status`."""


class SendTest(Request, do="test"):
    """A request for a test message. The answer is the `Status` once every receiver has all its messages or has refused
    one, or after `seconds`."""

    seconds: float


KINDS = (GetStatus, SendTest)


def ask_notifier(run_dir: Path, request: GetStatus | SendTest) -> Answer:
    """Send the request to the notifier on this node, and return its answer. Raises ControlError. `run_dir` is the directory
    of its socket. A test may take the request's `seconds` longer to answer."""
    wait_s = request.seconds if isinstance(request, SendTest) else 0.0
    client = RequestClient(str(run_dir / SOCKET), "notifier", "picluster-notifier", ControlError)
    return client.ask(request, wait_s + 2 * ANSWER_S, min(wait_s, START_S))


class StatusBoard:
    """Passes the status and test requests between the notifier's loop and the threads that answer requests."""

    def __init__(self, wake: Callable[[], None]) -> None:
        self.tests: deque[str] = deque()
        """The IDs of the test messages that the loop is to send."""
        self._wake = wake
        self._changed = threading.Condition()
        self._status: Status | None = None

    def publish(self, status: Status) -> None:
        """Store the notifier's latest status, and wake the threads that wait for it."""
        with self._changed:
            self._status = status
            self._changed.notify_all()

    def answer(self, request: Request) -> Answer:
        """Return the notifier's status; for a `SendTest`, first have a test message sent and wait for its result.

        Raises ControlError if the notifier's loop does not react.
        """
        status = self._wait_for_status(lambda _status: True, ANSWER_S)
        if isinstance(request, SendTest):
            message_id = f"test-{os.urandom(4).hex()}"
            attempts_before = {receiver.id: receiver.attempts for receiver in status.receivers}
            self.tests.append(message_id)
            self._wake()
            status = self._wait_for_status(
                lambda latest: (
                    message_id in latest.messages
                    and all(receiver.has_result(attempts_before) for receiver in latest.receivers)
                ),
                request.seconds,
            )
            if message_id not in status.messages:
                raise ControlError(NO_REACTION)
        answer = to_plain(status)
        assert isinstance(answer, dict)
        return answer

    def _wait_for_status(self, is_final: Callable[[Status], bool], timeout_s: float) -> Status:
        """Wait until `is_final` accepts the status or the time is up, and return the latest status.

        Raises ControlError if none was ever published.
        """
        with self._changed:
            self._changed.wait_for(lambda: self._status is not None and is_final(self._status), timeout_s)
            if self._status is None:
                raise ControlError(NO_REACTION)
            return self._status
