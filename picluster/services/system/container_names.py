"""Gives a container a name server at 127.0.0.11, as Docker does. Some programs, such as nginx, never read /etc/hosts.

Podman runs this as a hook, with the container's config.json as input (man 5 oci-hooks). dnsmasq answers the names of the
other containers, and forwards the rest. It runs in the container's network, and ends with the container's unit.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from tempfile import TemporaryDirectory

from picluster.core.system.programs import run
from picluster.errors import PiclusterError
from picluster.services.containers.name_server import ADDRESS, GATEWAY, NAMES, UPSTREAM

PORT = 53_011
"""The container may need port 53 for itself."""
RULES = (
    "table ip picluster_names { chain to_name_server { type nat hook output priority -100; "
    f"ip daddr {ADDRESS} meta l4proto {{ tcp, udp }} th dport 53 dnat to {ADDRESS}:{PORT}; }}; }}\n"
)
PLAIN = ("bind-interfaces", "no-hosts", "no-resolv", "pid-file", "user=nobody", "filter-AAAA", "dns-forward-max=1000")
"""Containers have no IPv6. Without the filter, nginx would wait for the internet to say so of their names."""
RESOLVERS = ("/etc/resolv.conf", "/run/systemd/resolve/resolv.conf")


def settings(annotations: Mapping[str, str], resolvers: str) -> Iterator[str]:
    """For dnsmasq. `resolvers` is the node's resolv.conf, whose loopback the container cannot reach."""
    yield from (*PLAIN, f"listen-address={ADDRESS}", f"port={PORT}")
    yield from (f"host-record={host.replace(':', ',', 1)}" for host in annotations.get(NAMES, "").split())
    named = (words[1] for words in map(str.split, resolvers.splitlines()) if words[1:] and words[0] == "nameserver")
    reachable = [server for server in named if not server.startswith("127.") and ":" not in server]
    yield from (f"server={server}" for server in annotations.get(UPSTREAM, "").split() or reachable or [GATEWAY])


def main() -> int:
    container, resolvers = json.load(sys.stdin), ""
    [network] = (space["path"] for space in container["linux"]["namespaces"] if space["type"] == "network")
    for path in RESOLVERS:
        with suppress(FileNotFoundError):
            resolvers += Path(path).read_text(encoding="utf-8", errors="replace") + "\n"
    lines = "".join(f"{line}\n" for line in dict.fromkeys(settings(container.get("annotations", {}), resolvers)))
    with TemporaryDirectory() as folder:
        Path(folder, "names").write_text(lines, encoding="utf-8")
        Path(folder, "rules").write_text(RULES, encoding="utf-8")
        # Its greetings would look like lines of the container. It takes its log file over, so that cannot be /dev/null.
        dnsmasq = ("dnsmasq", f"--conf-file={folder}/names", f"--log-facility={folder}/log")
        try:
            for words in (dnsmasq, ("nft", f"--file={folder}/rules")):
                run("nsenter", f"--net={network}", *words, kind=PiclusterError)
        except PiclusterError as error:
            print(error)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
