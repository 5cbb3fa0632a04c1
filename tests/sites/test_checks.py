"""What `picluster doctor` says about the names of sites."""

import pytest

from picluster.core.system.network.name_lookup import resolve_host_names
from picluster.core.vitals import Rating
from picluster.inventory import load
from picluster.monitoring.doctor.evidence import Evidence
from picluster.sites.checks import check_site_names
from picluster.sites.dns_records import resolve_site_names

SITES = """
[cluster]
name = "home"
[addresses.web]
address = "192.168.1.50"
[sites."nas.home"]
to = "192.168.1.20:5000"
[nodes.pi1]
"""
WITHOUT_MDNS = f"{SITES}[network]\nlocal_names = false\n"
DNS = """[addresses.dns]
address = "192.168.1.53"
[services.dns]
unit = "dnsmasq.service"
run = "everywhere"
address = "dns"
[sites]
address = "web"
"""


@pytest.mark.parametrize(
    ("addresses", "verdict", "says"),
    [
        (("192.168.1.50",), Rating.GOOD, "nas.home → 192.168.1.50"),
        ((), Rating.WARNING, "cannot resolve nas.home"),
        (("192.168.1.20", "192.168.1.50"), Rating.WARNING, "nas.home resolves to 192.168.1.20"),
    ],
)
def test_where_names_lead(addresses, verdict, says):
    seen = resolve_site_names(load(WITHOUT_MDNS, "home.toml"), lambda names: dict.fromkeys(names, addresses))
    [finding] = check_site_names(Evidence([], gathered=(seen,)))
    assert finding.verdict is verdict
    assert says in finding.seen
    assert ("192.168.1.50" in finding.fix) is (verdict is not Rating.GOOD)


def test_the_own_dns_service_knows_the_names_so_devices_have_to_ask_it():
    [finding] = check_site_names(Evidence([], gathered=(resolve_site_names(load(SITES + DNS, "home.toml"), lambda _: {}),)))
    assert "your own DNS service" in finding.fix


@pytest.mark.parametrize(("addresses", "verdicts"), [((), []), (("192.168.1.20",), [Rating.WARNING])])
def test_a_site_with_a_name_in_local_needs_no_record_but_a_wrong_one_is_told(addresses, verdicts):
    seen = resolve_site_names(load(SITES, "home.toml"), lambda names: dict.fromkeys(names, addresses))
    assert [finding.verdict for finding in check_site_names(Evidence([], gathered=(seen,)))] == verdicts


def test_the_system_is_asked():
    assert "127.0.0.1" in resolve_host_names(["localhost", "no such name"])["localhost"]
