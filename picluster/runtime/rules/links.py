"""Reads the file of a node's links between apps, and derives the commands that apply them.

Each line begins with the services that it is for, between commas. One of these follows:

    peer ADDRESS END NAME...           a container in a shared network, behind the floating address END or on this node (-)
    tunnel ADDRESS END                 the service's own address and floating address
    port OLD,... NEW PROTOCOL dport N  a port that is reached at another address
    on-node                            the node's packet rules have some for the service's packets

Peers with different floating addresses exchange packets by VXLAN (RFC 7348) between these addresses. So nothing has to
change at a takeover, and no port of a container is opened. If one node has both, its kernel delivers the packets directly.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

TUNNEL_PORT = 7650
ON_THIS_NODE = "-"


class ServiceLinks(NamedTuple):
    """The lines for one service, without their first word."""

    lines: tuple[str, ...]

    def select(self, kind: str) -> list[list[str]]:
        """Return the further words of each line of this kind."""
        return [words[1:] for words in map(str.split, self.lines) if words[:1] == [kind]]


class TunnelCommands(NamedTuple):
    """Batches for `ip` and `bridge`. The node's creates the tunnel in a network of its own."""

    on_node: str
    in_tunnel: str
    forwarding: str
    in_container: str


def parse_links(text: str, service: str) -> ServiceLinks:
    lines = (line.partition(" ") for line in text.splitlines())
    return ServiceLinks(tuple(rest for services, _, rest in lines if f",{service}," in services))


def format_hosts(links: ServiceLinks) -> str:
    return "".join(f"{address} {' '.join(names)}\n" for address, _, *names in links.select("peer") if names)


def list_link_rules(links: ServiceLinks) -> Iterator[str]:
    """Yield the commands of nft for the container's network. `container_firewall` has the rules for eth0."""
    yield "table inet picluster_peers { set linked { type ipv4_addr; }; }"
    yield "table inet picluster_peers { chain tunnel { type filter hook input priority 0; }; }"
    yield "flush set inet picluster_peers linked"
    yield "flush chain inet picluster_peers tunnel"
    yield "add rule inet picluster_peers tunnel iifname eth1 ip saddr @linked accept"
    yield "add rule inet picluster_peers tunnel iifname eth1 drop"
    for address, *_ in links.select("peer"):
        yield f"add element inet picluster_peers linked {{ {address} }}"
    yield "table ip picluster_moved; delete table ip picluster_moved"
    yield "table ip picluster_moved { chain output { type nat hook output priority -100; }; }"
    for old, new, *ports in links.select("port"):
        yield f"add rule ip picluster_moved output ip daddr {{ {old} }} {' '.join(ports)} dnat to {new}"


def plan_tunnel(links: ServiceLinks, network: str, pid: int) -> TunnelCommands | None:
    """Return the commands for the service's tunnel, if it has one. `network` is the path of a new network namespace.

    The tunnel's socket is on the node. Its interface is in that namespace, and bridged to the container's eth1: between two
    such interfaces of one node, a packet keeps the sender's route, for which a container would drop it (vxlan_encap_bypass
    in Linux). eth1 has the address of eth0, since VPN clients derive their firewall from the addresses.
    """
    if not (tunnels := links.select("tunnel")):
        return None
    address, end = tunnels[0]
    number, mac = _identify_tunnel(address)
    forwarding = []
    in_container = ["link set eth1 up", f"address add {address}/16 dev eth1 metric 1000"]
    for peer, peer_end, *_ in links.select("peer"):
        if peer_end != ON_THIS_NODE:
            peer_number, peer_mac = _identify_tunnel(peer)
            forwarding.append(f"fdb replace {peer_mac} dev tunnel dst {peer_end} vni {peer_number}")
            in_container += [f"neighbour replace {peer} lladdr {peer_mac} dev eth1", f"route replace {peer} dev eth1"]
    on_node = [
        f"link add tunnel netns {network} group 1 type vxlan id {number} local {end} dstport {TUNNEL_PORT} nolearning"
    ]
    in_tunnel = [
        "link add switch up type bridge",
        "link set tunnel master switch up",
        # If both ends of a veth had the same index, the bridge would learn of its carrier up to a second later.
        f"link add cable index 9999 group 1 master switch up type veth peer eth1 netns {pid} address {mac} mtu 1450",
    ]
    return TunnelCommands(*("\n".join((*batch, "")) for batch in (on_node, in_tunnel, forwarding, in_container)))


def _identify_tunnel(address: str) -> tuple[int, str]:
    """Return the VXLAN number and the MAC address of the container that has this address."""
    third, fourth = map(int, address.split(".")[2:])
    return third * 256 + fourth, f"02:71:{third // 100}:{third % 100}:{fourth // 100}:{fourth % 100}"
