"""Measures the latency to the voters from inside the agent, under the same conditions as renewals.

It sends questions (`Claim.ask`), which have no effect on leases: a voter answers with a grant or a refusal, and both count
as an answer. The loop that renews leases sends them, sealed and through the same sockets, and the voters' loops answer. So a
round trip contains everything that can delay a renewal: both schedulers, both Pythons, both network stacks, and the network.

One round asks all other voters at once, as every retry of a renewal does. Rounds come in pairs: the second follows after
`retry_ms`, as a retry does. So the result also shows how often the next question is lost after a lost one.

      due                  sent                        majority complete
       ├──── late ──────────┤                                  │            late: the agent woke up later than planned
       ├───────────────── wait ────────────────────────────────┤            how long a renewal would have taken
       ·   pi2  ├───── round trip ─────┤                       │
       ·   pi3  ├───── round trip ─────────────────────────────┤

A measurement does not affect failover. The questions' numbers come from the member's own counter, so no answer fits a claim,
and the answers are removed before the candidacies receive them. Nothing is written to disk, and memory does not grow with
time: rounds without an answer end after the longest lease, and durations are counted in histograms.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable
from dataclasses import dataclass, field

from picluster.agent.messenger import Messenger
from picluster.core.frozen import frozen_dataclass
from picluster.core.interfaces import Clock
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Configuration, Inventory
from picluster.core.model.messages import Claim, Envelope, Grant, Refusal
from picluster.core.model.serialization import Plain, to_plain
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.failover.ballot import NEVER_NS
from picluster.failover.member import Member
from picluster.failover.tuning.measurement import Histogram, Measurement, VoterPath

LONGEST_GAP_NS = 100 * NS_PER_MS
SHORTEST_PERIOD_NS = 80 * NS_PER_MS
"""Time from one pair of rounds to the next: at most 25 questions a second to each voter."""
PATIENCE_NS = LONGEST_LEASE_MS * NS_PER_MS
"""An answer that takes longer than the longest lease counts as lost."""
REPORT_NS = 1_000_000_000
SHORTEST_S = 1
LONGEST_S = 86_400

Listener = Callable[[dict[str, Plain]], bool]
"""Receives progress and results; returns False when it no longer wants them."""


@frozen_dataclass
class MeasurementPlan:
    """Which voters to ask about which address, and how many of their answers make a majority."""

    node: str
    cluster: str
    address: str
    others: tuple[str, ...]
    needed: int
    term_us: int
    epoch: int
    gap_ns: int

    @property
    def period_ns(self) -> int:
        """The time from one pair of rounds of questions to the next."""
        return max(SHORTEST_PERIOD_NS, 2 * self.gap_ns)


def plan_measurement(node: str, cluster: str, configuration: Configuration) -> MeasurementPlan:
    """Return which voters the node asks in a latency measurement, and how. Raises ValueError if there is nothing to
    measure."""
    address = next((address.name for address in configuration.addresses if address.priority_of(node) is not None), None)
    if not configuration.addresses:
        raise ValueError("this cluster has no floating address, so no lease is renewed: add one to the inventory first")
    if address is None:
        raise ValueError(f"{node} cannot hold a floating address, so it renews no lease. Measure on a node that can")
    others = tuple(voter for voter in configuration.voters if voter != node)
    needed = min(len(others), configuration.majority - (node in configuration.voters))
    if not others or needed < 1:
        raise ValueError(f"{node} is the only voter, so no renewal ever crosses the network: there is nothing to measure")
    timing = configuration.timing
    gap_ns = min(timing.retry_ns, LONGEST_GAP_NS)
    # The term is that of the cluster, which every voter has recorded already.
    return MeasurementPlan(node, cluster, address, others, needed, timing.lease_ns // 1_000, configuration.epoch, gap_ns)


@dataclass(slots=True)
class Round:
    """One question to all other voters, and the names of those that have answered."""

    due_ns: int
    sent_ns: int
    is_second: bool
    answered: set[str] = field(default_factory=set)


class PathRecord:
    """The answers of one voter during a measurement."""

    def __init__(self) -> None:
        self.asked = 0
        self.answered = 0
        self.round_trip = Histogram()
        self.bursts: Counter[int] = Counter()
        self._lost_in_a_row = 0

    def record_question(self, *, answered: bool) -> None:
        """Record whether the next question was answered, in the order of sending."""
        self.asked += 1
        if not answered:
            self._lost_in_a_row += 1
            return
        self.answered += 1
        self.end_burst()

    def end_burst(self) -> None:
        if self._lost_in_a_row:
            self.bursts[self._lost_in_a_row] += 1
        self._lost_in_a_row = 0


class LatencyMeter:
    """Runs the agent's measurements, one at a time."""

    def __init__(self, clock: Clock, messenger: Messenger, member: Member) -> None:
        self._clock = clock
        self._messenger = messenger
        self._member = member
        self._current: LatencyProbe | None = None

    @property
    def deadline_ns(self) -> int:
        return NEVER_NS if self._current is None else self._current.deadline_ns

    def start_measurement(self, inventory: Inventory, seconds: float, listener: Listener) -> None:
        """Start a latency measurement that reports to `listener`. Raises ValueError if one runs already, or none is
        possible.

        The call returns at once, and the measurement lasts for `seconds`.
        """
        if self._current is not None:
            raise ValueError("another measurement is running on this node; try again later")
        task = plan_measurement(self._messenger.identity.node, inventory.cluster, inventory.configuration)
        self._current = LatencyProbe(task, seconds, self._clock.now_ns(), listener)

    def turn(self) -> None:
        """Send the voters the questions of the running measurement that are due, and drop it when it has finished."""
        if self._current is None:
            return
        now_ns = self._clock.now_ns()
        if now_ns >= self._current.deadline_ns:
            question = self._current.tick(now_ns, self._member.next_claim_number)
            if question is not None:
                for voter in self._current.task.others:
                    self._messenger.send(now_ns, voter, question)
        if self._current.finished:
            self._current = None

    def consume_answer(self, now_ns: int, received: Envelope) -> bool:
        """Record the message if it answers a question of the running measurement, and return whether it did."""
        answer = received.message
        if self._current is None or not isinstance(answer, Grant | Refusal):
            return False
        return self._current.record_answer(now_ns, received.sender, answer.number)

    def abort_measurement(self, reason: str) -> None:
        if self._current is not None:
            self._current.abort(f"the measurement was aborted: {reason}")
            self._current = None


class LatencyProbe:
    """One measurement of so many seconds, begun at `now_ns`. Call `tick` at `deadline_ns`, and `record_answer` with what
    arrives."""

    def __init__(self, task: MeasurementPlan, seconds: float, now_ns: int, listener: Listener) -> None:
        if not SHORTEST_S <= seconds <= LONGEST_S:
            raise ValueError(f"the duration must be {SHORTEST_S} to {LONGEST_S} seconds, not {seconds:g}")
        self.task = task
        self.finished = False
        self._listener = listener
        self._seconds = seconds
        self._began_ns = now_ns
        self._due_ns = now_ns
        self._report_ns = now_ns + REPORT_NS
        self._is_second = False
        self._open_rounds: dict[int, Round] = {}
        self._order: deque[int] = deque()
        self._paths = {voter: PathRecord() for voter in task.others}
        self._late = Histogram()
        self._waits = Histogram()
        self._wait_ns = 0
        self._wait_end_ns = -1
        self._rounds = 0
        self._failed = 0
        self._first_failed = 0
        self._both_failed = 0
        self._last_failed = False

    @property
    def deadline_ns(self) -> int:
        """The time at which `tick` is next due, for a question, a progress report or a timeout."""
        if self._due_ns < self._end_ns:
            return min(self._due_ns, self._report_ns)
        return min(self._report_ns, self._get_oldest_round_deadline_ns())

    @property
    def _end_ns(self) -> int:
        """The time after which no more questions are sent."""
        return self._began_ns + round(self._seconds * 1e9)

    # ── asking ──────────────────────────────────────────────────────────────────────────────────────────────────────

    def tick(self, now_ns: int, next_number: Callable[[], int]) -> Claim | None:
        """Evaluate finished rounds, and report progress or the result when due.

        Returns a question to send to all of `task.others` now, or None. `next_number` is called only when a round begins,
        and supplies the number of its question.
        """
        claim = None
        if self._due_ns <= now_ns and self._due_ns < self._end_ns:
            claim = self._begin_round(now_ns, next_number())
        self._evaluate_ended_rounds(now_ns)
        if now_ns >= self._report_ns:
            self._report_progress(now_ns)
        if self._due_ns >= self._end_ns and not self._order and not self.finished:
            self._report_result()
        return claim

    def _begin_round(self, now_ns: int, number: int) -> Claim:
        """Open a round with this number, schedule the next one, and return the question for the voters.

        Rounds come in pairs with a short gap. This one's lateness is recorded, and missed ones are skipped.
        """
        task = self.task
        self._open_rounds[number] = Round(self._due_ns, now_ns, self._is_second)
        self._order.append(number)
        self._late.add(now_ns - self._due_ns)
        pause_ns = task.period_ns - task.gap_ns if self._is_second else task.gap_ns
        self._due_ns += pause_ns
        self._is_second = not self._is_second
        if self._due_ns <= now_ns:  # after a delay of the loop, skip the missed rounds instead of sending all at once
            self._due_ns = now_ns + task.gap_ns
            self._is_second = False
        return Claim(task.address, number, task.term_us, task.epoch, ask=True)

    # ── answers ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def record_answer(self, now_ns: int, voter: str, number: int) -> bool:
        """Record a voter's answer and its round trip. Returns False if the number is of no open round of this measurement.

        A repeated answer, or one from a node that was not asked, is ignored but gives True. The answer that completes the
        majority also records the round's wait.
        """
        open_round = self._open_rounds.get(number)
        if open_round is None:
            return False
        if voter in self._paths and voter not in open_round.answered:
            open_round.answered.add(voter)
            self._paths[voter].round_trip.add(now_ns - open_round.sent_ns)
            if len(open_round.answered) == self.task.needed:
                self._note_wait(open_round.due_ns, now_ns)
        return True

    def _note_wait(self, due_ns: int, now_ns: int) -> None:
        """Record how long a round has waited for its majority. Waits that overlap count as one, with the longest time.

        The wait counts from `due_ns`, when the round should have been sent. An earlier wait that had ended by then goes into
        the histogram.
        """
        if due_ns > self._wait_end_ns:
            self._end_wait()
        self._wait_ns = max(self._wait_ns, now_ns - due_ns)
        self._wait_end_ns = now_ns

    def _end_wait(self) -> None:
        if self._wait_end_ns >= 0:
            self._waits.add(self._wait_ns)
        self._wait_ns = 0

    def _get_oldest_round_deadline_ns(self) -> int:
        """Return the time at which the oldest open round is given up; 0 if it is complete, or there is none."""
        if not self._order:
            return 0
        oldest = self._open_rounds[self._order[0]]
        return 0 if len(oldest.answered) == len(self._paths) else oldest.sent_ns + PATIENCE_NS

    def _evaluate_ended_rounds(self, now_ns: int) -> None:
        """Close the rounds that are complete or timed out, in the order of sending, and count their losses."""
        while self._order and self._get_oldest_round_deadline_ns() <= now_ns:
            ended_round = self._open_rounds.pop(self._order.popleft())
            self._rounds += 1
            failed = len(ended_round.answered) < self.task.needed
            self._failed += failed
            if ended_round.is_second:
                self._first_failed += self._last_failed
                self._both_failed += self._last_failed and failed
            self._last_failed = failed
            for voter, path in self._paths.items():
                path.record_question(answered=voter in ended_round.answered)

    # ── results ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def abort(self, reason: str) -> None:
        self.finished = True
        self._listener({"ok": False, "error": reason})

    def _report_progress(self, now_ns: int) -> None:
        """Send the progress to the listener, and end the measurement if the listener has gone."""
        self._report_ns = now_ns + REPORT_NS
        elapsed_s = min((now_ns - self._began_ns) / 1e9, self._seconds)
        progress: dict[str, Plain] = {
            "seconds": round(elapsed_s, 1),
            "of": self._seconds,
            "rounds": self._rounds,
            "failed": self._failed,
            "longest_us": max(self._waits.longest_us, self._wait_ns // 1_000),
        }
        if not self._listener({"measuring": progress}):
            self.finished = True

    def _report_result(self) -> None:
        self.finished = True
        self._end_wait()
        self._listener({"measured": to_plain(self._build_measurement())})

    def _build_measurement(self) -> Measurement:
        return Measurement(
            node=self.task.node,
            cluster=self.task.cluster,
            seconds=self._seconds,
            rounds=self._rounds,
            failed=self._failed,
            first_failed=self._first_failed,
            both_failed=self._both_failed,
            gap_us=self.task.gap_ns // 1_000,
            late=self._late.distribution(),
            waits=self._waits.distribution(),
            paths=tuple(self._summarize_path(voter, record) for voter, record in self._paths.items()),
        )

    @staticmethod
    def _summarize_path(voter: str, record: PathRecord) -> VoterPath:
        """Return the round trips and losses of one voter for the result, including a last run of lost questions."""
        record.end_burst()
        round_trip = record.round_trip.distribution()
        return VoterPath(voter, record.asked, record.answered, round_trip, tuple(sorted(record.bursts.items())))
