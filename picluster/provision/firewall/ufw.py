"""Reads ufw's rules, and writes the commands that add some (man 8 ufw)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Network

from picluster.core.frozen import frozen_dataclass
from picluster.provision.firewall.needs import NeededPort
from picluster.provision.firewall.remote.state import UfwSettings

ANYWHERE = IPv4Network("0.0.0.0/0")
CONTAINERS = IPv4Network("10.88.0.0/16")
BRIDGE = "podman0"
BRIDGES = "podman+"
"""Those of all of Podman's networks. `+` is the wildcard of iptables."""
MOST_PORTS = 15
"""The limit for one rule. A range counts as two."""


@frozen_dataclass
class UfwRule:
    """A rule for incoming packets."""

    action: str
    protocol: str
    ports: str
    source: IPv4Network
    destination: IPv4Network
    interface: str

    @property
    def allows(self) -> bool:
        return self.action in ("allow", "limit")

    def applies_on(self, interface: str) -> bool:
        return (
            interface.startswith(self.interface[:-1]) if self.interface.endswith("+") else self.interface in ("", interface)
        )

    def applies_at(self, address: str) -> bool:
        """At an unknown address, which is empty, only a rule for all destinations applies."""
        return IPv4Address(address) in self.destination if address else self.destination == ANYWHERE

    def is_about(self, port: NeededPort) -> bool:
        spans = (span.split(":") for span in self.ports.split(","))
        has_number = self.ports == "any" or any(int(span[0]) <= port.number <= int(span[-1]) for span in spans)
        return has_number and self.protocol in ("any", port.protocol)


class Ufw(UfwSettings):
    """Tells what these settings do to a port."""

    def list_rules(self, port: NeededPort) -> Iterator[UfwRule]:
        """Yield the rules for incoming packets to the port, at whichever address, in their order."""
        for line in self.rules:
            with suppress(ValueError):
                action, protocol, ports, destination, source_ports, source, *_, way = line.partition(" comment=")[0].split()
                direction, _, interface = way.partition("_")
                from_network, to_network = (IPv4Network(text, strict=False) for text in (source, destination))
                rule = UfwRule(action.partition("_")[0], protocol, ports, from_network, to_network, interface)
                if direction == "in" and ":" not in action and source_ports == "any" and rule.is_about(port):
                    yield rule

    def find_rule(self, port: NeededPort, source: IPv4Network, interface: str) -> UfwRule | None:
        """Return the first rule that applies to all of these senders."""
        rules = (rule for rule in self.list_rules(port) if rule.applies_at(port.at))
        return next((rule for rule in rules if source.subnet_of(rule.source) and rule.applies_on(interface)), None)

    def tells_apart(self, port: NeededPort, other_address: str) -> bool:
        """Tell whether a rule applies at only one of the port's address and the other."""
        return any(rule.applies_at(port.at) != rule.applies_at(other_address) for rule in self.list_rules(port))

    def allows(self, port: NeededPort, source: IPv4Network, interface: str) -> bool:
        rule = self.find_rule(port, source, interface)
        return rule.allows if rule else self.accepts_by_default

    def is_left_to_owner(self, port: NeededPort, source: IPv4Network, interface: str) -> bool:
        """Tell whether the owner has closed a port that is not required, or has chosen its clients."""
        rule = self.find_rule(port, source, interface)
        has_chosen = port.is_for_clients and any(
            other.ports != "any" and other.interface != BRIDGES and other.applies_at(port.at)
            for other in self.list_rules(port)
        )
        return has_chosen or (rule is not None and not rule.allows)


def format_rules(action: str, network: IPv4Network, ports: Sequence[NeededPort], at: str = "any") -> Iterator[str]:
    """Yield as few commands as possible. `action` is such as `allow`, `prepend allow` or `allow out`. `at` is the
    destination of incoming packets."""
    peer = "any" if network == ANYWHERE else str(network)
    ends = f"to {peer}" if action.endswith("out") else f"from {peer} to {at}"
    for protocol in ("tcp", "udp"):
        ordered = sorted((port for port in ports if port.protocol == protocol), key=lambda port: port.first or port.number)
        numbers = list(dict.fromkeys(port.numbers for port in ordered))
        size = MOST_PORTS - sum(":" in span for span in numbers)
        for start in range(0, len(numbers), size):
            yield f"ufw {action} proto {protocol} {ends} port {','.join(numbers[start : start + size])} comment picluster"
