"""Where the ports of an old address lead, and which inventories are refused."""

import pytest

from picluster.controller.old_addresses.edits import add_floating, remove_floating
from picluster.errors import InventoryError, ProvisionError
from picluster.inventory import load
from picluster.inventory.loader import list_inventory_warnings
from picluster.inventory.stored import load_installed
from picluster.services.old_addresses.packet_rules import list_old_address_rules
from picluster.services.old_addresses.ports import list_passed_ports

OLD = "192.168.1.11"
HOME = f"""[cluster]
name = "home"

[addresses.web]
address = "192.168.1.50"

[nodes.pi1]
address = "{OLD}"

[nodes.pi2]
[nodes.pi3]
"""
APP = f'\n[apps.app]\ncompose = "compose.yml"\naddress = "192.168.1.61"\nold_address = "{OLD}"\n'
LIST = f'\n[old_addresses."{OLD}".ports]\n'
SITE = '\n[sites."nas.home"]\nto = "192.168.1.4:80"\n'


def read(folder, text, service='ports: ["1883:1883"]'):
    (folder / "compose.yml").write_text(f"services: {{app: {{image: a, {service}}}}}")
    return load(text, str(folder / "home.toml"))


def let_float(folder, text):
    text = text.replace("[nodes.pi1]\n", '[nodes.pi1]\nnew_address = "192.168.1.21"\n')
    inventory = read(folder, text)
    return add_floating(text, inventory, OLD, inventory.node("pi1"), leads_to_sites=SITE in text)


def format_rules(inventory, node):
    return "".join(f"{line}\n" for line in list_old_address_rules(inventory, inventory.node(node)))


def describe(inventory):
    return [f"{ports.format_numbers()}/{ports.protocol} {ports.new_address}" for ports in list_passed_ports(inventory)]


@pytest.mark.parametrize(
    ("service", "keys", "passed"),
    [
        ('ports: ["8080:80", "53:53/udp"]', "", ["8080/tcp", "53/udp"]),
        ('ports: ["10000-10099:10000-10099/udp"]', "", ["10000-10099/udp"]),
        ("network_mode: host", 'old_ports = ["53"]', ["53/tcp", "53/udp"]),
        ('ports: ["127.0.0.1:5432:5432", "172.17.0.1:6379:6379"]', "", []),
        ("network_mode: host", 'old_ports = ["22"]', []),
    ],
)
def test_only_what_the_house_has_reached_is_passed_on(tmp_path, service, keys, passed):
    inventory = read(tmp_path, f"{HOME}{APP}{keys}", service)
    assert describe(inventory) == [f"{ports} 192.168.1.61" for ports in passed]
    assert bool(format_rules(inventory, "pi2")) == bool(passed)


@pytest.mark.parametrize(
    ("listed", "passed"),
    [
        ("", []),
        ('8080 = ["everyone"]\n9000 = ["everyone"]\n"8080/udp" = ["everyone"]', ["8080/tcp"]),
        ('"10050-10200/udp" = ["10.0.0.0/8"]', ["10050-10099/udp"]),
    ],
)
def test_a_port_that_an_app_gets_later_is_not_forwarded(tmp_path, listed, passed):
    service = 'ports: ["8080:80", "22000:22", "10000-10099:10000-10099/udp"]'
    assert describe(read(tmp_path, f"{HOME}{APP}{LIST}{listed}", service)) == [f"{one} 192.168.1.61" for one in passed]


def test_the_sites_get_no_port_that_the_old_machine_did_not_have(tmp_path):
    inventory = read(tmp_path, let_float(tmp_path, HOME + SITE) + LIST)
    assert (describe(inventory), inventory.configuration.find_address("house").leads_to_sites) == ([], False)


def test_the_ports_stay_closed_after_the_last_app_has_gone(tmp_path):
    inventory = read(tmp_path, f'{HOME.replace(OLD, "192.168.1.21")}[addresses.house]\naddress = "{OLD}"\n{LIST}')
    assert format_rules(inventory, "pi2").endswith("th dport != { 9, 7654 } drop\n")


def test_a_port_without_senders_gets_a_warning(tmp_path):
    read(tmp_path, HOME + APP)
    [warning] = list_inventory_warnings(f"{HOME}{APP}{LIST}1883 = []", str(tmp_path / "home.toml"))
    assert f"no device can use this port at {OLD}" in str(warning)


def test_the_sites_get_the_web_ports_only_of_a_floating_address(tmp_path):
    assert describe(read(tmp_path, HOME + SITE)) == []
    assert describe(read(tmp_path, let_float(tmp_path, HOME + SITE))) == ["80/tcp 192.168.1.50", "443/tcp 192.168.1.50"]


def test_an_address_that_never_served_the_sites_does_not_lead_to_them(tmp_path):
    assert describe(read(tmp_path, let_float(tmp_path, HOME) + SITE)) == []


def test_giving_the_address_back_restores_the_inventory(tmp_path):
    text = let_float(tmp_path, HOME + APP)
    inventory = read(tmp_path, text)
    floating = inventory.configuration.find_address("house")
    assert (str(floating.address), floating.was, str(inventory.node("pi1").address)) == (OLD, "pi1", "192.168.1.21")
    assert remove_floating(text, inventory, floating).split() == (HOME + APP).split()


def test_the_old_address_stays_when_its_pi_is_removed(tmp_path):
    text = let_float(tmp_path, HOME + APP).replace("[nodes.pi1]", "[nodes.pi4]")
    rules = format_rules(read(tmp_path, text), "pi2")
    assert "192.168.1.21" not in rules
    assert rules.endswith("th dport != { 9, 7654 } drop\n")


@pytest.mark.parametrize(
    ("text", "mistake"),
    [
        (f'{HOME}new_address = "192.168.1.21"', "needs `address` too"),
        (
            HOME.replace("[nodes.pi1]", '[nodes.pi1]\nnew_address = "192.168.1.50"'),
            "is already used by floating address web",
        ),
        (HOME.replace('.50"', '.50"\nwas = "pi1"') + APP.replace("192.168.1.61", "web"), "app cannot use this address"),
        (HOME.replace('"192.168.1.50"', '"2001:db8::5"\nsites = true'), "only the ports of an IPv4 address"),
        (f"{HOME}[old_addresses.{OLD}.ports]", "expected a section for an IPv4 address"),
        (f'{HOME}{LIST}"53/sctp" = []', "is not a port"),
        (f'{HOME}{LIST}"90-80" = []', "is not a port"),
        (f'{HOME}{LIST}70000 = ["everyone"]', "is not a port"),
        (f'{HOME}{LIST}80 = []\n"70-90/tcp" = []', 'it overlaps with "80"'),
        (f'{HOME}{LIST}80 = "everyone"', "expected a list of sources"),
        (f'{HOME}{LIST}80 = ["192.168.1.7/24"]', "neither an IPv4 address nor a network"),
        (f'{HOME}{LIST}80 = ["everyone", "1.2.3.4 accept"]', "neither an IPv4 address nor a network"),
    ],
)
def test_what_cannot_work_is_refused(tmp_path, text, mistake):
    with pytest.raises(InventoryError, match=mistake):
        read(tmp_path, text)


FLOATING = '[addresses.old{0}]\naddress = "192.168.2.{0}"\n[old_addresses."192.168.2.{0}".ports]\n'
FORWARDING = '[apps.app{0}]\ncompose = "compose.yml"\naddress = "192.168.1.{0}"\nold_address = "192.168.2.{0}"\n'


@pytest.mark.parametrize("kinds", [[FLOATING], [FORWARDING], [FLOATING, FORWARDING]])
def test_each_old_address_has_its_rules_or_the_inventory_is_refused(tmp_path, kinds):
    *sections, last = (kinds[number % len(kinds)].format(number) for number in range(100, 116))
    inventory = read(tmp_path, HOME + LIST + "".join(sections))
    rules = "".join(list_old_address_rules(inventory, inventory.node("pi2")))
    assert all(f"arriving ip daddr 192.168.2.{number} " in rules for number in range(100, 115))
    with pytest.raises(InventoryError, match="16 old addresses"):
        read(tmp_path, HOME + "".join(sections) + last)


def test_too_many_old_addresses_on_a_node_can_be_read_but_not_installed_again():
    inventory = load_installed(HOME + "".join(map(FLOATING.format, range(100, 116))))
    with pytest.raises(ProvisionError, match="16 old addresses"):
        list(list_old_address_rules(inventory, inventory.node("pi2")))
