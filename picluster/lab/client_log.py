"""Evaluates the client's records: outages, losses and double answers. Pure.

Outages. Each request has a number and a sending time. Lost requests between two answered ones are an outage, which lasts
from the sending of the former until the sending of the latter. Requests are a period apart, so this is exact to two periods.
If the client itself was late with the first or the last of them, that delay is not counted, since there were no requests.
Without a lost request there is no outage, however late the client was.

Double answers. In each period the auditor sends one question to all machines (`picluster.lab.client`). A question with
answers of two nodes counts as one period of double answers; ARP questions are less frequent, and count for more periods.
Machines outside the stack count as well, unless a scene brings one (`guests_count`).
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise

from picluster.core.frozen import frozen_dataclass

RATE = 1_000
"""The number of requests per second."""
PERIOD_NS = 1_000_000_000 // RATE
ARP_EVERY = 10
"""The auditor sends one ARP request for this many requests."""
RECORD = struct.Struct("<BBIq")
"""One record of the client: its kind, the node's index, the request's number, the time (ns of the monotonic clock)."""
SENT, ANSWERED, AUDIT_ANSWERED, ARP_ANSWERED = range(4)
NOBODY = 255
STRANGER = 254
STALE_NS = 100_000_000
"""The client reports that no node answers after this long without an answer."""
KEPT_REQUESTS = 30 * RATE
"""The number of latest requests that are always kept for evaluation. At most twice as many are kept."""
KEPT_AUDIT_REQUESTS = 4 * RATE
"""The number of latest questions for which a second answer is still detected."""


def pack_record(kind: int, node: int, number: int, at_ns: int) -> bytes:
    """Return the bytes of one record. `kind` is a constant such as `SENT` or `ANSWERED`, `node` the node's index, `number`
    the request's number, and `at_ns` the monotonic time."""
    return RECORD.pack(kind, node, number, at_ns)


@dataclass(slots=True)
class Request:
    """One request of the client. `node` is the index of the node that answered it first, or `NOBODY`."""

    sent_ns: int
    node: int = NOBODY
    answered_ns: int = 0


@frozen_dataclass
class Outage:
    """The longest time without answers after some point in time, and all requests lost since then."""

    before: str
    """The node that answered last before that time; empty: none."""
    after: str
    """The node that answered last."""
    outage_ms: float
    lost: int
    requests: int
    over: bool
    """Whether the last requests were answered again."""


@frozen_dataclass
class Interruption:
    """A change of the answering node, or a long time without answers, that is over."""

    end_ns: int
    outage: Outage


class ClientLog:
    """The client's records. Times are nanoseconds of the monotonic clock, nodes go by their names."""

    def __init__(self, names: Sequence[str]) -> None:
        self.guests_count = True
        """Whether answers of machines outside the stack count as double answers. A scene that brings a foreign machine with
        the address cannot prevent its answers, and needs the nodes' only."""
        self._names = tuple(names)
        self._requests: list[Request] = []
        self._first_number = 0
        self._first_audit_answers: dict[tuple[int, int], int] = {}
        self._doubles_ms: set[int] = set()
        self._counted_from: int | None = None
        """The first request that was answered at once. Earlier ones do not count: there was no service yet, or the kernel
        had delayed them until ARP resolved the address."""
        self._latest_answered: tuple[int, Request] | None = None
        self.sent = 0
        self.answered = 0
        self.interruptions: list[Interruption] = []
        """All since the start, each in its whole length, however many faults it had."""

    def add_records(self, records: bytes) -> None:
        """Add the client's packed records, oldest first, to the log."""
        for kind, node, number, at_ns in RECORD.iter_unpack(records):
            if kind == SENT:
                self._record_request(number, at_ns)
            elif kind == ANSWERED:
                self._record_answer(number, node, at_ns)
            else:
                self._record_audit_answer(kind, number, node, at_ns)

    @property
    def double_ms(self) -> float:
        """The number of milliseconds since the start in which two nodes have answered."""
        return float(len(self._doubles_ms))

    def answering_node(self, now_ns: int) -> str:
        """Return the name of the node that answered last, or an empty string if that is more than `STALE_NS` ago."""
        for request in reversed(self._requests):
            if now_ns - request.sent_ns > STALE_NS:
                return ""
            if request.node != NOBODY:
                return self._node_name_of(request.node)
        return ""

    def count_lost(self, now_ns: int) -> int:
        """Return the number of requests without an answer so far, except those that may still get one."""
        in_flight = sum(1 for request in self._list_requests_since(now_ns - STALE_NS) if request.node == NOBODY)
        return self.sent - self.answered - in_flight if self.answered else 0

    def measure_fault_outage(self, since_ns: int, now_ns: int, leaving: str = "") -> Outage:
        """Return the outage after a fault at `since_ns`.

        It is measured from the requests of the first second, or from all up to now if it was not over by then. It is not
        over as long as the node `leaving` answers: a holder that is cut off only from the other nodes answers the client
        until its lease ends.
        """
        requests = self._list_settled_requests(since_ns, now_ns)
        outage = self._summarize_requests(since_ns, requests[:RATE])
        return outage if outage.over and outage.after != leaving else self._summarize_requests(since_ns, requests)

    def measure_outage(self, since_ns: int, now_ns: int) -> Outage:
        """Return the longest outage and the losses among all requests since `since_ns`."""
        return self._summarize_requests(since_ns, self._list_settled_requests(since_ns, now_ns))

    def list_answering_nodes(self, since_ns: int) -> tuple[str, ...]:
        """Return the nodes that have answered since `since_ns`, in chronological order, with one entry for each change of
        node."""
        nodes = [request.node for request in self._list_requests_since(since_ns) if request.node != NOBODY]
        return tuple(
            self._node_name_of(node) for node, previous in zip(nodes, [NOBODY, *nodes], strict=False) if node != previous
        )

    def find_answering_period(self, name: str, since_ns: int) -> tuple[int, int] | None:
        """Return the period since `since_ns` in which the node certainly answered, or None if it did not answer.

        The pair is when the node's first answer arrived, and when the last request that it answered was sent.
        """
        answered = [
            request
            for request in self._list_requests_since(since_ns)
            if request.node != NOBODY and self._node_name_of(request.node) == name
        ]
        return (answered[0].answered_ns, answered[-1].sent_ns) if answered else None

    def longest_pause_ms(self, since_ns: int) -> float:
        """Return the longest time between two consecutive requests, of which the later was sent since `since_ns`.

        The client sends one each millisecond with real-time priority: if it pauses for long, the whole machine did not run.
        """
        times_ns = [request.sent_ns for request in self._requests[-len(self._list_requests_since(since_ns)) - 1 :]]
        return max((later - earlier for earlier, later in pairwise(times_ns)), default=0) / 1e6

    def _summarize_requests(self, since_ns: int, window: Sequence[Request]) -> Outage:
        """Return the longest outage and the losses among the requests in `window`, and who answered before and after.
        `since_ns` is the window's start; an outage may reach back to the last request answered before it."""
        last_answered = self._last_answered_before(since_ns)
        answered = [request for request in window if request.node != NOBODY]
        gaps = [end_ns - begin_ns for begin_ns, end_ns in _find_gaps(last_answered, window)]
        return Outage(
            before=self._node_name_of(last_answered.node) if last_answered else "",
            after=self._node_name_of(answered[-1].node) if answered else "",
            outage_ms=max(gaps, default=0) / 1e6,
            lost=len(window) - len(answered),
            requests=len(window),
            over=bool(window) and window[-1].node != NOBODY,
        )

    def _record_request(self, number: int, at_ns: int) -> None:
        """Add a request that was sent at `at_ns`, count it in `sent`, and drop the oldest requests if the log has grown too
        long. `number` is its serial number, which has to follow that of the previous one."""
        if not self._requests:
            self._first_number = number
        self._requests.append(Request(at_ns))
        self.sent += 1
        if len(self._requests) > 2 * KEPT_REQUESTS:
            del self._requests[:KEPT_REQUESTS]
            self._first_number += KEPT_REQUESTS

    def _record_answer(self, number: int, node: int, at_ns: int) -> None:
        """Mark a request as answered by the node, or count a double answer if another node has answered it already and both
        can count as double. An answer to a request that is not in the log is ignored. The totals `sent` and `answered` begin
        with the first request that is answered within `STALE_NS`. `number` is the request's serial number, and `at_ns` the
        time of the answer."""
        position = number - self._first_number
        if not 0 <= position < len(self._requests):
            return
        request = self._requests[position]
        if (
            request.node not in (NOBODY, node)
            and self._can_count_as_double(request.node)
            and self._can_count_as_double(node)
        ):
            self._record_double_answer(request.sent_ns, 1)
        if request.node != NOBODY:
            return
        request.node = node
        request.answered_ns = at_ns
        if self._counted_from is None and at_ns - request.sent_ns < STALE_NS:
            self._counted_from = number
            self.sent -= position
        if self._counted_from is not None and number >= self._counted_from:
            self.answered += 1
            self._record_interruption(number, request)

    def _record_interruption(self, number: int, request: Request) -> None:
        """Note an answered request, and the interruption that it ends, if any. Late answers end none."""
        last_number, last = self._latest_answered or (number, request)
        if number < last_number:
            return
        self._latest_answered = number, request
        lost = max(0, number - last_number - 1)
        if request.node == last.node and lost * PERIOD_NS < STALE_NS:
            return
        first_kept = last_number + 1 - self._first_number
        gap_ns = request.sent_ns - last.sent_ns
        if first_kept >= 0:
            window = self._requests[first_kept : first_kept + lost]
            gap_ns = sum(end_ns - begin_ns for begin_ns, end_ns in _find_gaps(last, [*window, request]))
        names = self._node_name_of(last.node), self._node_name_of(request.node)
        self.interruptions.append(Interruption(request.sent_ns, Outage(*names, gap_ns / 1e6, lost, lost + 1, over=True)))

    def _record_audit_answer(self, kind: int, number: int, node: int, at_ns: int) -> None:
        """Record an answer to the auditor, and count a double answer if another node has answered the same request. `kind`
        and `number` identify the request; a double ARP answer counts for `ARP_EVERY` periods. Only the latest requests are
        remembered, and a node that cannot count as double is ignored."""
        if not self._can_count_as_double(node):
            return
        first_node = self._first_audit_answers.setdefault((kind, number), node)
        if len(self._first_audit_answers) > KEPT_AUDIT_REQUESTS:
            del self._first_audit_answers[next(iter(self._first_audit_answers))]
        if first_node != node:
            self._record_double_answer(at_ns, ARP_EVERY if kind == ARP_ANSWERED else 1)

    def _record_double_answer(self, at_ns: int, periods: int) -> None:
        """Mark this many request periods from `at_ns` on as time in which two nodes answered."""
        at_ms = at_ns // 1_000_000
        self._doubles_ms.update(range(at_ms, at_ms + periods * PERIOD_NS // 1_000_000))

    def _can_count_as_double(self, node: int) -> bool:
        """Return whether this machine's answers count towards double answers. A foreign machine's do only with
        `guests_count`."""
        return self.guests_count or node != STRANGER

    def _list_requests_since(self, since_ns: int) -> list[Request]:
        """Return the requests that were sent at or after `since_ns`, oldest first."""
        requests: list[Request] = []
        for request in reversed(self._requests):
            if request.sent_ns < since_ns:
                break
            requests.append(request)
        return requests[::-1]

    def _list_settled_requests(self, since_ns: int, now_ns: int) -> list[Request]:
        """Return the requests since `since_ns` that are so old that no further answer is expected."""
        return [request for request in self._list_requests_since(since_ns) if request.sent_ns < now_ns - STALE_NS]

    def _last_answered_before(self, moment_ns: int) -> Request | None:
        """Return the latest answered request that was sent before `moment_ns`, or None if there is none."""
        return next(
            (request for request in reversed(self._requests) if request.sent_ns < moment_ns and request.node != NOBODY), None
        )

    def _node_name_of(self, node: int) -> str:
        """Return the name of the node with this index, or "a foreign machine" if the lab has no such node."""
        return self._names[node] if node < len(self._names) else "a foreign machine"


def _find_gaps(last_answered: Request | None, window: Sequence[Request]) -> Iterator[tuple[int, int]]:
    """Yield the start and end in ns of each period without answers, leaving out the client's own delays at both ends."""
    last_answered_ns = last_answered.sent_ns if last_answered else None
    lost_times_ns: list[int] = []
    for request in window:
        if request.node == NOBODY:
            lost_times_ns.append(request.sent_ns)
            continue
        if lost_times_ns:
            yield _find_gap_start_ns(last_answered_ns, lost_times_ns), min(request.sent_ns, lost_times_ns[-1] + PERIOD_NS)
        last_answered_ns = request.sent_ns
        lost_times_ns = []
    if lost_times_ns:
        yield _find_gap_start_ns(last_answered_ns, lost_times_ns), lost_times_ns[-1] + PERIOD_NS


def _find_gap_start_ns(last_answered_ns: int | None, lost_times_ns: Sequence[int]) -> int:
    """Return when an outage began: one period before the first lost request, but not before the last answered one. Both
    arguments are sending times; `last_answered_ns` is None if no request was answered before."""
    earliest_ns = lost_times_ns[0] - PERIOD_NS
    return earliest_ns if last_answered_ns is None else max(last_answered_ns, earliest_ns)
