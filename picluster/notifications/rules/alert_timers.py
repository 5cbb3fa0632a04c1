"""Tracks how long each alert has lasted, and which absences of nodes are planned. Every notifier does this, so that a new
leader does not begin to wait anew.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Collection, Iterable
from functools import partial

from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.events import Severity
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.core.texts.maintenance import FORGOTTEN_S
from picluster.notifications.rules.alert import PLANNED_S, Alert, Topic, topic_of

BOOT_S = 180.0
"""How much later than this node another one may boot."""
FLAPPING_WITHIN_S = 3_600.0
DROPOUTS = 6
"""The number of a node's absences within `FLAPPING_WITHIN_S` that is a fault, even if each is too short for a message."""
DROPOUT_S = 1.5
"""The shortest silence that counts as an absence. A shorter one may be a busy moment."""
LATE_S = 20.0
"""A problem that ends while its message is held back is still told within this time."""


def is_alive(node: NodeView) -> bool:
    """Return whether the node's agent currently reports an uptime."""
    return node.uptime_s is not None


def absent_nodes(snapshot: ClusterSnapshot) -> list[NodeView]:
    """Return the nodes that have left, or from which no living node receives anything."""
    heard_names = {
        other.name
        for node in snapshot.nodes
        for other, loss in zip(snapshot.nodes, node.hears, strict=False)
        if loss is not None
    }
    return [
        node for node in snapshot.nodes if node.state is NodeState.LEFT or not (is_alive(node) or node.name in heard_names)
    ]


class Absences:
    """Distinguishes planned absences of nodes from faults. A snapshot alone cannot, since it says nothing of a node
    that is gone.
    """

    def __init__(self, known: Iterable[str] = ()) -> None:
        self.known = set(known)
        """The nodes that were ever alive. Others are still being set up."""
        self._excused_s: dict[str, float] = {}

    def observe(self, snapshot: ClusterSnapshot, stopped: Collection[str]) -> None:
        """Record from the snapshot which nodes are alive, and which may be absent because of maintenance or a clean stop. A
        living node is added to `known`, and loses its excuse unless it is in maintenance.

        `stopped` are the nodes whose notifier has announced its stop, in case the agent's last heartbeat gets lost.
        """
        for node in snapshot.nodes:
            if is_alive(node):
                self.known.add(node.name)
                self._excused_s[node.name] = 0.0 if node.maintenance_s is None else FORGOTTEN_S
            elif node.state is NodeState.LEFT or node.name in stopped:
                self._excused_s[node.name] = max(self.excused_s(node.name), PLANNED_S)

    def excused_s(self, node: str) -> float:
        """Return how many seconds the node may be absent before the owner is told; 0 if it vanished without notice."""
        return self._excused_s.get(node, BOOT_S if node in self.known else PLANNED_S)


@frozen_dataclass
class TimedAlert:
    """An alert with the times at which it began, at which its message is due, and at which it was last observed."""

    alert: Alert
    since_s: float
    due_s: float
    seen_s: float

    @property
    def lasted_s(self) -> float:
        """The seconds from the first to the latest observation of the alert."""
        return self.seen_s - self.since_s

    @property
    def is_due(self) -> bool:
        """Whether the alert has lasted long enough for its message to be sent."""
        return self.seen_s >= self.due_s + self.alert.hold_s


class AlertTimers:
    def __init__(self) -> None:
        self.present: dict[str, TimedAlert] = {}
        self._ended: dict[str, TimedAlert] = {}
        self._dropouts: dict[str, deque[float]] = defaultdict(partial(deque, maxlen=DROPOUTS))

    def observe(self, alerts: Iterable[Alert], now_s: float, announced_keys: Collection[str]) -> None:
        """Replace the current alerts with these, keeping the timers of those that continue and noting the problems that
        ended. An ended problem is forgotten after `LATE_S`, or once it is in `announced_keys`, the open problems of which
        the owner was told."""
        before = self.present
        self.present = {}
        for alert in alerts:
            earlier = before.get(alert.key)
            if earlier is not None and earlier.alert.is_problem and not alert.is_problem:
                self._record_dropout(earlier)
            self.present[alert.key] = _advance_timer(earlier, alert, now_s)
        self._ended = {
            key: ended for key, ended in self._ended.items() if now_s - ended.seen_s < LATE_S and key not in announced_keys
        }

    def due_problems(self) -> list[TimedAlert]:
        """Return the problems that have lasted long enough for a message, including node outages that ended just before
        theirs."""
        present = {key: timed for key, timed in self.present.items() if timed.alert.is_problem and timed.is_due}
        return list((self._ended | present).values())

    def count_frequent_dropouts(self, key: str, now_s: float) -> int:
        """Return `DROPOUTS` if the node with this alert key was absent that often within an hour, and otherwise 0."""
        times = self._dropouts.get(key, ())
        return DROPOUTS if len(times) == DROPOUTS and now_s - min(times) < FLAPPING_WITHIN_S else 0

    def _record_dropout(self, timed: TimedAlert) -> None:
        """Count an ended, unplanned node outage as a dropout, and keep it for a late message if it was long or keeps
        recurring."""
        key = timed.alert.key
        if topic_of(key) is not Topic.NODE or timed.alert.delay_s >= BOOT_S:
            return
        if timed.lasted_s >= DROPOUT_S:
            self._dropouts[key].append(timed.seen_s)
            if timed.seen_s >= timed.due_s or self.count_frequent_dropouts(key, timed.seen_s):
                self._ended[key] = timed


def _advance_timer(earlier: TimedAlert | None, alert: Alert, now_s: float) -> TimedAlert:
    """Return the alert with its timer: a new timer, or the `earlier` one with its due time adjusted to the alert's delay.

    A shorter delay counts from now: a service that took a minute to stop is not down as soon as it has stopped. So does the
    delay of a warning that becomes serious: a service that has failed on its successor is not down as soon as it restarts.
    """
    if earlier is None or earlier.alert.is_problem != alert.is_problem:
        return TimedAlert(alert, now_s, now_s + alert.delay_s, now_s)
    due_s = earlier.due_s
    if (earlier.alert.severity, alert.severity) == (Severity.WARNING, Severity.BAD):
        due_s = now_s + alert.delay_s
    elif alert.delay_s < earlier.alert.delay_s:
        due_s = min(due_s, now_s + alert.delay_s)
    elif alert.delay_s > earlier.alert.delay_s:
        due_s = max(due_s, earlier.since_s + alert.delay_s)
    return replace(earlier, alert=alert, due_s=due_s, seen_s=now_s)
