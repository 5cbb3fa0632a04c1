"""The first start after a power cut, with the real Podman on its overlay store."""

import tempfile
from pathlib import Path

import pytest

from picluster.provision.remote.layers import STORE
from tests.podman import own_podman
from tests.services.containers import test_container_mounts
from tests.services.containers.test_container_mounts import service

pytestmark = test_container_mounts.pytestmark


@pytest.mark.parametrize("is_removed_earlier", [False, True])
def test_a_container_starts_although_the_cut_has_left_an_empty_link_and_a_stray_folder(is_removed_earlier):
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        store = f"{podman.script.root}{STORE}"
        settings = f'[storage]\ndriver = "overlay"\ngraphroot = "{store}"\nrunroot = "{place}/run"\n'
        Path(podman.environment["CONTAINERS_STORAGE_CONF"]).write_text(settings)
        image = podman.image()
        podman.run("podman", "create", "--name=app", image)
        files = Path(podman.run("podman", "inspect", "--format={{.GraphDriver.Data.UpperDir}}", "app").strip())
        (files.parent / "link").write_text("")
        Path(store, "overlay/opaque-bug-check1").mkdir()
        if is_removed_earlier:
            podman.run("podman", "rm", "app")
        assert podman.start(service("echo started"), image).split()[-1:] == ["started"]
