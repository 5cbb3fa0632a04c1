"""What `up` says if a card lacks the room for an app."""

from dataclasses import replace
from types import SimpleNamespace

from picluster.controller.plan.preflight import TIMES_UNPACKED, describe_lack_of_space
from picluster.inventory import load
from picluster.inventory.files import read_inventory
from picluster.provision.plan import Change
from picluster.provision.remote.steps.images import LoadImage
from tests.apps.compose.test_apps import APP, Desk
from tests.provision.example_nodes import BOOKWORM, INVENTORY

GB = 1_000_000_000


def test_a_card_without_the_room_names_the_key_of_the_app(tmp_path):
    desk = Desk(tmp_path).write({"home.toml": INVENTORY + APP + 'size = "4 GB"\n'})
    facts = replace(BOOKWORM, space={"/var/lib/picluster-volumes": GB})
    context = SimpleNamespace(inventory=read_inventory(desk.path), node=SimpleNamespace(name="pi1"), facts=facts)
    assert "Lower size in [apps.news]" in describe_lack_of_space(context, [Change("services", "news", "missing", ())])


def test_a_layer_counts_once_and_not_if_the_node_has_it():
    layer = SimpleNamespace(digest="a" * 64, size=GB)
    changes = [Change("services", name, "missing", (LoadImage(name, name, name, b"", (layer,)),)) for name in "abc"]
    node, inventory = SimpleNamespace(name="pi1"), load(INVENTORY, "home.toml")

    def said(**facts):
        return describe_lack_of_space(
            SimpleNamespace(inventory=inventory, node=node, facts=replace(BOOKWORM, **facts)), changes
        )

    assert "MB are needed" in said(free_bytes=TIMES_UNPACKED * GB), "images leave a reserve"
    assert said(free_bytes=TIMES_UNPACKED * GB + GB // 4) == said(free_bytes=GB, blobs={layer.digest}) == ""
    assert "MB are needed" in said(free_bytes=GB)
