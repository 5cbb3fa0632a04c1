"""What `update` and `recover` do for an app that is built."""

import json
from types import SimpleNamespace

from picluster.inventory.files import read_inventory
from picluster.provision.commands.console import QuietWatcher
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from picluster.services.builds.commands.lost_images import describe_lost_images
from picluster.services.builds.commands.review import Cause
from picluster.services.builds.pins import read_wanted_bases
from picluster.services.commands.container_images import open_container_images
from tests.services.builds.test_review import IMAGE, Computer
from tests.services.commands.test_update_images import home  # noqa: F401  a fixture


def test_update_has_the_next_up_build_on_a_newer_base(home, tmp_path):  # noqa: F811
    computer = Computer(tmp_path / "desk")
    computer.images = open_container_images(computer.path, print)
    home.file = computer.path
    base = f"{home.place}/notes:latest"
    computer.pin(bases={base: home.tags["notes", "latest"]})
    assert "up to date" in home.update("shop")
    assert "has no tags" in home.update("shop-web", "--to", "2", code=2)
    home.push("notes", "latest", "newer")
    pins = home.notes
    assert json.loads(home.update("--json", "--dry-run"))["shop-web"]["newer_bases"] == ["notes:latest"]
    assert home.notes == pins
    home.update()
    computer.images = open_container_images(computer.path, print)
    assert computer.review() is Cause.NEWER_BASE
    assert read_wanted_bases(computer.images.notes, IMAGE) == {base: home.tags["notes", "latest"]}


class NewCard:
    def talk(self, _request, _blobs):
        yield {"kind": "result", "value": {"architecture": "arm64"}}

    def close(self):
        pass


def test_a_recovery_names_the_apps_whose_source_it_needs(tmp_path, monkeypatch):
    def describe():
        inventory = read_inventory(computer.path)
        with NodePool(lambda _node: NewCard(), Prompts(QuietWatcher(inventory.nodes))) as pool:
            return [*describe_lost_images(SimpleNamespace(inventory=inventory, path=computer.path, pool=pool), ["pi1"])]

    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "old computer"))
    computer = Computer(tmp_path / "desk")
    computer.images = open_container_images(computer.path, print)
    computer.pin()
    assert describe() == []
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "new computer"))
    assert describe() == [f"shop is built again from {computer.source}, since its image is lost"]
    (computer.source / "Dockerfile").unlink()
    [line] = describe()
    assert line.startswith("! shop needs its source")
    assert str(computer.source / "Dockerfile") in line
