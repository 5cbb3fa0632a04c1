"""What Docker kept closed to the house stays closed, and `add` says what a client will not reach."""

import pytest

from picluster.apps.compose.differences import Difference
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from picluster.sites.access_rules import list_tcp_rules
from picluster.sites.haproxy import list_bound_addresses
from picluster.sites.settings import Sites
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import APP, Desk

WEB = '[addresses.web]\naddress = "192.168.1.50"\n'
SITE = '[sites."news.home"]\nservice = "news"\nport = 8080\n'


def publish(tmp_path, port, more=""):
    return (
        Desk(tmp_path).keys(WEB + more).write({"news/compose.yml": f"services: {{news: {{image: a, ports: ['{port}']}}}}"})
    )


@pytest.mark.parametrize("site", ["", SITE])
@pytest.mark.parametrize(
    ("host", "is_open"),
    [
        *((host, True) for host in ("0.0.0.0", "192.168.1.11", "[::]", "[::0]", "[::ffff:192.168.1.11]")),
        *((host, False) for host in ("127.0.0.1", "127.0.0.2", "127.255.0.1", "[0:0:0:0:0:0:0:1]", "[::ffff:127.0.0.1]")),
        *((host, False) for host in ("172.17.0.1", "100.64.0.7", "169.254.0.7", "[fe80::7]", "[fd7a:115c:a1e0::7]")),
        *((host, False) for host in ("25.1.2.3", "192.168.2.1", "[fd42:42:42::1]", "[2001:db8::1]", "vpn.example")),
    ],
)
def test_a_port_is_open_to_the_house_only_if_it_was(tmp_path, host, is_open, site):
    service = publish(tmp_path, f"{host}:8080:80", site).services()["news"]
    assert service.open_tcp_ports == (8080,) * is_open
    assert all(ports.at for ports in service.container.network.unmanaged_ports)
    assert not site or 8080 in service.tcp_ports, "the front door has to reach it"


@pytest.mark.parametrize("site", ["", SITE])
@pytest.mark.parametrize("subnet", ["", "192.168.1.0/24"])
@pytest.mark.parametrize("address", ["192.168.1.60", "fd00::60"])
def test_only_a_known_subnet_or_the_apps_own_address_opens_a_bound_port(tmp_path, address, subnet, site):
    home = HOME.replace('subnet = "192.168.1.0/24"\n', f'subnet = "{subnet}"\n' * bool(subnet))
    for host in ("127.0.0.1", "100.64.0.5", "25.1.2.3", "[fd42::1]", "192.168.2.1", "192.168.1.11", "192.168.1.60"):
        text = home + APP.replace("192.168.1.60", address) + WEB + site
        service = publish(tmp_path, f"{host}:8080:80").write({"home.toml": text}).services()["news"]
        is_open = host == address or bool(subnet and host.startswith("192.168.1."))
        assert service.open_tcp_ports == (8080,) * is_open, host
        assert all(ports.at for ports in service.container.network.unmanaged_ports), host


@pytest.mark.parametrize("site", ["", SITE])
def test_a_port_at_the_homes_address_and_another_one_stays_open(tmp_path, site):
    service = publish(tmp_path, "[fd00::11]:8080:80', '192.168.1.11:8080:80", site).services()["news"]
    assert (service.open_tcp_ports, service.container.network.unmanaged_ports) == ((8080,), ())


def test_a_port_at_two_private_addresses_is_published_once(tmp_path):
    service = publish(tmp_path, "[fd42::1]:8080:80', '25.1.2.3:8080:80").services()["news"]
    assert len(service.container.network.unmanaged_ports) == 1


@pytest.mark.parametrize(
    ("port", "difference"), [("7359:7359/udp", Difference.NO_BROADCASTS), ("[::]:80:80", Difference.NO_IPV6)]
)
def test_a_difference_is_named_where_it_applies(tmp_path, port, difference):
    [app] = apps_of(read_inventory(publish(tmp_path, port).path)).values()
    assert difference.description in str([note.wrong for note in app.changed])


@pytest.mark.parametrize(("address", "words"), [("fd00::60", "on IPv4 only"), ("10.88.1.60", "containers use the network")])
def test_an_address_at_which_a_container_does_not_answer_is_named(tmp_path, address, words):
    desk = publish(tmp_path, "8080:80").write(
        {"home.toml": HOME.replace("192.168.1.", "10.88.1.") + APP.replace("192.168.1.60", address)}
    )
    assert words in desk.warnings()


@pytest.mark.parametrize(
    ("allow", "verb"), [("192.168.1.0/24", "reject"), ("192.168.1.60", "accept"), ("172.16.0.0/12", "accept")]
)
def test_a_container_is_no_part_of_the_network_of_the_house(tmp_path, allow, verb):
    desk = publish(tmp_path, "8080:80", f'[sites."db.home"]\nto = "192.168.1.9:1"\nlisten = 5432\nallow = ["{allow}"]\n')
    [site] = read_inventory(desk.path).setting(Sites).sites
    assert verb in next(rule for rule in list_tcp_rules(site, ["192.168.1.60"]) if "192.168.1.60" in rule)


def test_a_port_for_the_reverse_proxy_is_at_the_floating_address_also_beside_host_gateway(tmp_path):
    desk = publish(tmp_path, "127.0.0.1:8080:80", SITE)
    compose = tmp_path / "news/compose.yml"
    compose.write_text(compose.read_text().replace("image: a", "image: a, extra_hosts: ['host:host-gateway']"))
    assert [port.at for port in desk.services()["news"].ports] == ["192.168.1.60"]


def test_the_reverse_proxy_leaves_a_private_port_80_alone(tmp_path):
    desk = publish(tmp_path, "100.64.0.7:80:80", '[sites."nas.home"]\nto = "192.168.1.9:80"\n')
    assert "127.0.0.1" in list_bound_addresses(read_inventory(desk.path), 80)


def test_two_loopback_addresses_keep_one_port_each(tmp_path):
    services = "{a: {image: a, ports: ['127.0.0.2:80:80']}, b: {image: a, ports: ['127.0.0.3:80:80']}}"
    parts = Desk(tmp_path).write({"news/compose.yml": f"services: {services}"}).services().values()
    assert [ports.at for part in parts for ports in part.container.network.unmanaged_ports] == ["127.0.0.2", "127.0.0.3"]
