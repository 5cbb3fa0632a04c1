"""Ends the TCP connections that an earlier holder of an address had.

A client that only listens, such as an MQTT subscriber, sends nothing that the new holder could answer with a reset. So the
holder tells its successors which connections it has, and the next holder tickles each client. Samba's CTDB does the same.
A list that is out of date does no harm: a tickle changes nothing for a connection that is alive, or that has ended.
"""

from __future__ import annotations

import heapq
from collections.abc import Collection, Sequence

from picluster.agent.interface_choice import AddressInterfaces
from picluster.agent.messenger import Messenger
from picluster.core.interfaces import TcpClients
from picluster.core.measures import NS_PER_MS, NS_PER_S
from picluster.core.model.inventory import FloatingAddress, Inventory
from picluster.core.model.messages import Connected, TcpClient
from picluster.failover.ballot import NEVER_NS
from picluster.failover.member import Member
from picluster.failover.wire.connected import MOST_CLIENTS

SCAN_INTERVAL_NS = 2 * NS_PER_S
"""How often a holder looks for new connections."""
REPEAT_NS = 10 * NS_PER_S
"""How often it sends the whole list, for datagrams that were lost and peers that have come."""
FORGET_NS = 25 * NS_PER_S
"""A connection is forgotten when a list arrives, and it has been in none for so long."""
MOST_KEPT = 10 * MOST_CLIENTS
MOST_SUCCESSORS = 4
ROUNDS_MS = (10, 700, 2_000, 5_000)
"""The times after a takeover at which clients are tickled. A client may have missed the first announcement, and Linux
answers a tickle every 500 ms at most."""
TICKLES_PER_BATCH = 16
PAUSE_NS = 2 * NS_PER_MS
"""Tickles are sent in small groups, between which leases are renewed."""


class DeadConnections:
    """Shares the lists of TCP clients between nodes, and has their connections reset after a takeover."""

    def __init__(self, clients: TcpClients, messenger: Messenger, member: Member, placement: AddressInterfaces) -> None:
        self._clients = clients
        self._messenger = messenger
        self._member = member
        self._placement = placement
        self._clients_by_address: dict[str, dict[TcpClient, int]] = {}
        """The connections of each address, and when each was last in a list; the oldest first."""
        self._rounds: list[tuple[int, str, Sequence[TcpClient]]] = []
        """A heap of the tickles to come: when, for which address, and to whom."""
        self._next_scan_ns = 0
        self._repeat_ns = 0
        self._successors: dict[str, list[str]] = {}

    def use_inventory(self, inventory: Inventory) -> None:
        names = {floating.name for floating in inventory.configuration.addresses}
        self._clients_by_address = {name: clients for name, clients in self._clients_by_address.items() if name in names}
        self._successors = {name: nodes for name, nodes in self._successors.items() if name in names}

    @property
    def due_ns(self) -> int:
        """The time at which the next batch of tickle packets is due; `NEVER_NS` if none is scheduled."""
        return self._rounds[0][0] if self._rounds else NEVER_NS

    def share_connections(self, now_ns: int) -> None:
        """Tell the successors of the held addresses about new TCP connections, and at times about all, if a scan is due.

        A due scan schedules the next one, even if no address is held.
        """
        if now_ns < self._next_scan_ns:
            return
        self._next_scan_ns = now_ns + SCAN_INTERVAL_NS
        held = [self._placement.get_floating_address(lease.address) for lease in self._member.report_leases(now_ns)]
        if not held:
            return
        if repeats := now_ns >= self._repeat_ns:
            self._repeat_ns = now_ns + REPEAT_NS
        self._scan_and_share(now_ns, held, whole=repeats)

    def share_before_release(self, now_ns: int, floating: FloatingAddress) -> None:
        """Tell the successors about the newest TCP connections of an address that is about to be released.

        Raspberry Pi's kernels cannot reset these connections themselves.
        """
        self._scan_and_share(now_ns, [floating], whole=False)

    def _scan_and_share(self, now_ns: int, held: Sequence[FloatingAddress], *, whole: bool) -> None:
        """List and remember the TCP clients of the addresses, and send the successors the new ones, or all if `whole`."""
        clients_by_address = self._clients.list_connections(held)
        for floating in held:
            known_clients = self._clients_by_address.get(floating.name, {})
            clients = list(clients_by_address[floating.name])[:MOST_KEPT]
            if known_clients or clients:
                self._send_to_successors(now_ns, floating, clients, known_clients, whole=whole)
                self._remember_clients(now_ns, floating.name, clients)

    def receive_connections(self, now_ns: int, message: Connected) -> None:
        """Remember the TCP clients that the holder of an address has reported, in case this node takes over."""
        floating = self._member.configuration.find_address(message.address)
        if floating is not None:
            length = len(floating.address.packed)
            self._remember_clients(
                now_ns, message.address, [client for client in message.clients if len(client.host) == length]
            )

    def schedule_tickles(self, now_ns: int, address: str) -> None:
        """Schedule the packets that reset the known TCP connections of an address that this node has just taken.

        That includes the connections of an earlier lease of this node: its service may have been killed since.
        """
        if clients := list(self._clients_by_address.get(address, ())):
            for after_ms in ROUNDS_MS:
                heapq.heappush(self._rounds, (now_ns + after_ms * NS_PER_MS, address, clients))

    def send_next_tickles(self, now_ns: int) -> None:
        """Send the next batch of packets that make clients drop their dead connections, if the address is still held."""
        _, address, clients = heapq.heappop(self._rounds)
        if all(held.address != address for held in self._member.report_leases(now_ns)):
            return
        for client in clients[-TICKLES_PER_BATCH:]:
            self._clients.tickle(self._placement.get_floating_address(address), client)
        if remaining_clients := clients[:-TICKLES_PER_BATCH]:
            heapq.heappush(self._rounds, (now_ns + PAUSE_NS, address, remaining_clients))

    def _send_to_successors(
        self,
        now_ns: int,
        floating: FloatingAddress,
        clients: list[TcpClient],
        known_clients: Collection[TcpClient],
        *,
        whole: bool,
    ) -> None:
        """Send the new TCP clients of an address to its successors; all clients if `whole`, and to a new successor.

        A whole list is sent even if it is empty, so that successors forget the connections that have ended.
        """
        live_peers = self._messenger.get_live_heartbeats(now_ns)
        ranked = dict.fromkeys((self._member.choose_successor(now_ns, floating), *floating.candidate_names))
        successors = [name for name in ranked if name in live_peers and floating.is_home(name)][:MOST_SUCCESSORS]
        previous_successors = self._successors.get(floating.name, [])
        self._successors[floating.name] = successors
        new_clients = [client for client in clients if client not in known_clients]
        for name in successors:
            clients_to_send = clients if whole or name not in previous_successors else new_clients
            for offset in range(0, len(clients_to_send) or whole, MOST_CLIENTS):
                self._messenger.send(
                    now_ns, name, Connected(floating.name, tuple(clients_to_send[offset : offset + MOST_CLIENTS]))
                )

    def _remember_clients(self, now_ns: int, address: str, clients: Collection[TcpClient]) -> None:
        """Record that these clients are connected to the address now, and drop entries that are too old or too many."""
        last_listed_ns = self._clients_by_address.setdefault(address, {})
        for client in clients:
            last_listed_ns.pop(client, None)
            last_listed_ns[client] = now_ns
        while last_listed_ns and (
            len(last_listed_ns) > MOST_KEPT or now_ns - next(iter(last_listed_ns.values())) > FORGET_NS
        ):
            del last_listed_ns[next(iter(last_listed_ns))]
