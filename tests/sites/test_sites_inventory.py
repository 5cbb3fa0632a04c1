"""The section `[sites]`: the service that follows from it, and what is said of each mistake."""

import pytest

from picluster.core.model.services import RunMode
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.sites.settings import Site, Sites

STACK = """\
[cluster]
name = "home"
[nodes.pi1]
address = "192.168.1.11"
[nodes.pi2]
[nodes.pi3]
[addresses.web]
address = "192.168.1.50"
[addresses.home]
address = "192.168.1.54"
[services.home]
unit = "home.service"
address = "home"
ports = ["8123"]
[services.photos]
unit = "photos.service"
run = "everywhere"
"""
PHOTOS = '[sites."photos.home"]\nservice = "photos"\nport = 2342\n'


def mistakes(text):
    with pytest.raises(InventoryError) as caught:
        load(STACK + text, "home.toml")
    return [(mistake.key, f"{mistake.wrong}. {mistake.fix}") for mistake in caught.value.mistakes]


def test_sites_become_one_service_on_every_candidate_of_the_free_address():
    text = f'{PHOTOS}[sites."ha.home"]\nservice = "home"\n[sites."nas.home"]\nto = "192.168.1.20:5000"\nlisten = 5000\n'
    inventory = load(STACK + text, "home.toml")
    photos = Site("photos.home", 2342, "photos", local_name="photos.local")
    home = Site("ha.home", 8123, "home", local_name="ha.local")
    assert inventory.setting(Sites) == Sites(
        "web", (photos, home, Site("nas.home", 5000, None, "192.168.1.20", listen=5000, local_name="nas.local"))
    )
    reverse_proxy = inventory.services[-1]
    assert (reverse_proxy.name, reverse_proxy.unit, reverse_proxy.run, reverse_proxy.address) == (
        "front-door",
        "haproxy.service",
        RunMode.EVERYWHERE,
        "web",
    )
    assert [name for _, name in reverse_proxy.certificates] == ["sites/photos.home.pem", "sites/ha.home.pem"]
    shown = {service.name: service.sites for service in inventory.services}
    assert shown == {"home": ("http://ha.home/",), "photos": ("http://photos.home/",), "front-door": ("nas.home:5000",)}


def test_without_sites_there_is_no_proxy():
    inventory = load(STACK, "home.toml")
    assert inventory.setting(Sites) is None
    assert [service.name for service in inventory.services] == ["home", "photos"]


def test_dnsmasq_of_the_cluster_answers_the_names():
    dns = '[services.dns]\nunit = "dnsmasq.service"\nrun = "everywhere"\naddress = "web"\n'
    inventory = load(STACK + dns + PHOTOS, "home.toml")
    [(_, text)] = next(service.made_files for service in inventory.services if service.name == "dns")
    assert text == "host-record=photos.home,192.168.1.50\nlocal=/photos.home/\n"
    assert inventory.setting(Sites).names_known


def test_pi_hole_answers_them_beside_names_of_ones_own():
    hole = '[services.hole]\nimage = "pihole/pihole:2026.11.0"\nrun = "everywhere"\naddress = "web"\nnetwork = "host"\n'
    text = f'{STACK}{hole}environment = {{ FTLCONF_dns_hosts = "192.168.1.9 nas.lan" }}\n{PHOTOS}'
    [service] = [one for one in load(text, "home.toml").services if one.name == "hole"]
    assert dict(service.container.environment)["FTLCONF_dns_hosts"] == "192.168.1.9 nas.lan"
    [(path, text)] = service.made_files
    assert "host-record=photos.home,192.168.1.50\n" in text
    assert {mount.source: mount.target for mount in service.container.mounts}[path].startswith("/etc/dnsmasq.d/")


@pytest.mark.parametrize(
    ("text", "key", "says"),
    [
        ('[sites.photos.home]\nservice = "photos"', "sites.photos", 'Use [sites."photos.home"]'),
        ('[sites."Photos.home"]\nservice = "photos"', 'sites."Photos.home"', 'Use "photos.home"'),
        ('[sites."photos.local"]\nservice = "photos"', 'sites."photos.local"', "mDNS"),
        ('[sites."10.0.0.1"]\nservice = "photos"', 'sites."10.0.0.1"', "is not a valid name"),
        ('[sites]\nadress = "web"', "sites.adress", "Perhaps you mean address"),
        ('[sites]\naddress = "web"', "sites.address", "no sites are defined"),
        (f'[sites]\naddress = "wep"\n{PHOTOS}', "sites.address", 'Perhaps you mean "web"'),
        ('[sites."a.home"]', 'sites."a.home".service', "missing"),
        ('[sites."a.home"]\nservice = "foto"', 'sites."a.home".service', 'Perhaps you mean "photos"'),
        ('[sites."a.home"]\nservice = "photos"', 'sites."a.home".port', "port = 8080"),
        ('[sites."a.home"]\nservice = "home"\nport = 0', 'sites."a.home".port', "from 1 to 65_535"),
        ('[sites."a.home"]\nservice = "home"\nto = "10.0.0.1:80"', 'sites."a.home".to', "Delete `service` or `to`"),
        ('[sites."a.home"]\nto = "nas:80"', 'sites."a.home".to', 'to = "192.168.1.20:5000"'),
        ('[sites."a.home"]\nto = "10.0.0.1:x"', 'sites."a.home".to', 'to = "192.168.1.20:5000"'),
        ('[sites."a.home"]\nto = "10.0.0.1:80"\nport = 80', 'sites."a.home".port', "`to` already includes the port"),
        ('[sites."a.home"]\nto = "10.0.0.1:80"\nlisten = 80', 'sites."a.home".listen', "already uses port 80"),
        ('[sites."a.home"]\nto = "10.0.0.1:80"\nlisten = 81\nhttps = true', 'sites."a.home".https', "plain TCP"),
        ('[sites."a.home"]\nservice = "home"\nlisten = 8123', 'sites."a.home".listen', "home both need port 8123 on pi1"),
        ('[sites."a.home"]\nservice = "photos"\nport = 80', "sites", "photos both need port 80 on pi1"),
        (f'{PHOTOS}[services.proxy]\nunit = "haproxy"\nrun = "everywhere"', "sites", "[services.proxy] uses"),
    ],
)
def test_each_mistake_is_named_with_its_fix(text, key, says):
    [(found, words)] = mistakes(f"{text}\n")
    assert found == key
    assert says in words


def test_of_several_free_addresses_the_sites_take_the_one_that_new_wrote():
    text = f'{STACK}{PHOTOS}[addresses.dns]\naddress = "192.168.1.53"\n'
    assert load(text, "home.toml").setting(Sites).address == "web"
    with pytest.raises(InventoryError, match='address = "front" or address = "dns"'):
        load(text.replace("[addresses.web]", "[addresses.front]"), "home.toml")


def test_a_site_needs_an_address_without_a_service_that_runs_once():
    text = STACK.replace('[addresses.web]\naddress = "192.168.1.50"\n', "") + PHOTOS
    with pytest.raises(InventoryError, match=r"need a floating address of their own\. Add a section \[addresses\.web\]"):
        load(text, "home.toml")
    assert load(f'{text}[sites]\naddress = "home"\n', "home.toml").setting(Sites).address == "home"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        (f"{PHOTOS}listen = 5000\n", "needs no name"),
        (f"{PHOTOS}https_only = true\n", "HTTPS needs a name"),
        (PHOTOS + PHOTOS.replace('.home"', '.home/admin"'), "with all its paths"),
        (f"{PHOTOS}bare_address = true\n{PHOTOS.replace('.home', '.lan')}", "photos.home already has the address"),
    ],
)
def test_only_one_whole_http_site_can_have_the_bare_address(text, problem):
    [(key, said)] = mistakes(f"{text}bare_address = true\n")
    assert key.endswith(".bare_address")
    assert problem in said
