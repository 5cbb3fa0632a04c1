"""The real script and kernel: who reaches a port behind an access rule, or one that an old firewall has limited."""

from ipaddress import ip_address

import pytest

from picluster.services.firewall.requests import AdmitGuest
from tests.services.firewall.house import PIS, REFUSED, TCP, UDP, House, format_app

pytestmark = [pytest.mark.slow, pytest.mark.needs("root", "nft", "ip")]

WEB, NOTES, OTHER, VPN, OLD = (f"192.168.1.{number}" for number in (60, 61, 62, 70, 5))
PI1 = "192.168.1.11"
HOST = "network_mode: host"
BASE = f"""[addresses.web]
address = "{WEB}"
[addresses.vpn]
address = "{VPN}"
[services.vpn]
unit = "wg-quick@picluster.service"
address = "vpn"
run = "everywhere"
ports = ["51820/udp"]
"""
STRANGERS = {"laptop", "phone", *(f"{kind} {pi}" for kind in ("podman", "docker", "vpn") for pi in PIS)}


@pytest.fixture
def house(tmp_path):
    with House(tmp_path) as built:
        built.hold("pi1", NOTES)
        yield built


def format_site(more="", port=8000, service="notes"):
    return f'[sites."notes.home"]\nservice = "{service}"\nport = {port}\nusers = "family"\n{more}\n'


def list_admitted(house, address, port, kind=TCP):
    """The VPN runs on each Pi in turn."""
    admitted = {
        place for place in (*PIS, *STRANGERS) if "vpn" not in place and house.ask(place, address, port, kind) != REFUSED
    }
    for pi in PIS:
        house.hold(pi, VPN)
        house.run("pi1", "ip neighbour flush all")
        admitted |= {f"vpn {pi}"} if house.ask(f"vpn {pi}", address, port, kind) != REFUSED else set()
        house.run(pi, f"ip address delete {VPN}/32 dev eth0")
    return admitted


def test_a_guarded_port_is_for_the_pis_until_the_owner_opens_it(house):
    text = BASE + format_app("notes", NOTES)
    keys = "ports: ['8000:80', '8001:80', '8002:81']"
    house.install(text + format_site(), notes=keys)
    house.start_container("pi1", "notes", f"ip daddr {NOTES} tcp dport 8000-8002")
    assert list_admitted(house, NOTES, 8000) == list_admitted(house, NOTES, 8001) == {*PIS}
    assert list_admitted(house, NOTES, 8002) == {*PIS, *STRANGERS}
    house.install(text + format_site("open_port = true"), notes=keys)
    assert list_admitted(house, NOTES, 8000) == {*PIS, *STRANGERS}
    house.install(text + format_site(), notes=keys)
    assert list_admitted(house, NOTES, 8000) == {*PIS}


def test_a_port_in_the_nodes_network_is_closed_at_all_its_addresses_but_not_at_another_apps(house):
    text = BASE + format_app("notes", NOTES) + format_app("other", OTHER) + format_site()
    house.install(text, notes=HOST, other="ports: ['8000:80']")
    house.hold("pi1", WEB, OTHER)
    house.serve("pi1", "notes", 8000, service="notes")
    house.start_container("pi1", "other", f"ip daddr {OTHER} tcp dport 8000")
    for address in (NOTES, PI1, WEB):
        assert list_admitted(house, address, 8000) == {*PIS}, address
    assert house.ask("laptop", "2001:db8::11", 8000) == REFUSED
    assert list_admitted(house, OTHER, 8000) == {*PIS, *STRANGERS}


@pytest.mark.parametrize(
    ("section", "keys", "answer"),
    [
        ("", "ports: ['81:81']", REFUSED),
        ("", "networks: [shared]", "notes"),
        (f'calls = ["{NOTES}:8000"]', "ports: ['81:81']", "notes"),
        (f'calls = ["{NOTES}:8002"]', "ports: ['81:81']", REFUSED),
        ("", f"environment: {{NOTES: 'http://{OLD}:8000'}}", "notes"),
        ("", HOST, REFUSED),
        (f'calls = ["{NOTES}:8000"]', HOST, "notes"),
    ],
)
def test_a_linked_app_gets_in_from_every_pi(house, section, keys, answer):
    text = BASE + format_app("notes", NOTES, f'old_address = "{OLD}"') + format_app("other", OTHER, section) + format_site()
    house.install(text, notes="ports: ['8000:80', '8002:81'], networks: [shared]", other=keys)
    inside = house.start_container("pi1", "notes", f"ip daddr {NOTES} tcp dport 8000")
    for pi in PIS:
        if keys == HOST:
            assert house.ask(pi, NOTES, 8000, service="other") == answer, pi
        else:
            assert house.ask(f"podman {pi}", NOTES, 8000, source=house.start_container(pi, "other")) == answer, pi
    if keys == HOST:
        assert house.ask("pi1", inside, 80, service="other") == answer


def test_a_pi_is_known_by_the_address_at_which_it_was_heard(house):
    text = BASE + format_app("notes", NOTES) + format_site()
    house.install(text, notes=HOST, heard=None)
    house.serve("pi1", "notes", 8000, service="notes")
    assert list_admitted(house, NOTES, 8000) == {"pi1"}
    for heard, admitted in (
        (["192.168.1.50"], "laptop"),
        (["192.168.1.12", "1.2.3.400", "0.0.0.0/0", "} ; flush ruleset"], "pi2"),
    ):
        house.install(text, notes=HOST, heard=heard)
        assert list_admitted(house, NOTES, 8000) == {"pi1", admitted}


def test_an_ipv6_address_admits_the_pis_whichever_address_they_call_from(house):
    address = "2001:db8::61"
    house.install(BASE + format_app("notes", address) + format_site(), notes=HOST)
    house.hold("pi1", address)
    house.serve("pi1", "notes", 8000, service="notes")
    house.serve("pi1", "agent", 7654)
    for place, answer in (("pi1", "notes"), ("pi2", "notes"), ("laptop", REFUSED)):
        assert house.ask(place, PI1, 7654, UDP) == "agent"
        assert house.ask(place, address, 8000) == answer, place


def test_no_site_closes_ssh_and_none_a_port_that_docker_still_has(house):
    unit = '[services.git]\nunit = "git.service"\nrun = "everywhere"\n'
    git = '[sites."git.home"]\nservice = "git"\nport = 22\nlisten = 2222\nallow = []\n'
    text = BASE + unit + format_app("notes", NOTES, 'from = "pi1"') + format_site() + git
    house.serve("pi1", "sshd", 22)
    house.serve("pi1", "docker", 8000)
    for marks, answer in (("", "docker"), ("1 here notes pi1", REFUSED), ("1 given-away notes pi1", "docker")):
        house.install(text, notes=HOST, marks=marks)
        assert (house.ask("laptop", PI1, 22), house.ask("laptop", PI1, 8000)) == ("sshd", answer)


def test_the_page_of_a_guarded_pihole_is_closed_at_port_80_too(house):
    variables = f'{{ FTLCONF_webserver_port = "8053", FTLCONF_dns_reply_host_IPv4 = "{NOTES}" }}'
    pihole = f'[addresses.pihole]\naddress = "{NOTES}"\n[services.pihole]\nimage = "pihole/pihole:1"\naddress = "pihole"\n'
    pihole += f'run = "everywhere"\nnetwork = "host"\nports = ["8053"]\nenvironment = {variables}\n'
    house.install(BASE + pihole + format_site(port=8053, service="pihole"))
    [rules] = (text for one in house.inventory.services for path, text in one.made_files if path.endswith("page.nft"))
    house.run("pi1", f"nft '{rules}'")
    house.serve("pi1", "pihole", 8053)
    assert list_admitted(house, NOTES, 8053) == {*PIS}
    assert list_admitted(house, NOTES, 80) == {"pi2"}  # a Pi's own calls are not redirected


def test_a_drill_is_let_in_until_it_ends(house):
    text = BASE + format_app("notes", NOTES) + format_site()
    house.install(text, notes=HOST)
    house.serve("pi1", "notes", 8000, service="notes")
    house.run("pi1", AdmitGuest((ip_address("192.168.1.50"), ip_address("2001:db8::50"))).command())
    house.install(text, notes=HOST)
    assert list_admitted(house, NOTES, 8000) == {*PIS, "laptop"}
    house.run("pi1", AdmitGuest(()).command())
    assert house.ask("laptop", NOTES, 8000) == REFUSED


CONTAINERS = {f"{kind} {pi}" for kind in ("podman", "docker") for pi in PIS}


@pytest.mark.parametrize("keys", ["ports: ['53:80', '53:80/udp']", HOST])
def test_the_sources_of_an_old_address_count_at_the_new_one(house, keys):
    text = BASE + format_app("notes", NOTES, f'old_address = "{OLD}"' + '\nold_ports = ["53"]' * (keys == HOST))
    house.install(text, notes=keys)
    if keys == HOST:
        house.serve("pi1", "notes", 53, service="notes")
    else:
        house.start_container("pi1", "notes", f"ip daddr {NOTES} meta l4proto {{ tcp, udp }} th dport 53")
    for senders, admitted in (
        ('["192.168.1.50"]', {"laptop"}),
        ("[]", set()),
        ('["192.168.1.0/24"]', STRANGERS),
        ('["everyone"]', STRANGERS),
    ):
        house.install(f'{text}[old_addresses."{OLD}".ports]\n53 = {senders}\n"53/udp" = {senders}', notes=keys)
        assert list_admitted(house, NOTES, 53) == {*PIS, *CONTAINERS, *admitted}, senders
        for place in ("laptop", "phone"):
            assert (house.ask(place, NOTES, 53, UDP) == "notes") == (place in admitted)
            if keys == HOST:
                assert (house.ask(place, PI1, 53) == "notes") == (place in admitted)
                assert (house.ask(place, "2001:db8::11", 53) == "notes") == ("everyone" in senders)
