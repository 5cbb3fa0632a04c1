"""The sizes that `up` offers for the volume of an app."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.controller.plan.preflight import TIMES_UNPACKED, too_full
from picluster.core.conditions.reasons import Code, reason
from picluster.core.model.services import Run, ServiceState
from picluster.core.model.snapshot import DataView, ServiceNodeView, ServiceView
from picluster.inventory import load
from picluster.inventory.files import read_inventory
from picluster.provision.facts import Facts
from picluster.provision.plan import Change
from picluster.provision.steps import LoadImage
from picluster.services.commands.app_sizes import fill_of, offers, resized
from tests.provision.example_nodes import BOOKWORM, INVENTORY
from tests.services.compose.test_apps import APP, Desk

GB = 1_000_000_000


def card(free_gb, has_gb):
    return Facts(
        free_bytes=int(free_gb * GB), used_bytes=10 * GB, sizes={"/var/lib/picluster-volumes/news.btrfs": has_gb * GB}
    )


@pytest.mark.parametrize(
    ("keys", "free_gb", "has_gb", "fill", "size_mb"),
    [
        ("", 20, 4, 85, 8_000),
        ('size = "4 GB"  # for now', 2, 4, 85, 5_000),
        ('size = "20 GB"', 9.5, 0, 0, 6_000),
        ("", 20, 4, 60, None),
        ("", 20, 0, 0, None),
        ("", 0.5, 4, 85, None),
        ('size = "6 GB"', 20, 4, 85, None),
        ('size = "20 GB"', 9.5, 4, 85, None),
    ],
)
def test_it_grows_or_begins_as_far_as_the_fullest_card_allows(tmp_path, keys, free_gb, has_gb, fill, size_mb):
    desk = Desk(tmp_path).keys(keys)
    facts = {"pi1": card(100, has_gb), "pi2": card(free_gb, has_gb)}
    found = list(offers(read_inventory(desk.path), facts, {"news-db": fill}))
    assert [offer.size_mb for offer in found] == ([size_mb] if size_mb else [])
    for offer in found:
        desk.write({"home.toml": resized(desk.path.read_text(), offer)})
        assert desk.services()["news-db"].volumes[0].size_mb == size_mb


@pytest.mark.parametrize(
    ("warnings", "fill"),
    [((), 12), ((reason(Code.VOLUME_LOW, "news", 85),), 85), ((reason(Code.VOLUME_FULL, "news"),), 100)],
)
def test_a_warning_counts_before_the_figure_has_followed_it(warnings, fill):
    running = ServiceNodeView("pi1", ServiceState.RUNNING, reasons=warnings)
    assert fill_of(ServiceView("news-db", "", Run.ONCE, "news", (running,), data=DataView(fill_percent=12))) == fill


def test_nothing_is_offered_while_a_card_is_unknown(tmp_path):
    assert not list(offers(read_inventory(Desk(tmp_path).path), {"pi1": card(100, 4)}, {"news-db": 90}))


def test_a_card_without_the_room_names_the_key_of_the_app(tmp_path):
    desk = Desk(tmp_path).write({"home.toml": INVENTORY + APP})
    facts = replace(BOOKWORM, space={"/var/lib/picluster-volumes": GB})
    context = SimpleNamespace(inventory=read_inventory(desk.path), node=SimpleNamespace(name="pi1"), facts=facts)
    assert "Lower size in [apps.news]" in too_full(context, [Change("services", "news", "missing", ())])


def test_a_layer_counts_once_and_not_if_the_node_has_it():
    layer = SimpleNamespace(digest="a" * 64, size=GB)
    changes = [Change("services", name, "missing", (LoadImage(name, name, name, b"", (layer,)),)) for name in "abc"]
    node, inventory = SimpleNamespace(name="pi1"), load(INVENTORY, "home.toml")

    def said(**facts):
        return too_full(SimpleNamespace(inventory=inventory, node=node, facts=replace(BOOKWORM, **facts)), changes)

    assert said(free_bytes=TIMES_UNPACKED * GB) == said(free_bytes=GB, blobs={layer.digest}) == ""
    assert "MB are needed" in said(free_bytes=GB)
