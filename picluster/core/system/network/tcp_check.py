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
from picluster.core.portable.sockets import open_probe_socket


def probe_host_by_tcp(address: IPAddress, port: int, most_s: float) -> bool | None:
    """Tell whether a machine has the address: True if a TCP connection is accepted, refused or reset within `most_s`.
    Silence gives False within this machine's subnets, and None outside them, where it proves nothing."""
    with suppress(OSError), open_probe_socket(socket.AF_INET if address.version == 4 else socket.AF_INET6) as probe:
        probe.settimeout(most_s)
        with suppress(ConnectionRefusedError, ConnectionResetError):
            probe.connect((str(address), port))
        return True
    return False if is_in_local_subnet(address) else None


def find_listening_hosts(addresses: Collection[str], port: int, most_s: float) -> frozenset[str]:
    """Return the addresses that accept connections on the TCP port within `most_s` seconds. All are tried at the same
    time."""
    listening_hosts: set[str] = set()
    deadline = time.monotonic() + most_s
    with ExitStack() as cleanup:
        selector = cleanup.enter_context(selectors.DefaultSelector())
        for address in addresses:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            probe = cleanup.enter_context(socket.socket(family, socket.SOCK_STREAM))
            probe.setblocking(False)
            probe.connect_ex((address, port))
            selector.register(probe, selectors.EVENT_WRITE, address)
        while selector.get_map() and (left_s := deadline - time.monotonic()) > 0:
            for key, _ in selector.select(left_s):
                selector.unregister(key.fileobj)
                if isinstance(key.fileobj, socket.socket) and not key.fileobj.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                    listening_hosts.add(key.data)
    return frozenset(listening_hosts)


def is_in_local_subnet(address: IPAddress) -> bool:
    """Tell whether the address lies in the subnet of one of this machine's interfaces."""
    for adapter in ifaddr.get_adapters():
        for local_address in adapter.ips:
            ip = local_address.ip if isinstance(local_address.ip, str) else local_address.ip[0]
            with suppress(ValueError):
                if address in ipaddress.ip_network(f"{ip}/{local_address.network_prefix}", strict=False):
                    return True
    return False
