"""Only the Pi that hands its address over is no foreign machine, and only until a node holds that address."""

import pytest

from picluster.core.interfaces import ForeignClaim
from picluster.core.model.events import Severity
from picluster.failover.effects import Emit
from picluster.failover.event_text import make_address_in_use_event, make_conflict_event
from picluster.failover.former_owner import excuse_former_owner
from picluster.inventory import load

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
    [effect] = excuse_former_owner([alarm], ForeignClaim(address, mac), inventory)
    assert effect.event.severity is severity
