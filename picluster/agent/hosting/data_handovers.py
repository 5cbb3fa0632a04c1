"""The agent's requests to the replicator during planned handovers (`picluster.failover.leaving`)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from picluster.core.model.executor_messages import DataSent, SendData

REPLICATOR_TIMEOUT_NS = 15_000_000_000
"""A replicator that has not answered for so long is not waited for."""


@dataclass(slots=True)
class _Pending:
    """A request that the replicator has not finished, with the time and the text of its last answer."""

    request: SendData
    heard_ns: int
    progress: str = ""


class DataHandovers:
    """The pending requests to copy data, one for each address; answers to earlier ones are ignored. No method blocks."""

    def __init__(self, ask: Callable[[SendData], object]) -> None:
        self._ask = ask
        self._number = 0
        self._pending: dict[str, _Pending] = {}
        self._results: dict[str, str] = {}

    def request_copy(self, now_ns: int, address: str, successor: str, volumes: tuple[str, ...]) -> None:
        """Ask the replicator to send the volumes to the successor, in place of any earlier request for the address.

        The request gets a new number and is kept as pending. An uncollected result for the address is dropped.
        """
        self.forget(address)
        self._number = max(self._number + 1, now_ns)  # not a number of the agent's previous run
        self._pending[address] = _Pending(SendData(address, self._number, successor, volumes), now_ns)
        self._ask(self._pending[address].request)

    def forget(self, address: str) -> None:
        """Drop the pending copy request of the address, and any result that was not collected."""
        self._pending.pop(address, None)
        self._results.pop(address, None)

    def repeat_requests(self, now_ns: int) -> None:
        """Send the pending requests again, since the replicator may have restarted or missed a datagram.

        A request that has had no answer for `REPLICATOR_TIMEOUT_NS` fails instead.
        """
        for address, pending in list(self._pending.items()):
            if now_ns < pending.heard_ns + REPLICATOR_TIMEOUT_NS:
                self._ask(pending.request)
            else:
                self._finish_request(address, "the replicator is not responding; see systemctl status picluster-volumes")

    def receive(self, now_ns: int, answer: DataSent) -> None:
        """Record the progress or the end of a copy from the replicator's answer, unless that is for an earlier request."""
        pending = self._pending.get(answer.address)
        if pending is None or pending.request.number != answer.number:
            return
        if answer.done:
            self._finish_request(answer.address, answer.text)
        else:
            pending.heard_ns = now_ns
            pending.progress = answer.text

    def take_results(self) -> dict[str, str]:
        """Return and clear the results of finished copies: the problem by address, which is empty after a success."""
        results = self._results
        self._results = {}
        return results

    def describe_progress(self, address: str) -> str:
        """Return a text such as `copying to pi2: home 43 %, 1.2 GB so far`; empty if no data of the address is being
        sent."""
        pending = self._pending.get(address)
        return f"copying to {pending.request.heir}: {pending.progress}".removesuffix(": ") if pending else ""

    def _finish_request(self, address: str, problem: str) -> None:
        """End the pending request of the address, and keep `problem` as its result; an empty one means success."""
        del self._pending[address]
        self._results[address] = problem
