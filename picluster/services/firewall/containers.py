"""The packet rules that let clients through to the published ports of containers, and no further."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from picluster.core.model.services import Service
from picluster.runtime.rules.rule_file import BRIDGE, DECOY_ADDRESS, Table, pass_forward_filters

CONTAINERS = Table("inet picluster_containers")
PRIVATE = Table("ip picluster_private")
DECOY = Table("ip picluster_decoy")
DECOY_PORT = 7652
"""Other nodes probe this port to learn whether clients would reach a container here (`picluster.services.probes`)."""


def list_container_rules(services: Sequence[Service]) -> Iterator[str]:
    if any(service.container for service in services):
        yield pass_forward_filters("podman+")
        yield from _list_forwarding_rules()
        yield from DECOY.declare({"publish": "nat hook prerouting priority -101"})
        yield DECOY.rule("publish", f"fib daddr type local tcp dport {DECOY_PORT} dnat to {DECOY_ADDRESS}", "connected -")
        yield from _list_private_port_rules(services)


def _list_forwarding_rules() -> Iterator[str]:
    """Podman turns on IP forwarding, so a machine with a route through this node could reach every port of its containers.
    Connections to published ports are those that Podman's or Docker's rules have translated."""
    yield from CONTAINERS.declare(dict.fromkeys(("to_containers", "to_docker"), "filter hook forward priority 0"))
    published = ("ct state { established, related } accept", "ct status dnat accept")
    for rule in ('oifname != "podman*" accept', 'iifname "podman*" accept', *published, "drop"):
        yield CONTAINERS.rule("to_containers", rule)
    for rule in ('iifname != "podman*" accept', *published):
        yield CONTAINERS.rule("to_docker", rule)
    yield CONTAINERS.rule("to_docker", f'oifname "{BRIDGE}" accept', "bridges -")
    yield from (CONTAINERS.rule("to_docker", f'oifname "{name}" drop') for name in ("docker0", "br-*"))


def list_private_ports(service: Service) -> list[tuple[str, int]]:
    """Return the address and number of each port that is only for the reverse proxy and the service's own node."""
    door_ports = service.container.door_ports if service.container else ()
    return [(port.at, port.number) for port in service.ports if port.number in door_ports]


def get_proxy_address(service: Service) -> str:
    return (service.container.door if service.container else "") or "127.0.0.1"


def _list_private_port_rules(services: Sequence[Service]) -> Iterator[str]:
    """The runtime writes the same lines for the version that runs, so a start usually changes no rule."""
    rules = [
        PRIVATE.rule("only", f"ip daddr {address} tcp dport {number} ip saddr != {get_proxy_address(service)} drop")
        for service in services
        for address, number in list_private_ports(service)
    ]
    if rules:
        yield from (*PRIVATE.declare({"only": "filter hook prerouting priority -150"}), *rules)
