"""`picluster discover` beside a real avahi-daemon: it finds Pis that run one, and shares the port with one of its own."""

from __future__ import annotations

import json
import re
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from ipaddress import ip_address
from pathlib import Path

import pytest

from picluster.core.model.inventory import FloatingAddress
from picluster.core.model.local_network import Echo, MdnsReception
from picluster.core.system.network.addresses import Addresses
from picluster.core.system.network.links import Links
from picluster.core.system.network.namespaces import NetworkNamespace
from picluster.discovery.fresh_card import FreshCard
from picluster.discovery.scan.hosts import KINDS
from picluster.discovery.system.browser import addresses_of, browse
from picluster.discovery.system.multicast_check import check_mdns_reception
from picluster.lab.processes import build_lab_environment
from tests.discovery.system.avahi import avahi, service_file
from tests.discovery.system.surroundings_scene import BOARD, BOX, PI, PLACES, announced, service, switch_with_boards
from tests.machines.support.terminal import typed
from tests.patience import until
from tests.support.isolation import isolated

pytestmark = pytest.mark.slow

DISCOVER = [sys.executable, "-m", "picluster.cli.main", "discover", "--seconds", "4"]
INVENTORY = '# mine\n[cluster]\nname = "home"\n[nodes.pi4]   # in the attic\n'
CARD = FreshCard("home", "pi4", "Raspberry Pi 5 Model B Rev 1.0", "10000000abcdef04")
MAC = "2c:cf:67:00:00:07"
WRITTEN = f'{INVENTORY}serial = "{CARD.serial}"\nmac = "{PI}"\n'
DROP = """
table inet wall {{
    chain wall {{
        type filter hook {hook} priority 0
        udp dport 5353 drop
    }}
}}
"""


def with_avahi(body: Callable[[], None]) -> Callable[[], None]:
    return pytest.mark.needs("avahi-daemon", "unshare")(isolated(body))


def discover(*words: str, directory: str | None = None, told: str | None = None) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*DISCOVER, *words],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
        env=build_lab_environment(),
        cwd=directory,
        input=told,
    )


def drop(hook: str) -> None:
    """A firewall on this machine takes away all mDNS that comes in, or goes out."""
    subprocess.run(["nft", "--file", "-"], input=DROP.format(hook=hook), text=True, check=True)


@contextmanager
def open_proxy(machine: NetworkNamespace) -> Iterator[None]:
    """Somebody takes connections on the SSH port there."""
    with machine.enter():
        door = socket.create_server(("", 22))
    with door:
        yield


@pytest.mark.timed
@with_avahi
@pytest.mark.scenario
def test_a_fresh_card_is_found_recognised_and_written_down() -> None:
    """With an avahi on this machine too, which goes on answering."""
    with switch_with_boards() as boards, tempfile.TemporaryDirectory() as place:
        inventory = Path(place, "home.toml")
        inventory.write_text(INVENTORY)
        with avahi("desk"), avahi("pi4", boards[PI], services=service_file(CARD)), avahi("raspberrypi", boards[BOARD]):
            until(lambda: {*KINDS[:1], KINDS[2]} <= {one.kind for one in browse(KINDS, 2.0)}, "both Pis are heard")
            table = discover("home", directory=place)
            asked = typed(
                [*DISCOVER, "home"], [(r"\[y/N\] $", "n")], directory=Path(place), environment=build_lab_environment()
            )
            untouched = inventory.read_text()
            told = json.loads(discover("home", "--json", "--write", directory=place).stdout)
            again = discover("home", directory=place)
            text = inventory.read_text()
            prompts = [one for one in browse((), 1.5, ("desk", "raspberrypi")) if one.host == "desk.local"]
    assert table.returncode == 0, table.stderr
    assert table.stdout.splitlines()[:8] == [
        "  name         address          MAC                model     serial",
        "fresh cards of home",
        f"  pi4          {PLACES[PI]}       {PI}  Pi 5 B    {CARD.serial}",
        "    next: picluster up home.toml",
        "Pis without an agent",
        f"  raspberrypi  {PLACES[BOARD]}       {BOARD}  -         -",
        f"    next: picluster node add pi1 home.toml --address {PLACES[BOARD]}",
        "other machines, which do not seem to be Pis: desk",
    ]
    assert "picluster discover home.toml --write" in table.stderr
    assert told["offers"] == [{"node": "pi4", "by": "its card", "serial": CARD.serial, "mac": PI}]
    assert told["hindrances"] == told["doubts"] == []
    question = f"Save serial {CARD.serial}, mac {PI} for pi4 (recognised by its card) in home.toml? [y/N]"
    assert question in " ".join(asked.text.split())
    assert (asked.code, untouched, text) == (0, INVENTORY, WRITTEN)
    assert prompts, "the avahi of this machine is answered for"
    assert "--write" not in again.stderr


@pytest.mark.timed
@with_avahi
@pytest.mark.scenario
def test_a_copied_card_is_noticed_by_the_name_that_avahi_gives_it() -> None:
    with switch_with_boards() as boards, tempfile.TemporaryDirectory() as place:
        Path(place, "home.toml").write_text(INVENTORY)
        files = service_file(CARD)
        with avahi("pi4", boards[PI], services=files), avahi("pi4", boards[BOARD], services=files):
            until(lambda: {"pi4.local", "pi4-2.local"} <= {one.host for one in browse(KINDS, 2.0)}, "the second is renamed")
            told = json.loads(discover("--json", directory=place).stdout)
    doubts = "\n".join(told["doubts"])
    assert f"announce the same serial number, {CARD.serial}" in doubts
    assert "both match pi4 by its card" in doubts
    assert re.search(
        r"pi4-2 \(10\.77\.0\.1[12]\) was renamed by avahi: another machine is called pi4$", doubts, re.MULTILINE
    )
    assert told["offers"] == []


@with_avahi
@pytest.mark.scenario
def test_avahi_does_not_announce_a_floating_address_under_the_name_of_its_holder() -> None:
    """It skips deprecated addresses while the interface has another one."""
    with switch_with_boards() as boards, avahi("pi4", boards[PI]):
        with boards[PI].enter():
            addresses = Addresses()
        addresses.refresh(FloatingAddress("web", ip_address("10.77.0.100"), "eth0", ()), 0, 600 * 10**9)
        with Links(boards[PI]) as links:
            links.add_address("eth0", "10.77.0.61/24")
        until(lambda: "10.77.0.61" in addresses_of("pi4.local", 2.0), "avahi has seen the later address")
        assert {address for found in browse(KINDS, 2.0) for address in found.addresses} == {PLACES[PI], "10.77.0.61"}


@with_avahi
def test_an_avahi_that_wants_the_port_to_itself_is_told_of() -> None:
    with switch_with_boards(), avahi("desk", alone=True):
        assert [ear.echo for ear in check_mdns_reception(0.5)] == [Echo.HELD]
        done = discover()
    assert done.returncode == 2
    assert "another program has exclusive use of UDP port 5353" in " ".join(done.stdout.split())


@pytest.mark.timed
@with_avahi
def test_this_machine_hears_itself_and_others_on_every_interface() -> None:
    assert check_mdns_reception(0.1) == ()
    with switch_with_boards() as boards, Links() as links, NetworkNamespace.create() as attic:
        links.add_bridge("wlan0")
        links.add_address("wlan0", "10.78.0.9/24")
        links.up("wlan0")
        links.add_veth("inside", "eth0", peer_namespace=attic, peer_mac=MAC)
        links.attach("inside", "wlan0")
        links.up("inside")
        with Links(attic) as board:
            board.add_address("eth0", "10.78.0.11/24")
            board.up("eth0")
        until(lambda: {one.interface for one in check_mdns_reception(0.5)} == {"eth0", "wlan0"}, "both have a carrier")
        assert {ear.interface: ear.echo for ear in check_mdns_reception(1.0)} == {"eth0": Echo.HEARD, "wlan0": Echo.HEARD}
        with avahi("pi4", boards[PI], services=service_file(CARD)), avahi("attic", attic):
            until(lambda: {"pi4.local", "attic.local"} <= {one.host for one in browse(KINDS, 2.0)}, "both are heard")
            told = json.loads(discover("--json").stdout)
    assert [(one["name"], one["mac"], one["standing"]) for one in told["found"]] == [
        ("attic", MAC, "fresh"),
        ("pi4", PI, "foreign"),
        ("", BOARD, "fresh"),
    ]


@pytest.mark.needs("nft")
@isolated
def test_a_firewall_that_keeps_questions_in_is_known_by_the_kernels_word() -> None:
    with switch_with_boards():
        drop("output")
        assert check_mdns_reception(0.3) == (MdnsReception("eth0", Echo.UNSENT, "Operation not permitted"),)


@pytest.mark.needs("nft")
@isolated
def test_a_firewall_that_drops_answers_is_known_by_ones_own_question() -> None:
    with switch_with_boards():
        drop("input")
        assert [ear.echo for ear in check_mdns_reception(0.3)] == [Echo.LOST]
        done = discover("--seconds", "0.5")
    assert "a query sent on eth0 was not looped back to this machine" in " ".join(done.stdout.split())


@pytest.mark.timed
@isolated
@pytest.mark.scenario
def test_a_pi_that_is_there_and_not_heard_speaks_against_the_network() -> None:
    with switch_with_boards() as boards, open_proxy(boards[PI]):
        alone = json.loads(discover("--json", "--seconds", "0.5").stdout)
        box = service("_ssh._tcp", "box", "box", BOX)
        with announced(boards[BOX], BOX, box):
            until(lambda: "box.local" in {one.host for one in browse(KINDS, 2.0)}, "the box is heard")
            others = json.loads(discover("--json").stdout)
    assert [(one["mac"], one["addresses"]) for one in alone["found"]] == [(PI, [PLACES[PI]]), (BOARD, [PLACES[BOARD]])]
    [said] = alone["hindrances"]
    assert said.startswith(f"mDNS seems blocked by the network: {PLACES[PI]} answers ARP with a Pi's MAC and accepts SSH")
    [said] = others["hindrances"]
    assert said.endswith("avahi-daemon is stopped, or Wi-Fi loses multicast")


@isolated
def test_without_a_firewall_ones_own_question_is_heard() -> None:
    with switch_with_boards():
        until(lambda: check_mdns_reception(1.0) == (MdnsReception("eth0", Echo.HEARD),), "it is looped back")
