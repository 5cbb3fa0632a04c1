"""The proposal for a new inventory, made from this machine's default route and the machines found around it."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from picluster.controller.setup.draft import Draft, NewAddress, NewNode
from picluster.controller.setup.questions import FLOATING_NAME
from picluster.core.model.local_network import Uplink, suggest_floating_addresses
from picluster.discovery.scan.hosts import DEFAULT_NAMES, Affiliation, Host, find_affiliation, is_pi

DEFAULT_NODE_COUNT = 3
"""Nodes that are proposed where no Pi was found: the smallest cluster that tolerates the loss of any node."""
MAX_SCANS = 6
CANDIDATES = 12
"""The number of addresses that are tried for a floating one."""
UNNAMED = (*DEFAULT_NAMES, "localhost", "")
"""Host names that identify no machine: the image's default, and avahi's numbered variants of it, which can change with every
boot."""


def select_fresh_pis(hosts: Iterable[Host]) -> tuple[Host, ...]:
    """Return the hosts that are Pis and belong to no cluster yet."""
    return tuple(host for host in hosts if is_pi(host) and find_affiliation(host, "") is Affiliation.FRESH)


def scan_until_stable(scan: Callable[[], tuple[Host, ...]]) -> tuple[Host, ...]:
    """Repeat the scan until two agree, at most six times, and return the hosts of the one with most new Pis.

    New Pis all have one name, and mDNS shows each only when it has found a free one (RFC 6762 section 9). So while there are
    too few for a cluster, or one name has several addresses, more may appear. A Pi that has just changed its name may have
    announced only its IPv6 address so far.
    """
    best = scan()
    for _ in range(MAX_SCANS - 1):
        hosts = scan()
        pis = select_fresh_pis(hosts)
        count_before = len(select_fresh_pis(best))
        best = max(hosts, best, key=lambda scanned: (len(select_fresh_pis(scanned)), -_count_without_ipv4(scanned)))
        is_shared = any(pi.name in UNNAMED and sum("." in address for address in pi.addresses) > 1 for pi in pis)
        if (
            len(pis) == count_before
            and not 0 < len(pis) < DEFAULT_NODE_COUNT
            and not is_shared
            and not _count_without_ipv4(best)
        ):
            break
    return best


def _count_without_ipv4(hosts: Sequence[Host]) -> int:
    """Count the new Pis of which only an IPv6 address is known."""
    return sum(":" in pi.address for pi in select_fresh_pis(hosts))


def propose_nodes(pis: Sequence[Host]) -> tuple[NewNode, ...]:
    """Return a node for each Pi. A Pi with a unique host name is found by it; any other gets a new name, and is found by
    its MAC. Its present address may be the router's to change, and is only the last resort."""
    names = [host.name for host in pis]
    unique_names = {name for name in names if name not in UNNAMED and names.count(name) == 1}
    free_names = (name for number in range(1, 1_000) if (name := f"pi{number}") not in unique_names)
    nodes = []
    for host in sorted(pis, key=_address_sort_key):
        if host.name in unique_names:
            nodes.append(NewNode(host.name, serial=host.serial))
        elif host.mac:
            remark = f"identifies it until it is renamed; seen at {host.address}"
            nodes.append(NewNode(next(free_names), serial=host.serial, remark=remark, mac=host.mac))
        else:
            remark = "nothing else identifies it: reserve this address in your router"
            nodes.append(NewNode(next(free_names), host.address, serial=host.serial, remark=remark))
    return tuple(nodes)


def _address_sort_key(host: Host) -> tuple[bool, int]:
    """Return a key that sorts hosts numerically by IP address, and those without one last."""
    return not host.address, int(ipaddress.ip_address(host.address)) if host.address else 0


def list_address_candidates(draft: Draft, uplink: Uplink | None, hosts: Iterable[Host]) -> tuple[ipaddress.IPv4Address, ...]:
    """Return candidates for the floating address, the best first, without those that are known to be in use; none if the
    draft's subnet is not known."""
    taken = {address for host in hosts for address in host.addresses}
    taken |= {draft.gateway, *(node.address for node in draft.nodes)}
    if uplink is not None:
        taken |= {str(uplink.address.ip), str(uplink.gateway)}
    return suggest_floating_addresses(draft.subnet, tuple(taken), CANDIDATES)


def replace_floating_address(draft: Draft, address: ipaddress.IPv4Address, remark: str) -> Draft:
    """Return the draft with this as its only floating address, named `web`.

    `remark` is the comment that the address gets in the inventory.
    """
    return replace(draft, addresses=(NewAddress(FLOATING_NAME, str(address), remark),))


def propose_draft(cluster: str, uplink: Uplink | None, hosts: Sequence[Host], time_zone: str) -> Draft:
    """Return a draft with this machine's network and the new Pis among `hosts`, or else pi1 to pi3.

    It has no floating address yet, and no network without `uplink`. With `uplink`, a node's IPv6 address is replaced by a
    remark that asks for the IPv4 one. `cluster` is the new cluster's name.
    """
    nodes = propose_nodes(select_fresh_pis(hosts)) or tuple(
        NewNode(f"pi{number}") for number in range(1, DEFAULT_NODE_COUNT + 1)
    )
    draft = Draft(cluster, nodes=nodes, time_zone=time_zone)
    if uplink is None:
        return draft
    ipv6_remark = "add its IPv4 address here; it was seen only at"
    nodes = tuple(
        replace(node, address="", remark=f"{ipv6_remark} {node.address}") if ":" in node.address else node for node in nodes
    )
    return replace(draft, nodes=nodes, subnet=str(uplink.address.network), gateway=str(uplink.gateway))
