"""`move --balance` offers the Pis that no app may run on yet, and its edit lets the apps run there."""

from dataclasses import replace

import pytest

from picluster.controller.cluster.more_nodes import add_targets, list_further_nodes, list_sections, may_run_on
from picluster.controller.commands.address_holder import is_addition_needed
from picluster.controller.commands.balance import list_offers
from picluster.core.balance import PlannedMove
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.snapshot import NodeState
from picluster.errors import PiclusterError
from picluster.inventory import load
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import StoredInventory
from tests.controller.commands.test_balance import house
from tests.services.links.homes import write_home

TWO = 'nodes = ["pi1", "pi2"]\n'
DATA = "web: {image: a, volumes: ['./data:/data']}"
UNIT = '[addresses.diary]\naddress = "192.168.1.90"\n[services.diary]\nunit = "d.service"\naddress = "diary"\n'
UNIT += f'volumes = ["diary"]\n[volumes.diary]\n{TWO}keep = "10 s"\n'
MOVABLE = {
    "an app with data": {"a": (DATA, TWO)},
    "an app without mounts": {"a": ("web: {image: a}", TWO)},
    "an app without the key": {"a": (DATA, "")},
    "two apps at one address": {"a": (DATA, TWO), "b": (DATA, f'address = "a"\n{TWO}')},
    "a neighbour without the key": {"a": (DATA, TWO), "b": (DATA, 'address = "a"\n')},
    "two containers": {"a": (f"{DATA}, db: {{image: b}}", TWO)},
    "a unit": {"a": (DATA, TWO + UNIT)},
}
TIED = {
    "a device": ("web: {image: a, devices: ['/dev/ttyUSB0:/dev/ttyUSB0']}", TWO),
    "a share": ("web: {image: a, volumes: ['/mnt/nas:/data']}", f'{TWO}shares = ["/mnt/nas"]'),
    "a mirror": (DATA, f'{TWO}keep = "every write"'),
    "no replica": (DATA, 'nodes = ["pi1"]\nkeep = "here"'),
    "one node": ("web: {image: a}", 'nodes = ["pi1"]'),
    "disks": (DATA, f'{TWO}disks = {{ pi1 = "A", pi2 = "B" }}'),
}


def list_installed_sections(path):
    tables = StoredInventory.read(read_for_nodes(path)[1].decode()).tables
    return {(kind, name): keys for kind in ("addresses", "volumes", "services") for name, keys in tables[kind].items()}


@pytest.mark.parametrize("case", MOVABLE)
def test_the_edit_lets_the_services_run_there_and_changes_nothing_else(tmp_path, case):
    inventory = write_home(tmp_path, **MOVABLE[case])
    path = tmp_path / "home.toml"
    address = "diary" if case == "a unit" else "a"
    before = list_installed_sections(path)
    assert list_further_nodes(inventory, address) == ["pi3"]
    path.write_text(add_targets(path.read_text(), inventory, [PlannedMove(address, (), "pi1", "pi3", 0)]))
    edited = load(path.read_text(), str(path))
    assert all(may_run_on(edited, address, node) for node in ("pi1", "pi2", "pi3"))
    assert list_further_nodes(edited, address) == []
    after = list_installed_sections(path)
    assert {name for name in before | after if before.get(name) != after.get(name)} <= list_sections(edited, address)


@pytest.mark.parametrize("case", TIED)
def test_an_app_that_depends_on_its_pis_gets_no_other(tmp_path, case):
    assert list_further_nodes(write_home(tmp_path, a=TIED[case]), "a") == []


def offers_of(tmp_path, places, **changes):
    inventory = write_home(tmp_path, **dict.fromkeys(places, (DATA, TWO)))
    snapshot = house(places, **changes)
    addresses = tuple(
        replace(view, candidates=("pi1", "pi2"), successors=tuple({"pi1", "pi2"} - {view.holder}), priorities=(100, 100))
        for view in snapshot.addresses
    )
    return [(move.source, move.target) for move in list_offers(replace(snapshot, addresses=addresses), inventory)]


@pytest.mark.parametrize(
    ("holders", "offers"),
    [("11", []), ("12", []), ("111", [("pi1", "pi3")]), ("1122", [("pi1", "pi3")]), ("112", [("pi1", "pi3")])],
)
def test_an_edit_is_offered_only_if_it_makes_the_spread_more_even(tmp_path, holders, offers):
    assert offers_of(tmp_path, {app: f"pi{number}" for app, number in zip("abcd", holders, strict=False)}) == offers


@pytest.mark.parametrize("node", [{"maintenance_s": 0}, {"reasons": (make_reason(Code.LINK_LOSSY, 20),)}])
def test_a_pi_in_maintenance_or_with_a_lossy_link_is_not_offered(tmp_path, node):
    assert offers_of(tmp_path, dict.fromkeys("abc", "pi1"), node=node) == []


def test_nothing_is_offered_while_a_pi_is_away(tmp_path):
    inventory = write_home(tmp_path, **dict.fromkeys("abc", (DATA, TWO)))
    snapshot = house(dict.fromkeys("abc", "pi1"), address={"successors": ()})
    assert list_offers(snapshot, inventory)
    away = tuple(replace(node, state=NodeState.SILENT) if node.name == "pi2" else node for node in snapshot.nodes)
    assert list_offers(replace(snapshot, nodes=away), inventory) == []


@pytest.mark.parametrize("case", MOVABLE)
def test_a_move_offers_an_unlisted_pi(tmp_path, case):
    inventory = write_home(tmp_path, **MOVABLE[case])
    address = "diary" if case == "a unit" else "a"
    assert [node for node in ("pi1", "pi2", "pi3", "pi9") if is_addition_needed(inventory, address, node)] == ["pi3"]


def test_a_move_of_an_app_that_depends_on_its_pis_names_the_key(tmp_path):
    with pytest.raises(PiclusterError, match=r"Add pi3 to `nodes` in \[apps.a\]"):
        is_addition_needed(write_home(tmp_path, a=TIED["a device"]), "a", "pi3")
