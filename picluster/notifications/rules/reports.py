"""What notifiers tell each other, and which of them leads. Each sends one UDP datagram every two seconds, and one after
each change.

A datagram is 16 bytes of keyed BLAKE2b over the rest, which is a `Report` as JSON, compressed by zlib.
"""

from __future__ import annotations

import enum
import hashlib
import hmac
import json
import zlib
from collections.abc import Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Node
from picluster.core.model.serialization import from_plain, to_plain
from picluster.core.timed_commands import TimedRun
from picluster.core.vitals.card_usage import CardUsage
from picluster.notifications.rules.ledger import Ledger

SEAL_BYTES = 16
PORT_STEP = 3
"""The notifier's port minus the agent's. The replicator and the reverse proxy's checks use the ports between."""
TICK_S = 2.0
"""Time between two looks at the cluster, and between two reports."""
SILENT_S = 7.0
SETTLING_S = 5.0
"""The seconds after a notifier has joined in which nothing is decided or sent, so that all get the same ledger."""


class Visibility(enum.IntEnum):
    """How well a notifier can judge the cluster."""

    NO_AGENT = 0
    NO_MAJORITY = 1
    NEW = 2
    """The notifier has a majority, but not for long enough to have seen a fault last."""
    STEADY = 3


@frozen_dataclass
class Turn:
    """A notifier's place in the queue of senders for one receiver: the lowest number sends."""

    receiver: str
    number: int = 0
    busy: bool = False


@frozen_dataclass
class Report:
    node: str
    run: str
    """A random ID for each start of the notifier."""
    running_s: float
    majority_s: float = 0.0
    """The seconds for which the node has had a majority without a break."""
    insight: Visibility = Visibility.NO_AGENT
    leading: bool = False
    untold_cut: int | None = None
    """Set if its node booted without a shutdown before, and no other node saw that: the version of the ledger's entry for
    power cuts at that time. A later version means that the owner has been told."""
    stopping: bool = False
    turns: tuple[Turn, ...] = ()
    digest: int = 0
    ledger: Ledger | None = None
    """The sender's ledger; None while the recipient's digest is the same."""
    card: CardUsage = CardUsage()
    timed_runs: tuple[TimedRun, ...] = ()


def notifier_port_of(node: Node) -> int:
    return node.port + PORT_STEP


def encode_sealed_report(report: Report, key: str) -> bytes:
    """Encode the report as a compressed datagram that is authenticated with the key."""
    body = zlib.compress(json.dumps(to_plain(report), separators=(",", ":")).encode())
    return _compute_seal(body, key) + body


def decode_sealed_report(datagram: bytes, key: str) -> Report | None:
    """Verify and decode a datagram. Return None if it is not from a notifier of this cluster, or this version cannot read
    it. `key` is the notifiers' shared secret, with which the seal is checked."""
    seal = datagram[:SEAL_BYTES]
    body = datagram[SEAL_BYTES:]
    if not hmac.compare_digest(seal, _compute_seal(body, key)):
        return None
    try:
        return from_plain(Report, json.loads(zlib.decompress(body)))
    except (TypeError, ValueError, zlib.error):
        return None


def _compute_seal(body: bytes, key: str) -> bytes:
    """Return the keyed BLAKE2b hash that authenticates a datagram's body."""
    return hashlib.blake2b(body, key=hashlib.sha256(key.encode()).digest(), digest_size=SEAL_BYTES).digest()


class Peers:
    def __init__(self, nodes: Sequence[str], now_s: float) -> None:
        self._nodes = nodes
        self.latest: dict[str, Report] = {}
        """The latest report of each node, including nodes that have fallen silent."""
        self._heard_s: dict[str, float] = {}
        self._past_runs: set[str] = set()
        self._joined_s = now_s

    def accept_report(self, report: Report, now_s: float) -> bool:
        """Store a peer's report, and return whether it was accepted. Outdated reports and those of unknown nodes are
        refused. A peer that is new or back restarts the settling time, unless it is stopping. Once a peer reports from a new
        run, all reports of its previous run are outdated."""
        before = self.latest.get(report.node)
        if report.node not in self._nodes or report.run in self._past_runs:
            return False
        if before is not None and before.run != report.run:
            self._past_runs.add(before.run)
        elif before is not None and report.running_s < before.running_s:
            return False
        if report.node not in self.recent_reports(now_s) and not report.stopping:
            self.restart_settling(now_s)
        self.latest[report.node] = report
        self._heard_s[report.node] = now_s
        return True

    def recent_reports(self, now_s: float) -> dict[str, Report]:
        """Return the latest report of each peer that was heard recently and is not stopping, by node name."""
        recent = (report for node, report in self.latest.items() if now_s - self._heard_s[node] < SILENT_S)
        return {report.node: report for report in recent if not report.stopping}

    def turns(self, receiver: str, now_s: float) -> dict[str, Turn]:
        """Return each living peer's place in the queue of senders for this receiver, by node name."""
        reports = self.recent_reports(now_s).values()
        return {report.node: turn for report in reports for turn in report.turns if turn.receiver == receiver}

    def restart_settling(self, now_s: float) -> None:
        """Restart the short wait in which nothing is decided or sent, so that the notifiers can merge their ledgers."""
        self._joined_s = now_s

    def is_settled(self, now_s: float) -> bool:
        """Return whether enough time has passed since a notifier last joined for all to have the same ledger."""
        return now_s - self._joined_s >= SETTLING_S

    def is_leader(self, own_report: Report, now_s: float) -> bool:
        """Return whether this notifier should lead, which it does if it has a better view of the cluster than all its peers.

        Among equals the leader stays, so a node that returns disturbs nothing.
        """

        def rank(report: Report) -> tuple[int, bool, int]:
            """Return a notifier's priority for leading: by its view, then whether it leads already, then inventory
            order."""
            return report.insight, report.leading, -self._nodes.index(report.node)

        return all(rank(own_report) > rank(report) for report in self.recent_reports(now_s).values())
