"""The inside of a container's network: its packet rules as commands of nft, and the options of its name server.

That is a dnsmasq, which gives the container the names of its peers as Docker's name server does.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from picluster.runtime.places import CONTAINERS, GATEWAY, NAME_SERVER

DNS_PORT = 53011
"""The container may need port 53 itself."""


def list_reachable_resolvers(resolv_conf: str) -> Iterator[str]:
    """Yield the node's name servers that a container can reach. It has a loopback of its own, and no IPv6."""
    for words in map(str.split, resolv_conf.splitlines()):
        if len(words) > 1 and words[0] == "nameserver" and not words[1].startswith("127.") and ":" not in words[1]:
            yield words[1]


def build_name_server_options(hosts: Sequence[str], servers: Sequence[str], state: str) -> Iterator[str]:
    """It answers for the `hosts`, each NAME:ADDRESS, and forwards the rest. Its files begin with the path `state`."""
    # Containers have no IPv6: without the filter, nginx would wait for the internet to say so of their names.
    yield from ("--filter-AAAA", "--dns-forward-max=1000", "--no-hosts", "--no-resolv", "--conf-file=/dev/null")
    yield from (f"--pid-file={state}.pid", f"--addn-hosts={state}.hosts", "--user=nobody")
    yield from ("--bind-interfaces", f"--listen-address={NAME_SERVER}", f"--port={DNS_PORT}")
    yield from (f"--host-record={host.replace(':', ',', 1)}" for host in hosts)
    distinct_servers = dict.fromkeys(servers or (GATEWAY,))
    yield from (f"--server={server}" for server in distinct_servers)
    # Without the strict order, dnsmasq stays with the fastest server, which may not know the names of the house. With it,
    # dnsmasq drops the last server's SERVFAIL or REFUSED, and the client times out. So one server does not get it.
    if len(distinct_servers) > 1:
        yield "--strict-order"


SENDER_TABLE = "netdev picluster_own"


def format_peer_rules(hosts: Iterable[str], *, is_internal: bool) -> str:
    """Keep a container from those that are not among its `hosts`, as Docker's separate networks do.

    All containers of a node are on one bridge. Connections by way of a published port come from the gateway. Each host is
    NAME:ADDRESS or an address. Links to other apps fill the set `linked`.
    """
    addresses = (host.partition(":")[2] or host for host in hosts)
    peers = (address for address in addresses if address.startswith("10.88.") and address != GATEWAY)
    allowed = ", ".join(("127.0.0.1" if is_internal else GATEWAY, *peers))
    other_senders = "drop" if is_internal else f"ip saddr {CONTAINERS} drop; meta nfproto ipv6 drop"
    other_receivers = "drop" if is_internal else f"ip daddr {CONTAINERS} drop; meta nfproto ipv6 drop"
    return f"""table ip picluster_names {{
        chain to_name_server {{
            type nat hook output priority -100
            ip daddr {NAME_SERVER} meta l4proto {{ tcp, udp }} th dport 53 dnat to {NAME_SERVER}:{DNS_PORT}
        }}
    }}
    table inet picluster_peers {{
        set linked {{ type ipv4_addr; }}
        chain input {{
            type filter hook input priority 0
            ip saddr @linked accept
            iifname != eth0 accept; ct state established,related accept; ip saddr {{ {allowed} }} accept; {other_senders}
        }}
        chain output {{
            type filter hook output priority 0
            ip daddr @linked accept
            oifname != eth0 accept; ct state established,related accept; ip daddr {{ {allowed} }} accept; {other_receivers}
        }}
    }}"""


def format_sender_rules(mac: str, address: str) -> str:
    """Without these rules, a container with raw sockets could pose as another one."""
    return f"""table {SENDER_TABLE} {{
        chain own {{
            type filter hook egress device eth0 priority 0
            ether saddr != {mac} drop; ip saddr != {address} drop; arp saddr ip != {address} drop
        }}
    }}"""
