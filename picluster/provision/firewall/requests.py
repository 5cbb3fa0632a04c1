"""The requests that read, test and change a node's own firewall. `picluster.provision.firewall.remote` answers most."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from picluster.core.frozen import frozen_dataclass
from picluster.core.model.serialization import from_plain
from picluster.provision.firewall.ufw import Ufw
from picluster.provision.nodes.privileges import Rights
from picluster.provision.nodes.requests import CommandRequest, RemoteRequest, Reply, last_answer
from picluster.provision.nodes.shell import Answer


@frozen_dataclass
class PortSpan:
    first: int
    last: int


@frozen_dataclass
class FirewallState:
    filters: bool = False
    """Whether any rule that is not picluster's drops packets."""
    diverted: tuple[PortSpan, ...] = ()
    """The ports that are forwarded, as by Docker, or that picluster's own rules guard."""
    udp_ports: tuple[int, ...] = ()
    """The UDP ports that programs have opened."""
    ufw: Ufw | None = None

    def can_probe(self, protocol: str, port: int) -> bool:
        """Tell whether a probe would show what the firewall does, and disturb no program."""
        is_diverted = any(span.first <= port <= span.last for span in self.diverted)
        return not is_diverted and not (protocol == "udp" and port in self.udp_ports)


@frozen_dataclass
class Probe:
    address: str
    protocol: str
    port: int


@frozen_dataclass
class Arrival:
    """A probe that has reached a node's network interface."""

    sender: int
    protocol: str
    port: int
    source: str
    has_passed: bool


class GetFirewall(RemoteRequest[FirewallState]):
    do = "firewall"
    address: str

    def read(self, answers: Iterable[Answer]) -> FirewallState:
        return from_plain(FirewallState, last_answer(answers, "firewall")["state"])


class ListenForProbes(RemoteRequest[None]):
    do = "probe"
    token: int
    step: str = "listen"


class SendProbes(RemoteRequest[tuple[Probe, ...]]):
    """The answer has the probes that the sender's own firewall has kept in."""

    do = "probe"
    token: int
    sender: int
    probes: Sequence[Probe]
    step: str = "send"

    def read(self, answers: Iterable[Answer]) -> tuple[Probe, ...]:
        return tuple(from_plain(Probe, probe) for probe in last_answer(answers, "probes")["refused"])


class CollectProbes(RemoteRequest[tuple[Arrival, ...]]):
    do = "probe"
    token: int
    expected: int
    step: str = "collect"

    def read(self, answers: Iterable[Answer]) -> tuple[Arrival, ...]:
        return tuple(from_plain(Arrival, arrival) for arrival in last_answer(answers, "probes")["arrivals"])


class AddUfwRules(CommandRequest[None]):
    rights = Rights.ROOT
    rules: Sequence[str]

    def command(self) -> str:
        return f"PATH=$PATH:/usr/sbin; {' && '.join(self.rules)}"


class HasRootWithoutPassword(CommandRequest[bool]):
    def command(self) -> str:
        return "id -u | grep -qx 0 || sudo -n true"

    def read(self, reply: Reply) -> bool:
        return reply.code == 0
