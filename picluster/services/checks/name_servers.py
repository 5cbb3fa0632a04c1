"""If the cluster serves DNS: how many devices ask it, whether they are told of another server, and whether the nodes can do
without it.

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
HERE = ("127.0.0.1", "::1")
"""The node's own copy of the service. 127.0.0.53 is systemd-resolved, which asks others."""
MEND = 'In your router, switch off "announce DNS server by IPv6"; it may be called DNSv6 or RDNSS'


def clients(evidence: Evidence) -> Iterator[Finding]:
    """How many devices asked within a day, whichever node answered."""
    counted = [patient.signs.dns_devices for patient in evidence.patients if patient.signs.dns_devices is not None]
    own = _served(evidence)
    if not own or not counted:
        return
    devices = {mac for said in counted for mac in MAC.findall(said) if not evidence.owner(mac)}
    if devices:
        yield good(f"{own[0]} answers {len(devices)} device{'s' if len(devices) > 1 else ''}")
    else:
        fix = "In your router, set it as the only DNS server that DHCP gives out; devices use it after they reconnect"
        yield hint(f"no device asked {own[0]} within a day", fix)


def announced(evidence: Evidence) -> Iterator[Finding]:
    """Whether nodes got a DNS server by IPv6 that does not belong to the cluster."""
    own = _served(evidence)
    if not own:
        return
    ours = {*own, *(address for patient in evidence.patients for address in patient.addresses)}
    told: dict[str, list[str]] = defaultdict(list)
    for patient in evidence.patients:
        for server in _by_ipv6(patient):
            if server not in ours and not ipaddress.ip_address(server).is_loopback:
                told[server].append(patient.node)
    for server, nodes in told.items():
        whose = "your router announces itself" if _is_near(server, evidence) else "a router or a setting names"
        seen = (
            f"{whose} as a DNS server by IPv6 ({server}, seen by {' and '.join(nodes)}); devices ask it instead of {own[0]}"
        )
        yield warning(seen, MEND)
    if not told and any(patient.signs.dns_by_ipv6 is not None or patient.signs.resolver for patient in evidence.patients):
        yield good("the nodes got no other DNS server by IPv6")


def dependent(evidence: Evidence) -> Iterator[Finding]:
    """Whether each node also asks a DNS server outside the cluster."""
    own = _served(evidence)
    asked = {patient.node: _servers(patient.signs.resolver) for patient in evidence.patients}
    if not own or not any(asked.values()):
        return
    stuck = [node for node, servers in asked.items() if servers and {*servers} <= {*own, *HERE}]
    for node in stuck:
        fix = "Give it a second DNS server, such as 9.9.9.9 (picluster docs doctor)"
        yield warning(f"it asks only {' and '.join(asked[node])}, which the cluster itself serves", fix, about=node)
    if not stuck:
        yield good("every node can also ask a DNS server outside the cluster")


def _served(evidence: Evidence) -> tuple[str, ...]:
    """The floating addresses at which the cluster serves DNS."""
    if evidence.inventory is None:
        return ()
    names = {service.address for service in evidence.inventory.services if _serves_dns(service)}
    return tuple(str(floating.address) for floating in evidence.inventory.configuration.addresses if floating.name in names)


def _serves_dns(service: Service) -> bool:
    checked = service.check is not None and service.check.kind is CheckKind.DNS
    return checked or any(port.number == DNS_PORT for port in service.ports)


def _by_ipv6(patient: ExaminedNode) -> tuple[str, ...]:
    said = patient.signs.dns_by_ipv6
    if said is None:
        return tuple(server for server in _servers(patient.signs.resolver) if ":" in server)
    return _addresses(line.partition(":")[2] for line in said.splitlines() if line.startswith("IP6.DNS"))


def _servers(resolver: str) -> tuple[str, ...]:
    lines = (line.split() for line in resolver.splitlines())
    return _addresses(words[1] for words in lines if len(words) > 1 and words[0] == "nameserver")


def _addresses(words: Iterable[str]) -> tuple[str, ...]:
    """Without their interfaces, `fe80::1%eth0`, and without what is no address."""
    found = []
    for word in words:
        with suppress(ValueError):
            found.append(str(ipaddress.ip_address(word.strip().partition("%")[0])))
    return tuple(dict.fromkeys(found))


def _is_near(server: str, evidence: Evidence) -> bool:
    """Whether it is in the home, as routers are."""
    address = ipaddress.ip_address(server)
    links = (
        ipaddress.ip_interface(address)
        for node in evidence.patients
        for i in node.facts.interfaces
        for address in i.addresses
    )
    return address.is_link_local or any(address in link.network for link in links)
