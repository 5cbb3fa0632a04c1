"""The data of volumes that have left the inventory: what a node reports, and its deletion."""

import json

import pytest

from picluster.core.model.containers import Volume
from picluster.core.model.serialization import to_plain
from picluster.inventory import load
from picluster.provision.remote.node import Node
from picluster.services.commands.leftover_data import describe_card_usage, find_deletable_folder, find_leftover_volumes
from picluster.services.volume_data.kept_data import read_volume_traces
from picluster.volumes.remote.delete_volume import delete_volume_data
from picluster.volumes.remote.holdings import RECORDS, REMOVED_VOLUMES_FILE, VOLUMES_ROOT, report_holdings
from picluster.volumes.system.kept_data import UPDATE_COPIES
from tests.apps.compose.folder import HOME

STAYS = """
[addresses.web]
address = "192.168.1.9"
[services.stays]
image = "a"
address = "web"
volumes = ["news-2"]
[volumes.news-2]
nodes = ["pi1", "pi2"]
keep = "10 s"
"""


def traces_on(node, paths):
    return read_volume_traces(report_holdings(node, paths))


@pytest.mark.needs("root", "unshare")  # util-linux, which has losetup
def test_only_the_named_volume_is_deleted_and_forgotten(tmp_path):
    node, inventory = Node(str(tmp_path)), load(HOME + STAYS, "home.toml")
    node.locate(f"{VOLUMES_ROOT}/news").mkdir(parents=True)
    node.locate(REMOVED_VOLUMES_FILE).parent.mkdir(parents=True)
    node.locate(REMOVED_VOLUMES_FILE).write_text(json.dumps({"news": to_plain(Volume("news", "/srv/news", ("pi1",), 10))}))
    node.locate(RECORDS).write_text(json.dumps({name: [1, 2, "pi1", ["pi1"]] for name in ("news", "news-2")}))
    for name in ("news", "news-2"):
        node.locate(f"{VOLUMES_ROOT}/{name}.btrfs").write_bytes(bytes(2_000_000))
    holdings = {"pi1": traces_on(node, [])}
    [left] = find_leftover_volumes(inventory, holdings).values()
    assert (left.name, [*describe_card_usage(left, holdings)]) == ("news", ["2.0 MB on pi1"])
    for _ in range(2):
        delete_volume_data(node, "news")
    has = traces_on(node, [])
    assert (find_leftover_volumes(inventory, {"pi1": has}), [*has.files_mb], [*has.recorded]) == (
        {},
        ["news-2.btrfs"],
        ["news-2"],
    )


def test_a_plain_folder_is_deleted_only_if_picluster_chose_it_and_nothing_else_uses_it(tmp_path):
    node, inventory = Node(str(tmp_path)), load(HOME + STAYS, "home.toml")
    left = Volume("news", "/srv/news", ("pi1",))
    node.locate("/srv/news/old").mkdir(parents=True)
    [told] = describe_card_usage(left, {"pi1": traces_on(node, [left.path])})
    assert told.endswith(" in /srv/news on pi1")
    delete_volume_data(node, "news", folder=find_deletable_folder(left, inventory))
    assert list(node.locate("/srv").iterdir()) == []
    assert not find_deletable_folder(Volume("photos", "/mnt/photos", ("pi1",)), inventory)
    assert not find_deletable_folder(left, load(HOME + STAYS + 'path = "/srv/news/inner"', "home.toml"))


def test_its_spool_notes_and_saved_copies_go_with_a_volume(tmp_path):
    node = Node(str(tmp_path))
    notes = [f"{VOLUMES_ROOT}/{{}}.{kind}" for kind in ("spool", "first", "accepted")]
    places = [*notes, f"{UPDATE_COPIES}/{{}}/before-1/file"]
    files = {name: {node.locate(place.format(name)) for place in places} for name in ("news", "news-2")}
    for file in files["news"] | files["news-2"]:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    delete_volume_data(node, "news")
    assert {file for file in tmp_path.rglob("*") if file.is_file()} == files["news-2"]
