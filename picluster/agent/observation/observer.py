"""An observer: joins the cluster and receives all heartbeats, but holds no address and does not vote.

The dashboard is one. It announces itself by mDNS, so that the agents send their heartbeats to it as well, and sends
heartbeats of its own, so that they know that it still runs.
"""

from __future__ import annotations

import enum
import ipaddress
import select
import threading
import time
from bisect import insort
from collections import deque
from collections.abc import Callable, Collection, Iterable
from random import Random

from picluster import __version__
from picluster.agent.log_handler import EventLogHandler
from picluster.agent.messenger import Identity, Messenger
from picluster.agent.observation.last_takeovers import LastTakeovers
from picluster.agent.observation.snapshot_builder import PeerReport, collect_peer_reports, take_snapshot
from picluster.agent.observation.snapshot_diff import ClusterChange, SnapshotDiff
from picluster.core.frozen import frozen_dataclass, replace
from picluster.core.interfaces import Beacon, Clock, Datagrams
from picluster.core.measures import NS_PER_S
from picluster.core.model.events import Severity
from picluster.core.model.inventory import Inventory, Role
from picluster.core.model.messages import Heartbeat
from picluster.core.model.snapshot import ClusterSnapshot, EventView
from picluster.errors import PiclusterError
from picluster.failover.membership.peer_link import PeerLink
from picluster.failover.wire import Keyring, WireFault

SLEEP_NS = 5 * NS_PER_S
"""A turn that is this late counts as sleep."""
REJOIN_NS = 10 * NS_PER_S
"""How long silence means nothing after a gap: Wi-Fi has to associate, and the agents have to find the observer again."""
QUIET_HEARTBEATS = 2
"""The network is checked after so many intervals without any heartbeat. That is before a holder or a node is missed."""

Subnets = Collection[ipaddress.IPv4Network | ipaddress.IPv6Network]
EVENTS_KEPT = 100
SNAPSHOT_INTERVAL_S = 0.1
"""Interval of a feed's snapshots."""
RELOAD_INTERVAL_S = 1.0
ARRIVAL_NS = 3_000_000_000
"""How long after joining an observer does not report what it finds as new events."""


class Gap(enum.Enum):
    """Why nothing is known of the cluster."""

    NO_NETWORK = "This computer has no network."
    OTHER_NETWORK = "This computer is no longer on the Pis' network."
    HAS_SLEPT = "This computer was asleep. Waiting for heartbeats."
    HAS_RETURNED = "This computer is back on the network. Waiting for heartbeats."
    OTHER_RELEASE = "The Pis have another release of picluster. If theirs is older, run picluster upgrade."


class Listening:
    """Tells silent nodes from an observer that cannot hear them, because its computer has slept or has no network."""

    def __init__(self, now_ns: int, list_subnets: Callable[[], Subnets] | None) -> None:
        """`list_subnets` returns those to which this computer is connected. It is None where datagrams need no network."""
        self.since_ns = now_ns
        self.gap: Gap | None = None
        self.gap_end_ns = 0
        """Heartbeats up to this time are from before the last gap, or have waited in the socket."""
        self._list_subnets = list_subnets
        self._reviewed_ns = now_ns
        self._check_due_ns = now_ns + NS_PER_S
        self._home: Subnets | None = None
        """The subnets in which nodes were heard."""

    def review(self, now_ns: int, heartbeat_ns: int, links: Collection[PeerLink]) -> None:
        if now_ns - self._reviewed_ns > heartbeat_ns + SLEEP_NS:
            self.gap = Gap.HAS_SLEPT
            self.gap_end_ns = now_ns + heartbeat_ns
        self._reviewed_ns = now_ns
        if self.gap:
            self.since_ns = now_ns
        recent_ns = max(self.gap_end_ns, now_ns - QUIET_HEARTBEATS * heartbeat_ns)
        if heard := [link for link in links if link.heartbeat is not None and link.heartbeat_ns > recent_ns]:
            if self.gap or self._home is None:
                self._note_home(heard)
            self.gap = None
        elif now_ns >= self._check_due_ns:
            self._check_due_ns = now_ns + heartbeat_ns // 2
            self._explain_silence(now_ns)

    def _read_subnets(self) -> Subnets | None:
        try:
            return self._list_subnets() if self._list_subnets else None
        except OSError:  # the beacon reports that
            return None

    def _note_home(self, heard: Collection[PeerLink]) -> None:
        hosts = [ipaddress.ip_address(link.public_endpoint.host) for link in heard if link.public_endpoint]
        self._home = [subnet for subnet in self._read_subnets() or () if any(host in subnet for host in hosts)]

    def _explain_silence(self, now_ns: int) -> None:
        subnets = self._read_subnets()
        if subnets is not None and (not subnets or (self._home and set(subnets).isdisjoint(self._home))):
            self.gap = Gap.OTHER_NETWORK if subnets else Gap.NO_NETWORK
            self.gap_end_ns = now_ns
        elif now_ns >= self.gap_end_ns + REJOIN_NS:
            self.gap = None
        elif self.gap in (Gap.NO_NETWORK, Gap.OTHER_NETWORK):
            self.gap = Gap.HAS_RETURNED


class EventList:
    """The latest changes of a cluster, in the order in which they happened, not in which they were noticed."""

    def __init__(self) -> None:
        self._events: list[tuple[float, EventView]] = []

    def add(self, changes: Iterable[ClusterChange], wall_s: float) -> tuple[EventView, ...]:
        """Add the changes that were noticed at this Unix time, and return all that are kept, with local times."""
        for change in changes:
            at_s = wall_s - change.ago_s
            clock = time.strftime("%H:%M:%S", time.localtime(at_s))
            event = EventView(f"{clock}.{int(at_s * 10) % 10}", change.severity, change.text)
            insort(self._events, (at_s, event), key=lambda entry: entry[0])
        del self._events[:-EVENTS_KEPT]
        return tuple(event for _, event in self._events)


@frozen_dataclass
class ObserverPorts:
    """An observer's ports: those of an agent, without the ones for holding addresses."""

    clock: Clock
    datagrams: Datagrams
    beacon: Beacon
    list_subnets: Callable[[], Subnets] | None = None


class Observer:
    """Follows the cluster. Call `turn` whenever a descriptor of `filenos` is readable or `wait_s` has passed."""

    def __init__(
        self, identity: Identity, inventory: Inventory, keyring: Keyring, ports: ObserverPorts, chance: Random
    ) -> None:
        self._clock = ports.clock
        self._datagrams = ports.datagrams
        self._beacon = ports.beacon
        self.messenger = Messenger(identity, inventory, keyring, ports.datagrams, chance)
        self._started_ns = self._clock.now_ns()
        self._due_ns = self._started_ns
        self._listening = Listening(self._started_ns, ports.list_subnets)
        self._last_takeovers = LastTakeovers()
        self._diff = SnapshotDiff()
        self._events = EventList()
        self._log_messages: deque[str] = deque(maxlen=EVENTS_KEPT)
        self._log_handler = EventLogHandler(self._log_messages.append)
        self.use_inventory(inventory, keyring)

    def use_inventory(self, inventory: Inventory, keyring: Keyring) -> None:
        self._inventory = inventory
        self.messenger.use_inventory(self._clock.now_ns(), inventory, keyring)
        self._beacon.leave_out([floating.address for floating in inventory.configuration.addresses])
        self._last_takeovers.use_inventory(inventory)

    def warn(self, text: str) -> None:
        self._log_messages.append(text)

    def filenos(self) -> tuple[int, ...]:
        """Return the descriptors to wait on: those of the datagram sockets and of the mDNS beacon."""
        return (*self._datagrams.filenos(), self._beacon.fileno())

    @property
    def wait_s(self) -> float:
        """The time until the next turn is due, in seconds."""
        return max(self._due_ns - self._clock.now_ns(), 0) / 1e9

    def turn(self) -> None:
        """Receive datagrams, and send heartbeats when they are due."""
        now_ns = self._clock.now_ns()
        links = self.messenger.links
        echoes = {name: link.echo for name, link in links.items()}
        for _ in self.messenger.receive(now_ns):
            pass  # the links store heartbeats; an observer receives no other messages
        self.messenger.record_sightings(now_ns, self._beacon.sightings())
        self._review_listening(now_ns)
        if now_ns >= self._due_ns:
            self._due_ns = now_ns + self._inventory.heartbeat_ns
            self._send_heartbeats(now_ns, links)
        elif challengers := [name for name, link in links.items() if link.echo != echoes.get(name)]:
            # Agents report nothing until they have their challenge back.
            self._send_heartbeats(self._clock.now_ns(), challengers)

    def _review_listening(self, now_ns: int) -> None:
        """After a gap, begin like a new observer: nobody has seen what happened meanwhile, or when."""
        earlier_gap = self._listening.gap
        self._listening.review(now_ns, self._inventory.heartbeat_ns, self.messenger.links.values())
        if self._listening.gap in (None, earlier_gap):
            return
        self._diff = SnapshotDiff()
        if self._listening.gap is Gap.HAS_SLEPT:
            self._beacon.announce_again()  # the agents forget an observer after some minutes
        if not earlier_gap:
            self.warn("this computer is not receiving heartbeats. To see the missed events: picluster events")

    def _collect_current_reports(self, now_ns: int) -> dict[str, PeerReport]:
        reports = collect_peer_reports(self.messenger, now_ns)
        gap_end_ns = self._listening.gap_end_ns
        return {name: report for name, report in reports.items() if not gap_end_ns or now_ns - report.age_ns > gap_end_ns}

    def _hears_only_another_release(self, reports: Collection[PeerReport]) -> bool:
        """Tell whether the nodes' heartbeats, or their reports on services, have a format that this release cannot read."""
        counters = self.messenger.counters
        heard = [report for report in reports if report.heartbeat]
        is_readable = any(report.services.reports for report in heard) if self._inventory.services else bool(heard)
        return bool(counters[WireFault.VERSION] or counters[WireFault.MALFORMED]) and not is_readable

    def run_for(self, duration_s: float) -> None:
        """Receive datagrams and send heartbeats for so many seconds, blocking meanwhile."""
        end_s = time.monotonic() + duration_s
        while (remaining_s := end_s - time.monotonic()) > 0:
            select.select(self.filenos(), [], [], min(self.wait_s, remaining_s))
            self.turn()

    def snapshot(self) -> ClusterSnapshot:
        """Return the cluster's present state with its recent events. Changes since the last call become new events."""
        now_ns = self._clock.now_ns()
        wall_s = time.time()  # read once: the tenths belong to these seconds
        clock = time.strftime("%H:%M:%S", time.localtime(wall_s))
        self._review_listening(now_ns)
        gap = self._listening.gap
        peer_reports = self._last_takeovers.drop_outdated_holds(self._collect_current_reports(now_ns), now_ns)
        if not gap and self._hears_only_another_release(peer_reports.values()):
            gap = Gap.OTHER_RELEASE
            peer_reports = {}
        listened_ns = 0 if gap else now_ns - self._listening.since_ns
        notices = tuple(self.messenger.list_notices(now_ns))
        snapshot = take_snapshot(
            self._inventory, peer_reports, self.messenger.silent_ns, clock, notices=notices, listened_ns=listened_ns
        )
        arriving = listened_ns < ARRIVAL_NS
        remarks = [ClusterChange(Severity.WARNING, self._log_messages.popleft()) for _ in range(len(self._log_messages))]
        events = self._events.add((*remarks, *self._diff.compare(snapshot, arriving=arriving)), wall_s)
        return replace(snapshot, events=events, observer_fault=gap.value if gap else "")

    def close(self) -> None:
        """Tell the agents that this observer leaves, and close its sockets and its log handler."""
        self._send_heartbeats(self._clock.now_ns(), self.messenger.links, leaving=True)
        self._beacon.close()
        self._datagrams.close()
        self._log_handler.close()

    def _send_heartbeats(self, now_ns: int, peers: Iterable[str], *, leaving: bool = False) -> None:
        """Send this observer's heartbeat to the peers; with `leaving` it announces the observer's end."""
        uptime_us = (now_ns - self._started_ns) // 1_000
        epoch = self._inventory.configuration.epoch
        heartbeat = Heartbeat(Role.OBSERVER, epoch, False, False, leaving, uptime_us, __version__, challenge=0)
        self.messenger.send_heartbeats(now_ns, heartbeat, peers)


class SnapshotFeed:
    """Runs an observer in a thread of its own, for programs that only need its latest snapshot."""

    def __init__(self, observer: Observer, reload: Callable[[], None] = lambda: None) -> None:
        """`reload` is called every second in the observer's thread. Its PiclusterError becomes a warning."""
        self._observer = observer
        self._reload = reload
        self._latest = observer.snapshot()
        self._failure: Exception | None = None
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._keep_observing, name="observer", daemon=True)
        self._thread.start()

    def latest(self) -> ClusterSnapshot:
        """Return the latest snapshot, at most `SNAPSHOT_INTERVAL_S` old.

        Raises the exception that ended the observer, since an old snapshot would look like a cluster without events.
        """
        if self._failure is not None:
            raise self._failure
        return self._latest

    @property
    def inventory(self) -> Inventory:
        return self._observer.messenger.inventory

    def close(self) -> None:
        """Stop the thread, wait for it, and close the observer."""
        self._stop.set()
        self._thread.join()
        self._observer.close()

    def _keep_observing(self) -> None:
        """Run the observer and refresh the latest snapshot until the feed is closed. An exception ends that, and is stored.

        `latest` raises it in the caller's thread.
        """
        reload_s = 0.0
        try:
            while not self._stop.is_set():
                if time.monotonic() >= reload_s:
                    reload_s = time.monotonic() + RELOAD_INTERVAL_S
                    try:
                        self._reload()
                    except PiclusterError as error:
                        self._observer.warn(f"the previous inventory stays in use: {' '.join(str(error).split())}")
                self._observer.run_for(SNAPSHOT_INTERVAL_S)
                self._latest = self._observer.snapshot()
        except Exception as error:  # `latest` raises it in the caller's thread
            self._failure = error
