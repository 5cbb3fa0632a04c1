"""The packet rules inside a container's network, as commands of nft."""

from __future__ import annotations

from collections.abc import Iterable

from picluster.runtime.places import CONTAINERS, GATEWAY, NAME_SERVER
from picluster.runtime.rules import name_server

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
            ip daddr {NAME_SERVER} meta l4proto {{ tcp, udp }} th dport 53 dnat to {NAME_SERVER}:{name_server.PORT}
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
