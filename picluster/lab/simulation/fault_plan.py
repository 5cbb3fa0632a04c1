"""The cluster that a seed gives: nodes, voters, addresses, timing, network, and the kinds of faults.

Each seed draws only some kinds of faults, with weights of their own ("swarm testing", Groce et al., ISSTA 2012), since a
cluster with all faults at once rarely reaches the rarer states.
"""

from __future__ import annotations

import ipaddress
import math
from collections.abc import Mapping
from dataclasses import replace
from random import Random

from picluster.core.frozen import frozen_dataclass
from picluster.core.measures import NS_PER_MS
from picluster.core.model.inventory import Candidate, Configuration, FloatingAddress
from picluster.core.model.timing import PRESETS, Timing, derive_address_timing
from picluster.lab.simulation.network import NetworkFaults

WITNESS = "box"
PAIR = ("pi1", "pi2")
KINDS = (
    "pause",
    "crash",
    "power cut",
    "one-way cut",
    "link cut",
    "partial partition",
    "partition",
    "flapping",
    "loss",
    "delay",
    "standby",
    "move",
    "unfit",
    "restart",
    "foreign machine",
    "kernel refuses",
    "stuck gate",
    "voters",
    "lease",
    "wild voters",
    "executor restart",
    "switch",
)
"""The kinds of faults; `picluster.lab.simulation.faults` implements them."""
WITH_SERVICES = ("executor restart", "switch")
"""The kinds of faults that only simulations with services have."""
WITHOUT_SERVICES = ("lease", "wild voters")
"""The kinds of faults that only simulations without services have."""
WITH_GATEWAY = (
    *("pause", "crash", "power cut", "partition", "flapping", "standby", "move", "unfit", "restart"),
    *("foreign machine", "kernel refuses", "stuck gate"),
)
"""Kinds for two voters and a gateway. If the voters reach the gateway but not each other, both answer.
So no fault here cuts only the link between them."""
LONG_FAULTS = ("power cut", "foreign machine", "kernel refuses")
"""Faults after which little happens for seconds, so they are rarer."""


@frozen_dataclass
class Plan:
    """The parameters of a simulation."""

    nodes: tuple[str, ...]
    configuration: Configuration
    weather: NetworkFaults
    """The delays and losses of the network during the time of faults."""
    faults: Mapping[str, float]
    """Weights by kind; a kind that is missing does not happen."""
    fault_every_ns: int
    """The mean time between two faults."""
    terms_of_faults: int
    """How many lease terms of faults, and then of calm, there are."""
    terms_of_calm: int
    quiet_start: bool
    """Whether all nodes start together and without faults, so that the addresses have to be spread evenly."""
    sluggishness: float
    """The probability of a delay between two effects of a process."""

    @property
    def longest_lease_ns(self) -> int:
        """The longest lease of the cluster or of any address with its own timing."""
        address_leases_ns = [floating.timing.lease_ns for floating in self.configuration.addresses if floating.timing]
        return max([self.configuration.timing.lease_ns, *address_leases_ns])


def draw_plan(chance: Random, only: frozenset[str] | None = None, *, services: bool = False, gateway: bool = False) -> Plan:
    """Return a random plan for one simulation.

    `only` restricts the kinds of faults. With `services` some addresses have a service that may not run twice. With
    `gateway` there are two nodes, and the gateway breaks their tie.
    """
    nodes, voters = (PAIR, PAIR) if gateway else _draw_nodes(chance)
    timing = draw_timing(chance)
    addresses = _draw_addresses(chance, nodes)
    if services:
        timing = PRESETS[chance.choice(("wired", "wifi"))]
        addresses = tuple(_maybe_add_service(chance, timing, floating) for floating in addresses)
    configuration = Configuration(1, voters, addresses, timing, tie_breaker=gateway)
    excluded_kinds = WITHOUT_SERVICES if services else WITH_SERVICES
    possible_kinds = WITH_GATEWAY if gateway else KINDS
    kinds = [kind for kind in possible_kinds if (only is None or kind in only) and kind not in excluded_kinds]
    chosen_kinds = chance.sample(kinds, min(len(kinds), chance.randint(3, 9)))
    plan = Plan(
        nodes=nodes,
        configuration=configuration,
        weather=_draw_network_faults(chance, timing).calm if gateway else _draw_network_faults(chance, timing),
        faults={kind: chance.uniform(0.2, 1.0) * (0.3 if kind in LONG_FAULTS else 1) for kind in chosen_kinds},
        fault_every_ns=int((4_000_000_000 if services else timing.lease_ns) * chance.choice((0.3, 0.6, 1.0, 1.5))),
        terms_of_faults=chance.randint(20, 50),
        terms_of_calm=8,
        quiet_start=chance.random() < 0.3,
        sluggishness=chance.choice((0.0, 0.02, 0.1, 0.3)),
    )
    final_addresses = tuple(replace(floating, drained=chance.random() < 0.3) for floating in configuration.addresses)
    return replace(plan, configuration=replace(configuration, addresses=final_addresses))


def _maybe_add_service(chance: Random, timing: Timing, floating: FloatingAddress) -> FloatingAddress:
    """Return the address, in four of five cases with a service that may not run twice, and random lease, fencing and
    data."""
    lease_ms = chance.choice((3_000, 4_000, 5_000))
    if chance.random() >= 0.8:
        return floating
    draw = chance.random()
    return replace(
        floating, once=True, fence=draw < 0.5, copied=0.2 < draw < 0.8, timing=derive_address_timing(timing, lease_ms)
    )


def draw_timing(chance: Random) -> Timing:
    """Return random timing: a lease from 30 ms to 2 s, evenly on a logarithmic scale, and other timers that an inventory
    allows."""
    lease_ms = round(math.exp(chance.uniform(math.log(30), math.log(2_000))))
    renewal_ms = max(2, lease_ms * 2 // chance.randint(5, 14))
    return Timing(
        lease_ms=lease_ms,
        renewal_ms=renewal_ms,
        retry_ms=max(1, renewal_ms // chance.randint(2, 4)),
        heartbeat_ms=max(5, int(lease_ms * chance.uniform(0.4, 1.5))),
        rank_step_ms=max(1, lease_ms // chance.randint(8, 30)),
        settle_ms=lease_ms * chance.randint(2, 5),
        probe_ms=max(3, lease_ms // chance.randint(1, 6)),
    )


def _draw_nodes(chance: Random) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of a random cluster: all nodes, and those of them that vote."""
    voter_count = chance.choice((3, 3, 3, 3, 3, 4, 5, 5, 7))
    voter_names = [f"pi{number + 1}" for number in range(voter_count)]
    if chance.random() < 0.3:
        voter_names[-1] = WITNESS
    non_voters = [f"pi{voter_count + number + 1}" for number in range(chance.choice((0, 0, 1, 1, 2)))]
    return (*voter_names, *non_voters), tuple(voter_names)


def _draw_addresses(chance: Random, nodes: tuple[str, ...]) -> tuple[FloatingAddress, ...]:
    """Return one to three floating addresses with random candidates, priorities and failback."""
    possible_holders = [node for node in nodes if node != WITNESS]
    has_equal_nodes = chance.random() < 0.5
    addresses = []
    for number in range(chance.choice((1, 1, 2, 2, 3))):
        names = (
            possible_holders
            if has_equal_nodes
            else chance.sample(possible_holders, chance.randint(2, len(possible_holders)))
        )
        candidates = tuple(Candidate(name, 100 if has_equal_nodes else chance.choice((50, 100, 100, 200))) for name in names)
        failback = not has_equal_nodes and chance.random() < 0.4
        ip = ipaddress.ip_address(f"192.0.2.{100 + number}")
        addresses.append(FloatingAddress(("web", "dns", "mail")[number], ip, "eth0", candidates, failback))
    return tuple(addresses)


def _draw_network_faults(chance: Random, timing: Timing) -> NetworkFaults:
    """Return random delays and losses for the network.

    Without its faults, the network is fast enough for a round trip within a retry, and for two within a step of rank.
    """
    longest_ns = min(timing.retry_ms, timing.rank_step_ms / 2) * NS_PER_MS / 2.2
    shortest_ns = int(longest_ns * chance.choice((0.002, 0.01, 0.05, 0.3)))
    spread_ns = int((longest_ns - shortest_ns) * chance.choice((0.01, 0.1, 1.0)))
    return NetworkFaults(
        shortest_ns=shortest_ns,
        spread_ns=spread_ns,
        loss=chance.choice((0.0, 0.0, 0.02, 0.1)),
        repeat=chance.choice((0.0, 0.02, 0.1)),
        late=chance.choice((0.0, 0.0, 0.02, 0.1)),
        latest_ns=int(timing.lease_ns * chance.choice((0.5, 1.5, 4.0))),
    )


def redraw_lease(chance: Random, configuration: Configuration) -> Configuration:
    """Return the configuration with another random lease. Retries and steps of rank depend on the network, and do not
    change."""
    random_timing = draw_timing(chance)
    timing = configuration.timing
    lease_ms = min(
        2_000, max(timing.lease_ms // 4, -(-timing.renewal_ms * 5 // 2), min(random_timing.lease_ms, timing.lease_ms * 4))
    )
    return replace(configuration, timing=replace(timing, lease_ms=lease_ms))
