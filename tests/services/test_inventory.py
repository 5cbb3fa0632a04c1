"""[services.NAME]: what it becomes, and what is said of each mistake."""

import pytest

from picluster.core.model.services import Check, CheckKind, RunMode
from picluster.core.model.timing import LONGEST_LEASE_MS
from picluster.errors import InventoryError
from picluster.inventory import load

STACK = """\
[cluster]
name = "home"
[nodes.pi1]
[nodes.pi2]
[nodes.pi3]
[addresses.dns]
address = "192.168.1.53"
[addresses.home]
address = "192.168.1.54"
"""
HOME = """\
[services.home]
unit = "home-assistant.service"
address = "home"
"""


def mistakes(text):
    with pytest.raises(InventoryError) as caught:
        load(STACK + text, "home.toml")
    return [(mistake.key, mistake.line, mistake.wrong, mistake.fix) for mistake in caught.value.mistakes]


def test_a_service_runs_once_where_nothing_else_is_said():
    inventory = load(STACK + HOME, "home.toml")
    (service,) = inventory.services
    assert (service.name, service.unit, service.run, service.address) == (
        "home",
        "home-assistant.service",
        RunMode.ONCE,
        "home",
    )
    assert inventory.services_of("home", RunMode.ONCE) == (service,)
    assert inventory.services_of("dns") == ()


def test_its_address_has_a_longer_lease_and_no_other_has():
    configuration = load(STACK + HOME, "home.toml").configuration
    dns, home = configuration.addresses
    assert not dns.once
    assert dns.timing is None
    assert home.once
    assert home.timing.lease_ms == 4_000
    assert home.timing.renewal_ms % configuration.timing.renewal_ms == 0
    assert home.timing.renewal_ms * 2 < home.timing.lease_ms <= LONGEST_LEASE_MS


def test_all_of_a_service():
    text = """\
[services.names]
unit = "dnsmasq"
run = "everywhere"
address = "dns"
packages = ["dnsmasq"]
files = { "/etc/dnsmasq.d/home.conf" = "names/home.conf" }
secrets = { "/etc/dnsmasq.key" = "names" }
check = { dns = "router.lan", every_s = 2 }
"""
    (service,) = load(STACK + text, "home.toml").services
    assert service.unit == "dnsmasq.service"
    assert service.run is RunMode.EVERYWHERE
    assert service.files == (("/etc/dnsmasq.d/home.conf", "names/home.conf"),)
    assert service.secrets == (("/etc/dnsmasq.key", "names"),)
    assert service.check == Check(CheckKind.DNS, ("router.lan",), every_s=2)


@pytest.mark.parametrize(
    ("text", "key", "line", "helps"),
    [
        ("[services.x]\naddress = 'dns'\n", "services.x.unit", None, "Add a line"),
        ("[services.x]\nunit = 'a/b'\naddress = 'dns'\n", "services.x.unit", 11, "systemctl list-unit-files"),
        ("[services.x]\nunit = 'picluster-agent'\naddress = 'dns'\n", "services.x.unit", 11, "the service to run"),
        ("[services.x]\nunit = 'x'\n", "services.x.address", None, "everywhere"),
        ("[services.x]\nunit = 'x'\naddress = 'dsn'\n", "services.x.address", 12, '"dns"'),
        ("[services.x]\nunit = 'x'\naddress = 'dns'\nafter = ['y']\n", "services.x.after", 13, '"x"'),
        ("[services.x]\nunit = 'x'\naddress = 'dns'\nafter = ['x']\n", "services.x.after", 13, "loop"),
        ("[services.x]\nunit = 'x'\naddress = 'dns'\nfiles = { '/a' = '../b' }\n", "services.x.files", 13, "folder"),
        ("[services.x]\nunit = 'x'\naddress = 'dns'\nfiles = { 'a' = 'b' }\n", "services.x.files", 13, "such as"),
        ("[services.x]\nunit = 'x'\naddress = 'dns'\ndevices = ['/tmp/x']\n", "services.x.devices", 13, "/dev"),
        ("[services.x]\nunit = 'x'\naddress = 'dns'\ncheck = { }\n", "services.x.check", 13, "one of"),
        (
            "[services.x]\nunit = 'x'\naddress = 'dns'\ncheck = { http = 'x:y' }\n",
            "services.x.check.http",
            13,
            "For example: http",
        ),
    ],
)
def test_a_mistake_has_its_line_and_its_fix(text, key, line, helps):
    ((found_key, found_line, _, fix),) = mistakes(text)
    assert found_key == key
    assert line is None or found_line == line
    assert helps in fix


def test_two_services_cannot_share_a_unit():
    ((key, _, wrong, _),) = mistakes(HOME + HOME.replace("services.home", "services.other"))
    assert key == "services.other.unit"
    assert "home" in wrong


def test_a_gateway_cannot_keep_two_copies_apart():
    text = STACK.replace("[nodes.pi3]\n", "")
    quorum = '[network]\ngateway = "192.168.1.1"\n[quorum]\nvoters = ["pi1", "pi2"]\ntwo_node = "gateway"\n'
    with pytest.raises(InventoryError) as caught:
        load(text + quorum + HOME, "home.toml")
    (mistake,) = caught.value.mistakes
    assert "witness" in mistake.fix


def test_a_lease_too_short_to_end_a_service_is_refused():
    text = STACK.replace('address = "192.168.1.54"\n', 'address = "192.168.1.54"\nlease_ms = 500\n')
    assert load(text, "home.toml").configuration.find_address("home").timing.lease_ms == 500
    with pytest.raises(InventoryError) as caught:
        load(text + HOME, "home.toml")
    (mistake,) = caught.value.mistakes
    assert mistake.key == "addresses.home.lease_ms"
