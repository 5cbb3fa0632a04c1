"""Gives the network of an app's container a name server and a firewall, as under Docker."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

from picluster.core.portable.processes import run
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.runtime.places import LINKS_STATE
from picluster.runtime.rules.container_firewall import (
    SENDER_TABLE,
    build_name_server_options,
    format_peer_rules,
    format_sender_rules,
    list_reachable_resolvers,
)
from picluster.runtime.rules.ports import ALL_UDP_PORTS
from picluster.runtime.system.network.node import allow_hairpins, forget_udp_flows
from picluster.runtime.system.notes import read_text, remove_file
from picluster.runtime.system.programs import succeeds

RESOLVER_FILES = ("/etc/resolv.conf", "/run/systemd/resolve/resolv.conf")


class ContainerNetwork(NamedTuple):
    path: str
    """The path of its namespace."""
    hosts: Sequence[str]
    upstream: Sequence[str]
    is_internal: bool
    may_route: bool
    """Whether it may send under other addresses, as a VPN does."""


@contextmanager
def enter_network(path: str) -> Iterator[None]:
    """New sockets and programs belong to this network namespace within the block."""
    with NetworkNamespace(os.open(path, os.O_RDONLY)) as network, network.enter():
        yield


def find_own_address() -> tuple[str, str] | None:
    """Return the MAC and the IPv4 address of eth0 in the present network, if it has them."""
    with Links() as links:
        try:
            link = links.state("eth0")
        except OSError as error:
            if error.errno == errno.ENODEV:
                return None
            raise
        addresses = (one.interface.ip for one in links.addresses() if one.index == link.index)
        return next(((link.mac, str(address)) for address in addresses if address.version == 4), None)


def set_up_network(service: str, network: ContainerNetwork) -> int | None:
    """Return the process ID of the name server, which ends with the unit."""
    state = f"{LINKS_STATE}/{service}"
    os.makedirs(LINKS_STATE, exist_ok=True)
    servers = network.upstream or list(list_reachable_resolvers("\n".join(map(read_text, RESOLVER_FILES))))
    peer_rules = format_peer_rules((*network.hosts, *network.upstream), is_internal=network.is_internal)
    # Its greetings would look like lines of the container. It takes its log file over, so that cannot be /dev/null.
    log = f"/run/picluster-names.{os.getpid()}"
    with enter_network(network.path):
        try:
            run("dnsmasq", *build_name_server_options(network.hosts, servers, state), f"--log-facility={log}")
        finally:
            remove_file(log)
        sender = None if network.may_route else find_own_address()
        # Kernels before 5.16 lack the hook of the sender rules.
        if not sender or not succeeds("nft", f"{peer_rules}; {format_sender_rules(*sender)}"):
            run("nft", peer_rules)
    return int(pid) if (pid := read_text(f"{state}.pid").strip()) else None


def reload_network(name: str, pid: str) -> int:
    """Have Podman write its rules again. It replaces the container's eth0 for that, so all that depends on it follows."""
    network = f"/proc/{pid}/ns/net"
    routes = []
    with enter_network(network), suppress(OSError):  # the container has no eth0 if an earlier reload has failed
        routes = run("ip", "-4", "route", "show", "table", "all", "dev", "eth0").splitlines()
    run("podman", "network", "reload", name)
    allow_hairpins()
    with enter_network(network):
        if succeeds("nft", f"list table {SENDER_TABLE}"):
            sender = find_own_address()
            run("nft", f"delete table {SENDER_TABLE}; {format_sender_rules(*sender) if sender else ''}")
        # A VPN client has routes of its own.
        if commands := [f"route replace {route} dev eth0\n" for route in routes if "proto kernel" not in route]:
            run("ip", "-batch", "-", text="".join(("route flush dev eth0 proto static\n", *commands)))
    forget_udp_flows([ALL_UDP_PORTS])  # those that began without the rules would never be translated
    return 0
