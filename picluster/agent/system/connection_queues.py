"""Keeps the first packets of new TCP connections in the kernel until their service answers
(linux/netfilter/nfnetlink_queue.h). Each service has a queue of its own:

    table inet picluster-waiting {
        chain incoming { type filter hook prerouting priority -450;
            iifname eth0 ip daddr 10.0.0.5 tcp dport 1883 tcp flags syn / syn,ack queue flags bypass to 7654 }
        chain outgoing { type filter hook output priority -450;
            meta skuid haproxy ip daddr 10.0.0.5 tcp dport 1883 tcp flags syn / syn,ack queue flags bypass to 7654 }
    }

If the packets were dropped instead, each client would wait for its next retransmission, seconds after the service is back.
The chains come after the gate and before connection tracking, so a packet is translated by the rules that its container has
when it is let in. Without those rules it would reach the socket by which Podman reserves the port, and which connects
clients but never answers them. So this node's reverse proxy waits too, and a full queue drops further packets, which their
clients send again. Packets pass if the agent has ended.

The kernel empties all queues when any program deletes a chain with a hook; then clients retransmit. So these chains stay.
"""

from __future__ import annotations

import itertools
import socket
import struct
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from picluster.core.model.inventory import FloatingAddress
from picluster.core.system.network import nftables
from picluster.core.system.network.netlink import Netlink, encode_attribute
from picluster.core.system.network.nftables import NFPROTO_INET, load, load_meta, match_equal

TABLE = "picluster-waiting"
INCOMING = "incoming"
OUTGOING = "outgoing"
PRIORITY = -450
NF_INET_PRE_ROUTING = 0
NF_INET_LOCAL_OUT = 3
FIRST_NUMBER = 7654
QUEUE_NUMBERS_TRIED = 8
"""How many queue numbers are tried, since another program may have taken some."""
MOST_PACKETS = 256
"""The most packets in one queue. The agent's thread delivers them all when they are let in."""
CONFIGURE = 3 << 8 | 2
DECIDE_ALL = 3 << 8 | 3
NFQA_CFG_CMD = 1
NFQA_CFG_PARAMS = 2
NFQA_CFG_QUEUE_MAXLEN = 3
NFQNL_CFG_CMD_BIND = 1
NFQNL_COPY_META = 1
NFQA_VERDICT_HDR = 2
BIND = (
    encode_attribute(NFQA_CFG_CMD, struct.pack(">B3x", NFQNL_CFG_CMD_BIND))
    + encode_attribute(NFQA_CFG_PARAMS, struct.pack(">IB", 0, NFQNL_COPY_META))
    + nftables.encode_number(NFQA_CFG_QUEUE_MAXLEN, MOST_PACKETS)
)
ACCEPT_ALL = encode_attribute(NFQA_VERDICT_HDR, struct.pack(">II", nftables.NF_ACCEPT, (1 << 31) - 1))
"""The verdict that accepts all packets up to the highest number; a queue counts them from 1."""
SYN = 0x02
ACK = 0x10
BASE = (
    nftables.new_table(NFPROTO_INET, TABLE),
    nftables.new_chain(NFPROTO_INET, TABLE, INCOMING, NF_INET_PRE_ROUTING, PRIORITY),
    nftables.new_chain(NFPROTO_INET, TABLE, OUTGOING, NF_INET_LOCAL_OUT, PRIORITY),
    nftables.flush_chain(NFPROTO_INET, TABLE, INCOMING),
    nftables.flush_chain(NFPROTO_INET, TABLE, OUTGOING),
)


def find_proxy_user() -> int | None:
    """HAProxy's folder is in memory, unlike the list of users, so the agent waits for no card. Root never counts, since it
    makes the checks of an update."""
    with suppress(OSError):
        return Path("/run/haproxy").stat().st_uid or None
    return None


class ConnectionQueues:
    """The netfilter queues and the rules that hold back new connections to this node's services."""

    def __init__(self, find_proxy_user: Callable[[], int | None] = find_proxy_user) -> None:
        """Try out a queue, so that the kernel loads its modules now and not during a lease. Raises OSError if it has
        none."""
        self._find_proxy_user = find_proxy_user
        self._firewall = Netlink(nftables.NETLINK_NETFILTER)
        self._numbers = itertools.count(FIRST_NUMBER)
        self._queues: dict[str, tuple[Netlink, int]] = {}
        self._rules: dict[str, list[bytes]] = {}
        try:
            self._delete_table()
            self._enqueue = self._choose_queue_expression()
            self._bind_free_queue()[0].close()
        except OSError:
            self._firewall.close()
            raise

    def keep_waiting(self, floating: FloatingAddress, service: str, ports: Collection[int]) -> None:
        """Hold back new TCP connections to these ports of the address in the service's kernel queue. Raises OSError.

        The queue is created on first use, and the service's earlier nftables rules are replaced.
        """
        if service not in self._queues:
            self._queues[service] = self._bind_free_queue()
        interface = floating.interface.encode().ljust(16, b"\0")
        senders = {INCOMING: load_meta(nftables.NFT_META_IIFNAME) + match_equal(interface)}
        if (user := self._find_proxy_user()) is not None:
            senders[OUTGOING] = load_meta(nftables.NFT_META_SKUID) + match_equal(struct.pack("=I", user))
        self._rules[service] = list(_build_queue_rules(floating, ports, senders, self._enqueue(self._queues[service][1])))
        self._write_rules()

    def let_in(self, service: str) -> None:
        """Remove the service's rules, and deliver the connection attempts that wait in its queue.

        Raises OSError. The queue is given up then, so that a rule that has stayed lets packets pass. Nothing happens if the
        service has no rules.
        """
        if self._rules.pop(service, None) is None:
            return
        netlink, number = self._queues[service]
        try:
            self._write_rules()
            netlink.receive_pending()  # a message for each packet; with too many of them the kernel would drop its answer
            with suppress(FileNotFoundError):  # none has waited
                netlink.ask(DECIDE_ALL, 0, nftables.GENERIC.pack(socket.AF_UNSPEC, 0, number) + ACCEPT_ALL)
        except OSError:
            self._queues.pop(service)[0].close()
            raise

    def close(self) -> None:
        with suppress(OSError):
            self._delete_table()
        for netlink, _ in self._queues.values():
            netlink.close()
        self._firewall.close()

    def _write_rules(self) -> None:
        """Replace the rules in the kernel by those of all services whose clients wait."""
        self._firewall.commit(nftables.encode_batch(*BASE, *itertools.chain(*self._rules.values())))

    def _delete_table(self) -> None:
        with suppress(FileNotFoundError):
            self._firewall.commit(nftables.encode_batch(nftables.delete_table(NFPROTO_INET, TABLE)))

    def _choose_queue_expression(self) -> Callable[[int], bytes]:
        """Return the builder of the queue expression that this kernel accepts: that of nftables, or else that of
        iptables."""

        def try_rule(enqueue: Callable[[int], bytes]) -> None:
            """Have the kernel test a rule with this queue expression. Raises OSError if it is not supported."""
            self._firewall.commit(
                nftables.encode_trial_batch(*BASE, nftables.new_rule(NFPROTO_INET, TABLE, INCOMING, enqueue(FIRST_NUMBER)))
            )

        with suppress(FileNotFoundError):
            try_rule(nftables.send_to_queue)
            return nftables.send_to_queue
        try_rule(nftables.send_to_iptables_queue)
        return nftables.send_to_iptables_queue

    def _bind_free_queue(self) -> tuple[Netlink, int]:
        """Bind a new netlink socket to a free netfilter queue, and return the socket and the queue's number. Raises
        OSError."""
        netlink = Netlink(nftables.NETLINK_NETFILTER)
        try:
            netlink.ignore_losses()
            for number in itertools.islice(self._numbers, QUEUE_NUMBERS_TRIED):
                with suppress(PermissionError):
                    netlink.ask(CONFIGURE, 0, nftables.GENERIC.pack(socket.AF_UNSPEC, 0, number) + BIND)
                    return netlink, number
            raise PermissionError("no queue is free")
        except OSError:
            netlink.close()
            raise


def _build_queue_rules(
    floating: FloatingAddress, ports: Collection[int], senders: Mapping[str, bytes], enqueue: bytes
) -> Iterator[bytes]:
    """Yield an nftables rule for each port that queues the first packet of each TCP connection to the address.

    `senders` has the expression by which each chain selects packets, since the node's own checks have to reach the service.
    `enqueue` is the encoded expression that ends each rule and sends the packet to the queue.
    """
    packed = floating.address.packed
    family, destination_at = (socket.AF_INET, 16) if floating.address.version == 4 else (socket.AF_INET6, 24)
    match_syn = (
        *(
            load_meta(nftables.NFT_META_NFPROTO),
            match_equal(bytes([family])),
            load(destination_at, len(packed)),
            match_equal(packed),
        ),
        *(load_meta(nftables.NFT_META_L4PROTO), match_equal(bytes([socket.IPPROTO_TCP]))),
        *(
            load(13, 1, nftables.NFT_PAYLOAD_TRANSPORT_HEADER),
            nftables.apply_mask(bytes([SYN | ACK])),
            match_equal(bytes([SYN])),
        ),
    )
    for port in ports:
        match_port = load(2, 2, nftables.NFT_PAYLOAD_TRANSPORT_HEADER) + match_equal(port.to_bytes(2))
        for chain, match_sender in senders.items():
            yield nftables.new_rule(NFPROTO_INET, TABLE, chain, match_sender, *match_syn, match_port, enqueue)
