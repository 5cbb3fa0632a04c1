"""Only the Pi that hands its address over is no foreign machine, and only until a node holds that address."""

import pytest

from picluster.core.interfaces import ForeignClaim
from picluster.core.model.endpoint import Endpoint
from picluster.core.model.events import EventKind, Severity
from picluster.core.model.inventory import Role
from picluster.core.model.local_network import DiscoveredAgent
from picluster.failover.effects import Emit
from picluster.failover.event_text import make_address_in_use_event, make_conflict_event
from picluster.failover.former_owner import excuse_former_owner
from picluster.inventory import load
from tests.agent.support.workbench import HOMES, Bench

OLD_PI, OTHER = "dc:a6:32:00:00:01", "02:00:00:00:00:99"
HOME = f"""[cluster]
name = "home"
[addresses]
house = {{ address = "192.168.1.11", was = "pi1" }}
web = {{ address = "192.168.1.50" }}
[nodes]
pi1 = {{ address = "192.168.1.21", mac = "{OLD_PI}" }}
"""


@pytest.mark.parametrize(
    ("address", "mac", "make_event", "severity"),
    [
        ("house", OLD_PI, make_address_in_use_event, Severity.INFO),
        ("house", OTHER, make_address_in_use_event, Severity.BAD),
        ("web", OLD_PI, make_address_in_use_event, Severity.BAD),
        ("house", OLD_PI, make_conflict_event, Severity.BAD),
    ],
)
def test_a_handover_raises_no_alarm(address, mac, make_event, severity):
    inventory = load(HOME, "home.toml")
    alarm = Emit(make_event(inventory.configuration.find_address(address), mac))
    [effect] = excuse_former_owner([alarm], ForeignClaim(address, mac), inventory, lambda _: ["192.168.1.21"])
    assert effect.event.severity is severity


@pytest.mark.parametrize(("announcer", "severity"), [("pi2", Severity.INFO), ("pi3", Severity.BAD)])
def test_the_old_pi_needs_no_mac_in_the_inventory(announcer, severity):
    bench = Bench('[addresses.house]\naddress = "10.77.0.50"\nwas = "pi2"\n')
    endpoints = (HOMES[announcer], Endpoint("10.77.0.50", 7654))
    bench.agent.messenger.record_sightings(
        bench.clock.ns, [DiscoveredAgent(announcer, "bench", Role.MEMBER, "1", endpoints, 7)]
    )
    for _ in range(1_000):
        bench.run(10)
        if ("probe", "house") in bench.actions("probe"):
            break
    bench.observe(ForeignClaim("house", OTHER))
    assert [event.severity for event in bench.told(EventKind.CONFLICT)] == [severity]
