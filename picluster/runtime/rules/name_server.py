"""The options of the dnsmasq that gives a container the names of its peers, as Docker's name server does."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.runtime.places import GATEWAY, NAME_SERVER

PORT = 53011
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
    yield from ("--bind-interfaces", f"--listen-address={NAME_SERVER}", f"--port={PORT}")
    yield from (f"--host-record={host.replace(':', ',', 1)}" for host in hosts)
    distinct_servers = dict.fromkeys(servers or (GATEWAY,))
    yield from (f"--server={server}" for server in distinct_servers)
    # Without the strict order, dnsmasq stays with the fastest server, which may not know the names of the house. With it,
    # dnsmasq drops the last server's SERVFAIL or REFUSED, and the client times out. So one server does not get it.
    if len(distinct_servers) > 1:
        yield "--strict-order"
