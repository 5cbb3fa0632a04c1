"""Problems between machines: duplicate addresses, isolated neighbours, mDNS, firewalls.

Nodes ask each other by ARP: they are in the cluster's network, and the node program runs as root. This machine adds what it
receives by mDNS. A firewall is inferred from its effect: both agents run, both machines answer ARP, and one agent receives
nothing from the other. Which firewall it is can only be guessed.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from itertools import permutations

from picluster.core.conditions.notes import notices_with
from picluster.core.conditions.reasons import Code
from picluster.core.model.snapshot import NodeState
from picluster.discovery.scan.duplicates import doubts
from picluster.discovery.scan.matching import found_among
from picluster.discovery.scan.mdns_diagnosis import hindrances
from picluster.monitoring.doctor.evidence import FIREWALLS, UFW, Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, bad, each, good, unknown, warning
from picluster.provision.node_context import text_of

OPENS = {"ufw": "ufw allow {port}/udp", "firewalld": "firewall-cmd --add-port={port}/udp"}
"""The command that allows a port, by firewall."""
LOSSY_PERCENT = 5
"""A renewal is repeated when it is lost, so a few lost ones cost nothing (docs/guides/tune.md)."""
DEAF = frozenset({NodeState.SILENT, NodeState.STARTING})
"""The states that an agent reports for a peer from which it receives nothing."""


def answered_twice(evidence: Evidence) -> Iterator[Finding]:
    """Whether one machine at most answers for each address. A node's own addresses count as answered by it."""
    asked = [probe for _, probe in evidence.questionings()]
    if not asked:
        yield from _nobody_asked(evidence)
        return
    doubled = {address: macs for address, macs in _speakers(evidence).items() if len(macs) > 1}
    for address, macs in doubled.items():
        yield _doubled(evidence, address, macs)
    if not doubled:
        count = len({address for probe in asked for address in probe.asked})
        yield good(f"{count} addresses, and at most one machine answers for each")


def _nobody_asked(evidence: Evidence) -> Iterator[Finding]:
    if any(patient.signs.answers is None for patient in evidence.patients):
        yield unknown("no node may send ARP as this user", "Run it as root", f"sudo {evidence.program} doctor")


def _speakers(evidence: Evidence) -> Mapping[str, set[str]]:
    """By address, the MACs of all machines that claim it."""
    macs: dict[str, set[str]] = defaultdict(set)
    for patient, asked in evidence.questionings():
        for answer in asked.heard:
            macs[answer.address].add(answer.mac)
        # A node gets no ARP answer from itself.
        for address in set(asked.asked).intersection(patient.addresses):
            if not _floats(evidence, address):
                macs[address].add(patient.addresses[address])
    return macs


def _doubled(evidence: Evidence, address: str, macs: set[str]) -> Finding:
    owners = {mac: evidence.owner(mac) for mac in sorted(macs)}
    nodes = sorted({node for node in owners.values() if node})
    strangers = [mac for mac, node in owners.items() if not node]
    if strangers:
        whose = " and ".join([*nodes, *(f"a machine with the MAC {mac}" for mac in strangers)])
        seen = f"{whose} answer for {address}"
        return bad(seen, "Find that machine (your router lists MACs) and change its address, or the range of DHCP")
    if len(nodes) == 1:
        seen = f"two interfaces of {nodes[0]} answer for {address}, so its neighbours use sometimes one, sometimes the other"
        return warning(seen, command=evidence.up("--only", "network", nodes=nodes[0]))
    seen = f"{' and '.join(nodes)} answer for {address}"
    if _floats(evidence, address):
        fix = "If it has not just moved, one of them has it permanently: find out which (ip address), and remove it there"
    else:
        fix = "Give each of them an address of its own"
    return bad(seen, fix)


def _floats(evidence: Evidence, address: str) -> bool:
    inventory = evidence.inventory
    return inventory is not None and any(str(floating.address) == address for floating in inventory.configuration.addresses)


def dhcp_range(evidence: Evidence) -> Iterator[Finding]:
    """Whether the DHCP server would give a floating address to another machine."""
    told = [patient.signs.wishes for patient in evidence.patients]
    if told and not any(told) and None in told:
        yield unknown("no node may ask the DHCP server as this user", "Run it as root", f"sudo {evidence.program} doctor")
    for wish in (wish for wishes in told for wish in wishes or ()):
        if not any(wish.offered):
            yield good(f"no DHCP server answers in the network of {wish.address}")
        elif wish.offered == wish.wished:
            seen = f"{wish.address} is in the range of the DHCP server: it offered {' and '.join(wish.offered)} at once"
            fix = "End the DHCP range of your router before it, or choose a floating address outside"
            yield warning(seen, fix)
        else:
            yield good(f"DHCP does not hand out {wish.address}")


def isolation(evidence: Evidence) -> Iterator[Finding]:
    """Whether nodes in one network answer each other by ARP. If this machine reaches both and they do not, they are
    isolated."""
    pairs = [
        (patient, asked, other, address)
        for patient, asked in evidence.questionings()
        for other in evidence.patients
        for address in set(asked.asked).intersection(other.addresses)
        if other.node != patient.node and not _floats(evidence, address)
    ]
    apart = [
        (patient.node, other.node, asked.interface)
        for patient, asked, other, address in pairs
        if address not in {answer.address for answer in asked.heard}
    ]
    for node, other, interface in apart:
        seen = f"{node} gets no answer from {other} on {interface}, though this machine reaches both"
        fix = "Switch off client isolation (AP isolation, guest network) at the access point, or use cables"
        yield bad(seen, fix)
    if pairs and not apart:
        yield good("all nodes answer each other")


def multicast(evidence: Evidence) -> Iterator[Finding]:
    """Whether mDNS works on this machine, and finds all agents that run."""
    network = evidence.network
    if network is None:
        return
    if network.failure:
        yield from (unknown(why) for why in network.failure)
        return
    found = [*hindrances(network.ears, network.hosts, network.open_doors)]
    fix = "See `picluster docs discovery`, Pitfalls. Nodes with an address in the inventory do not need mDNS"
    yield from (warning(seen, fix) for seen in found)
    heard = {host.agent.node for host in network.hosts if host.agent is not None}
    running = {patient.node for patient in evidence.patients if patient.facts.agent is not None}
    missed = sorted(running - heard)
    if missed and not found:
        seen = (
            f"the agents of {' and '.join(missed)} run, but mDNS does not find them; it finds {len(heard & running)} others"
        )
        yield warning(seen, fix)
    elif not found:
        yield good("works, and finds every agent that runs")


def names(evidence: Evidence) -> Iterator[Finding]:
    """Machines with the same name or identity: mostly copied cards."""
    boots: dict[str, list[str]] = defaultdict(list)
    hosts: dict[str, list[str]] = defaultdict(list)
    for patient in evidence.patients:
        boots[patient.facts.boot_id].append(patient.node)
        hosts[patient.facts.host_name].append(patient.node)
    same = [" and ".join(nodes) for boot, nodes in boots.items() if boot and len(nodes) > 1]
    twins = [(name, nodes) for name, nodes in hosts.items() if name and len(nodes) > 1 and " and ".join(nodes) not in same]
    for those in same:
        yield bad(f"the addresses of {those} lead to the same machine", "Give each its own address in the inventory")
    for name, nodes in twins:
        yield warning(
            f"{' and '.join(nodes)} are both called {name}", command=evidence.up("--only", "system", nodes=",".join(nodes))
        )
    seen: tuple[str, ...] = ()
    if evidence.network is not None:
        seen = doubts(found_among(evidence.network.hosts, evidence.inventory)[0], evidence.inventory)
    yield from (warning(sentence, "Compare them: picluster discover") for sentence in seen)
    if not (same or twins or seen) and (len(evidence.patients) > 1 or evidence.network is not None):
        yield good("every machine has its own name and identity")


@each
def losses(patient: ExaminedNode, _evidence: Evidence) -> Iterator[Finding]:
    """The loss of heartbeats on the worst path to this node."""
    lost_percent = patient.own_view.loss_to_percent if patient.own_view is not None else None
    if lost_percent is None:
        return
    if lost_percent >= LOSSY_PERCENT:
        fix = "Use a cable instead of Wi-Fi, or try another cable; picluster tune recommends a lease for this loss"
        yield warning(f"{lost_percent} % of the datagrams from one of the nodes to it are lost", fix)
    else:
        yield good("hardly any datagram to it is lost")


def firewall(evidence: Evidence) -> Iterator[Finding]:
    """Whether agents that run receive datagrams from each other."""
    talking = [patient for patient in evidence.patients if patient.snapshot is not None]
    deaf: dict[str, list[str]] = defaultdict(list)
    for patient, other in permutations(talking, 2):
        assert patient.snapshot is not None
        states = {node.name: node.state for node in patient.snapshot.nodes}
        if states.get(other.node) in DEAF:
            deaf[patient.node].append(other.node)
    for node, others in deaf.items():
        patient = next(patient for patient in talking if patient.node == node)
        yield _deaf(evidence, patient, others)
    if len(talking) > 1 and not deaf:
        yield good("all agents that run receive datagrams from each other")


def _deaf(evidence: Evidence, patient: ExaminedNode, others: list[str]) -> Finding:
    seen = f"its agent receives nothing from {' and '.join(others)}, whose agents run"
    if dropped := notices_with(Code.DATAGRAMS_DROPPED, patient.snapshot.notices if patient.snapshot else ()):
        return bad(f"{seen}: {dropped[0]}", command=evidence.up(), about=patient.node)
    inventory = evidence.inventory
    node = inventory.node(patient.node) if inventory is not None else None
    port = node.port if node is not None else "the agents' port"
    guards = _guards(patient)
    look = evidence.there("nft list ruleset")
    if not guards:
        return bad(seen, f"Look for a firewall that drops UDP port {port}", look, patient.node)
    command = evidence.there(OPENS[guards[0]].format(port=port)) if guards[0] in OPENS else look
    return bad(seen, f"{' and '.join(guards)} runs there, and has to allow UDP port {port}", command, patient.node)


def _guards(patient: ExaminedNode) -> list[str]:
    """The firewalls that are active on that node."""
    active = [name for name in FIREWALLS if (unit := patient.facts.units.get(name)) is not None and unit.active == "active"]
    ufw = "ENABLED=yes" in text_of(patient.facts, UFW).replace(" ", "").splitlines()
    return [*(["ufw"] if ufw else []), *(name.removesuffix(".service") for name in active)]
