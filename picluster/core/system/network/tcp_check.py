"""Checks by TCP whether a machine answers at an address, as seen from this machine.

A machine that accepts or refuses a connection exists (RFC 9293 section 3.10.7.1), so any port works. Silence only counts
within this machine's subnets: otherwise a router or a firewall may be in between.
"""

from __future__ import annotations

import ipaddress
import selectors
import socket
import time
from collections.abc import Collection
from contextlib import ExitStack, suppress

import ifaddr

from picluster.core.model.inventory import IPAddress
from picluster.core.portable.sockets import probe_socket


def answers(address: IPAddress, port: int, most_s: float) -> bool | None:
    """None if it cannot be decided from here."""
    with suppress(OSError), probe_socket(socket.AF_INET if address.version == 4 else socket.AF_INET6) as asking:
        asking.settimeout(most_s)
        with suppress(ConnectionRefusedError):
            asking.connect((str(address), port))
        return True
    return False if _is_near(address) else None


def open_doors(addresses: Collection[str], port: int, most_s: float) -> frozenset[str]:
    """The addresses that accept connections on that TCP port within `most_s` seconds; all are tried at the same time."""
    found: set[str] = set()
    deadline = time.monotonic() + most_s
    with ExitStack() as ends:
        waiting = ends.enter_context(selectors.DefaultSelector())
        for address in addresses:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            asking = ends.enter_context(socket.socket(family, socket.SOCK_STREAM))
            asking.setblocking(False)
            asking.connect_ex((address, port))
            waiting.register(asking, selectors.EVENT_WRITE, address)
        while waiting.get_map() and (left_s := deadline - time.monotonic()) > 0:
            for key, _ in waiting.select(left_s):
                waiting.unregister(key.fileobj)
                if isinstance(key.fileobj, socket.socket) and not key.fileobj.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    found.add(key.data)
    return frozenset(found)


def _is_near(address: IPAddress) -> bool:
    for adapter in ifaddr.get_adapters():
        for own in adapter.ips:
            ip = own.ip if isinstance(own.ip, str) else own.ip[0]
            with suppress(ValueError):
                if address in ipaddress.ip_network(f"{ip}/{own.network_prefix}", strict=False):
                    return True
    return False
