"""The ports of recipes without a login, with the real rules and kernel, and what `up` says about them."""

import pytest

from picluster.apps.recipes.commands.catalogue import load_bundled_recipes
from picluster.cli.main import main
from picluster.controller.plan.recipe_ports import list_recipe_closings, refuse_sites_without_login
from picluster.inventory import load
from tests.services.firewall.house import CLUSTER, REFUSED, TCP, UDP, House

FOLDER, PAGE = "192.168.1.74", "192.168.1.77"
FILE_SERVER = f"""
[addresses]
wireguard.address = "192.168.1.71"
files.address = "{FOLDER}"
hub.address = "192.168.1.75"
[services.wireguard]
unit = "wg-quick@picluster.service"
address = "wireguard"
run = "everywhere"
ports = ["51820/udp"]
[services.hub]
image = "example.org/hub:1"
address = "hub"
network = "host"
[services.file-server]
unit = "file-server.service"
address = "files"
ports = ["445", "2049"]
"""
MONITORING = f"""
[addresses.monitoring]
address = "{PAGE}"
[services.monitoring]
unit = "prometheus.service"
address = "monitoring"
ports = ["9090"]
"""
ZIGBEE = f"""
[addresses.zigbee]
address = "{PAGE}"
[services.zigbee2mqtt]
image = "koenkk/zigbee2mqtt:2.14.3"
address = "zigbee"
network = "host"
ports = ["8080"]
environment.ZIGBEE2MQTT_CONFIG_FRONTEND_ENABLED = "true"
"""
TOKEN = 'environment.ZIGBEE2MQTT_CONFIG_FRONTEND_AUTH_TOKEN = "!token.yaml auth_token"\n'
SITE = '[sites]\naddress = "zigbee"\n[sites."zigbee.home"]\nservice = "zigbee2mqtt"\n'
OPEN = "open_port = true\n"
needs_kernel = pytest.mark.needs("root", "nft", "ip")


@pytest.fixture
def house(tmp_path):
    with House(tmp_path) as house:
        yield house


@needs_kernel
def test_nfs_is_closed_to_containers_and_vpn_devices_until_the_owner_opens_it(house):
    house.install(FILE_SERVER)
    house.hold("pi1", f"{FOLDER}/24")
    house.hold("pi2", "192.168.1.71/24")
    for port in (445, 2049):
        house.serve("pi1", "folder", port, FOLDER, service="file-server")

    def list_admitted(port):
        places = ("pi1", "pi2", "podman pi1", "podman pi2", "docker pi2", "vpn pi1", "vpn pi2")
        answers = {place: house.ask(place, FOLDER, port) for place in places}
        answers |= {f"hub on {pi}": house.ask(pi, FOLDER, port, service="hub") for pi in ("pi1", "pi2")}
        return {place for place, answer in answers.items() if answer != REFUSED}

    assert list_admitted(2049) == {"pi1", "pi2"}
    assert house.ask("pi2", FOLDER, 2049, source="192.168.1.71") == REFUSED
    assert len(list_admitted(445)) == 9
    house.install(FILE_SERVER + OPEN)
    assert len(list_admitted(2049)) == 9


@needs_kernel
def test_prometheus_answers_only_private_networks_until_the_owner_opens_it(house):
    house.hold("pi1", f"{PAGE}/24")
    house.hold("laptop", "203.0.113.9/32", "172.20.0.9/32")
    house.run("pi1", "ip route add default via 192.168.1.50")
    house.serve("pi1", "metrics", 9090, PAGE, service="monitoring")
    for more, foreign in (("", REFUSED), (OPEN, "metrics")):
        house.install(MONITORING + more)
        assert {house.ask(place, PAGE, 9090) for place in ("pi1", "laptop", "podman pi1", "podman pi2")} == {"metrics"}
        assert house.ask("laptop", PAGE, 9090, source="172.20.0.9") == "metrics"
        assert {house.ask("laptop", PAGE, 9090, kind, source="203.0.113.9") for kind in (TCP, UDP)} == {foreign}


@needs_kernel
@pytest.mark.parametrize("opening", [TOKEN, OPEN])
def test_zigbee2mqtt_without_a_token_answers_only_its_own_pi(house, opening):
    house.install(ZIGBEE)
    house.hold("pi1", f"{PAGE}/24")
    house.serve("pi1", "locks", 8080, service="zigbee2mqtt")
    house.serve("pi2", "another program", 8080)
    ways = [(place, address) for place in ("laptop", "podman pi1") for address in (PAGE, "192.168.1.11")]
    ways.append(("laptop", "2001:db8::11"))
    assert {house.ask(*way, 8080) for way in ways} == {REFUSED}
    assert house.ask("pi1", "127.0.0.1", 8080) == "locks"  # its health check
    assert house.ask("laptop", "192.168.1.12", 8080) == "another program"
    house.install(ZIGBEE + opening)
    assert {house.ask(*way, 8080) for way in ways} == {"locks"}


def test_up_refuses_a_site_that_leads_to_zigbee2mqtt_without_any_login(tmp_path, capsys):
    (home := tmp_path / "home.toml").write_text(CLUSTER + ZIGBEE + SITE)
    assert main(["up", "-i", str(home), "--dry-run"]) == 2
    assert "picluster services renew zigbee2mqtt" in capsys.readouterr().err
    for text in (ZIGBEE + TOKEN + SITE, ZIGBEE + OPEN + SITE, f'{ZIGBEE}{SITE}users = "family"', ZIGBEE):
        refuse_sites_without_login(load(CLUSTER + text, "home.toml"))


@pytest.mark.parametrize(
    ("text", "subject"),
    [
        (FILE_SERVER, "port 2049 of file-server"),
        (MONITORING, "port 9090 of monitoring"),
        (ZIGBEE, "port 8080 of zigbee2mqtt"),
    ],
)
def test_a_plan_names_what_it_closes_and_the_key_that_opens_it(text, subject):
    inventory, without = (
        load(CLUSTER + text, "home.toml"),
        load(CLUSTER + MONITORING.replace("monitoring", "other"), "home.toml"),
    )
    page, port = list_recipe_closings(inventory)
    assert (page.subject, port.subject, "open_port = true" in port.effect) == ("the status page", subject, True)
    assert (page.has_existed(inventory), port.has_existed(inventory), port.has_existed(without)) == (True, True, False)
    assert not list(list_recipe_closings(load(f"{CLUSTER}{text}{OPEN}[http]\nenabled = false", "home.toml")))


def test_the_recipes_have_the_names_by_which_their_ports_are_closed(tmp_path):
    (home := tmp_path / "home.toml").write_text(CLUSTER.replace("[nodes.pi1]", 'gateway = "192.168.1.1"\n[nodes.pi1]'))
    answers = {"zigbee2mqtt": ["--set=stick=tcp://192.168.1.30:6638"], "wireguard": ["--set=endpoint=home.example.org"]}
    names = sorted(load_bundled_recipes().keys() - {"pihole", "hello"}, key=lambda name: name not in ("dns", "mosquitto"))
    for number, name in enumerate(names, start=60):
        words = ["-i", str(home), "--yes", f"--set=address=192.168.1.{number}", *answers.get(name, ())]
        assert main(["services", "add", name, *words]) == 0
    assert {closing.subject for closing in list_recipe_closings(load(home.read_text(), str(home)))} == {
        "the status page",
        "port 111 of shared-folder",
        "port 2049 of file-server",
        "port 8067 of dhcp",
        "port 9090 of monitoring",
    }
