"""Tests the ports between nodes. Without any firewall, that takes one request to each node, and no packet is sent."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from pathlib import Path
from typing import TypeVar

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.inventory import Inventory, Node
from picluster.provision.facts import Facts
from picluster.provision.firewall.needs import PortQuery, list_needed_ports
from picluster.provision.firewall.remote.probes import Probe, collect_probes, listen_for_probes, send_probes
from picluster.provision.firewall.remote.state import read_firewall
from picluster.provision.firewall.verdict import Blockage, Target, find_own_address, judge_incoming, judge_outgoing
from picluster.provision.nodes.calls import send
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.requests import NodeRequest, call

Value = TypeVar("Value")
ASK_S = 40.0
MOST_SENDERS = 256
"""A probe has one byte for its sender's number."""


@frozen_dataclass
class PortFindings:
    blockages: tuple[Blockage, ...] = ()
    untested: Mapping[str, str] = field(default_factory=dict)
    """Why the firewall of a node could not be tested, by node."""


class PortTest:
    def __init__(self, pool: NodePool, path: Path, inventory: Inventory) -> None:
        self._pool = pool
        self._path = path
        self._inventory = inventory
        self._failures: dict[str, str] = {}

    def run(self, facts: Mapping[str, Facts], helpers: Sequence[Node] = ()) -> PortFindings:
        """Test the nodes that have facts. If one of them has a firewall, the `helpers` send probes too."""
        inventory = self._inventory
        nodes = [node for node in inventory.nodes if node.name in facts]
        addresses = {node.name: own for node in nodes if (own := find_own_address(inventory, node, facts[node.name]))}
        nodes = [node for node in nodes if node.name in addresses]
        firewalls = self._ask(nodes, lambda name: call(read_firewall, addresses[name].address))
        if not any(firewall.filters for firewall in firewalls.values()):
            return PortFindings((), self._failures)
        known = {node.name: str(node.address) for node in inventory.nodes if node.address and node.address.version == 4}
        known |= {name: own.address for name, own in addresses.items()}
        targets = {
            node.name: Target(
                node.name,
                addresses[node.name],
                firewalls[node.name],
                tuple(list_needed_ports(PortQuery(self._path, inventory, node))),
                {name: address for name, address in known.items() if name != node.name},
            )
            for node in nodes
            if node.name in firewalls
        }
        blockages = self._probe(targets, [node for node in nodes if node.name in targets], helpers)
        unknown = (name for name in addresses if name not in firewalls or firewalls[name].filters)
        return PortFindings(tuple(blockages), {name: self._failures[name] for name in unknown if name in self._failures})

    def _probe(self, targets: Mapping[str, Target], nodes: Sequence[Node], helpers: Sequence[Node]) -> list[Blockage]:
        senders = [*nodes, *helpers][:MOST_SENDERS]
        numbers = {node.name: number for number, node in enumerate(senders)}
        token = (zlib.crc32(repr(self._pool.now_s()).encode()) | 1 << 31) & -MOST_SENDERS
        wanted = {
            name: [
                (Probe(target.own.address, port.protocol, port.number), port)
                for target in targets.values()
                for port in target.list_probed_ports(name)
            ]
            for name in numbers
        }
        probes = {name: list(dict.fromkeys(probe for probe, _ in pairs)) for name, pairs in wanted.items()}
        guarded = [node for node in nodes if targets[node.name].firewall.filters]
        listening = self._ask(guarded, lambda _: call(listen_for_probes, token))
        refused = self._ask(senders, lambda name: call(send_probes, token, numbers[name], probes[name]))
        sent = [probe.address for name in refused for probe in probes[name] if probe not in refused[name]]
        arrivals = self._ask(
            [node for node in guarded if node.name in listening],
            lambda name: call(collect_probes, token, sent.count(targets[name].own.address)),
        )
        blockages: list[Blockage] = []
        for name, target in targets.items():
            received = arrivals.get(name, ())
            by_sender = {sender: [one for one in received if one.sender == number] for sender, number in numbers.items()}
            kept_in = [(probe.address, port) for probe, port in wanted.get(name, ()) if probe in refused.get(name, ())]
            blockages += (*judge_incoming(target, by_sender), *judge_outgoing(target, kept_in))
        return blockages

    def _ask(self, nodes: Sequence[Node], build_request: Callable[[str], NodeRequest[Value]]) -> dict[str, Value]:
        """Return the answers by node, and note the failures."""
        outcomes = self._pool.run_on_each(
            nodes, lambda node, shell: [send(shell, build_request(node.name))], ASK_S, quietly=True
        )
        self._failures |= {name: str(outcome.failure) for name, outcome in outcomes.items() if not outcome.ok}
        return {name: outcome.value[0] for name, outcome in outcomes.items() if outcome.value}
