"""What a good inventory becomes: the examples of the repository, the defaults, and what editors do to files."""

from __future__ import annotations

from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from picluster.core.model.inventory import (
    DEFAULT_PORT,
    Access,
    Candidate,
    Configuration,
    Inventory,
    Role,
    System,
    WifiNetwork,
)
from picluster.core.model.power import Commands, FenceAgent, Plug, PlugKind
from picluster.core.model.timing import PRESETS
from picluster.inventory import load
from picluster.lights.boards import BOARDS, Colour, Strip, Wiring, wiring_of
from picluster.monitoring.web.settings import Http

EXAMPLES = sorted((Path(__file__).parents[2] / "inventory").glob("*.toml"))

SMALLEST = """
[cluster]
name = "home"
[nodes.pi1]
"""

EVERYTHING = """
[cluster]
name = "home"
epoch = 7
[network]
subnet = "192.168.1.0/24"
gateway = "192.168.1.1"
interface = "wlan0"
port = 7000
[quorum]
voters = ["pi2", "pi1", "nas"]
[failover]
preset = "wifi"
lease_ms = 3000
settle_ms = 60_000
[addresses.web]
address = "192.168.1.200"
candidates = ["pi2", "pi1"]
priorities = { pi1 = 200 }
failback = true
interface = "eth1"
[addresses.six]
address = "fd00::200"
[nodes.pi1]
address = "192.168.1.11"
port = 7001
serial = "10000000ABCDEF01"
lights = { board = "leds", pins = { green = 17, red = 27 }, button = 3 }
[nodes.pi2]
lights.board = "traffic-light"
lights.panel = true
power = { kind = "tasmota", host = "plug.lan", port = 8080, outlet = 2, user = "me", secret = "plugs" }
[nodes.nas]
role = "witness"
user = "root"
ssh_port = 2222
[nodes.nas.power]
kind = "fence"
agent = "fence_rack"
options = { ip = "192.168.1.2", plug = "3" }
secret = "rack"
[nodes.pi1.power]
kind = "command"
off = ["plug", "off"]
on = ["plug", "on"]
status = ["plug"]
[access]
user = "admin"
port = 22022
[system]
time_zone = "America/Argentina/Buenos_Aires"
locale = "es_AR.UTF-8"
wifi_country = "AR"
packages = ["htop", "g++", "libstdc++6"]
wifi = { ssid = "Café 🍓", secret = "wifi", hidden = true }
[http]
port = 8000
networks = ["192.168.1.0/24", "fd00::/8"]
"""


def example(name: str) -> Inventory:
    path = next(path for path in EXAMPLES if path.stem == name)
    return load(path.read_text(encoding="utf-8"), path.name)


@pytest.mark.parametrize("path", EXAMPLES, ids=lambda path: path.name)
def test_every_example_loads(path: Path) -> None:
    inventory = load(path.read_text(encoding="utf-8"), path.name)
    assert inventory.cluster
    assert inventory.configuration.addresses


def test_the_examples_are_what_their_names_say() -> None:
    three, ten, two = example("three-pis"), example("ten-pis"), example("two-pis-and-a-witness")
    assert three.configuration.voters == three.node_names == ("pi1", "pi2", "pi3")
    assert len(ten.nodes) == 10
    assert len(ten.configuration.voters) == 5
    assert len(ten.configuration.addresses) == 3
    assert [node.role for node in two.nodes] == [Role.MEMBER, Role.MEMBER, Role.WITNESS]
    assert two.configuration.majority == 2
    assert two.configuration.addresses[0].candidate_names == ("pi1", "pi2")


def test_the_smallest_inventory_has_a_default_for_everything() -> None:
    inventory = load(SMALLEST, "home.toml")
    assert inventory.configuration == Configuration(epoch=1, voters=("pi1",), addresses=())
    [node] = inventory.nodes
    assert (node.role, node.address, node.port, node.serial, wiring_of(node)) == (
        Role.MEMBER,
        None,
        DEFAULT_PORT,
        None,
        Wiring("onboard"),
    )
    assert node.access == Access("pi", 22)
    assert inventory.subnet is None
    assert inventory.gateway is None
    assert inventory.system == System(None, None, None, ())
    assert inventory.setting(Http) == Http(None, ())


def test_every_key_arrives_in_its_place() -> None:
    inventory = load(EVERYTHING, "home.toml")
    configuration = inventory.configuration
    assert (inventory.cluster, configuration.epoch) == ("home", 7)
    assert (inventory.subnet, inventory.gateway) == (ip_network("192.168.1.0/24"), ip_address("192.168.1.1"))
    assert configuration.voters == ("pi2", "pi1", "nas")
    web, six = configuration.addresses
    assert (web.address, web.interface, web.failback) == (ip_address("192.168.1.200"), "eth1", True)
    assert web.candidates == (Candidate("pi2", 100), Candidate("pi1", 200))
    assert (six.address, six.interface, six.failback) == (ip_address("fd00::200"), "wlan0", False)
    assert six.candidates == (Candidate("pi1"), Candidate("pi2")), "by default every member, never the witness"
    pi1, pi2, nas = inventory.nodes
    assert (pi1.address, pi1.port, pi1.serial) == (ip_address("192.168.1.11"), 7001, "10000000abcdef01")
    assert wiring_of(pi1) == Wiring("leds", ({Colour.GREEN: 17, Colour.RED: 27},), button=3)
    assert pi1.power == Commands(("plug", "off"), ("plug", "on"), ("plug",))
    assert pi2.power == Plug(PlugKind.TASMOTA, "plug.lan", 2, 8080, "me", "plugs")
    assert nas.power == FenceAgent("fence_rack", (("ip", "192.168.1.2"), ("plug", "3")), "rack")
    assert wiring_of(pi2) == Wiring("traffic-light", BOARDS["traffic-light"].lamps, panel=True)
    assert (pi2.port, nas.role) == (7000, Role.WITNESS)
    assert (pi1.access, nas.access) == (Access("admin", 22022), Access("root", 2222))
    packages = ("htop", "g++", "libstdc++6")
    wifi = WifiNetwork("Café 🍓", "wifi", hidden=True)
    assert inventory.system == System("America/Argentina/Buenos_Aires", "es_AR.UTF-8", "AR", packages, wifi)
    assert inventory.setting(Http) == Http(8_000, (ip_network("192.168.1.0/24"), ip_network("fd00::/8")))


def test_a_cluster_need_not_tell_anything_over_http() -> None:
    assert load(f"{SMALLEST}[http]\nenabled = false\nport = 8000\n", "home.toml").setting(Http) is None


def test_single_timings_stand_on_top_of_the_preset() -> None:
    timing = load(EVERYTHING, "home.toml").configuration.timing
    assert (timing.lease_ms, timing.settle_ms) == (3_000, 60_000)
    assert timing.renewal_ms == PRESETS["wifi"].renewal_ms


@pytest.mark.parametrize("preset", PRESETS)
def test_every_preset_loads_as_it_is(preset: str) -> None:
    inventory = load(f'{SMALLEST}[failover]\npreset = "{preset}"', "home.toml")
    assert inventory.configuration.timing == PRESETS[preset]


def test_two_pis_and_their_gateway() -> None:
    text = """
        cluster.name = "two"
        network = { gateway = "10.0.0.1" }
        quorum.two_node = "gateway"
        nodes = { a = {}, b = {} }
        """
    configuration = load(text, "two.toml").configuration
    assert (configuration.tie_breaker, configuration.voters, configuration.majority) == (True, ("a", "b"), 2)


def test_a_witness_may_be_the_gateway_and_a_lab_may_share_a_loopback_address() -> None:
    router = '[network]\ngateway = "10.0.0.1"\n[nodes.router]\nrole = "witness"\naddress = "10.0.0.1"\n[nodes.pi2]\n'
    assert load(SMALLEST + router, "home.toml").node("router")
    lab = '[cluster]\nname = "lab"\n' + "".join(
        f'[nodes.pi{number}]\naddress = "127.0.0.1"\nport = {7000 + number}\n' for number in (1, 2, 3)
    )
    assert len(load(lab, "lab.toml").nodes) == 3


@pytest.mark.parametrize("marred", ["\ufeff" + EVERYTHING, EVERYTHING.replace("\n", "\r\n")], ids=["BOM", "CRLF"])
def test_what_editors_add_changes_nothing(marred: str) -> None:
    assert load(marred, "home.toml") == load(EVERYTHING, "home.toml")


def wiring(lights: str) -> Wiring:
    [node] = load(f"{SMALLEST}\nlights = {lights}", "home.toml").nodes
    return wiring_of(node)


@pytest.mark.parametrize(
    ("lights", "expected"),
    [
        ('{ board = "none" }', Wiring("none")),
        ("{ button = 3 }", Wiring("onboard", button=3)),
        (
            '{ board = "rgb", pins = { red = 17, green = 27, blue = 22 }, common = "anode" }',
            Wiring("rgb", ({Colour.RED: 17, Colour.GREEN: 27, Colour.BLUE: 22},), common_anode=True),
        ),
        (
            '{ board = "bar", pins = [17, 27], panel = true }',
            Wiring("bar", ({Colour.GREEN: 17}, {Colour.GREEN: 27}), panel=True),
        ),
        ('{ board = "apa102", pins = { data = 10, clock = 11 }, pixels = 30 }', Wiring("apa102", strip=Strip(10, 11, 30))),
        ('{ board = "blinkt" }', Wiring("blinkt", strip=Strip(23, 24, 8))),
        ('{ board = "status-board" }', Wiring("status-board", BOARDS["status-board"].lamps, button=14)),
        ('{ board = "status-board", button = 19 }', Wiring("status-board", BOARDS["status-board"].lamps, button=19)),
    ],
    ids=lambda value: value.split('"')[1] if isinstance(value, str) and '"' in value else "",
)
def test_what_is_wired_is_read_completely(lights: str, expected: Wiring) -> None:
    found = wiring(lights)
    assert found == expected
    assert found.lamps == expected.lamps
