"""The file with a node's packet rules, which `picluster.runtime.system.firewall.loader` loads.

Each line has a condition, its subject or a hyphen, and a command of nft:

    always - COMMAND
    arrived APP COMMAND      once the app has come from Docker
    present APP COMMAND      unless Docker has the app
    linked SERVICE COMMAND   while its container runs here; @SOURCE@ stands for the expression that matches its packets
    bridges - COMMAND        for each bridge of the owner's whose name begins like Docker's; @BRIDGE@ stands for the name
    connected - COMMAND      unless Podman has failed to restore its rules for a container
    slices - COMMAND         if the node has control groups of version 2
    slice NAME COMMAND       while this slice of systemd exists; @GROUP@ stands for the expression that matches its sockets
    heard VERSION COMMAND    for each address of another node, of IPv4 or IPv6; @ADDRESS@ stands for it

Tables and chains are added by `add table` and `add chain`, since the loader removes all others. In place of a command, a
comment can ask for what nft cannot do; see the functions below.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

RULES = "/var/lib/picluster/packet-rules"
NODE_ADDRESSES = "/var/lib/picluster-history/node-addresses"
DECOY_ADDRESS = "10.88.127.254"
ALWAYS = "always -"
SOURCE = "@SOURCE@"
BRIDGE = "@BRIDGE@"
GROUP = "@GROUP@"
ADDRESS = "@ADDRESS@"


class Table(NamedTuple):
    name: str
    """Its family and name. The name begins with `picluster_`."""

    def declare(self, hooks: Mapping[str, str]) -> Iterator[str]:
        """`hooks` has the type, hook and priority of each chain. The chains of a name must keep these in all releases."""
        yield f"{ALWAYS} add table {self.name}"
        yield from (f"{ALWAYS} add chain {self.name} {chain} {{ type {hook}; }}" for chain, hook in hooks.items())

    def add_chains(self, *chains: str) -> Iterator[str]:
        """These have no hook."""
        return (f"{ALWAYS} add chain {self.name} {chain}" for chain in chains)

    def rule(self, chain: str, rule: str, condition: str = ALWAYS) -> str:
        return f"{condition} add rule {self.name} {chain} {rule}"


def format_set(members: Iterable[object]) -> str:
    return f"{{ {', '.join(dict.fromkeys(map(str, members)))} }}"


def list_refusal_rules(table: Table) -> Iterator[str]:
    """Yield the chain `refuse`. It answers as a closed port does, since silence would count as a blocked way."""
    yield from table.add_chains("refuse")
    yield from (table.rule("refuse", rule) for rule in ("meta l4proto tcp reject with tcp reset", "reject"))


def pass_forward_filters(interfaces: str) -> str:
    """Let the forwarded packets of these interfaces pass the chains of Docker and ufw. `+` is the wildcard of iptables."""
    return f"{ALWAYS} # forward: {interfaces}"


def reserve_ports(numbers: str) -> str:
    """Keep the node's own connections from using these ports."""
    return f"{ALWAYS} # reserve: {numbers}"


def restore_file(unit: str, path: str) -> str:
    """Load this file of nft again if one of its tables is gone while the unit runs."""
    return f"{ALWAYS} # file: {unit} {path}"
