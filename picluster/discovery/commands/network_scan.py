"""Scans the local network for machines, in a few seconds."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import IPv4Address

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import DEFAULT_SSH_PORT
from picluster.core.model.local_network import MdnsReception, MdnsService
from picluster.core.portable.network import is_behind_wsl
from picluster.core.system.network.tcp_check import find_listening_hosts
from picluster.discovery.scan.hosts import DEFAULT_NAMES, KINDS, Host, merge_into_hosts
from picluster.discovery.scan.mdns_diagnosis import BEHIND_WSL, find_unannounced_pis, is_hidden_by_wsl
from picluster.discovery.system.browser import browse
from picluster.discovery.system.local_network import fill_neighbour_table, list_nearby_addresses, look_up_neighbours
from picluster.discovery.system.multicast_check import check_mdns_reception
from picluster.errors import KernelError

MULTICAST_CHECK_S = 0.5
SSH_CHECK_S = 1.0


@frozen_dataclass
class RawScan:
    """The result of one scan."""

    hosts: tuple[Host, ...]
    ears: tuple[MdnsReception, ...]
    """The result of the check whether mDNS is received, for each interface."""
    ssh_addresses: frozenset[str]
    """Addresses of silent Pis that take SSH."""
    failure: tuple[str, ...] = ()
    """Why mDNS does not work on this machine; empty where it does."""


class NetworkScan:
    """Scans repeatedly. The first scan covers all near addresses, the next ones only the machines found before."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._addresses_to_probe: frozenset[IPv4Address] = frozenset(list_nearby_addresses())

    def scan(self) -> RawScan:
        """Find the network's machines by mDNS and ARP, and gather evidence on why mDNS may not arrive.

        This waits for answers, and tries the SSH port of Pis that announce nothing. The next scan probes only the neighbours
        that this one has found, and what mDNS names.
        """
        # The kernel sends its ARP requests while `_browse_mdns` listens.
        fill_neighbour_table(self._addresses_to_probe, 0)
        services, failure = self._browse_mdns()
        neighbour_table = look_up_neighbours(services)
        self._addresses_to_probe = frozenset(neighbour.address for neighbour in neighbour_table)
        hosts = merge_into_hosts(services, neighbour_table)
        if is_hidden_by_wsl(hosts, is_behind_wsl):
            failure = (BEHIND_WSL, *failure)
        return RawScan(
            hosts,
            check_mdns_reception(MULTICAST_CHECK_S),
            find_listening_hosts(find_unannounced_pis(hosts), DEFAULT_SSH_PORT, SSH_CHECK_S),
            failure,
        )

    def _browse_mdns(self) -> tuple[Sequence[MdnsService], tuple[str, ...]]:
        """Browse mDNS for the length of a scan. Return the services, and the error message if mDNS does not work."""
        try:
            return browse(KINDS, self._seconds, DEFAULT_NAMES), ()
        except KernelError as error:
            return (), (str(error),)
