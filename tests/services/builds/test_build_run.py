"""From an edit to a pin, with the real Podman on a node that is a folder."""

import json
import re
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.errors import PiclusterError
from picluster.inventory.apps import builds_of
from picluster.inventory.files import read_inventory
from picluster.provision.commands.console import LogWatcher
from picluster.provision.facts import Facts
from picluster.provision.nodes.pool import NodePool
from picluster.provision.nodes.prompts import Prompts
from picluster.provision.remote.steps.images import VERSION
from picluster.services.builds.commands.build_run import BuildRun
from picluster.services.builds.commands.review import BuildReview, BuildScope
from picluster.services.builds.pins import BASES
from picluster.services.builds.system.workshop import Workshop
from picluster.services.commands.container_images import open_container_images
from tests.apps.compose.folder import HOME
from tests.podman import Podman
from tests.services.builds.local_node import ARCHITECTURE, BASE, IMAGE, NEEDS, local_node, make_base
from tests.services.builds.test_review import APP

DOCKERFILE = "FROM busybox:1\nCOPY app /app\nRUN sh /app\nVOLUME /data\n"


@pytest.fixture
def node(monkeypatch):
    with local_node() as node:
        monkeypatch.setenv("XDG_CACHE_HOME", str(node.cache))
        Workshop(node.root).locate_context(IMAGE).mkdir(parents=True)
        (node.place / "home.toml").write_text(HOME + APP)
        (node.context / "compose.yml").write_text("services:\n  web:\n    build: .\n  worker:\n    build: .\n")
        (node.context / "Dockerfile").write_text(DOCKERFILE)
        base = make_base()
        images = open_container_images(node.place / "home.toml", print)
        for content in (base.manifest, *(part.data for part in base.parts)):
            images.registry.add(content)
        images.keep({IMAGE + BASES: f"{BASE}@{base.release}"})
        yield node


def load(image, place):
    """Give the image to another Podman as a node would, and return its ID there."""
    (place / "image").mkdir()
    files = {
        "version": VERSION,
        "manifest.json": image.manifest,
        **{one.digest: b"".join(one.pieces()) for one in image.parts},
    }
    for name, content in files.items():
        (place / "image" / name).write_bytes(content)
    return Podman(place).run("podman", "pull", "--quiet", f"dir:{place}/image").strip()


def deploy(node, script, *, is_forced=False, is_verbose=True):
    """Build what `up` would, and return the list of images."""
    (node.context / "app").write_text(script)
    path = node.place / "home.toml"
    inventory = read_inventory(path)
    images = open_container_images(path, print)
    review = BuildReview(path, images)
    facts = {"pi1": Facts(architecture=ARCHITECTURE, packages={"podman": "4.3.1"})}
    review.review(builds_of(inventory).values(), inventory, facts, BuildScope([IMAGE], [IMAGE], is_forced))
    watcher = LogWatcher(inventory.nodes)
    with NodePool(lambda _node: node, Prompts(watcher)) as pool:
        session = SimpleNamespace(pool=pool, inventory=inventory, watcher=watcher)
        BuildRun(session, images, is_quiet=False, is_verbose=is_verbose).build_and_pin(review.outdated)
    image = images.find_obtainable_image(IMAGE, facts["pi1"])
    assert load(image, Path(tempfile.mkdtemp(dir=node.place))) == image.number
    return json.loads(path.with_suffix(".images.json").read_text())


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_only_a_new_image_changes_the_pin(node, capsys):
    first = deploy(node, "echo one")
    assert (first[f"{IMAGE} volumes"], "    one\n" in capsys.readouterr().err) == ("/data", True)

    with pytest.raises(
        PiclusterError, match=r"(?s)pi1 could not build shop-web and shop-worker.*Dockerfile:3.*\n    oops\n"
    ):
        deploy(node, "echo oops; exit 1")
    assert json.loads((node.place / "home.images.json").read_text()) == first

    (node.context / "Dockerfile").write_text(f"{DOCKERFILE}# a comment\n")
    capsys.readouterr()
    commented = deploy(node, "echo one", is_verbose=False)
    assert "    STEP" not in capsys.readouterr().err
    assert [key for key in commented if commented[key] != first.get(key)] == [f"{IMAGE} source"]
    assert deploy(node, "echo one", is_forced=True)[f"{IMAGE} earlier"] == first[IMAGE]


@pytest.mark.slow
@pytest.mark.needs(*NEEDS)
def test_later_builds_keep_the_steps_of_a_build_without_the_cache(node, capsys):
    dockerfile = "FROM busybox:1\nRUN cat /proc/sys/kernel/random/uuid >/packages\nCOPY app /app\nRUN sh /app\n"
    (node.context / "Dockerfile").write_text(dockerfile)
    for number, is_forced in ((1, False), (1, True), (2, False)):
        deploy(node, f"echo packages $(cat /packages) # {number}", is_forced=is_forced)
    first, forced, later = re.findall(r"    packages (\S+)", capsys.readouterr().err)
    assert first != forced == later
