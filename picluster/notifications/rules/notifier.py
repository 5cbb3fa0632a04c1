"""One node's notifier, without clocks, sockets and files: the daemon and the seeded tests drive the same object.

receive_report    take in the report of another notifier
observe_cluster   judge a snapshot; the leader writes messages into the ledger
begin_attempts    yield what this node should send now; `finish_attempt` takes each result
build_report      return what to tell another notifier
memory            what has to survive a reboot
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from picluster.core.conditions.services import ABSENT_STATES
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.model.events import AFTER_KILL, LAST_SECONDS, SEEN, EventKind, Severity
from picluster.core.model.inventory import Inventory
from picluster.core.model.nightly import LastRun, Nightly
from picluster.core.model.snapshot import ClusterSnapshot
from picluster.core.texts.amounts import join_with_and
from picluster.core.timed_commands import TimedRun
from picluster.core.vitals.card_usage import CardUsage
from picluster.notifications.rules import nightly_alerts, upkeep_alerts
from picluster.notifications.rules.alert import Alert, Topic, join_sentences, shorten_to_one_line, subject_of, topic_of
from picluster.notifications.rules.alert_timers import BOOT_S, Absences, AlertTimers
from picluster.notifications.rules.announcer import TEXT_BYTES, Announcer, Moment, list_sendable_messages
from picluster.notifications.rules.ledger import Entry, Ledger, Message
from picluster.notifications.rules.outage_alerts import (
    Outages,
    describe_protection,
    find_apps_with_successor,
    list_lost_nodes,
    make_no_agent_alert,
)
from picluster.notifications.rules.reports import SETTLING_S, Peers, Report, Visibility
from picluster.notifications.rules.sender_choice import Attempt, Outbox
from picluster.notifications.settings import Kind, Settings
from picluster.sites.acme.settings import SERVICE as RENEWING_SERVICE

STEADY_S = 20.0
SAME_INCIDENT_S = 600.0
"""Equal incidents within this time get one message: a service that runs on all nodes fails its update on each of them, and a
card fails for all of its volumes."""
SAME_LEAK_S = 86_400.0
"""An app that runs out of memory gets one message within this time, since a program that leaks is killed again and
again."""
INCIDENTS = {
    # by the event: topic, title, severity, advice
    EventKind.UPDATE_UNDONE: (
        Topic.UPDATE,
        "The update of {} was rolled back",
        Severity.WARNING,
        "See its log: picluster services logs {}",
    ),
    EventKind.OUT_OF_MEMORY: (
        Topic.MEMORY,
        "{} ran out of memory",
        Severity.WARNING,
        "If it happens again, check the app's mem_limit, or spread the apps: picluster move",
    ),
    EventKind.SERVICE_UP: (
        Topic.RESTART,
        "{} was restarted",
        Severity.WARNING,
        "The network or a daemon was down. For details: picluster events",
    ),
    EventKind.DATA_KEPT: (
        Topic.DATA,
        "Data was set aside on {}",
        Severity.WARNING,
        "It stays until you delete it. To restore or delete it: picluster services kept",
    ),
    EventKind.DATA_DAMAGED: (Topic.DAMAGE, "Damaged data on {}", Severity.BAD, ""),
    EventKind.STORAGE_FAILED: (Topic.STORAGE, "Storage has failed on {}", Severity.BAD, ""),
}
"""Events that are told at once, and have no end. Their subject is a service or else this node."""
POWER = Topic.POWER.key()


def is_incident(kind: EventKind, reason: str) -> bool:
    """Return whether an event of a kind in `INCIDENTS` deserves a message to the owner, given its reason."""
    return reason == AFTER_KILL if kind is EventKind.SERVICE_UP else reason not in (LAST_SECONDS, SEEN)


class Withdrawals:
    """Withdraws what a node wrote without a majority while the others had one: it was only cut off, and they have
    told that."""

    def __init__(self, node: str, receivers: Collection[str], stored: Ledger) -> None:
        self._node = node
        self._receivers = receivers
        self._written_s: dict[str, float] = {}
        """When this run wrote its messages without a majority, by a monotonic clock."""
        self._stored_s = {message.id: message.at_s for message in stored.messages if message.minority and message.waiting}
        """When earlier runs wrote the messages without a majority that still wait, in seconds since 1970."""

    def record_minority_messages(self, ids: Iterable[str], now_s: float) -> None:
        self._written_s |= dict.fromkeys(ids, now_s)

    def awaits_peers(self, ledger: Ledger) -> bool:
        """Return whether a message that an earlier run wrote without a majority still waits. Only a peer's ledger can refute
        it."""
        return any(message.waiting and message.id in self._stored_s for message in ledger.messages)

    def apply(self, ledger: Ledger, majority_since_s: float, under_way: Collection[str]) -> Ledger:
        """Return the ledger with the unsent messages withdrawn that this node wrote while it was merely cut off. `under_way`
        has the IDs of messages that are being sent, which stay.

        Another node has had a majority since `majority_since_s`. That time cannot be compared with those before a boot; but
        only a node with a majority notes in the ledger since when this one is down.
        """
        node_entry = ledger.entry(Topic.NODE.key(self._node))
        refuted = {message_id for message_id, at_s in self._written_s.items() if majority_since_s < at_s}
        refuted |= {
            message_id for message_id, at_s in self._stored_s.items() if node_entry.is_open and node_entry.since_s < at_s
        }
        for message in ledger.messages:
            if message.id in refuted and message.id not in under_way and self._can_withdraw(message, ledger):
                ledger = ledger.mark_delivered((message.id,), self._receivers).with_entries([Entry(Topic.MAJORITY.key())])
        return ledger

    def _can_withdraw(self, message: Message, ledger: Ledger) -> bool:
        """Return whether no receiver has the message yet, and no later message announces the end of its problem.

        The owner gets a message and its end, or neither.
        """
        ends = (later for later in ledger.messages if later.resolved and later.number > message.number)
        is_ended = any(message.about[0] in end.about for end in ends)
        return not is_ended and bool(message.waiting) and set(message.waiting) == set(self._receivers)


@frozen_dataclass
class Memory:
    """The part of a notifier's state that survives a reboot."""

    ledger: Ledger = Ledger()
    known_nodes: tuple[str, ...] = ()
    protected: tuple[str, ...] = ()
    """The services that have had a successor."""


@frozen_dataclass
class Start:
    """The circumstances in which a notifier starts."""

    node: str
    run: str
    now_s: float
    crashed: bool = False
    """Whether the node has booted without a shutdown before."""
    last_sign: str = ""
    """When the notifier last wrote its file before that, as text."""


class Notifier:
    """Decides for one node which messages are written, and which of them this node sends."""

    def __init__(self, inventory: Inventory, settings: Settings, memory: Memory, start: Start) -> None:
        self._inventory = inventory
        self._settings = settings
        self._start = start
        self.ledger = memory.ledger
        self.peers = Peers(inventory.node_names, start.now_s)
        self.outboxes = {receiver.id: Outbox(receiver) for receiver in settings.receivers}
        self.leading = False
        self.card = CardUsage()
        self.timed_runs: tuple[TimedRun, ...] = ()
        self._receivers = tuple(receiver.id for receiver in settings.receivers if receiver.kind is not Kind.PING)
        self._absences = Absences(memory.known_nodes)
        self._protected = set(memory.protected)
        self._timers = AlertTimers()
        self._untold_cut = self.ledger.entry(POWER).version if start.crashed else None
        self._has_agent = False
        self._majority_since_s: float | None = None
        self._looked_s = start.now_s
        self._withdrawals = Withdrawals(start.node, self._receivers, self.ledger)

    @property
    def memory(self) -> Memory:
        """The state that has to survive a reboot: the ledger, the known nodes, and the services that have had a
        successor."""
        return Memory(self.ledger, tuple(sorted(self._absences.known)), tuple(sorted(self._protected)))

    @property
    def crashed(self) -> bool:
        """Whether this node has lost power, and neither has another node seen that nor has the owner been told."""
        return self._untold_cut == self.ledger.entry(POWER).version

    def build_report(self, now_s: float, to: str = "") -> Report:
        """Return this notifier's report for the node `to`. It includes the ledger only if that node's copy differs."""
        majority_s = 0.0 if self._majority_since_s is None else self._looked_s - self._majority_since_s
        if self._majority_since_s is None:
            insight = Visibility.NO_MAJORITY if self._has_agent else Visibility.NO_AGENT
        else:
            insight = Visibility.STEADY if majority_s >= STEADY_S else Visibility.NEW
        digest = self.ledger.digest
        recipient = self.peers.recent_reports(now_s).get(to)
        # Another node would send what this one is about to withdraw.
        held_back = self._withdrawals.awaits_peers(self.ledger) and not self.peers.is_settled(now_s)
        return Report(
            self._start.node,
            self._start.run,
            now_s - self._start.now_s,
            majority_s,
            insight,
            self.leading,
            self._untold_cut,
            turns=tuple(outbox.turn for outbox in self.outboxes.values() if self._may_send(outbox)),
            digest=digest,
            ledger=self.ledger if recipient is not None and recipient.digest != digest and not held_back else None,
            card=self.card,
            timed_runs=self.timed_runs,
        )

    def receive_report(self, report: Report, now_s: float) -> None:
        """Take in another notifier's report: merge its ledger, and withdraw the messages of this node that it refutes.

        This node forgets its own unannounced power cut if the sender has run longer and has none. Outdated reports, this
        node's own and those of unknown nodes are ignored.
        """
        if report.node == self._start.node or not self.peers.accept_report(replace(report, ledger=None), now_s):
            return
        if report.ledger is not None:
            self.ledger = self.ledger.merge(report.ledger)
        if not self._has_unannounced_power_cut(report) and report.running_s > now_s - self._start.now_s:
            self._untold_cut = None
        under_way = [message.id for outbox in self.outboxes.values() for message in outbox.under_way]
        self.ledger = self._withdrawals.apply(self.ledger, now_s - report.majority_s, under_way)

    def observe_cluster(self, snapshot: ClusterSnapshot | None, now_s: float, wall_s: float) -> None:
        """Update the alerts from a snapshot and decide whether this node leads; if it does, write the due messages to the
        ledger. `now_s` is for timers, and `wall_s` (seconds since 1970) dates the messages. After more than `SETTLING_S`
        without a call, the alerts' timers and the time with a majority begin anew, if the agent had answered.

        `snapshot` is None if the agent does not answer.
        """
        if now_s - self._looked_s > SETTLING_S and self._has_agent:  # it was frozen, and what it saw before is void
            self._timers = AlertTimers()
            self._majority_since_s = None
            self.leading = False
            self.peers.restart_settling(now_s)
        self._looked_s = now_s
        self._has_agent = snapshot is not None
        has_majority = snapshot is not None and snapshot.quorum.is_held
        if not has_majority:
            self._majority_since_s = None
        elif self._majority_since_s is None:
            self._majority_since_s = now_s
            self.peers.restart_settling(now_s)  # the agent hears its peers sooner than this notifier does
        alerts = (
            [make_no_agent_alert(self._start.node)] if snapshot is None else self._collect_alerts(snapshot, now_s, wall_s)
        )
        self._timers.observe(alerts, now_s, announced_keys={entry.key for entry in self.ledger.entries if entry.is_open})
        self.leading = self.peers.is_leader(self.build_report(now_s), now_s)
        if self.leading and self.peers.is_settled(now_s):
            protection = describe_protection(snapshot) if snapshot else ""
            running = [node.name for node in snapshot.nodes if node.state not in ABSENT_STATES] if snapshot else []
            self._write_due_messages(Moment(now_s, wall_s, self._receivers, has_majority, protection), running, snapshot)

    def queue_test_message(self, message_id: str, wall_s: float) -> None:
        """Queue a test message with this ID for all receivers, and end their pauses between retries. `wall_s` dates the
        message, in seconds since 1970."""
        text = f"This is a test from {self._start.node}. You will get a message when something fails and when it recovers."
        message = Message(message_id, "Notifications work", text, Severity.INFO, wall_s, ("test",))
        self.ledger = self.ledger.with_message(message, self._receivers)
        for outbox in self.outboxes.values():
            outbox.hurry()

    def announce_incident(self, kind: EventKind, service: str, text: str, wall_s: float) -> None:
        """Queue a message about an event in `INCIDENTS`, unless the same incident was announced recently. `wall_s` is now,
        in seconds since 1970, and is noted in the ledger as the incident's time.

        Only this node knows of the event, so it writes the message even if it does not lead.
        """
        app = next((candidate.app for candidate in self._inventory.services if candidate.name == service), "")
        topic, title, severity, advice = INCIDENTS[kind]
        subject = app or service or self._start.node
        key = topic.key(subject)
        entry = self.ledger.entry(key)
        if 0 <= wall_s - entry.since_s < (SAME_LEAK_S if topic is Topic.MEMORY else SAME_INCIDENT_S):
            return
        text = shorten_to_one_line(
            join_sentences(f"On {self._start.node}, {text}" if advice else text, advice.format(service)), TEXT_BYTES
        )
        message = Message(f"{key}#{entry.version + 1}", title.format(subject), text, severity, wall_s, (key,))
        self.ledger = self.ledger.with_message(message, self._receivers).with_entries([Entry(key, since_s=wall_s)])

    def announce_nightly_run(self, run: LastRun, wall_s: float) -> None:
        """Like `announce_incident`, for the last nightly run of this node. A run is announced only once."""
        self.ledger = nightly_alerts.record_run(self.ledger, run, self._receivers, wall_s)

    def begin_attempts(self, now_s: float) -> Iterator[Attempt]:
        """Yield the deliveries and pings that this node should make now, and mark each as under way. There are none while
        the peers are settling, or if the cluster was last observed more than `SETTLING_S` ago."""
        if not self.peers.is_settled(now_s) or now_s - self._looked_s > SETTLING_S:
            return
        has_majority = self._majority_since_s is not None
        for receiver, outbox in self.outboxes.items():
            is_first = outbox.is_first(self._start.node, self.peers.turns(receiver, now_s))
            sendable = list_sendable_messages(self.ledger, receiver, has_majority=has_majority)
            if attempt := outbox.begin(list(sendable), now_s, is_first=is_first, has_majority=has_majority):
                yield replace(attempt, ids=tuple(one for message in attempt.messages for one in sendable[message]))

    def finish_attempt(self, attempt: Attempt, error: str, now_s: float) -> None:
        """Record the result of an attempt, and mark its messages as delivered if `error` is empty."""
        receiver = attempt.receiver.id
        self.outboxes[receiver].finish(attempt, error, self.peers.turns(receiver, now_s), now_s)
        if not error:
            self.ledger = self.ledger.mark_delivered(attempt.ids, (receiver,))

    def _has_unannounced_power_cut(self, report: Report) -> bool:
        return report.untold_cut == self.ledger.entry(POWER).version

    def _may_send(self, outbox: Outbox) -> bool:
        """Return whether this node may take a turn as the sender for this receiver.

        A node without a majority does not ping, and must not keep the others from pinging.
        """
        return outbox.receiver.kind is not Kind.PING or self._majority_since_s is not None

    def _collect_alerts(self, snapshot: ClusterSnapshot, now_s: float, wall_s: float) -> list[Alert]:
        """Return all alerts for this snapshot, or only the loss of the majority if there is none. `now_s` gives the age of
        the peers' reports; `wall_s` is now in seconds since 1970, for certificates and the ledger.

        This also records which absences are planned, and which services have had a successor.
        """
        inventory = self._inventory
        reports = self.peers.latest
        self._absences.observe(snapshot, [node for node, report in reports.items() if report.stopping])
        outages = Outages(snapshot, inventory, self._absences, self._protected, self.ledger)
        majority = outages.judge_majority()
        if majority.is_problem:
            return [majority]
        self._protected |= find_apps_with_successor(snapshot)
        cards = {node: report.card for node, report in reports.items()} | {self._start.node: self.card}
        other_runs = [run for report in self.peers.recent_reports(now_s).values() for run in report.timed_runs]
        return [
            majority,
            *outages.generate_alerts(self.peers.recent_reports(now_s), wall_s),
            *upkeep_alerts.judge_volume_space(snapshot, inventory),
            *(upkeep_alerts.add_card_users(alert, cards) for alert in upkeep_alerts.judge_boards(snapshot)),
            *upkeep_alerts.judge_links(snapshot),
            *upkeep_alerts.judge_backups(snapshot),
            *upkeep_alerts.judge_rehearsals(snapshot),
            *upkeep_alerts.judge_timed_runs([*self.timed_runs, *other_runs], self._settings.timers),
            *nightly_alerts.judge_runs(self.ledger, inventory.setting(Nightly), wall_s),
            *upkeep_alerts.judge_certificate_renewals(snapshot),
            *upkeep_alerts.judge_certificate_expiries(self._settings.certificates, wall_s),
        ]

    def _write_due_messages(self, moment: Moment, running_nodes: Collection[str], snapshot: ClusterSnapshot | None) -> None:
        """Write the due messages to the ledger: one about an unannounced power cut, or else those about the alerts.

        Only a node's notifier knows whether it has lost power, and that starts after its agent. So those of the
        `running_nodes` are waited for.
        """
        self.ledger = nightly_alerts.record_switch(self.ledger, self._inventory.setting(Nightly), moment.wall_s)
        announcer = Announcer(self.ledger, self._timers, moment)
        running_s = moment.now_s - self._start.now_s
        peer_reports = self.peers.recent_reports(moment.now_s).values()
        if self.crashed or any(
            self._has_unannounced_power_cut(report) and report.running_s > running_s for report in peer_reports
        ):
            if running_s < BOOT_S and {*running_nodes} - {self._start.node, *(report.node for report in peer_reports)}:
                return
            crashed_nodes = {
                report.node
                for report in (*peer_reports, self.build_report(moment.now_s))
                if self._has_unannounced_power_cut(report)
            }
            subject = (
                "All Pis" if len(crashed_nodes) == len(self._inventory.nodes) > 1 else join_with_and(sorted(crashed_nodes))
            )
            text = f"The power failed after {self._start.last_sign}, and has been restored" if self._start.last_sign else ""
            announcer.announce_power_cut(f"{subject} lost power", text, running_s)
        else:
            announcer.forget(
                [entry.key for entry in self.ledger.entries if entry.is_open and self._is_subject_removed(entry.key)]
            )
            announcer.announce()
            for alert, layer_id in upkeep_alerts.list_fresh_layers(snapshot) if snapshot else ():
                announcer.announce_once(alert, layer_id)
            for alert, outage in list_lost_nodes(snapshot, announcer.ledger) if snapshot else ():
                announcer.announce_once(alert, outage)
        if not moment.has_majority:
            new_ids = {message.id for message in announcer.ledger.messages} - {
                message.id for message in self.ledger.messages
            }
            self._withdrawals.record_minority_messages(new_ids, moment.now_s)
        self.ledger = announcer.ledger

    def _is_subject_removed(self, key: str) -> bool:
        """Return whether the owner has removed from the inventory what the problem with this key is about."""
        inventory = self._inventory
        subject = subject_of(key)
        topic = topic_of(key)
        if topic is Topic.BACKUP and (inventory.backup is None or subject in inventory.backup.without):
            return True
        if topic in (Topic.SERVICE, Topic.FAILOVER, Topic.BACKUP, Topic.REHEARSAL):
            return subject not in {service.app_name for service in inventory.services}
        if topic is Topic.NIGHTLY:
            return inventory.setting(Nightly) is None
        if key == Topic.CERTIFICATE.key():
            subject = RENEWING_SERVICE
        names = {
            *inventory.node_names,
            *self._settings.timers,
            *(floating.name for floating in inventory.configuration.addresses),
            *(service.name for service in inventory.services),
            *(volume.name for service in inventory.services for volume in service.volumes),
            *(expiry.site for expiry in self._settings.certificates),
        }
        return bool(subject) and subject not in names
