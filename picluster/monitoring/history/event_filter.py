"""Removes duplicates: if several nodes report the same fact, only the first report is kept. Pure.

    a node stops, starts, vanishes     its own report, or the first peer that loses or receives it
    an address moves                   the new holder's report; not the old holder's, that it left the address to that node
    the quorum is lost, and back       the first node's report
    seen by all nodes                  the first report: an address without a holder, a conflict, a twin, a newer inventory

Events have to be passed in the order of time.
"""

from __future__ import annotations

from picluster.core.model.events import EventKind
from picluster.monitoring.history.events import EventRecord
from picluster.monitoring.migrations import is_about_observer

SAME_FACT_US = 30_000_000
"""Reports that come within this time of the first one are about the same fact."""
STARTING_US = 10_000_000
"""How long after its start a node may still miss peers and the quorum, since it hears its peers one by one."""
SEEN_BY_ALL = frozenset({EventKind.VACANT, EventKind.CONFLICT, EventKind.TWIN, EventKind.PEER_MOVED, EventKind.RECONFIGURED})


class EventFilter:
    """Lets only the first report of each fact pass."""

    def __init__(self) -> None:
        self._gone: dict[str, bool] = {}
        """Whether a node was last reported as gone, by itself or by others."""
        self._started_us: dict[str, int] = {}
        self._no_quorum = False
        self._first_report_us: dict[tuple[object, ...], int] = {}
        self._reported_gaps: set[tuple[str, str]] = set()

    def is_news(self, record: EventRecord) -> bool:
        """Return whether the event reports a fact that no earlier event has reported, and remember that fact. Events about
        an observer, and RELEASED or LEAVING events that name a node, are never news. An agent's start or stop always is, as
        are most kinds that only one node sees."""
        event = record.event
        if is_about_observer(event):
            return False
        match event.kind:
            case EventKind.STARTED | EventKind.STOPPED:
                self._gone[record.by] = event.kind is EventKind.STOPPED
                if event.kind is EventKind.STARTED:
                    self._started_us[record.by] = record.at_us
                return True
            case EventKind.PEER_DOWN | EventKind.PEER_UP:
                return self._is_new_peer_state(record)
            case EventKind.QUORUM_LOST | EventKind.QUORUM_REGAINED:
                return self._is_new_quorum_state(record)
            case EventKind.RELEASED | EventKind.LEAVING:
                return not event.node
            case EventKind.NOT_COVERED:
                already_reported = (record.by, event.text) in self._reported_gaps
                self._reported_gaps.add((record.by, event.text))
                return not already_reported
        return event.kind not in SEEN_BY_ALL or self._is_first_report(record)

    def _is_new_peer_state(self, record: EventRecord) -> bool:
        """Return whether a peer-up or peer-down event changes what is known of that peer, and record the change.

        The event is ignored if the peer or the reporting node has just started.
        """
        node = record.event.node
        gone = record.event.kind is EventKind.PEER_DOWN
        if gone == self._gone.get(node, False):
            return False
        if self._is_starting(node, record) or self._is_starting(record.by, record):
            return False
        self._gone[node] = gone
        return True

    def _is_new_quorum_state(self, record: EventRecord) -> bool:
        """Return whether the event changes the known state of the quorum, and record the change.

        A loss that a node reports just after its start is ignored.
        """
        lost = record.event.kind is EventKind.QUORUM_LOST
        if lost == self._no_quorum or (lost and self._is_starting(record.by, record)):
            return False
        self._no_quorum = lost
        return True

    def _is_starting(self, node: str, record: EventRecord) -> bool:
        """Return whether the node's agent had only just started at the time of the record."""
        return record.at_us - self._started_us.get(node, -STARTING_US) < STARTING_US

    def _is_first_report(self, record: EventRecord) -> bool:
        """Return whether no node has recently reported the same fact, and remember the time of a first report."""
        event = record.event
        key = (event.kind, event.address, event.node, event.reason)
        first_us = self._first_report_us.get(key)
        if first_us is not None and record.at_us - first_us < SAME_FACT_US:
            return False
        self._first_report_us[key] = record.at_us
        return True
