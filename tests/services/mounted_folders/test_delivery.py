"""From a Compose file to the folders in a volume. The node's program runs as it is sent, on this machine."""

import json
import os
import subprocess
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.controller.plan.node_results import add_update_results
from picluster.controller.plan.report import Report
from picluster.errors import PiclusterError, ProvisionError
from picluster.inventory.files import read_inventory
from picluster.provision.nodes.calls import send
from picluster.provision.plan import Change, NodePlan, Plan
from picluster.provision.remote.steps.files import Write
from picluster.runtime.system.mounts import folders
from picluster.runtime.system.mounts.seeds import apply_seed
from picluster.services.install.service_files import read_service_files, seed_name
from picluster.services.mounted_folders.commands.delivery import FolderDelivery
from picluster.services.mounted_folders.protocol import ImageComparison
from picluster.services.mounted_folders.requests import CompareImages
from picluster.services.mounted_folders.system.image_changes import compare_trees
from picluster.services.updates.rollout import UpdateOutcome
from tests.apps.compose.folder import HOME
from tests.runtime.test_seeds import BALLAST, files_in, write

APP = '[apps.site]\ncompose = "compose.yml"\naddress = "192.168.1.60"\nnodes = ["pi1"]\nkeep = "here"\n'


class Node:
    """It stands for the pool, and for its shell on pi1."""

    def run_on_each(self, nodes, task, _silence_s, **_options):
        return {node.name: SimpleNamespace(ok=True, value=task(node, self)) for node in nodes}

    def feed(self, command, pieces, on_line):
        done = subprocess.run(["sh", "-c", command], input=b"".join(pieces), stdout=subprocess.PIPE, check=False)
        for line in done.stdout.decode().splitlines():
            on_line(line)
        return done.returncode


class Project:
    """The inventory is in the project's folder."""

    def __init__(self, top, files, **mounts):
        self.folder, self.volume = top / "project", top / "volume"
        services = {name: {"image": "web:1", "volumes": volumes} for name, volumes in mounts.items()}
        texts = {"home.toml": HOME + APP, "compose.yml": json.dumps({"services": services})}
        write(self.folder, {name: text.encode() for name, text in texts.items()} | files)
        self.volume.mkdir()

    def plan(self):
        """Return the notices and the refusals of a plan that brings all archives."""
        inventory = read_inventory(self.folder / "home.toml")
        self.files = read_service_files(inventory, self.folder / "home.toml", None).files
        self.services = {service.name: service for service in inventory.services}
        seeds = [seed for service in inventory.services for seed in service.seeds]
        changes = [Change("services", "", "", (Write(seed.archive, b""),)) for seed in seeds]
        here = tuple(map(self.move_here, inventory.services))
        self.delivery = FolderDelivery(replace(inventory, services=here), self.folder / "home.toml", self.files, Node())
        facts = SimpleNamespace(stamps={}, agent=SimpleNamespace(holds=["site"]))
        return self.delivery.review(Plan((NodePlan("pi1", tuple(changes)),)), {"pi1": facts})

    def move_here(self, service):
        [volume] = service.volumes
        mounts = (replace(one, source=one.source.replace(volume.path, str(self.volume))) for one in service.container.mounts)
        container = replace(service.container, mounts=tuple(mounts))
        return replace(service, volumes=(replace(volume, path=str(self.volume)),), container=container)

    def up(self, *starting):
        notices, refusals = self.plan()
        assert refusals == []
        self.delivery.send_ahead()
        for seed in (seed for name in starting or self.services for seed in self.services[name].seeds):
            if packed := self.files[seed_name(seed)].content:
                apply_seed(self.volume, seed.path, packed)
        return notices


@pytest.fixture(autouse=True)
def _attributes(tmp_path, monkeypatch):
    monkeypatch.setattr(folders.Folder, "sync", lambda _folder: None)
    try:
        os.setxattr(tmp_path, "user.probe", b"")
    except (OSError, AttributeError):
        pytest.skip("this file system has no extended attributes")


pytestmark = pytest.mark.slow


@pytest.mark.parametrize("extra", [{}, {"ballast": BALLAST}], ids=["small", "large"])
def test_a_project_with_the_inventory_arrives_without_it_and_a_conflict_names_its_cure(tmp_path, monkeypatch, extra):
    files = {"main.py": b"1", "home.toml.old": b"", "home.secrets/cluster.key": b"key"} | extra
    project = Project(tmp_path, files, web=[".:/app"])
    monkeypatch.chdir(project.folder)
    size, *held_back = project.up()
    assert ("(2.1 MB) is copied" in size, "home.secrets" in "".join(held_back)) == (bool(extra), True)
    assert sorted(files_in(project.volume / "project")) == ["compose.yml", "main.py"]
    write(tmp_path, {"project/main.py": b"2", "volume/project/main.py": b"3"})
    [refusal] = project.plan()[1]
    assert refusal.reason == "both you and site have changed ./main.py"
    assert refusal.way.endswith("To use yours: picluster cp main.py site-web:/app/main.py")


def test_mounts_within_a_mount_arrive_with_the_container_that_needs_them_and_keep_their_own_rules(tmp_path):
    files = {"main": b"1", "data/note": b"1", "conf/site": b"1", "node_modules/x": b"1"}
    project = Project(tmp_path, files, web=[".:/app", "/app/node_modules"], db=["./data:/d"], proxy=["./conf:/c:ro"])
    project.up("site-db")
    assert list(files_in(project.volume / "project")) == ["data/note"]
    project.up("site-proxy")
    assert sorted(files_in(project.volume / "project")) == ["compose.yml", "conf/site", "data/note", "main"]
    write(project.volume / "project", {"data/real": b"1", "conf/generated": b"1"})
    write(project.folder, dict.fromkeys(files, b"2"))
    project.up()
    found = files_in(project.volume / "project")
    assert [found[name] for name in ("main", "conf/site", "data/note")] == [b"2", b"2", b"1"]
    hidden = project.delivery.report(())
    lines = add_update_results(Report((), 0.0), [UpdateOutcome(("site-web",), title="site")], hidden).updates
    assert (lines[0][:14], "project/data/note" in lines[1]) == ("! site updated", True)


def test_an_edit_that_does_not_fit_changes_nothing(tmp_path, monkeypatch):
    project = Project(tmp_path, {"www/ballast": BALLAST}, web=["./www:/www"])
    project.plan()
    [folder] = project.delivery._folders
    inspect = type(folder).inspect

    def inspect_a_full_volume(self, *arguments):
        inspect(self, *arguments)
        self.status = self.status._replace(free_bytes=1_000_000)

    monkeypatch.setattr(type(folder), "inspect", inspect_a_full_volume)
    with pytest.raises(PiclusterError, match=r"nothing was done.* needs 2\.1 MB, but its volume only has room for 1"):
        project.delivery.send_ahead()
    assert list(project.volume.iterdir()) == []


def test_only_changes_of_an_image_that_a_mount_hides_are_named(tmp_path):
    old = {"app/same": b"1", "app/delivered": b"1", "app/built": b"1", "app/lib/a": b"1", "app/tmp/a": b"1", "bin/a": b"1"}
    new = dict.fromkeys(old, b"2") | {"app/same": b"1", "app/new": b"2", "app/test.db": b"\0", "app/__pycache__/a": b"2"}
    write(tmp_path / "old", old)
    write(tmp_path / "new", new)
    write(tmp_path, {"source/delivered": b"2", "source/built": b"1", "libraries/a": b"1"})
    mounts = {"/app": str(tmp_path / "source"), "/app/lib": str(tmp_path / "libraries"), "/app/tmp": "", "/none": "/none"}
    assert list(compare_trees(str(tmp_path / "old"), str(tmp_path / "new"), mounts)) == [
        "/app/built",
        "/app/new",
        "/app/lib/a",
    ]


def test_the_program_that_is_sent_compares_two_images_or_says_why_it_cannot(tmp_path, monkeypatch):
    podman = f'#!/bin/sh\ncd "{tmp_path}/$3" && pwd\n'.encode()
    write(tmp_path, {"old/app/main": b"1", "new/app/main": b"2", "source/main": b"1", "bin/podman": podman})
    (tmp_path / "bin/podman").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path / "bin"), prepend=os.pathsep)
    order = ImageComparison("old", "new", {"/app": str(tmp_path / "source")})
    assert send(Node(), CompareImages(order)) == ["/app/main"]
    with pytest.raises(ProvisionError, match="missing"):
        send(Node(), CompareImages(order._replace(old_image="missing")))
