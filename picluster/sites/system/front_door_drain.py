"""Lets the requests end that HAProxy answers at a floating address, before the address moves or HAProxy stops:

    python3 -m picluster.sites.system.front_door_drain 192.168.1.50

New connections wait (`ignore_new_connections`). A reload makes HAProxy end each present connection after its
next answer, or tell the client to use another one (HTTP/2). Connections without a request are closed when no other has one,
so their clients connect anew. Requests that take longer than `LONGEST_S` are lost.
"""

from __future__ import annotations

import csv
import io
import os
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path

from picluster.core.model.inventory import IPAddress
from picluster.core.system.network.netlink import Netlink
from picluster.core.system.network.nftables import (
    DROP,
    NETLINK_NETFILTER,
    NFPROTO_INET,
    NFT_META_L4PROTO,
    NFT_META_NFPROTO,
    NFT_META_TIME_NS,
    NFT_PAYLOAD_TRANSPORT_HEADER,
    convert_to_network_order,
    encode_batch,
    fill_set,
    load,
    load_meta,
    match_equal,
    match_in_set,
    new_chain,
    new_rule,
    new_set,
    replace_table,
)
from picluster.errors import KernelError
from picluster.failover.system.gate import LAST_MOMENT, PRIORITY
from picluster.failover.system.gate_rules import NFPROTO_IPV4, NFPROTO_IPV6, TIME
from picluster.failover.system.nat_rules import NF_INET_LOCAL_IN
from picluster.sites.haproxy import SOCKET, STATE

TABLE = "picluster-door"
CLOSED = "closed"
FLAGS_OFFSET = 13
"""The offset of the flags in a TCP header. A first packet has one of the two values below (RFC 9293, RFC 3168)."""
SYN = b"\x02"
ECN_SYN = b"\xc2"
MASTER = Path("/run/haproxy-master.sock")
"""The master process of Debian's HAProxy listens here (management guide of HAProxy, 9.4)."""
LONGEST_S = 3.0
QUIET_S = 0.8
"""How long no request must be under way. A client that has just connected may not have sent its request yet."""
AFTER_S = 4.0
"""How long new connections wait after the draining, so that the address can move meanwhile."""
RELOAD_S = 2.0
POLL_S = 0.05
SHOW_BACKENDS = "show stat -1 2 -1"
"""The command for the totals of all backends."""


def drain(address: IPAddress, master: Path = MASTER, admin: Path = Path(SOCKET), state: Path = Path(STATE)) -> None:
    """Hold back new connections to the address, reload HAProxy, and stop its old workers when their requests have ended.

    `admin` is the socket of a worker, and `state` the file in which the next worker finds the state of the servers. Nothing
    is done if this machine lacks the address or HAProxy. Raises KernelError and OSError. `master` is the socket of HAProxy's
    master process. Requests are awaited for `LONGEST_S` at most.
    """
    old_pids = _list_worker_pids(master, "workers") if _is_local_address(address) else frozenset()
    if not old_pids:
        return
    ignore_new_connections(address, LONGEST_S + AFTER_S + RELOAD_S)
    try:
        if server_state := _send_command(admin, "show servers state"):
            state.write_text(server_state, encoding="utf-8")
        _reload_workers(master, old_pids)
        wait_for_requests(
            lambda: bool(old_pids & _list_worker_pids(master, "old workers")),
            lambda: all(_is_idle(master, pid) for pid in old_pids),
        )
        for pid in old_pids & _list_worker_pids(master, "old workers"):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
    finally:
        ignore_new_connections(address, AFTER_S)


def wait_for_requests(
    are_running: Callable[[], bool],
    are_idle: Callable[[], bool],
    pause: Callable[[float], None] = time.sleep,
    now_s: Callable[[], float] = time.monotonic,
) -> None:
    """Wait until HAProxy's old workers have ended or have been idle for `QUIET_S`, but at most `LONGEST_S`.

    `are_running` tells whether any old worker is left, and `are_idle` whether none has an open request. `pause` sleeps
    between the polls.
    """
    last_busy_s = now_s()
    deadline_s = last_busy_s + LONGEST_S
    while are_running() and now_s() < min(deadline_s, last_busy_s + QUIET_S):
        if not are_idle():
            last_busy_s = now_s()
        pause(POLL_S)


def _is_local_address(address: IPAddress) -> bool:
    """Return whether this machine has the address, by trying to bind it."""
    try:
        with socket.socket(socket.AF_INET6 if address.version == 6 else socket.AF_INET) as test_socket:
            test_socket.bind((str(address), 0))
    except OSError:
        return False
    return True


def _reload_workers(master: Path, old_pids: frozenset[int]) -> None:
    """Reload HAProxy, and wait briefly until new workers have replaced these, which then accept no more connections.

    `master` is the socket of HAProxy's master process, and `old_pids` are the workers to replace. After `RELOAD_S`, the wait
    ends without an error.
    """
    _send_command(master, "reload")
    deadline_s = time.monotonic() + RELOAD_S
    while old_pids & _list_worker_pids(master, "workers") and time.monotonic() < deadline_s:
        time.sleep(POLL_S)


def _list_worker_pids(master: Path, kind: str) -> frozenset[int]:
    """Return the process IDs that HAProxy's master lists under the heading `kind`: `workers` or `old workers`."""
    pids = set()
    heading = ""
    for line in _send_command_with_retry(master, "show proc").splitlines():
        if line.startswith("#"):
            heading = line.strip("# ")
        elif heading == kind and line.strip():
            pids.add(int(line.split()[0]))
    return frozenset(pids)


def _is_idle(master: Path, pid: int) -> bool:
    """Return whether a worker of HAProxy reports no open HTTP request. Plain TCP has no end that could be waited for.

    The worker is asked through `master`, the socket of HAProxy's master process. Without an answer, it counts as busy.
    """
    text = _send_command_with_retry(master, f"@!{pid} {SHOW_BACKENDS}")
    rows = csv.DictReader(io.StringIO(text.removeprefix("# ")))
    return text.startswith("# ") and not any(int(row["scur"]) for row in rows if row["mode"] == "http")


def _send_command_with_retry(master: Path, command: str) -> str:
    """Send a command to HAProxy and return the reply, retrying briefly since a reload interrupts the socket.

    The reply is empty if none comes. Raises OSError. `master` is the socket of HAProxy's master process.
    """
    deadline_s = time.monotonic() + RELOAD_S
    while not (reply := _send_command(master, command)) and time.monotonic() < deadline_s:
        time.sleep(POLL_S)
    return reply


def _send_command(socket_path: Path, command: str) -> str:
    """Send a command to a Unix socket of HAProxy. Return the reply, or an empty string if nobody listens."""
    reply = b""
    with socket.socket(socket.AF_UNIX) as connection, suppress(ConnectionError, FileNotFoundError):
        connection.settimeout(RELOAD_S)
        connection.connect(str(socket_path))
        connection.sendall(f"{command}\n".encode())
        connection.shutdown(socket.SHUT_WR)
        while chunk := connection.recv(1 << 16):
            reply += chunk
    return reply.decode(errors="replace")


def ignore_new_connections(address: IPAddress, duration_s: float) -> None:
    """Drop new TCP connections to the address for this many seconds from now, replacing any earlier such rule.

    Raises KernelError if the kernel has no nftables.

    Their clients ask again after a second (RFC 6298, section 5.7), and reach whoever has the address then. The element's
    timeout opens the proxy again, also if this program is killed.

        table inet picluster-door {
            set closed { type time; flags interval, timeout; elements = { 0 - <the last moment> timeout 4500ms } }
            chain incoming { type filter hook input priority -500;
                ip daddr 10.0.0.5 tcp flags syn meta time @closed drop }
        }
    """
    try:
        netlink = Netlink(NETLINK_NETFILTER)
        try:
            netlink.commit(encode_batch(*_build_table_messages(address, duration_s)))
        finally:
            netlink.close()
    except OSError as error:
        raise KernelError(f"new connections cannot be held back ({error.strerror})") from error


def _build_table_messages(address: IPAddress, duration_s: float) -> Iterator[bytes]:
    """Yield the netlink messages that recreate the nftables table which drops SYN packets to the address for a while.

    The kernel stops dropping them by itself after `duration_s` seconds.
    """
    yield from replace_table(NFPROTO_INET, TABLE)
    yield new_set(NFPROTO_INET, TABLE, CLOSED, 1, TIME.size)
    yield new_chain(NFPROTO_INET, TABLE, "incoming", NF_INET_LOCAL_IN, PRIORITY)
    ipv4 = address.version == 4
    packed = address.packed
    family = load_meta(NFT_META_NFPROTO) + match_equal(bytes([NFPROTO_IPV4 if ipv4 else NFPROTO_IPV6]))
    destination = load(16 if ipv4 else 24, len(packed)) + match_equal(packed)
    tcp = load_meta(NFT_META_L4PROTO) + match_equal(bytes([socket.IPPROTO_TCP]))
    for flags in (SYN, ECN_SYN):
        is_first_packet = load(FLAGS_OFFSET, 1, NFT_PAYLOAD_TRANSPORT_HEADER) + match_equal(flags)
        closed = load_meta(NFT_META_TIME_NS) + convert_to_network_order(TIME.size) + match_in_set(CLOSED, 1)
        yield new_rule(NFPROTO_INET, TABLE, "incoming", family, destination, tcp, is_first_packet, closed, DROP)
    yield fill_set(NFPROTO_INET, TABLE, CLOSED, TIME.pack(LAST_MOMENT), TIME.pack(round(duration_s * 1_000)))


if __name__ == "__main__":
    try:
        drain(ip_address(sys.argv[1]))
    except (KernelError, OSError) as error:
        sys.exit(f"requests to {sys.argv[1]} may be lost: {error}")
