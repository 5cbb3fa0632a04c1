"""Gives a container a name server at 127.0.0.11, as Docker does. Some programs, such as nginx, never read /etc/hosts.

Podman runs this as a hook, with the container's config.json as input (man 5 oci-hooks). dnsmasq answers the names of the
other containers, and forwards the rest. It runs in the container's network, and ends with the container's unit.

All containers of a node are on one bridge. Rules in this one's network keep it from those whose names it does not have, as
Docker's separate networks do.

Each start of a container waits for it, so it imports neither the model nor picluster's errors.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from picluster.core.portable.processes import capture
from picluster.services.containers.name_server import ADDRESS, CONTAINERS, GATEWAY, INTERNAL, NAMES, UPSTREAM

COMMAND_S = 60.0
PORT = 53_011
"""The container may need port 53 for itself."""
RULES = (
    "table ip picluster_names { chain to_name_server { type nat hook output priority -100; "
    f"ip daddr {ADDRESS} meta l4proto {{ tcp, udp }} th dport 53 dnat to {ADDRESS}:{PORT}; }}; }}\n"
)
PLAIN = ("bind-interfaces", "no-hosts", "no-resolv", "pid-file", "user=nobody", "filter-AAAA", "dns-forward-max=1000")
"""Containers have no IPv6. Without the filter, nginx would wait for the internet to say so of their names."""
IN_ORDER = "strict-order"
"""Otherwise it stays with the fastest server, which may not know the names of the house."""
RESOLVERS = ("/etc/resolv.conf", "/run/systemd/resolve/resolv.conf")


def settings(annotations: Mapping[str, str], resolvers: str) -> Iterator[str]:
    """For dnsmasq. `resolvers` is the node's resolv.conf, whose loopback the container cannot reach."""
    yield from (*PLAIN, IN_ORDER, f"listen-address={ADDRESS}", f"port={PORT}")
    yield from (f"host-record={host.replace(':', ',', 1)}" for host in annotations.get(NAMES, "").split())
    named = (words[1] for words in map(str.split, resolvers.splitlines()) if words[1:] and words[0] == "nameserver")
    reachable = [server for server in named if not server.startswith("127.") and ":" not in server]
    yield from (f"server={server}" for server in annotations.get(UPSTREAM, "").split() or reachable or [GATEWAY])


def filters(annotations: Mapping[str, str]) -> str:
    """For nft. Connections by way of a published port come from the gateway. Containers have IPv6 only on their link."""
    is_internal = INTERNAL in annotations
    known = {host.partition(":")[2] for host in annotations.get(NAMES, "").split()} | {
        *annotations.get(UPSTREAM, "").split()
    }
    peers = {address for address in known if address.startswith(CONTAINERS[:6])} - {GATEWAY}
    allowed = ", ".join(sorted(peers | {"127.0.0.1" if is_internal else GATEWAY}))

    def chain(hook: str, link: str, side: str) -> str:
        others = "drop" if is_internal else f"ip {side} {CONTAINERS} drop; meta nfproto ipv6 drop"
        first = f'{link} != "eth0" accept; ct state established,related accept; ip {side} {{ {allowed} }} accept'
        return f"chain {hook} {{ type filter hook {hook} priority 0; {first}; {others}; }};"

    return f"table inet picluster_peers {{ {chain('input', 'iifname', 'saddr')} {chain('output', 'oifname', 'daddr')} }}\n"


def own_addresses_only(links: list[dict[str, Any]]) -> str:
    """For nft, from `ip -json address`. With raw sockets a container could otherwise pose as another one."""
    [(mac, own)] = ((link["address"], link["addr_info"][0]["local"]) for link in links if link["ifname"] == "eth0")
    rules = f"ether saddr != {mac} drop; ip saddr != {own} drop; arp saddr ip != {own} drop"
    return f'table netdev picluster_own {{ chain own {{ type filter hook egress device "eth0" priority 0; {rules}; }}; }}\n'


def run_inside(network: str, *words: str) -> str:
    """Return the output of a program in the container's network. Raises OSError."""
    result = capture(("nsenter", f"--net={network}", *words), COMMAND_S)
    if result.code:
        raise OSError(f"{' '.join(words)} failed: {result.reason}")
    return result.output


def main() -> int:
    container, resolvers = json.load(sys.stdin), ""
    [network] = (space["path"] for space in container["linux"]["namespaces"] if space["type"] == "network")
    for path in RESOLVERS:
        with suppress(FileNotFoundError):
            resolvers += Path(path).read_text(encoding="utf-8", errors="replace") + "\n"
    annotations, inside = container.get("annotations", {}), partial(run_inside, network)
    lines = "".join(f"{line}\n" for line in dict.fromkeys(settings(annotations, resolvers)))
    with TemporaryDirectory() as folder:
        Path(folder, "names").write_text(lines, encoding="utf-8")
        Path(folder, "rules").write_text(RULES + filters(annotations), encoding="utf-8")
        # Its greetings would look like lines of the container. It takes its log file over, so that cannot be /dev/null.
        dnsmasq = ("dnsmasq", f"--conf-file={folder}/names", f"--log-facility={folder}/log")
        try:
            for words in (dnsmasq, ("nft", f"--file={folder}/rules")):
                inside(*words)
        except OSError as error:
            print(error)
            return 1
    if "CAP_NET_ADMIN" not in container["process"].get("capabilities", {}).get("bounding", ()):  # as a VPN has
        with suppress(OSError, ValueError, LookupError):  # kernels before 5.16 lack that hook
            inside("nft", own_addresses_only(json.loads(inside("ip", "-json", "address"))))
    return 0


if __name__ == "__main__":
    sys.exit(main())
