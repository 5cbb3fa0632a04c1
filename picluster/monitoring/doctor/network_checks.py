"""Problems between machines: duplicate addresses, isolated neighbours, mDNS, firewalls.

Nodes ask each other by ARP: they are in the cluster's network, and the node program runs as root. This machine adds what it
receives by mDNS. The controller tests ports as `up` does. A firewall before the agents is inferred from its effect:
both agents run, both machines answer ARP, and one agent receives
nothing from the other. Which firewall it is can only be guessed.
"""

from __future__ import annotations

import shlex
from collections import defaultdict
from collections.abc import Iterator, Mapping
from dataclasses import replace
from itertools import permutations

from picluster.core.conditions.reasons import Code
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import is_ethernet
from picluster.core.model.snapshot import NodeState
from picluster.discovery.scan.duplicates import describe_contradictions
from picluster.discovery.scan.matching import classify_hosts, drop_floating_addresses
from picluster.discovery.scan.mdns_diagnosis import diagnose_mdns
from picluster.monitoring.doctor.evidence import FIREWALLS, UFW, Evidence, ExaminedNode
from picluster.monitoring.doctor.findings import Finding, bad, choose_best_snapshot, for_each_node, good, unknown, warning
from picluster.provision.firewall.port_test import PortFindings
from picluster.provision.node_context import file_text_of, is_raspberry_pi

OPEN_PORT_COMMANDS = {"ufw": "ufw allow {port}/udp", "firewalld": "firewall-cmd --add-port={port}/udp"}
"""The command that allows a port, by firewall."""
REVERSE_PROXY = "front-door"
LOSSY_PERCENT = 5
"""The loss at which the check warns. A lost renewal is repeated, so a few cost nothing (docs/guides/tune.md)."""
PROBING_S = 10.0
"""How far apart the ARP probes of the nodes may be."""
UNHEARD_STATES = frozenset({NodeState.SILENT, NodeState.STARTING})
"""The states that an agent reports for a peer from which it receives nothing."""


def check_duplicate_addresses(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each address for which several MACs answer ARP, or else a good one. A node counts as answering for
    its own addresses, except floating ones. If no node has probed, only missing rights for that are reported."""
    probes = [probe for _, probe in evidence.arp_probes()]
    if not probes:
        yield from _report_missing_arp_rights(evidence)
        return
    duplicates = {address: macs for address, macs in _collect_macs_by_address(evidence).items() if len(macs) > 1}
    for address, macs in duplicates.items():
        yield _report_duplicate_address(evidence, address, macs)
    if not duplicates:
        count = len({address for probe in probes for address in probe.asked})
        yield good(f"{count} addresses, and at most one machine answers for each")


def _report_missing_arp_rights(evidence: Evidence) -> Iterator[Finding]:
    """Yield a "could not be checked" finding if a node lacked the right to send ARP."""
    if any(examined.signs.answers is None for examined in evidence.patients):
        yield unknown(
            "this user is not permitted to send ARP on any node", "Run it as root", f"sudo {evidence.program} doctor"
        )


def _collect_macs_by_address(evidence: Evidence) -> Mapping[str, set[str]]:
    """Return, for each probed address, the MACs of all machines that claim it."""
    macs: dict[str, set[str]] = defaultdict(set)
    for examined, probe in evidence.arp_probes():
        for answer in probe.heard:
            macs[answer.address].add(answer.mac)
        # A node gets no ARP answer from itself.
        for address in set(probe.asked).intersection(examined.addresses):
            if not _is_floating_address(evidence, address):
                macs[address].add(examined.addresses[address])
    return macs


def _report_duplicate_address(evidence: Evidence, address: str, macs: set[str]) -> Finding:
    """Return the finding for an address that several MACs claim, with a fix that depends on whose they are."""
    owners = {mac: evidence.find_node_by_mac(mac) for mac in sorted(macs)}
    nodes = sorted({node for node in owners.values() if node})
    foreign_macs = [mac for mac, node in owners.items() if not node]
    if foreign_macs:
        machines = " and ".join([*nodes, *(f"a machine with the MAC {mac}" for mac in foreign_macs)])
        observation = f"{machines} answer for {address}"
        return bad(observation, "Find that machine (your router lists MACs) and change its address, or the DHCP range")
    if len(nodes) == 1:
        observation = f"two interfaces of {nodes[0]} answer for {address}, so its neighbours alternate between them"
        return warning(observation, command=evidence.build_up_command("--only", "network", nodes=nodes[0]))
    if _has_just_moved(evidence, address):
        reason = f"{address} has just moved, so {' and '.join(nodes)} may have answered in turn"
        return unknown(reason, "Check again", f"{evidence.program} doctor")
    observation = f"{' and '.join(nodes)} answer for {address}"
    if _is_floating_address(evidence, address):
        fix = "One of them has it as a static address: find it with `ip address` and remove it"
    else:
        fix = "Give each of them its own address"
    return bad(observation, fix)


def _has_just_moved(evidence: Evidence, address: str) -> bool:
    """Each node asks its agent after its probes."""
    views = (view for examined in evidence.patients if examined.snapshot for view in examined.snapshot.addresses)
    return any(view.address == address and view.held_for_s is not None and view.held_for_s < PROBING_S for view in views)


def _is_floating_address(evidence: Evidence, address: str) -> bool:
    inventory = evidence.inventory
    return inventory is not None and any(str(floating.address) == address for floating in inventory.configuration.addresses)


@for_each_node
def check_own_address(examined: ExaminedNode, evidence: Evidence) -> Iterator[Finding]:
    """Warn if a node no longer has its address of the inventory, and name the one that it has now."""
    inventory = evidence.inventory
    node = inventory.node(examined.node) if inventory else None
    if inventory is None or node is None or node.address is None or node.address.is_loopback:
        return
    own = [address for address in examined.addresses if not _is_floating_address(evidence, address)]
    present = [address for address in own if inventory.locate(node, address) == address and not address.startswith("127.")]
    if str(node.address) in own:
        yield good("it has the address in the inventory")
    elif present and (port := _find_unplugged_port(examined, present[0])):
        yield warning(f"it is on Wi-Fi, at {present[0]} instead of {node.address}: {port} has no link", "Check its cable")
    elif present:
        fix = f'Reserve it in your router and set address = "{present[0]}" in [nodes.{node.name}], or remove that key'
        yield warning(f"it now has {present[0]} instead of {node.address}", fix)


def _find_unplugged_port(examined: ExaminedNode, address: str) -> str:
    """Return the node's Ethernet port if none has a link and this address is on Wi-Fi; else an empty string."""
    interfaces = examined.facts.interfaces
    ports = [interface for interface in interfaces if is_ethernet(interface.name)]
    on_wifi = any(interface.wireless and interface.mac == examined.addresses[address] for interface in interfaces)
    return ports[0].name if on_wifi and ports and not any(port.up for port in ports) else ""


def check_dhcp_range(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each probed floating address: a warning if the DHCP server would give it to another machine, else
    a good one, also if no server answers. The finding is unknown if no node was allowed to ask."""
    probes_per_node = [examined.signs.wishes for examined in evidence.patients]
    if probes_per_node and not any(probes_per_node) and None in probes_per_node:
        yield unknown(
            "this user is not permitted to query DHCP on any node", "Run it as root", f"sudo {evidence.program} doctor"
        )
    for probe in (probe for probes in probes_per_node for probe in probes or ()):
        if not any(probe.offered):
            yield good(f"no DHCP server responds on the network of {probe.address}")
        elif probe.offered == probe.wished:
            observation = f"{probe.address} is in the DHCP range: the server offered {' and '.join(probe.offered)}"
            fix = "Exclude it from your router's DHCP range, or choose another floating address"
            yield warning(observation, fix)
        else:
            yield good(f"DHCP does not hand out {probe.address}")


def check_client_isolation(evidence: Evidence) -> Iterator[Finding]:
    """Check that nodes in one network answer each other by ARP.

    If this machine reaches two nodes that do not, the network isolates its clients.
    """
    pairs = [
        (examined, probe, other, address)
        for examined, probe in evidence.arp_probes()
        for other in evidence.patients
        for address in set(probe.asked).intersection(other.addresses)
        if other.node != examined.node and not _is_floating_address(evidence, address)
    ]
    isolated_pairs = [
        (examined.node, other.node, probe.interface)
        for examined, probe, other, address in pairs
        if address not in {answer.address for answer in probe.heard}
    ]
    for node, other, interface in isolated_pairs:
        observation = f"{node} gets no answer from {other} on {interface}, though this machine reaches both"
        fix = "Turn off client isolation (AP isolation, guest network) at the access point, or use cables"
        yield bad(observation, fix)
    if pairs and not isolated_pairs:
        yield good("all nodes can reach each other")


def check_mdns(evidence: Evidence) -> Iterator[Finding]:
    """Warn of obstacles to mDNS on this machine or, if there are none, of running agents that it does not find; else yield a
    good finding. A failed scan gives unknown findings, and no scan gives none."""
    network = evidence.network
    if network is None:
        return
    if network.failure:
        yield from (unknown(reason) for reason in network.failure)
        return
    obstacles = diagnose_mdns(
        network.ears, drop_floating_addresses(network.hosts, evidence.inventory), network.ssh_addresses
    )
    fix = "See `picluster docs discovery`, Pitfalls. Nodes with an address in the inventory do not need mDNS"
    yield from (warning(observation, fix) for observation in obstacles)
    discovered_agents = {host.agent.node for host in network.hosts if host.agent is not None}
    running_agents = {examined.node for examined in evidence.patients if examined.facts.agent is not None}
    missed = sorted(running_agents - discovered_agents)
    if missed and not obstacles:
        observation = (
            f"the agents on {' and '.join(missed)} are running, but mDNS does not find them; "
            f"it finds {len(discovered_agents & running_agents)} others"
        )
        yield warning(observation, fix)
    elif not obstacles:
        yield good("works, and finds every running agent")


def _report_renamed_nodes(evidence: Evidence) -> Iterator[Finding]:
    """A guest keeps its own host name."""
    for examined in evidence.patients:
        node = evidence.inventory.node(examined.node) if evidence.inventory else None
        name = examined.facts.host_name
        if node and name not in ("", node.name) and (node.role is not Role.WITNESS or is_raspberry_pi(examined.facts)):
            command = evidence.build_up_command("--only", "system", nodes=node.name)
            observation = f"its host name is {name}, so {node.name}.local does not point to it"
            yield warning(observation, "To restore it", command, node.name)


def check_duplicate_names(evidence: Evidence) -> Iterator[Finding]:
    """Report nodes whose addresses lead to the same machine as bad, and warn of equal host names and of contradictions
    in the network scan, which mostly come from copied cards, and of renamed nodes. Otherwise yield a good finding, if there
    was anything to compare."""
    nodes_by_boot: dict[str, list[str]] = defaultdict(list)
    nodes_by_host_name: dict[str, list[str]] = defaultdict(list)
    for examined in evidence.patients:
        nodes_by_boot[examined.facts.boot_id].append(examined.node)
        nodes_by_host_name[examined.facts.host_name].append(examined.node)
    same_machines = [" and ".join(nodes) for boot, nodes in nodes_by_boot.items() if boot and len(nodes) > 1]
    same_names = [
        (name, nodes)
        for name, nodes in nodes_by_host_name.items()
        if name and len(nodes) > 1 and " and ".join(nodes) not in same_machines
    ]
    for node_names in same_machines:
        yield bad(f"the addresses of {node_names} point to the same machine", "Give each its own address in the inventory")
    for name, nodes in same_names:
        yield warning(
            f"{' and '.join(nodes)} are both called {name}",
            command=evidence.build_up_command("--only", "system", nodes=",".join(nodes)),
        )
    discovery_warnings: tuple[str, ...] = ()
    if evidence.network is not None:
        discovery_warnings = describe_contradictions(
            classify_hosts(evidence.network.hosts, evidence.inventory)[0], evidence.inventory
        )
    yield from (warning(sentence, "Compare them: picluster discover") for sentence in discovery_warnings)
    renamed = [] if same_machines or same_names else list(_report_renamed_nodes(evidence))
    yield from renamed
    if not (same_machines or same_names or discovery_warnings or renamed) and (
        len(evidence.patients) > 1 or evidence.network is not None
    ):
        yield good("every machine has its own name and identity")


@for_each_node
def check_packet_loss(examined: ExaminedNode, _evidence: Evidence) -> Iterator[Finding]:
    """Warn if at least `LOSSY_PERCENT` of the heartbeats are lost on the worst path to this node, else yield a good finding.
    Yield nothing if the loss is unknown."""
    lost_percent = examined.own_view.loss_to_percent if examined.own_view is not None else None
    if lost_percent is None:
        return
    if lost_percent >= LOSSY_PERCENT:
        fix = "Use a cable instead of Wi-Fi, or try another cable; picluster tune finds a lease that tolerates this loss"
        yield warning(f"{lost_percent} % of the datagrams sent to it by one node are lost", fix)
    else:
        yield good("almost no datagrams to it are lost")


def check_firewall(evidence: Evidence) -> Iterator[Finding]:
    """Yield a finding for each firewall that has failed to load or blocks a needed port, and for each agent that receives no
    datagrams from some other running agent. Otherwise yield a good one, if at least two agents run."""
    port_findings = [*_report_failed_firewalls(evidence), *_report_blocked_ports(evidence)]
    nodes_with_agent = [examined for examined in evidence.patients if examined.snapshot is not None]
    unheard_peers: dict[str, list[str]] = defaultdict(list)
    for examined, other in permutations(nodes_with_agent, 2):
        assert examined.snapshot is not None
        states = {node.name: node.state for node in examined.snapshot.nodes}
        if states.get(other.node) in UNHEARD_STATES:
            unheard_peers[examined.node].append(other.node)
    for node, others in unheard_peers.items():
        examined = next(examined for examined in nodes_with_agent if examined.node == node)
        yield _report_unheard_peers(evidence, examined, others)
    yield from port_findings
    if len(nodes_with_agent) > 1 and not unheard_peers and not port_findings:
        yield good("all running agents receive datagrams from each other")


def _report_failed_firewalls(evidence: Evidence) -> Iterator[Finding]:
    for examined in evidence.patients:
        for name in FIREWALLS:
            if (unit := examined.facts.units.get(name)) is not None and unit.active == "failed":
                observation = f"{name} has failed, so your firewall rules may not be loaded"
                fix = f"Start it again. If it still fails, journalctl -u {name} shows why"
                yield bad(observation, fix, evidence.build_root_command(f"systemctl restart {name}"), examined.node)


def _report_blocked_ports(evidence: Evidence) -> Iterator[Finding]:
    ports = evidence.find_gathered(PortFindings) or PortFindings()
    for blockage in ports.blockages:
        report = bad if blockage.is_serious else warning
        fix = "" if blockage.rules else "Allow these ports for your home network. See picluster docs firewalls"
        command = evidence.build_root_command(shlex.quote(" && ".join(blockage.rules))) if blockage.rules else ""
        yield report(blockage.describe(), fix, command, blockage.node)
    for node, reason in ports.untested.items():
        command = f"picluster up {evidence.place} --dry-run"
        yield replace(unknown(f"its ports were not tested: {reason}", "To test them", command), about=node)


def _report_unheard_peers(evidence: Evidence, examined: ExaminedNode, others: list[str]) -> Finding:
    """Return the finding for a node whose agent receives nothing from `others`, with the fix for the likely cause."""
    observation = f"its agent receives nothing from {' and '.join(others)}, whose agents are up"
    if examined.snapshot and (dropped := examined.snapshot.list_notices(Code.DATAGRAMS_DROPPED)):
        return bad(f"{observation}: {dropped[0]}", command=evidence.build_up_command(), about=examined.node)
    inventory = evidence.inventory
    node = inventory.node(examined.node) if inventory is not None else None
    port = node.port if node is not None else "the agents' port"
    firewalls = list_active_firewalls(examined)
    list_rules = evidence.build_root_command("nft list ruleset")
    if not firewalls:
        return bad(observation, f"Look for a firewall that drops UDP port {port}", list_rules, examined.node)
    command = (
        evidence.build_root_command(OPEN_PORT_COMMANDS[firewalls[0]].format(port=port))
        if firewalls[0] in OPEN_PORT_COMMANDS
        else list_rules
    )
    return bad(
        observation, f"{' and '.join(firewalls)} is running there and must allow UDP port {port}", command, examined.node
    )


def check_client_ways(evidence: Evidence) -> Iterator[Finding]:
    """Yield a bad finding for each node on which the other nodes do not get through to a service, with its firewall."""
    snapshot = choose_best_snapshot(evidence)
    services = evidence.inventory.services if evidence.inventory else ()
    for examined in evidence.patients if snapshot else ():
        reports = {view.name: view.report_of(examined.node) for view in (snapshot.services if snapshot else ())}
        if names := [name for name, report in reports.items() if report and report.find_reason(Code.UNREACHABLE)]:
            firewall = " and ".join(list_active_firewalls(examined)) or "Its firewall"
            ports = {one.name: one.select_running_ports(own.ports) for one in services if (own := reports.get(one.name))}
            numbers = dict.fromkeys(
                str(port) for name in names for port in ports.get(name) or ((80, 443) if name == REVERSE_PROXY else ())
            )
            opening = f"allow TCP port {', '.join(numbers)}, and " if numbers else ""
            advice = f'{firewall} must {opening}forward to and from the interfaces "podman*". See picluster docs firewalls'
            observation = f"clients would be unable to reach {', '.join(names)} on {examined.node}"
            yield bad(observation, advice, evidence.build_root_command("nft list ruleset"), examined.node)
        elif any(reports.values()):
            yield replace(good("no other node reports a blocked path"), about=examined.node)


def list_active_firewalls(examined: ExaminedNode) -> list[str]:
    """Return the names of the firewalls that are active on the node."""
    active = [name for name in FIREWALLS if (unit := examined.facts.units.get(name)) is not None and unit.active == "active"]
    has_ufw = "ENABLED=yes" in file_text_of(examined.facts, UFW).replace(" ", "").splitlines()
    return [*(["ufw"] if has_ufw else []), *(name.removesuffix(".service") for name in active)]
