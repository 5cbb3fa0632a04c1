"""When heartbeats go out, and to how many peers at once."""

from __future__ import annotations

from picluster.agent.messenger import Messenger

HURRY_NS = 20_000_000
"""The delay of urgent heartbeats. A handover takes a few milliseconds, in which the nodes that take part in it or vote on it
should have nothing else to read."""
LATEST_HEARTBEAT = 1.25
"""The longest time between heartbeats, as a multiple of the interval. Waking up is what costs, on both sides. So a heartbeat
usually goes out earlier, when the agent is awake anyway for a renewal, and those of its peers then arrive together."""
EARLIEST_HEARTBEAT = 0.875
"""The shortest time between heartbeats, as a multiple of the interval, however rare renewals are. A heartbeat wakes the
peers, and if they could always send theirs, they would answer each other without a pause."""
PEERS_PER_TURN = 10
"""The most peers that get a heartbeat in one turn, while a renewal may have to wait. The others get theirs later."""


class HeartbeatSchedule:
    """Schedules rounds of heartbeats, in batches of peers. Times are nanoseconds of this node's clock."""

    def __init__(self, now_ns: int) -> None:
        self.earliest_ns = now_ns
        """The earliest time at which the next heartbeats may go out."""
        self.due_ns = now_ns
        """The time at which the next heartbeats have to go out."""
        self._peers_reached = 0
        """How many peers this round of heartbeats has reached."""
        self._hurried = True
        """Whether the round goes on as soon as possible."""

    def hurry(self, now_ns: int) -> None:
        """Start a new round of heartbeats within `HURRY_NS`, instead of at its regular time.

        The progress of the present round is dropped, and the new one is marked as urgent, so that it has no pauses between
        batches.
        """
        soon_ns = now_ns + HURRY_NS
        self.earliest_ns = min(self.earliest_ns, soon_ns)
        self.due_ns = min(self.due_ns, soon_ns)
        self._peers_reached = 0
        self._hurried = True

    def take_next_batch(self, peers: list[str]) -> list[str]:
        """Return the peers that get a heartbeat now, and advance the round past them."""
        first = self._peers_reached
        self._peers_reached = self._peers_reached + PEERS_PER_TURN
        return peers[first : self._peers_reached]

    def finish_round_if_complete(self, peers: list[str]) -> bool:
        """Begin a new round if all peers have had their heartbeat, and return whether they have.

        A new round resets the count of peers reached, and is not urgent.
        """
        if self._peers_reached < len(peers):
            return False
        self._peers_reached = 0
        self._hurried = False
        return True

    def schedule_next_batch(self, now_ns: int, peers: list[str], heartbeat_ns: int, renewal_ns: int) -> None:
        """Set the earliest and the latest time of the next heartbeats, unless an urgent round is under way.

        `heartbeat_ns` is the time for a whole round, which is divided among the batches that `peers` need. A batch may go
        early by up to half of `renewal_ns`, the time between lease renewals.
        """
        if not self._hurried:
            pause_ns = heartbeat_ns // max(1, -(-len(peers) // PEERS_PER_TURN))
            self.earliest_ns = now_ns + max(pause_ns - renewal_ns // 2, int(pause_ns * EARLIEST_HEARTBEAT))
            self.due_ns = now_ns + int(pause_ns * LATEST_HEARTBEAT)


class Greetings:
    """Which observers an agent answers at once, and not with its next heartbeats: a user waits for `picluster
    status`.

    An observer is greeted twice. When mDNS has found it, it gets a heartbeat with a challenge. When it has returned
    that, it gets the reports on services, and a heartbeat that it can accept.
    """

    def __init__(self, messenger: Messenger) -> None:
        self._messenger = messenger
        self._greeted: dict[str, int | None] = {}
        """The incarnation that was greeted, by observer; None before one was accepted."""
        self._next_unproved_ns = 0

    def take_observers_to_greet(self, now_ns: int) -> list[str]:
        """Return the new observers that should get a heartbeat at once, and mark them as greeted.

        Anybody can announce observers, so those that have not proved the key yet are greeted once in a heartbeat's time, and
        otherwise wait for the next heartbeats.
        """
        links = self._messenger.links
        inventory = self._messenger.inventory
        if len(links) < len(inventory.nodes) and not self._greeted:
            return []  # it has a link to each other node, and no more
        previous = self._greeted
        self._greeted = {name: link.incarnation for name, link in links.items() if inventory.node(name) is None}
        new_observers = [
            name for name, incarnation in self._greeted.items() if name not in previous or previous[name] != incarnation
        ]
        proved = [name for name in new_observers if self._greeted[name] is not None]
        if new_observers == proved or now_ns < self._next_unproved_ns:
            return proved
        self._next_unproved_ns = now_ns + inventory.heartbeat_ns
        return new_observers
