"""The nodes' inventory describes containers by their fields, and says the same as one that is stored in format 1."""

import subprocess
import sys
import tomllib
from dataclasses import replace
from pathlib import Path

import pytest

import picluster
from picluster.controller.cluster.installed_inventory import find_installed_services
from picluster.controller.edits.outdated_copies import digest_inventory
from picluster.errors import InventoryError
from picluster.inventory import load
from picluster.inventory.files import read_for_nodes
from picluster.inventory.loader import load_for_nodes
from picluster.inventory.stored import StoredInventory, load_installed, read_app_files
from picluster.provision.remote.places import INVENTORY
from picluster.provision.remote.steps.files import Write
from picluster.services.containers.private_values import collect_all_values, load_revealed
from tests.controller.keys.home import Edition, run_up
from tests.services.private.example import MARK, Example
from tests.services.private.test_hidden_values import hold
from tests.support.format_1 import convert_to_format_1

BOX = '[cluster]\nname = "home"\n[nodes.pi1]\n[services.box]\nimage = "box"\nrun = "everywhere"\n'


@pytest.fixture
def example(tmp_path):
    return Example(tmp_path)


@pytest.fixture
def typed(example):
    return example.nodes["pi1"].files[INVENTORY].content


def test_an_app_reaches_the_nodes_without_podmans_words(typed):
    tables = tomllib.loads(typed.decode())
    web = tables["services"]["notes-web"]
    assert (tables["format"], "options" in web, web["volumes"]) == (2, False, ["notes/data:/data"])
    assert web["container"]["layer"] == {"volume": "notes", "path": "_layers/notes-web"}
    assert [host["name"] for host in web["container"]["network"]["implied_hosts"]] == ["notes-web-1", "notes-db-1"]
    assert tables["app_files"]["notes"]["compose"] == "notes/compose.yml"
    assert b"# picluster" not in typed
    assert MARK.encode() not in typed


@pytest.mark.slow
def test_a_node_loads_no_parser_of_options_for_apps(typed):
    text = StoredInventory.read(typed.decode()).with_services({}, without=["box"]).to_text()
    program = "import sys, picluster.inventory as i; i.load(sys.stdin.read(), ''); print(*sys.modules)"
    loaded = subprocess.run([sys.executable, "-c", program], input=text, capture_output=True, text=True, check=True).stdout
    assert ("sections.description" in loaded, "option_reader" in loaded) == (True, False)


def test_both_formats_say_the_same(example, typed):
    earlier = convert_to_format_1(typed).decode()
    tables = tomllib.loads(earlier)
    assert {"format", "app_files", "container"}.isdisjoint([*tables, *tables["services"]["notes-web"]])
    assert load_installed(earlier) == load_installed(typed.decode())
    assert read_app_files(earlier) == read_app_files(typed.decode())
    assert digest_inventory(earlier) == digest_inventory(typed.decode())
    assert StoredInventory.read(earlier).to_text() == earlier, "an edit on the way to the node keeps the format"
    inventory = read_for_nodes(example.path)[0]
    for text in (earlier, typed.decode()):
        revealed = load_revealed(text, values := collect_all_values(inventory.services))
        assert collect_all_values(revealed.services) == values


def test_the_change_of_format_is_no_edit_and_touches_no_service(example, typed):
    for node in example.nodes.values():
        node.do(Write(INVENTORY, convert_to_format_1(typed)))
    inventory, content = read_for_nodes(example.path)
    assert find_installed_services(map(hold, example.nodes.values()), content, inventory=inventory).differences == ()
    edition = Edition(example.path)
    plans, _ = edition.survey(example.nodes)
    assert {change.part for plan in plans for change in plan.changes if change.steps} == {"agent"}
    run_up(edition, example.nodes)
    assert example.nodes["pi3"].files[INVENTORY].content == typed


@pytest.mark.parametrize("convert", [bytes, convert_to_format_1])
def test_a_copy_from_a_node_is_an_inventory_also_when_its_app_is_added_again(example, typed, convert):
    copy = convert(typed).decode()
    inventory, content = load_for_nodes(copy, str(example.path))
    assert inventory.services == load_installed(typed.decode()).services
    assert convert_to_format_1(content).count(b"picluster.implied-hosts") == 2
    stored = StoredInventory.read(copy)
    emptied = replace(stored, tables={kind: stored.tables[kind] for kind in ("cluster", "nodes")}).to_text()
    app = '[apps.notes]\ncompose = "notes/compose.yml"\naddress = "192.168.1.204"\n'
    assert load_installed(load_for_nodes(emptied + app, str(example.path))[1].decode()).services


@pytest.mark.parametrize(
    "value",
    [
        "{ usr = 'secret' }",
        "{ network = { adress = 'secret' } }",
        "{ ulimits = [{ name = 'secret', soft = 1 }] }",
        "{ labels = [['secret']] }",
        "{ groups = 'secret' }",
        "{ command = ['secret'] }",
        "{ layer = 'secret' }",
    ],
)
def test_a_wrong_description_is_one_mistake_that_quotes_no_value(value):
    with pytest.raises(InventoryError) as raised:
        load(f"{BOX}container = {value}", "home.toml")
    assert [mistake.key for mistake in raised.value.mistakes] == ["services.box.container"]
    assert "secret" not in str(raised.value)


def test_the_priority_of_an_app_reaches_the_nodes_through_three_files(example):
    example.edit("home.toml", "[apps.notes]\n", "[apps.notes]\npriority = 7\nservices.web.priority = 9\n")
    services = load_installed(read_for_nodes(example.path)[1].decode()).services
    assert {service.name: service.priority for service in services} == {"box": 0, "notes-web": 9, "notes-db": 7}
    package = Path(picluster.__file__).parent
    patterns = (
        "*/inventory.py",
        "apps/compose/app_*.py",
        "inventory/service*",
        "services/sections/*",
        "core/model/services.py",
    )
    files = (file for pattern in patterns for file in package.glob(pattern) if file.suffix == ".py")
    naming = {file.name for file in files if "priority" in file.read_text(encoding="utf-8")}
    assert naming == {"service_spec.py", "resolution.py", "services.py"}
