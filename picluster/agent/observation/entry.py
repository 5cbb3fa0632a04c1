"""Opens an observer, and the sockets that it has in common with an agent. Unlike an agent, it runs on any system."""

from __future__ import annotations

import importlib
import secrets
from collections.abc import Sequence
from functools import partial
from random import SystemRandom

from picluster import __version__
from picluster.agent.messenger import Identity
from picluster.agent.observation.observer import Observer, ObserverPorts
from picluster.core.interfaces import Datagrams
from picluster.core.model.inventory import Inventory, Role
from picluster.core.system.clock import BootClock
from picluster.core.system.network.own_addresses import list_own_subnets
from picluster.discovery.records import Announcement
from picluster.discovery.system.beacon import ZeroconfBeacon
from picluster.failover.system.datagrams import UdpDatagrams
from picluster.failover.wire import Keyring


def open_observer(inventory: Inventory, keyring: Keyring, hosts: Sequence[str] = (), switch: int | None = None) -> Observer:
    """Open the sockets of an observer with a random name, and return the observer.

    `hosts` are this machine's addresses to listen on and to announce; empty means all. `switch` is the port of a lab's
    relay, as in the agents' configuration.
    """
    # The beacon's thread would load it while the observer counts. On a slow machine all nodes would seem silent by then.
    importlib.import_module("picluster.discovery.system.mdns")
    incarnation = secrets.randbits(64)
    identity = Identity(f"observer-{incarnation & 0xFFFFFF:06x}", Role.OBSERVER, incarnation)
    datagrams = open_datagrams(0, hosts, switch)
    beacon = open_beacon(inventory, identity, datagrams.port, hosts)
    is_on_one_machine = switch is not None or any(node.address and node.address.is_loopback for node in inventory.nodes)
    ports = ObserverPorts(BootClock(), datagrams, beacon, None if is_on_one_machine else partial(list_own_subnets, hosts))
    return Observer(identity, inventory, keyring, ports, SystemRandom())


def open_datagrams(port: int, hosts: Sequence[str], switch: int | None) -> Datagrams:
    """Open the UDP socket for datagrams to the peers: directly, or through a lab's relay at the port `switch`.

    `hosts` are the local IP addresses to listen on, and are ignored with a relay.
    """
    if switch is None:
        return UdpDatagrams(port, hosts)
    from picluster.failover.system.relay_udp import RelayedDatagrams  # noqa: PLC0415  only labs need it

    return RelayedDatagrams(port, switch)


def open_beacon(
    inventory: Inventory, identity: Identity, port: int, hosts: Sequence[str], board: tuple[str, str] = ("", "")
) -> ZeroconfBeacon:
    """Return the mDNS beacon that announces this agent or observer, without floating addresses, and finds the others.

    `hosts` are the local IP addresses on whose interfaces it works. `board` is the model and the serial number.
    """
    announcement = Announcement(
        inventory.cluster, identity.node, identity.role, __version__, identity.incarnation, port, *board
    )
    floating_ips = [floating.address for floating in inventory.configuration.addresses]
    return ZeroconfBeacon(announcement, interfaces=hosts, leave_out=floating_ips)
