"""Each key of the inventory works on a fresh card at the first attempt, and takes effect by one `up` on a running node."""

import random
from contextlib import suppress
from fnmatch import fnmatch

import pytest

from picluster.agent.install.agent import INVENTORY
from picluster.backup import places as backups
from picluster.controller.plan.parts import PARTS
from picluster.errors import PiclusterError
from picluster.inventory.keys import collect_inventory_keys
from tests.controller.keys import table
from tests.controller.keys.home import Home, apply_parts, make_cards, run_up
from tests.controller.keys.leftovers import LEFTOVER
from tests.controller.keys.table import ROWS, merge, parse, remove

BASE = parse(table.BASE)
STOCK = {name: node.describe_state() for name, node in make_cards().items()}


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    return Home(tmp_path_factory.mktemp("home"), table.FILES, table.SECRETS)


def list_kept_backup_keys(inventory):
    """They outlast the last app with data, so that its backups can be listed."""
    has_data = any(backups.list_backed_up_services(inventory, name) for name in inventory.node_names)
    paths = (backups.PASSWORD, backups.KEY, backups.KNOWN_HOSTS, backups.ENVIRONMENT)
    return {f"file {path}" for path in paths if inventory.backup and not has_data}


def compare_with_fresh_cards(home, edition, nodes):
    differences = []
    kept = list_kept_backup_keys(edition.inventory)
    for name, fresh_node in home.set_up_fresh_cards(edition).items():
        state = nodes[name].describe_state()
        fresh = fresh_node.describe_state()
        for item in sorted(item for item in {*state, *fresh} if state.get(item) != fresh.get(item)):
            if not ((LEFTOVER.fullmatch(item) or item in kept) and fresh.get(item) == STOCK[name].get(item)):
                kind = "lacks" if item not in state else "has another" if item in fresh else "has"
                differences.append(f"{name} {kind} {item}")
    assert not differences, " | ".join(differences)


def edit(home, nodes, settings, *, undoes=True):
    edition = home.read(settings)
    run_up(edition, nodes, undoes=undoes)
    compare_with_fresh_cards(home, edition, nodes)


def is_valid(home, settings):
    with suppress(PiclusterError):
        return bool(home.read(settings))
    return False


def describe_effect(nodes):
    """What the agents have understood, and all files but those that have the inventory's text."""
    return [
        (node.agent_inventory, {path: file for path, file in node.files.items() if path != INVENTORY and ".enc" not in path})
        for node in nodes.values()
    ]


def test_each_key_has_a_row():
    keys = {f"{section}.{key}" for section, keys in collect_inventory_keys().items() if section for key in keys}
    paths = [row.path for row in ROWS]

    def has_row(key):
        parts = key.split(".")
        return any(len(path) == len(parts) and all(map(fnmatch, path, parts)) for path in paths)

    assert sorted(key for key in keys if not has_row(key)) == [], "add a row to tests/controller/keys/table.py"


@pytest.mark.parametrize("undoes", [True, False])
def test_all_sections_come_and_go_together(home, undoes):
    nodes = home.set_up_fresh_cards(home.read(BASE))
    for settings in (parse(table.EVERYTHING), BASE, parse(table.EVERYTHING)):
        edit(home, nodes, settings, undoes=undoes)


def test_a_new_card_joins_running_nodes(home):
    """As with `node add` and `node replace`."""
    settings = parse(table.EVERYTHING)
    for name, card in make_cards().items():
        edit(home, home.set_up_fresh_cards(home.read(settings)) | {name: card}, settings)


def test_new_cards_get_their_agents_before_their_services(home):
    """As with `recover`."""
    settings = parse(table.EVERYTHING)
    nodes = make_cards()
    apply_parts(home.read(settings), nodes, [part for part in PARTS if part != "services"])
    edit(home, nodes, settings)


@pytest.mark.scenario
@pytest.mark.parametrize("undoes", [True, False])
@pytest.mark.parametrize("row", ROWS, ids=lambda row: row.key)
def test_a_key_is_set_changed_and_removed(home, row, undoes):
    without = remove(row.prepare(BASE), row.path)
    without = without if is_valid(home, without) else BASE
    nodes = home.set_up_fresh_cards(home.read(without))
    effects = []
    for value in row.values:
        edit(home, nodes, row.set(BASE, value), undoes=undoes)
        effects.append(describe_effect(nodes))
    edit(home, nodes, without, undoes=undoes)
    assert len(effects) == 1 or effects[0] != effects[1] or row.key in table.WITHOUT_EFFECT, (
        "the nodes do not notice the value"
    )


def draw_edit(chance, settings):
    row = chance.choice(ROWS)
    if chance.random() < 0.65:
        return row.set(settings, chance.choice(row.values))
    path = [chance.choice(sorted(settings))]
    value = settings[path[0]]
    while isinstance(value, dict) and value and chance.random() < 0.7:
        path.append(chance.choice(sorted(value)))
        value = value[path[-1]]
    if path[0] == "services" and path[-1] == "packages":
        return settings  # they bring its unit
    return merge(BASE, remove(settings, path))


@pytest.mark.scenario
@pytest.mark.parametrize("seed", range(6))
def test_a_history_of_edits(home, seed):
    chance = random.Random(seed)
    settings = parse(table.EVERYTHING) if seed % 2 else BASE
    nodes = home.set_up_fresh_cards(home.read(settings))
    for _ in range(25):
        for _ in range(chance.choice((1, 1, 3))):
            edited = draw_edit(chance, settings)
            settings = edited if is_valid(home, edited) else settings
        edit(home, nodes, settings, undoes=chance.random() < 0.7)
