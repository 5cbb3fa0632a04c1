"""The link to one peer: which datagrams are accepted, the peer's endpoint, and the quality of the link in both directions.

Acceptance. Every run of an agent is an *incarnation*, a random number. A datagram of the current incarnation is accepted if
its sequence number is new. Another incarnation becomes the current one only when it echoes the challenge that this node
sends in its heartbeats. Each time this happens a new challenge is drawn, so a recorded datagram never fits again. Nothing
is stored of a rejected datagram, with one exception: while the peer is silent, its challenge is echoed and its source is
used as an endpoint, since one of the two nodes has to begin.

    pi1 (just started)                                  pi2 (just started)
      heartbeat, challenge 17, echo –          ───▶     rejects it, and will echo 17
      accepts pi2: it echoed 17                ◀───     heartbeat, challenge 42, echo 17
      heartbeat, challenge 17', echo 42        ───▶     accepts pi1

A faulty datagram with a number far ahead would make all later ones look like replays. So if only apparent replays arrive
from a silent peer, a new challenge is drawn, too: a datagram that echoes it was sent just now, and its sequence number is
accepted.

Endpoint. The source of an accepted datagram is the peer's endpoint from then on (as in WireGuard's roaming), so a changed
address is known with the first datagram. While the peer is silent or does not hear this node, heartbeats go to all endpoints
from mDNS and the inventory; `path_choice` returns to the best one afterwards. A floating address is never an endpoint, since
it leads to whichever node holds it.

Order. Datagrams can arrive out of order. Endpoint, age and heartbeat are those of the highest sequence number; of a datagram
with a lower one only the message is used.

Quality. Heartbeats carry, for every peer, the highest sequence number received, how long ago that was, and the loss. With
the sending times that this node keeps, this gives the round trip and the loss of each direction without synchronised clocks.
The jitter needs none either, since each heartbeat has its sender's uptime: the difference between two counts (RFC 3550,
section 6.4.1).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from random import Random

from picluster.core.frozen import replace
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.membership import PeerView
from picluster.core.model.messages import DataReports, Envelope, Hearing, Heartbeat, HeldAddresses, Probe, Services
from picluster.failover.membership.path_choice import Networks, PathChoice

LOSS_SPAN = 64
"""Loss is measured over so many expected datagrams: some seconds of heartbeats, or two of renewals."""
SENDING_TIMES_KEPT = 256
MOST_HINTS = 8
ROUND_TRIP_WEIGHT = 0.2
"""Weight of a new measurement in the smoothed round trip."""
JITTER_WEIGHT = 1 / 16
"""Weight of a new measurement in the smoothed jitter (RFC 3550, appendix A.8)."""
SILENT_AFTER_HEARTBEATS = 5
"""A peer counts as silent after so many missing heartbeats in a row: at 20 % loss this happens by chance once in 3,000."""


class ReplayWindow:
    """Replay protection: each sequence number is accepted once. The share of missing numbers is the loss.

    A sliding window as in IPsec (RFC 4303 section 3.4.3, RFC 6479) has one bit for each of the latest `size` numbers.
    A higher number moves the window forward; a number inside it is looked up; one behind it is refused, since it may
    have been seen. Python's integers are bit fields of any length, so a shift replaces the RFCs' ring of words.

    Only pass numbers of datagrams with a valid seal: a forged number would move the window.

    >>> window = ReplayWindow() >>> [window.accept(sequence) for sequence in (1, 3, 3, 2, 1)] [True, True, False,
    True, False]

    Each incarnation of a peer has its own window, and counts from 1.
    """

    __slots__ = ("_first", "_mask", "_newest", "_seen", "_size")

    def __init__(self, size: int = 1024) -> None:
        if size < LOSS_SPAN:
            raise ValueError(f"a window of {size} is too small to measure loss; at least {LOSS_SPAN}")
        self._size = size
        self._mask = (1 << size) - 1
        self._newest = 0
        self._first = 0
        self._seen = 0  # bit i stands for the number `_newest` - i

    @property
    def newest(self) -> int:
        """The highest number accepted; 0 before the first."""
        return self._newest

    def accept(self, sequence: int) -> bool:
        """Mark the sequence number as seen, and return whether it was new. A number behind the window is refused. One ahead
        of it moves the window forward."""
        ahead = sequence - self._newest
        if ahead > 0:
            self._seen = (self._seen << ahead | 1) & self._mask if ahead < self._size else 1
            self._first = self._first or sequence
            self._newest = sequence
            return True
        bit = 1 << -ahead if -ahead < self._size else 0
        if sequence < 1 or not bit or self._seen & bit:
            return False
        self._seen |= bit
        self._first = min(self._first, sequence)
        return True

    def restart(self, sequence: int) -> None:
        """Make `sequence` the newest number, wherever the window is; it and all numbers before it count as seen."""
        self._newest = sequence
        self._first = sequence
        self._seen = self._mask

    @property
    def loss_percent(self) -> int:
        """The missing share of the latest numbers up to the newest, at most `LOSS_SPAN`, in percent.

        It counts from the first number that was received, since earlier datagrams were not lost but sent before this node
        listened. A peer that has fallen silent causes no loss by this measure; the age of its last datagram shows that."""
        expected = min(self._newest - self._first + 1, LOSS_SPAN) if self._newest else 0
        if not expected:
            return 0
        missing = expected - (self._seen & ((1 << expected) - 1)).bit_count()
        return (100 * missing + expected // 2) // expected


class PeerLink:
    """What this node knows of one peer. Times are nanoseconds of this node's clock."""

    def __init__(self, peer: str, configured: Endpoint | None, silent_ns: int, chance: Random) -> None:
        self.peer = peer
        self.configured = configured
        """The peer's endpoint in the inventory; None if the inventory has none."""
        self.silent_ns = silent_ns
        """The peer counts as silent after this long without a datagram."""
        self.incarnation: int | None = None
        """The current run of the peer's agent; None: none was accepted yet."""
        self.endpoint: Endpoint | None = None
        """The source of its newest accepted datagram."""
        self.heard_ns: int | None = None
        """When that datagram arrived."""
        self.heartbeat: Heartbeat | None = None
        """The newest accepted heartbeat."""
        self.heartbeat_ns = 0
        self.held_addresses: HeldAddresses | None = None
        """The latest that the peer has sent apart from a heartbeat."""
        self.services = Services()
        """The peer's latest report on its services."""
        self.data = DataReports()
        """The peer's latest report on the data of its services."""
        self.data_ns = 0
        """The time at which `data` arrived."""
        self.round_trip_ns = 0
        self.jitter_ns = 0
        self.loss_to_percent: int | None = None
        """The loss from this node to the peer, as the peer reports it."""
        self.well_since_ns = 0
        self.twin_ns: int | None = None
        """When an earlier incarnation last returned: then two machines run with the peer's name."""
        self._hints: tuple[Endpoint, ...] = ()
        self._floating_hosts: Collection[str] = frozenset()
        self._paths = PathChoice()
        self._is_unheard = False
        """Whether the peer reports that this node is silent."""
        self._unverified_source: Endpoint | None = None
        """The source of a rejected heartbeat that may come from a new incarnation of the peer."""
        self._chance = chance
        self._window = ReplayWindow()
        self._sequence = 0
        self._sent_ns: dict[int, int] = {}
        self.challenge = self._draw_challenge()
        """The number that a new incarnation of the peer must echo to be accepted."""
        self.echo = 0
        """The peer's own challenge, from its latest heartbeat."""
        self.version = ""
        """The version in that heartbeat. So it is known for all datagrams that the peer can accept."""
        self._earlier_incarnations: list[int] = []
        self._is_window_suspect = False
        """Whether only apparent replays arrive from a silent peer. One that echoes the present challenge is not a
        replay."""

    # ── sending ─────────────────────────────────────────────────────────────────────────────────────────────────────

    def next_sequence(self, now_ns: int) -> int:
        """Return the sequence number for the next datagram to the peer, and keep its sending time for measuring the round
        trip."""
        self._sequence += 1
        self._sent_ns[self._sequence] = now_ns
        self._sent_ns.pop(self._sequence - SENDING_TIMES_KEPT, None)
        return self._sequence

    def set_endpoint_hints(self, endpoints: Iterable[Endpoint]) -> None:
        """Store the peer's endpoints that mDNS has announced. They are tried while the peer is silent."""
        self._hints = tuple(endpoint for endpoint in endpoints if endpoint.host not in self._floating_hosts)[:MOST_HINTS]

    def exclude_hosts(self, floating_hosts: Collection[str]) -> None:
        """Use none of these floating addresses as the peer's from now on, even if it was learned before."""
        if floating_hosts != self._floating_hosts:
            self._paths.forget_answers()
        self._floating_hosts = floating_hosts
        self.set_endpoint_hints(self._hints)
        if self.endpoint is not None and self.endpoint.host in floating_hosts:
            self.endpoint = None
        if self._unverified_source is not None and self._unverified_source.host in floating_hosts:
            self._unverified_source = None

    @property
    def public_endpoint(self) -> Endpoint | None:
        """Where other programs should call the peer. Agents that have found each other by mDNS often stay at IPv6
        addresses. If that one is link-local, or the inventory has one of IPv4, this is the IPv4 endpoint from mDNS."""
        if self.endpoint is None or ":" not in self.endpoint.host:
            return self.endpoint
        if "%" not in self.endpoint.host and (self.configured is None or ":" in self.configured.host):
            return self.endpoint
        return next((hint for hint in self._hints if ":" not in hint.host), self.endpoint)

    def choose_endpoints(self, now_ns: int, *, search: bool) -> tuple[Endpoint, ...]:
        """Return where to send: the peer's known endpoint, if any. With `search`, return all endpoints at which a peer
        may be that is silent, does not hear this node, or has no known endpoint."""
        if not search or (self.is_heard(now_ns) and self.endpoint is not None and not self._is_unheard):
            return (self.endpoint,) if self.endpoint is not None else ()
        endpoints = (self.endpoint, self.configured, self._unverified_source, *self._hints)
        return tuple(dict.fromkeys(endpoint for endpoint in endpoints if endpoint is not None))

    def review_path(self, now_ns: int, networks: Networks) -> dict[Endpoint, Probe]:
        """Change to a better endpoint that has proved to work, and return the probes that are due. Call it right before a
        heartbeat, from which the peer learns of the change."""
        if now_ns < self._paths.due_ns or self.endpoint is None:
            return {}
        self.endpoint, probes = self._paths.begin_round(now_ns, self.endpoint, self.configured, self._hints, networks)
        return probes

    def receive_probe(self, source: Endpoint, incarnation: int, probe: Probe) -> Probe | None:
        """Return the answer that goes back to the source, if any. A probe is no sign of life, and moves no endpoint."""
        is_valid = incarnation == self.incarnation and source.host not in self._floating_hosts
        return self._paths.receive(source, probe) if is_valid else None

    # ── receiving ───────────────────────────────────────────────────────────────────────────────────────────────────

    def accept(self, now_ns: int, source: Endpoint, envelope: Envelope) -> str:
        """Check a datagram against replays and unknown incarnations, and record what an accepted one says about the peer. A
        new incarnation has to echo this node's challenge. A datagram that a later one has overtaken is accepted, but its
        content is not recorded. The record has when the peer was heard, `source` as its endpoint, and its heartbeat.

        Return an empty string if it is accepted, or else the name of the counter for the reason to drop it.
        """
        if envelope.incarnation == self.incarnation:
            newest = self._window.newest
            if not self._window.accept(envelope.sequence):
                if not self._challenge_apparent_replay(now_ns, envelope):
                    return "replayed"
                self._window.restart(envelope.sequence)
                self.challenge = self._draw_challenge()
            elif envelope.sequence < newest:
                return ""
        elif envelope.echo == self.challenge:
            self._accept_incarnation(now_ns, envelope)
        else:
            if isinstance(envelope.message, Heartbeat) and not self.is_heard(now_ns):
                self._unverified_source = None if source.host in self._floating_hosts else source
                self.echo = envelope.message.challenge
                self.version = envelope.message.version
            return "not-believed"
        if self.heard_ns is not None and now_ns - self.heard_ns > self.silent_ns:
            self.well_since_ns = now_ns
        self._is_window_suspect = False
        self.heard_ns = now_ns
        if not self._paths.has_just_left(now_ns, source):
            self.endpoint = None if source.host in self._floating_hosts else source
        if isinstance(envelope.message, Heartbeat):
            self.echo = envelope.message.challenge
            self.version = envelope.message.version
            if heartbeat := self._add_holds(envelope.message):
                self._record_heartbeat(now_ns, heartbeat)
        return ""

    def update_link_quality(self, now_ns: int, hearing: Hearing) -> None:
        """Update the loss and the round trip from what the peer reports about its last datagrams from this node. The round
        trip is a moving average, and stays as it is if the datagram's sending time is no longer kept."""
        self.loss_to_percent = hearing.loss_percent
        self._is_unheard = hearing.age_us * 1_000 > self.silent_ns
        sent_ns = self._sent_ns.get(hearing.sequence)
        if sent_ns is None:
            return
        measured_ns = max(0, now_ns - sent_ns - hearing.age_us * 1_000)
        previous_ns = self.round_trip_ns
        self.round_trip_ns = (
            round(previous_ns + ROUND_TRIP_WEIGHT * (measured_ns - previous_ns)) if previous_ns else measured_ns
        )

    def _challenge_apparent_replay(self, now_ns: int, envelope: Envelope) -> bool:
        """Return whether a datagram that looks like a replay is new, because it echoes a challenge drawn after the peer fell
        silent. The first such datagram of a silent peer draws that challenge. It marks the replay window as suspect, and is
        itself refused."""
        if self._is_window_suspect:
            return envelope.echo == self.challenge
        if self.heard_ns is None or now_ns - self.heard_ns > self.silent_ns:
            self._is_window_suspect = True
            self.challenge = self._draw_challenge()
        return False

    def _accept_incarnation(self, now_ns: int, envelope: Envelope) -> None:
        """Make the envelope's incarnation the peer's current one, draw a new challenge, and reset what was known of the
        previous run. If an earlier incarnation returns, `twin_ns` records the time, as a sign of two agents with one
        name."""
        if self.incarnation is not None:
            self._earlier_incarnations = [*self._earlier_incarnations[-7:], self.incarnation]
            if envelope.incarnation in self._earlier_incarnations:
                self.twin_ns = now_ns
        self.incarnation = envelope.incarnation
        self._unverified_source = None
        self._paths = PathChoice()
        self._is_unheard = False
        self._window = ReplayWindow()
        self._window.accept(envelope.sequence)
        self.challenge = self._draw_challenge()
        self.round_trip_ns = 0
        self.jitter_ns = 0
        self.loss_to_percent = None
        self.well_since_ns = now_ns
        self.heartbeat = None
        self.held_addresses = None
        self.services = Services()
        self.data = DataReports()

    def _add_holds(self, heartbeat: Heartbeat) -> Heartbeat | None:
        """Return the heartbeat with the addresses that were sent apart. If those were lost, recent ones stand in. Without
        any, the result is None."""
        if not heartbeat.are_holds_apart:
            self.held_addresses = None
            return heartbeat
        known = self.held_addresses
        if known is None or (age_us := heartbeat.uptime_us - known.uptime_us) * 1_000 > self.silent_ns:
            return None
        holds = known.holds
        if age_us:
            holds = tuple(replace(held, held_for_us=held.held_for_us + age_us) for held in holds)
        return replace(heartbeat, holds=holds, are_holds_apart=False)

    def _record_heartbeat(self, now_ns: int, heartbeat: Heartbeat) -> None:
        """Store the peer's heartbeat, and update the jitter, and the time since which the peer has been well."""
        previous = self.heartbeat
        was_well = previous is not None and previous.fit and not previous.standby and not previous.leaving
        if not was_well or not heartbeat.fit or heartbeat.standby or (previous and previous.unable != heartbeat.unable):
            self.well_since_ns = now_ns
        if previous is not None:
            sent_apart_ns = (heartbeat.uptime_us - previous.uptime_us) * 1_000
            deviation_ns = abs(now_ns - self.heartbeat_ns - sent_apart_ns)
            self.jitter_ns += round(JITTER_WEIGHT * (deviation_ns - self.jitter_ns))
        self.heartbeat = heartbeat
        self.heartbeat_ns = now_ns

    def _draw_challenge(self) -> int:
        return self._chance.getrandbits(64) or 1

    # ── judging ─────────────────────────────────────────────────────────────────────────────────────────────────────

    @property
    def loss_from_percent(self) -> int | None:
        """The packet loss from the peer to this node; None before the first accepted datagram."""
        return self._window.loss_percent if self.incarnation is not None else None

    @property
    def has_left(self) -> bool:
        return self.heartbeat is not None and self.heartbeat.leaving

    @property
    def reported_unable(self) -> tuple[str, ...] | None:
        """The addresses whose services would not run well on the peer; None until its first report on services."""
        return self.services.unable if self.services.reports or self.services.unable else None

    def is_heard(self, now_ns: int) -> bool:
        """Return whether the peer is alive: a datagram has arrived lately, and the peer has not announced its stop."""
        return self.heard_ns is not None and now_ns - self.heard_ns <= self.silent_ns and not self.has_left

    def make_peer_view(self, now_ns: int) -> PeerView | None:
        """Return the peer's state as the failover rules see it, or None if the peer is not alive."""
        if self.heartbeat is None or not self.is_heard(now_ns):
            return None
        holds = frozenset(held.address for held in self.heartbeat.holds)
        return PeerView(
            self.heartbeat.fit,
            self.heartbeat.standby,
            holds,
            self.well_since_ns,
            self.heartbeat.unable.union(self.services.unable),
            self.heartbeat.lossy,
            has_reported=self.reported_unable is not None,
            failed=frozenset(self.services.failed) - self.heartbeat.unable,
            doubted=frozenset(self.services.doubted),
        )

    def make_hearing(self, now_ns: int) -> Hearing | None:
        """Return what this node's heartbeats report about the datagrams from the peer, or None if none was accepted."""
        if self.incarnation is None or self.heard_ns is None:
            return None
        age_us = (now_ns - self.heard_ns) // 1_000
        return Hearing(self.peer, self._window.newest, age_us, self._window.loss_percent, self.round_trip_ns // 1_000)


def silent_after_ns(heartbeat_ns: int) -> int:
    """Return the time without a datagram after which a peer counts as silent, given the interval of heartbeats."""
    return SILENT_AFTER_HEARTBEATS * heartbeat_ns
