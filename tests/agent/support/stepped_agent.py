"""A whole agent on the ports of the workbench, which takes and gives only plain data.

Run as a program, it serves pickled calls on its standard streams, with the code of the release that is on its path.
"""

import pickle
import sys
from ipaddress import ip_interface
from pathlib import Path
from random import Random

from picluster import __version__
from picluster.agent.configuration import AgentConfiguration
from picluster.agent.daemon import Agent, Ports
from picluster.agent.entry import NoClients
from picluster.agent.messenger import Identity
from picluster.core.conditions.cluster import list_conditions
from picluster.core.model.events import LoggedEvent
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import NetworkInterface
from picluster.core.model.serialization import to_plain
from picluster.core.model.status import read_status
from picluster.failover.wire import Keyring
from tests.agent.support.workbench import HOMES, Beacon, Boot, Clock, Datagrams, Executor, Keeper, inventory

KEYRING = Keyring.parse("0123456789abcdef" * 4)
NAME_AT = {home: name for name, home in HOMES.items()}


class SteppedAgent:
    def start(self, name, more, links):
        """`links` has the addresses of each interface. Returns the version."""
        self._clock = clock = Clock()
        interfaces = tuple(NetworkInterface(link, True, tuple(map(ip_interface, own))) for link, own in links.items())
        self._keeper = Keeper([], links=interfaces)
        self._wire = Datagrams([])
        ports = Ports(clock, self._wire, Beacon(), self._keeper, Boot([], clock), Executor(), NoClients())
        cluster = inventory(more=more)
        settings = AgentConfiguration(cluster.node(name), cluster, Path("/nowhere"), keyring=KEYRING)
        identity = Identity(name, Role.MEMBER, 1000 + int(name[-1]))
        self._agent = Agent(settings, ports, identity, Random(name), lambda event: LoggedEvent("", event))
        self._agent.start()
        return __version__

    def turn(self, passed_ns, received):
        self._clock.ns += passed_ns
        self._wire.waiting += [(HOMES[sender], data) for sender, data in received]
        self._agent.turn()
        sent, self._wire.sent = self._wire.sent, []
        return [(NAME_AT[to], data) for to, data in sent]

    def look_up_in_vain(self):
        self._keeper.looks = True

    def list_held(self):
        return sorted(self._keeper.held)

    def count_dropped(self):
        return dict(self._agent.messenger.counters)

    def report(self):
        return to_plain(self._agent.build_snapshot(""))

    def judge(self, report):
        """What a command of this release makes of an agent's report."""
        snapshot = read_status({"cluster": report}).cluster
        return {
            "health": snapshot.health.value,
            "conditions": sorted((found.kind.value, found.subject) for found in list_conditions(snapshot)),
            "states": {node.name: node.state.value for node in snapshot.nodes},
            "codes": {node.name: [reason.code.value for reason in node.reasons] for node in snapshot.nodes},
            "successors": {floating.name: floating.successors for floating in snapshot.addresses},
            "reporters": {service.name: [report.node for report in service.nodes] for service in snapshot.services},
        }


if __name__ == "__main__":
    served = SteppedAgent()
    while call := pickle.load(sys.stdin.buffer):  # noqa: S301  from the test
        pickle.dump(getattr(served, call[0])(*call[1:]), sys.stdout.buffer)
        sys.stdout.flush()
