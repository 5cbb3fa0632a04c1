"""Which ways a node tries, and when it calls one blocked.

    to an app that runs         the TCP ports of the version that runs, at its floating address
    to a node's containers      the decoy, an empty network behind the same rules (`picluster-firewall` makes it)
    to a node's own network     the ports of the reverse proxy and of apps in that network, at the node's address

Any answer of TCP shows that a packet gets through. Whether a program is well is the matter of its checks.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import NamedTuple

from picluster.agent.hosting.reachability import CONTAINERS
from picluster.agent.requests import ProbeResults
from picluster.core.conditions.reasons import Code
from picluster.core.model.inventory import Inventory
from picluster.core.model.services import RunMode, Service, ServiceState
from picluster.core.model.snapshot import ClusterSnapshot, NodeState, NodeView
from picluster.services.firewall.containers import DECOY_PORT

PROXY_PORTS = (80, 443)
FAILURES = 3
"""A way is blocked after so many silent tries in a row."""
PRESENT_STATES = (NodeState.HOLDER, NodeState.READY, NodeState.STANDBY, NodeState.DEGRADED)
Place = tuple[str, int]
Knock = Callable[[Collection[Place]], Mapping[Place, bool]]
"""Returns whether each place answers. It leaves out those to which this node could send nothing."""


class Way(NamedTuple):
    node: str
    service: str
    address: str
    ports: tuple[int, ...]
    """One of them has to answer. The owner may have closed the others."""
    control_port: int
    """The node's port that each firewall has to allow. If that is silent too, the fault may be this node's own."""

    @property
    def name(self) -> str:
        return f"{self.node}/{self.service}"

    @property
    def places(self) -> set[Place]:
        return {(self.address, port) for port in self.ports}


def is_probed(service: Service) -> bool:
    return bool(service.container or service.answers_at)


def list_ways(inventory: Inventory, snapshot: ClusterSnapshot, prober: str) -> Iterator[Way]:
    others = [view for view in snapshot.nodes if view.name != prober and view.state in PRESENT_STATES and view.endpoint]
    for node in others:
        ways = (way for service in filter(is_probed, inventory.services) for way in _list_ways_to(service, node, snapshot))
        yield from dict.fromkeys(ways)


def _list_ways_to(service: Service, node: NodeView, snapshot: ClusterSnapshot) -> Iterator[Way]:
    view = next((view for view in snapshot.services if view.name == service.name), None)
    if view is None or view.stopped or (report := view.report_of(node.name)) is None:
        return
    host, _, port = node.endpoint.rpartition(":")
    floating = snapshot.find_address(service.address)
    is_holder = floating is not None and floating.holder == node.name
    is_up = report.state is ServiceState.RUNNING or (
        report.state is ServiceState.UNHEALTHY and report.find_reason(Code.UNREACHABLE)
    )
    is_bridged = service.container is not None and not service.container.uses_host_network
    if is_bridged and not host.startswith("["):
        yield Way(node.name, CONTAINERS, host, (DECOY_PORT,), int(port))
    door_ports = (*PROXY_PORTS, *(int(site.rpartition(":")[2]) for site in service.sites if "/" not in site))
    running_ports = service.probed_ports if report.ports is None else report.ports
    ports = door_ports if service.answers_at else running_ports
    is_waiting = not is_bridged and not is_holder and service.run is RunMode.ONCE
    if ports and (is_up or is_waiting):
        address = floating.address if floating and is_holder else host.strip("[]")
        yield Way(node.name, service.name, address, ports, int(port))


class Prober:
    """Counts the silent tries of each way."""

    def __init__(self, knock: Knock) -> None:
        self._knock = knock
        self._failures = Counter[str]()

    @property
    def is_in_doubt(self) -> bool:
        """Whether a way has been silent, but not often enough to call it blocked."""
        return any(count < FAILURES for count in self._failures.values())

    def try_ways(self, ways: Collection[Way]) -> ProbeResults:
        """Probe the ways. A silent one is undecided if this node may be the cause: a probe did not leave it, or the control
        port is silent too."""
        answers = self._knock({place for way in ways for place in way.places})
        unanswered = [way for way in ways if not any(map(answers.get, way.places))]
        silent = [way for way in unanswered if way.places <= answers.keys()]
        controls = self._knock({(way.address, way.control_port) for way in silent})
        blocked = [way for way in silent if controls.get((way.address, way.control_port))]
        self._failures = Counter({way.name: self._failures[way.name] + 1 for way in blocked})
        nodes = {way.node for way in ways if way in blocked or way not in unanswered}
        unreached = (name for name, count in self._failures.items() if count >= FAILURES)
        undecided = {way.name for way in unanswered if way not in blocked and way.node in nodes}
        return ProbeResults(tuple(sorted(nodes)), tuple(sorted(unreached)), tuple(sorted(undecided)))
