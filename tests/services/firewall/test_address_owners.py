"""The real script and kernel: whatever else listens on a Pi, it does not get the clients of an app's address."""

from itertools import product

import pytest

from tests.services.firewall.house import REFUSED, TCP, UDP, House, format_app, talk

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "nft", "ip")]

ONE, TWO, BROKER = "192.168.1.61", "192.168.1.62", "192.168.1.63"
PI1 = "192.168.1.11"
HOST = "network_mode: host"
CLIENTS = ("laptop", "pi1", "pi2", "podman pi1", "podman pi2")
UNIT = f'[addresses.mqtt]\naddress = "{BROKER}"\n[services.mqtt]\nunit = "a.service"\naddress = "mqtt"\nports = ["1883"]\n'


@pytest.fixture
def house(tmp_path):
    with House(tmp_path) as built:
        yield built


def ask_all(house, address, port, kinds=(TCP, UDP), clients=CLIENTS):
    return {house.ask(client, address, port, kind) for client, kind in product(clients, kinds)}


@pytest.mark.parametrize(("one", "two", "clients"), [(ONE, TWO, CLIENTS), ("2001:db8::61", "2001:db8::62", CLIENTS[:3])])
def test_two_apps_in_the_nodes_network_answer_only_at_their_own_addresses(house, one, two, clients):
    house.install(format_app("one", one) + format_app("two", two), one=HOST, two=HOST)
    house.hold("pi1", one, two)
    for runner, own, other in (("one", one, two), ("two", two, one)):
        stop = house.serve("pi1", runner, 9000, service=runner)
        assert ask_all(house, own, 9000, clients=clients) == {runner}
        assert ask_all(house, other, 9000, [TCP], clients) == {REFUSED}
        assert house.ask("laptop", other, 9000, UDP) == REFUSED
        assert house.ask("laptop", PI1, 9000) == runner
        stop()


def test_a_program_of_the_pi_keeps_the_ports_that_no_app_has(house):
    house.install(
        format_app("one", ONE) + format_app("two", TWO), one=HOST, two="ports: ['53:80', '53:80/udp', '7000-7100:7000-7100']"
    )
    house.hold("pi1", ONE, TWO)
    for port in (22, 53, 445, 7050, 7654):
        house.serve("pi1", "debian", port)
    answering = {
        address: [port for port in (22, 53, 445, 7050, 7654) if house.ask("laptop", address, port) != REFUSED]
        for address in (PI1, ONE, TWO)
    }
    assert answering == {PI1: [22, 53, 445, 7050, 7654], ONE: [22, 7654], TWO: [22, 445, 7654]}
    assert house.ask("laptop", TWO, 53, UDP) == REFUSED


def test_a_device_that_keeps_its_flow_does_not_reach_the_next_program(house):
    house.install(format_app("one", ONE), one=HOST)
    house.hold("pi1", ONE)
    stop = house.serve("pi1", "one", 53, service="one")
    with house.connect("laptop", ONE, UDP) as client:
        assert talk(client, (ONE, 53)) == "one"
        stop()
        house.serve("pi1", "debian", 53)
        assert talk(client, (ONE, 53)) == REFUSED


@pytest.mark.parametrize(
    ("keys", "intruder", "kind"),
    [
        (HOST, "two", "podman"),
        (HOST, "by hand", "podman"),
        (HOST, "docker", "docker"),
        ("ports: ['7000:80']", "two", "podman"),
        ("ports: ['7000:80']", "docker", "docker"),
        ("ports: ['6990-7090:6990-7090']", "two", "podman"),
    ],
)
def test_a_port_that_is_published_at_all_addresses_does_not_get_an_apps_clients(house, keys, intruder, kind):
    elsewhere = 'nodes = ["pi1", "pi2"]'
    house.install(format_app("one", ONE, elsewhere) + format_app("two", TWO), one=keys, two="ports: ['7000-7100:7000-7100']")
    house.hold("pi1", ONE, TWO)
    house.start_container("pi1", intruder, "tcp dport 7000", kind=kind)
    assert ask_all(house, ONE, 7000, [TCP], CLIENTS[:3]) == {REFUSED}
    assert house.ask("laptop", PI1, 7000) == intruder
    assert house.ask("laptop", TWO, 7000) == (intruder if intruder == "two" else REFUSED)


def test_an_app_answers_with_the_network_of_the_version_before_a_failed_update(house):
    house.install(format_app("one", ONE), one="ports: ['8000:80']")
    house.hold("pi1", ONE)
    house.start_container("pi1", "one", f"ip daddr {ONE} tcp dport 8000")
    assert ask_all(house, ONE, 8000, [TCP]) == {"one"}
    house.install(format_app("one", ONE), one=HOST)
    assert ask_all(house, ONE, 8000, [TCP]) == {"one"}
    house.install(format_app("one", ONE), one="ports: ['9000:80']")
    house.serve("pi1", "one", 9000, service="one")
    assert ask_all(house, ONE, 9000, [TCP]) == {"one"}


def test_an_app_does_not_answer_for_a_unit_unless_they_share_the_address(house):
    house.install(UNIT + format_app("one", ONE), one=HOST)
    house.hold("pi1", ONE, BROKER)
    stop = house.serve("pi1", "one", 1883, service="one")
    assert house.ask("laptop", BROKER, 1883) == REFUSED
    stop()
    house.serve("pi1", "socket of systemd", 1883)
    house.serve("pi1", "one", 9000, service="one")
    for text in (UNIT + format_app("one", ONE), UNIT + format_app("one", "mqtt")):
        house.install(text, one=HOST)
        assert house.ask("laptop", BROKER, 1883) == "socket of systemd"
    assert house.ask("laptop", BROKER, 9000) == "one"


def test_a_takeover_loads_no_rule_but_a_new_slice_does(house):
    house.install(format_app("one", ONE), one=HOST)
    house.hold("pi2", ONE)
    handles = house.run("pi2", "nft --handle list ruleset")
    house.scripts["pi2"].write("run/systemd/units/invocation:container-one.service")
    stop = house.serve("pi2", "one", 9000, service="one")
    house.load("pi2")
    assert house.run("pi2", "nft --handle list ruleset") == handles
    assert house.ask("laptop", ONE, 9000) == "one"
    stop()
    house.locate_slice("pi2", "one").rmdir()
    house.serve("pi2", "one", 9000, service="one")
    house.load("pi2")
    assert house.ask("laptop", ONE, 9000) == "one"


def test_a_pi_without_control_groups_still_serves_its_apps(house):
    house.scripts["pi1"].write("proc/1/cgroup", "1:name=systemd:/init.scope\n")
    house.install(format_app("one", ONE), one=HOST)
    house.hold("pi1", ONE)
    house.serve("pi1", "one", 9000)
    assert house.ask("laptop", ONE, 9000) == "one"
