"""Runs a task on many nodes in parallel: one thread and one result for each, with a timeout for silent nodes.

A failed node does not stop the others. A node that is silent for too long times out: its connection is closed, and the
others continue. On Ctrl-C all connections are closed, which ends the program on each node after its current step, and
`Interrupted` lists the nodes that had finished.

Threads instead of processes or an event loop: they wait for the network nearly all the time, paramiko uses threads anyway,
and a node's work reads from top to bottom.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node
from picluster.errors import AccessError, OlderClusterError, PiclusterError
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.prompts import PendingQuestion, Prompts
from picluster.provision.nodes.shell import Opener, Shell

Value = TypeVar("Value")
Task = Callable[[Node, Shell], Value]
"""The work on one node, in its own thread."""

MAX_PARALLEL_NODES = 32
"""The most nodes that are worked on at the same time. Further nodes wait."""
TICK_S = 0.1
GRACE_S = 2.0
"""How long threads may take to end after their connection was closed."""


@dataclass(frozen=True)
class Outcome(Generic[Value]):
    """The result of one node."""

    node: str
    took_s: float
    value: Value | None = None
    failure: Exception | None = None

    @property
    def ok(self) -> bool:
        return self.failure is None


class Interrupted(KeyboardInterrupt):
    """The user pressed Ctrl-C. This is raised after all connections have been closed."""

    def __init__(self, outcomes: Mapping[str, Outcome[Any]], unfinished: tuple[str, ...]) -> None:
        self.outcomes = outcomes
        self.unfinished = unfinished
        super().__init__(f"interrupted; not finished: {', '.join(unfinished)}" if unfinished else "interrupted")


class NodePool:
    """Keeps a connection to each node, from its first use until the end."""

    def __init__(
        self, opener: Opener, prompts: Prompts, most: int = MAX_PARALLEL_NODES, now_s: Callable[[], float] = time.monotonic
    ) -> None:
        """Create a pool without connections. `opener` logs in to a node, and `most` limits how many nodes work at once."""
        self._opener = opener
        self.prompts = prompts
        self.most = most
        self.now_s = now_s
        self._shells: dict[str, Shell] = {}
        self._answering_s = 0.0
        self._paused_s = 0.0
        self._closed = False
        self._lock = threading.Lock()

    def run_on_each(
        self, nodes: Iterable[Node], task: Task[Value], silence_s: float, stage: str = "", *, quietly: bool = False
    ) -> dict[str, Outcome[Value]]:
        """Run the task on all nodes in parallel, and return their outcomes by name, in the order of `nodes`.

        A node that sends nothing for `silence_s` seconds times out. `stage` is shown while the task runs. With `quietly`,
        successes and failures are not shown, which suits repeated checks. Raises Interrupted after Ctrl-C. An exception that
        is a bug, and not a node's failure, is raised again after all tasks have ended.
        """
        return _Round(self, tuple(nodes), task, silence_s, stage, quietly=quietly).run()

    def working_s(self) -> float:
        """Return the time in seconds on a clock that stands still while the user answers a question."""
        return self._paused_s or self.now_s() - self._answering_s

    def put_to_user(self, question: PendingQuestion) -> None:
        """Put a worker thread's question to the user, and stop the clock of `working_s` meanwhile."""
        self._paused_s = self.working_s()
        try:
            self.prompts.answer(question)
        finally:
            self._answering_s = self.now_s() - self._paused_s
            self._paused_s = 0.0

    def get_shell(self, node: Node) -> Shell:
        """Return the connection to the node, and open it if there is none yet. Any thread may call this. Raises
        AccessError."""
        with self._lock:
            self._refuse_if_closed()
            shell = self._shells.get(node.name)
        if shell is not None:
            return shell
        self.prompts.emit(Progress(node.name, ProgressKind.STAGE, "connecting"))
        shell = self._opener(node)
        with self._lock:
            if not self._closed and node.name not in self._shells:
                self._shells[node.name] = shell
                return shell
        shell.close()
        self._refuse_if_closed()
        return self.get_shell(node)

    def disconnect(self, name: str) -> None:
        """Close the connection to this node; the next task opens a new one."""
        with self._lock:
            shell = self._shells.pop(name, None)
        if shell is not None:
            shell.close()

    def close(self) -> None:
        """Close all connections, including those in use, and refuse further connections and questions to the user."""
        with self._lock:
            self._closed = True
            names = list(self._shells)
        for name in names:
            self.disconnect(name)
        self.prompts.close()

    def reopen(self) -> bool:
        """Allow new connections after Ctrl-C, for work that has to be undone. Returns whether the pool was closed."""
        with self._lock:
            was_closed = self._closed
            self._closed = False
        self.prompts.reopen()
        return was_closed

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        self.close()

    def _refuse_if_closed(self) -> None:
        if self._closed:
            raise AccessError("this command ended before it could connect to the node")


@frozen_dataclass
class _TaskEnded(Generic[Value]):
    """A node's thread has ended. `turn` identifies the round, since threads that timed out in an earlier one may end
    later."""

    turn: object
    outcome: Outcome[Value]


class _Round(Generic[Value]):
    """One run of a task on a set of nodes."""

    def __init__(
        self, pool: NodePool, nodes: tuple[Node, ...], task: Task[Value], silence_s: float, stage: str, *, quietly: bool
    ) -> None:
        self._pool = pool
        self._prompts = pool.prompts
        self._quietly = quietly
        self._nodes = nodes
        self._task = task
        self._silence_s = silence_s
        self._stage = stage
        self._waiting_nodes = deque(nodes)
        self._last_heard_s: dict[str, float] = {}
        """When each active node last sent something."""
        self._outcomes: dict[str, Outcome[Value]] = {}

    def run(self) -> dict[str, Outcome[Value]]:
        """Run the task until every node has ended or timed out, and return the outcomes by node. Raises Interrupted after
        Ctrl-C, and any exception of a task that is a bug."""
        try:
            while self._waiting_nodes or self._last_heard_s:
                self._start_waiting_nodes()
                self._handle_next_message(TICK_S)
                self._time_out_silent_nodes()
        except KeyboardInterrupt:
            raise self._abort() from None
        outcomes = {node.name: self._outcomes[node.name] for node in self._nodes}
        for outcome in outcomes.values():
            is_result = isinstance(outcome.failure, PiclusterError | OSError)
            if outcome.failure is not None and (not is_result or isinstance(outcome.failure, OlderClusterError)):
                raise outcome.failure
        return outcomes

    def _start_waiting_nodes(self) -> None:
        while self._waiting_nodes and len(self._last_heard_s) < self._pool.most:
            node = self._waiting_nodes.popleft()
            self._last_heard_s[node.name] = self._pool.now_s()
            # A daemon thread: one that hangs must not keep the program from ending.
            threading.Thread(target=self._run_task, args=(node,), name=node.name, daemon=True).start()

    def _run_task(self, node: Node) -> None:
        """Connect to a node, run the task, and queue the outcome. This runs in the node's own thread."""
        started_s = self._pool.working_s()
        value: Value | None = None
        failure: Exception | None = None
        try:
            shell = self._pool.get_shell(node)
            if self._stage:
                self._prompts.emit(Progress(node.name, ProgressKind.STAGE, self._stage))
            value = self._task(node, shell)
        except Exception as error:  # reported in the outcome
            failure = error
        if isinstance(failure, AccessError):
            self._pool.disconnect(node.name)
        self._prompts.put(_TaskEnded(self, Outcome(node.name, self._pool.working_s() - started_s, value, failure)))

    def _handle_next_message(self, timeout_s: float) -> None:
        message = self._prompts.take_next(timeout_s)
        if isinstance(message, Progress):
            if message.node in self._last_heard_s:
                self._last_heard_s[message.node] = self._pool.now_s()
                self._prompts.watcher.handle_progress(message)
        elif isinstance(message, PendingQuestion):
            self._pool.put_to_user(message)
            # The time that a person needed to answer does not count as silence.
            self._last_heard_s = dict.fromkeys(self._last_heard_s, self._pool.now_s())
        elif isinstance(message, _TaskEnded) and message.turn is self:
            self._record_outcome(message.outcome)
        self._prompts.watcher.tick()

    def _record_outcome(self, outcome: Outcome[Value]) -> None:
        """Store a node's outcome, and show it unless the round is quiet. It is ignored if the node has already timed out."""
        if self._last_heard_s.pop(outcome.node, None) is None:
            return  # it had timed out
        self._outcomes[outcome.node] = outcome
        if self._quietly:
            return
        if outcome.failure is None:
            progress = Progress(outcome.node, ProgressKind.ENDED, "")
        else:
            progress = Progress(outcome.node, ProgressKind.FAILED, str(outcome.failure))
        self._prompts.watcher.handle_progress(progress)

    def _time_out_silent_nodes(self) -> None:
        """Disconnect each node that has been silent for too long, and record a timeout as its outcome."""
        now_s = self._pool.now_s()
        for name, last_heard_s in list(self._last_heard_s.items()):
            if now_s - last_heard_s > self._silence_s:
                self._pool.disconnect(name)
                error = AccessError(f"timed out: no response for {self._silence_s:.0f} s; check that it is still running")
                self._record_outcome(Outcome(name, now_s - last_heard_s, failure=error))

    def _abort(self) -> Interrupted:
        """Close all connections after Ctrl-C, and return the exception that lists finished and unfinished nodes. Threads get
        `GRACE_S` to end."""
        finished = dict(self._outcomes)
        self._pool.close()
        deadline = time.monotonic() + GRACE_S
        while self._last_heard_s and (remaining_s := deadline - time.monotonic()) > 0:
            message = self._prompts.take_next(remaining_s)
            if isinstance(message, _TaskEnded) and message.turn is self:
                self._last_heard_s.pop(message.outcome.node, None)
                if message.outcome.ok:
                    finished[message.outcome.node] = message.outcome
        unfinished = tuple(node.name for node in self._nodes if node.name not in finished)
        return Interrupted(finished, unfinished)
