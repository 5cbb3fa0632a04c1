"""A new address holds for every version of an app: for the one that an undo leaves, and for the one of a rollback."""

import pytest

from picluster.agent.entry import write_address_note
from picluster.core.model.present_addresses import NOTE_NAME
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import load_installed
from picluster.provision.remote.places import INVENTORY
from picluster.runtime.system.network.addresses import use_present_addresses
from picluster.runtime.unit_settings import Ports, UnitSettings, format_settings_lines
from picluster.services.containers.install import format_container_unit
from picluster.services.rehearsals.system import update_rehearsal
from picluster.services.updates.record import TrialEnding, TrialResult
from picluster.services.updates.requests import GetLastUpdate, StageRollback
from tests.podman import settings_of
from tests.services.updates.played_pi import HOME, Behaviour, app
from tests.support.tables import cases

INVENTORY_TEXT = """[cluster]
name = "home"
[nodes]
pi1.address = "{net}.21"
pi2.address = "{net}.22"
pi3.address = "{net}.23"
[addresses]
proxy.address = "{net}.{proxy}"
[apps.shop]
compose = "shop/compose.yml"
address = "{net}.{shop}"
nodes = ["pi1", "pi2"]
calls = ["notes"]
[apps.notes]
compose = "notes/compose.yml"
address = "{net}.{notes}"
nodes = ["pi1", "pi2"]
[services.box]
image = "example/box:1"
address = "proxy"
ports = ["81:80"]
ports_at = "address"
options = ["--publish=198.51.100.7:82:82"]
[sites]
address = "proxy"
"shop.home" = {{ service = "shop/admin", port = 9000 }}
"""
COMPOSE = {
    "shop": """services:
  web: {image: example/web:1, ports: ["8080:80", "53:53/udp", "127.0.0.1:5000:5000", "172.17.0.1:5001:5001"]}
  admin: {image: example/admin:1}
""",
    "notes": 'services: {web: {image: example/web:1, ports: ["8080:80"]}}',
}
PLACES = {"net": "192.0.2", "proxy": 200, "shop": 201, "notes": 202}


def read_home(folder, **places):
    for name, text in COMPOSE.items():
        (folder / name).mkdir(exist_ok=True)
        (folder / name / "compose.yml").write_text(text)
    (folder / "home.toml").write_text(INVENTORY_TEXT.format_map(PLACES | places))
    return load_installed(read_for_nodes(folder / "home.toml")[1].decode())


def render(inventory):
    containers = (service for service in inventory.services if service.container)
    return {one.name: settings_of(format_container_unit(one, one.container, "0" * 64)) for one in containers}


@cases(
    "places",
    {
        "another address": {"shop": 210},
        "two apps exchange their addresses": {"shop": 202, "notes": 201},
        "an app that it calls moves": {"notes": 210},
        "the reverse proxy moves": {"proxy": 210},
        "another subnet": {"net": "203.0.113"},
    },
)
def test_an_earlier_unit_starts_like_one_that_was_written_for_the_new_addresses(tmp_path, places):
    earlier = render(read_home(tmp_path))
    inventory = read_home(tmp_path, **places)
    assert earlier != render(inventory)
    write_address_note(tmp_path, inventory)
    for units in (earlier, render(inventory)):
        started = {name: use_present_addresses(name, unit, str(tmp_path / NOTE_NAME)) for name, unit in units.items()}
        for name, wanted in render(inventory).items():
            assert list(format_settings_lines(started[name])) == list(format_settings_lines(wanted))


@cases(
    "note",
    {
        "no note": None,
        "a damaged one": '{"web": ["192.0',
        "no entry": "{}",
        "more than an address": '{"web": ["192.0.2.9 accept", "", []]}',
    },
)
def test_without_a_valid_note_the_unit_counts(tmp_path, note):
    if note:
        (tmp_path / NOTE_NAME).write_text(note)
    settings = UnitSettings("id", "podman", ports=[Ports(80, 80, 1, "tcp", "192.0.2.1")])
    assert use_present_addresses("web", settings, str(tmp_path / NOTE_NAME)) == settings


AT_ADDRESS = app("wiki") + 'ports = ["8001"]\nports_at = "address"\n'
MOVED = HOME.replace("192.0.2.50", "192.0.2.51") + AT_ADDRESS


def stage_with_new_address(pi):
    """`up` has installed the inventory by then."""
    offer = pi.make_offer(inventory=MOVED)
    pi.put(INVENTORY, MOVED)
    pi.stage(inventory=offer.inventory, inventory_before=offer.inventory_before)


@pytest.mark.slow
def test_an_undo_finds_the_earlier_version_at_the_new_address(pi_with):
    pi = pi_with(AT_ADDRESS)
    pi.behaviours["wiki", "new"] = Behaviour(crashes_s=2)
    stage_with_new_address(pi)
    result = pi.attempt()
    assert (result.verdict, result.is_down, pi.serving) == (TrialEnding.UNDONE, False, {"wiki": "old"})


@pytest.mark.slow
def test_a_rollback_does_too_and_says_so(pi_with):
    pi = pi_with(AT_ADDRESS)
    stage_with_new_address(pi)
    assert pi.attempt().verdict is TrialEnding.PROVEN
    assert "new address 192.0.2.51. To go back to 192.0.2.50" in pi.send(GetLastUpdate("wiki", ("wiki",))).address_note
    pi.send(StageRollback("wiki", "back", 9, with_data=True))
    assert (pi.attempt("back").verdict, pi.serving) == (TrialEnding.PROVEN, {"wiki": "old"})


@pytest.mark.slow
@pytest.mark.parametrize(("proxy", "starts"), [("192.0.2.60", []), ("192.0.2.61", [("wiki", "old", "old")])])
def test_after_a_failed_rehearsal_a_container_restarts_only_to_admit_a_proxy_that_has_moved(
    pi_with, monkeypatch, proxy, starts
):
    site = 'door_ports = ["9000"]\n[addresses.proxy]\naddress = "{}"\n[sites]\naddress = "proxy"\n'
    site += '[sites."a.home"]\nservice = "wiki"\nport = 9000\n'
    pi = pi_with(app("wiki") + site.format("192.0.2.60"))
    monkeypatch.setattr(
        update_rehearsal, "rehearse_update", lambda *_arguments, **_options: TrialResult(TrialEnding.REFUSED)
    )
    pi.stage(services=app("wiki") + site.format(proxy))
    assert pi.attempt(rehearse=True).verdict is TrialEnding.REFUSED
    pi.wait(2)
    assert pi.starts == starts
