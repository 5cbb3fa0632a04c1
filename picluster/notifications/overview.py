"""The state of receivers and notifiers as `picluster notify` shows it, from the answers of the nodes."""

from __future__ import annotations

from collections.abc import Mapping

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import Plain, to_plain
from picluster.core.texts.amounts import join_with_and
from picluster.core.texts.layout import format_table
from picluster.notifications.rules.reports import PORT_STEP
from picluster.notifications.settings import Kind, Receiver, Settings
from picluster.notifications.status import Status


@frozen_dataclass
class Row:
    """The state of one receiver or node."""

    name: str
    ok: bool
    text: str


@frozen_dataclass
class Overview:
    receivers: tuple[Row, ...]
    nodes: tuple[Row, ...]
    problems: tuple[str, ...]
    """The keys of the faults that were told and have not ended."""

    @property
    def is_well(self) -> bool:
        return all(row.ok for row in (*self.receivers, *self.nodes))

    def as_json(self) -> Plain:
        return to_plain(self)

    def format_lines(self) -> list[str]:
        """Return a line for each receiver and for each node with a problem, and one that lists the open faults."""
        rows = [*self.receivers, *(row for row in self.nodes if not row.ok)]
        lines = format_table((f"{'✓' if row.ok else '✗'} {row.name}", row.text) for row in rows)
        return lines + ([f"! unresolved faults: {', '.join(self.problems)}"] if self.problems else [])


def build_overview(settings: Settings, answers: Mapping[str, Status | str], tester: str, *, test: bool) -> Overview:
    """Judge each receiver and each node's notifier from the nodes' answers. `test` says that a test message has just been
    sent.

    `answers` has each node's status, or why it gave none. After a test, only the status of the node `tester` counts for the
    receivers.
    """
    running = {node: answer for node, answer in answers.items() if isinstance(answer, Status)}
    relevant_statuses = {node: status for node, status in running.items() if node == tester or not test}
    return Overview(
        tuple(_judge_receiver(receiver, relevant_statuses, test=test) for receiver in settings.receivers),
        tuple(_judge_node(node, answer, settings, running) for node, answer in answers.items()),
        tuple(sorted({key for status in running.values() for key in status.problems})),
    )


def _judge_receiver(receiver: Receiver, statuses: Mapping[str, Status], *, test: bool) -> Row:
    """Return the row that says whether the receiver gets its messages or pings, according to the nodes' statuses. With
    `test`, a receiver for which no message waits is said to have accepted the test."""
    status_by_node = {
        node: receiver_status
        for node, status in statuses.items()
        for receiver_status in status.receivers
        if receiver_status.id == receiver.id
    }
    errors = [
        f"{node}: {receiver_status.error}" for node, receiver_status in status_by_node.items() if receiver_status.error
    ]
    if not status_by_node:
        ok = False
        text = "no running notifier knows this receiver. Run: picluster up"
    elif receiver.kind is Kind.PING:
        ok = any(receiver_status.attempts and not receiver_status.error for receiver_status in status_by_node.values())
        text = "is pinged every minute" if ok else next(iter(errors), "has not been pinged yet")
    elif waiting := max(len(receiver_status.waiting) for receiver_status in status_by_node.values()):
        count = "1 message queued" if waiting == 1 else f"{waiting} messages queued"
        ok = False
        text = ", ".join([count, *errors[:1]])
    else:
        ok = True
        text = "has accepted the test" if test else "no messages queued"
    return Row(receiver.name, ok, f"{receiver.displayed_address}  {text}")


def _judge_node(node: str, answer: Status | str, settings: Settings, running: Mapping[str, Status]) -> Row:
    """Return the row that says whether a node's notifier runs, has the current receivers and hears the other notifiers.
    `answer` is its status, or the text of why it gave none, which makes a failed row. `running` has all nodes whose notifier
    answered, and which it should hear."""
    if isinstance(answer, str):
        return Row(node, False, answer)
    if {receiver_status.id for receiver_status in answer.receivers} != {receiver.id for receiver in settings.receivers}:
        return Row(node, False, "its notifier has a different list of receivers. Run: picluster up")
    if unheard := [other for other in running if other != node and other not in answer.hears]:
        text = f"its notifier cannot reach {join_with_and(unheard)}, so you get duplicate messages"
        return Row(node, False, f"{text}. Firewalls must allow the notifier's UDP port (agent port + {PORT_STEP})")
    return Row(node, True, "its notifier is the leader" if answer.leading else "its notifier is running")
