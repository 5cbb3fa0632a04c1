"""Checks a cluster that serves DNS: how many devices ask it, whether they are told of another server, and whether the nodes
can do without it.

Routers announce a DNS server by IPv6 in their advertisements (the option RDNSS, RFC 8106) or by DHCPv6, whatever their DHCP
for IPv4 says. The nodes received the same as all devices, so nothing has to be sent or waited for.
"""

from __future__ import annotations

import ipaddress
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress

from picluster.core.model.services import CheckKind, Service
from picluster.monitoring.doctor.evidence import Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, good, hint, warning

DNS_PORT = 53
MAC = re.compile(r"\b(?:[0-9a-f]{2}:){5}[0-9a-f]{2}\b")
LOCAL_SERVERS = ("127.0.0.1", "::1")
"""The addresses of the node's own copy of the service. 127.0.0.53 is systemd-resolved, which asks others."""
IPV6_DNS_FIX = 'In your router, turn off "announce DNS server by IPv6"; it may be called DNSv6 or RDNSS'


def check_dns_clients(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding that says how many devices asked the cluster's DNS within a day, whichever node answered.

    Nodes do not count as devices. If none asked, the finding is a hint about the router. There is no finding if the cluster
    serves no DNS, or no node has a list of devices.
    """
    device_lists = [node.signs.dns_devices for node in evidence.patients if node.signs.dns_devices is not None]
    dns_addresses = _list_dns_addresses(evidence)
    if not dns_addresses or not device_lists:
        return
    devices = {mac for device_list in device_lists for mac in MAC.findall(device_list) if not evidence.find_node_by_mac(mac)}
    if devices:
        yield good(f"{dns_addresses[0]} serves {len(devices)} device{'s' if len(devices) > 1 else ''}")
    else:
        fix = "In your router, set it as the only DNS server that DHCP hands out; devices use it after they reconnect"
        yield hint(f"no device has queried {dns_addresses[0]} in the last day", fix)


def check_ipv6_dns_servers(evidence: Evidence) -> Iterator[Finding]:
    """Yield a warning for each DNS server outside the cluster that nodes got by IPv6, or a good finding if there is none.
    Yield nothing if the cluster serves no DNS, or no node has reported its servers."""
    dns_addresses = _list_dns_addresses(evidence)
    if not dns_addresses:
        return
    cluster_addresses = {*dns_addresses, *(address for examined in evidence.patients for address in examined.addresses)}
    nodes_by_server: dict[str, list[str]] = defaultdict(list)
    for examined in evidence.patients:
        for server in _list_ipv6_dns_servers(examined):
            if server not in cluster_addresses and not ipaddress.ip_address(server).is_loopback:
                nodes_by_server[server].append(examined.node)
    for server, nodes in nodes_by_server.items():
        announcer = (
            "your router announces itself" if _is_on_local_network(server, evidence) else "a router or a setting lists"
        )
        problem = (
            f"{announcer} as an IPv6 DNS server ({server}, seen by {' and '.join(nodes)}); "
            f"devices query it instead of {dns_addresses[0]}"
        )
        yield warning(problem, IPV6_DNS_FIX)
    if not nodes_by_server and any(
        examined.signs.dns_by_ipv6 is not None or examined.signs.resolver for examined in evidence.patients
    ):
        yield good("no other IPv6 DNS server was announced to the nodes")


def check_fallback_dns(evidence: Evidence) -> Iterator[Finding]:
    """Yield a warning for each node that asks no DNS server outside the cluster, or a good finding if all ask one. Yield
    nothing if the cluster serves no DNS, or no node has reported its servers."""
    dns_addresses = _list_dns_addresses(evidence)
    servers_by_node = {examined.node: _parse_name_servers(examined.signs.resolver) for examined in evidence.patients}
    if not dns_addresses or not any(servers_by_node.values()):
        return
    dependent_nodes = [
        node for node, servers in servers_by_node.items() if servers and {*servers} <= {*dns_addresses, *LOCAL_SERVERS}
    ]
    for node in dependent_nodes:
        fix = "Give it a second DNS server, such as 9.9.9.9 (picluster docs checks)"
        yield warning(
            f"it only queries {' and '.join(servers_by_node[node])}, which the cluster itself serves", fix, about=node
        )
    if not dependent_nodes:
        yield good("every node can also query a DNS server outside the cluster")


def _list_dns_addresses(evidence: Evidence) -> tuple[str, ...]:
    """Return the floating addresses at which the cluster serves DNS."""
    if evidence.inventory is None:
        return ()
    names = {service.address for service in evidence.inventory.services if _serves_dns(service)}
    return tuple(str(floating.address) for floating in evidence.inventory.configuration.addresses if floating.name in names)


def _serves_dns(service: Service) -> bool:
    has_dns_check = service.check is not None and service.check.kind is CheckKind.DNS
    return has_dns_check or any(port.number == DNS_PORT for port in service.ports)


def _list_ipv6_dns_servers(node: ExaminedNode) -> tuple[str, ...]:
    """Return the node's IPv6 DNS servers, as NetworkManager reports them, or else from its resolv.conf."""
    nmcli_output = node.signs.dns_by_ipv6
    if nmcli_output is None:
        return tuple(server for server in _parse_name_servers(node.signs.resolver) if ":" in server)
    return _normalize_addresses(line.partition(":")[2] for line in nmcli_output.splitlines() if line.startswith("IP6.DNS"))


def _parse_name_servers(resolver: str) -> tuple[str, ...]:
    """Return the addresses in the `nameserver` lines of a resolv.conf.

    `resolver` is the text of that file.
    """
    lines = (line.split() for line in resolver.splitlines())
    return _normalize_addresses(fields[1] for fields in lines if len(fields) > 1 and fields[0] == "nameserver")


def _normalize_addresses(texts: Iterable[str]) -> tuple[str, ...]:
    """Return the distinct valid IP addresses among `texts`, without an interface such as that in `fe80::1%eth0`."""
    addresses = []
    for text in texts:
        with suppress(ValueError):
            addresses.append(str(ipaddress.ip_address(text.strip().partition("%")[0])))
    return tuple(dict.fromkeys(addresses))


def _is_on_local_network(server: str, evidence: Evidence) -> bool:
    """Tell whether the server's address is link-local or in a subnet of a node, as that of a router is."""
    address = ipaddress.ip_address(server)
    links = (
        ipaddress.ip_interface(address)
        for node in evidence.patients
        for interface in node.facts.interfaces
        for address in interface.addresses
    )
    return address.is_link_local or any(address in link.network for link in links)
