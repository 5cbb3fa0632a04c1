"""Images on their way into the real Podman."""

import json
import platform
import tempfile
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.inventory import load
from picluster.provision.remote.apply import execute_steps
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.layers import STORE, list_stored_layers
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.remote.steps.images import LoadImage
from picluster.provision.steps import Blob
from tests.podman import layer, own_podman
from tests.provision.example_nodes import INVENTORY


@pytest.mark.parametrize("image", ["redis:7", "docker.io/redis:7", "docker.io/library/redis:7"])
def test_official_images_are_in_the_library(image):
    [service] = load(f'{INVENTORY}[services.cache]\nimage = "{image}"\naddress = "web"\n', "home.toml").services
    assert service.container.image == "docker.io/library/redis:7"


def image_step(name, *layers):
    def described(kind, blob):
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{blob.digest}", "size": blob.size}

    system = {"os": "linux", "architecture": {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]}
    files = {"type": "layers", "diff_ids": [f"sha256:{blob.digest}" for blob in layers]}
    settings = Blob(json.dumps({**system, "config": {"Cmd": [name]}, "rootfs": files}).encode())
    manifest = {
        "schemaVersion": 2,
        "config": described("config.v1+json", settings),
        "layers": [described("layer.v1.tar", blob) for blob in layers],
    }
    return LoadImage(name, f"localhost/{name}:1", settings.digest, json.dumps(manifest).encode(), (settings, *layers))


def make_node(root, place, podman, *steps):
    """The node has received the parts of these steps, and notes each call of Podman in the file `calls`."""
    stores = " ".join(f"{name}={podman.environment[name]}" for name in ("CONTAINERS_CONF", "CONTAINERS_STORAGE_CONF"))
    (place / "podman").write_text(f'#!/bin/sh\necho "$@" >>{place}/calls\n{stores} exec /usr/bin/podman "$@"\n')
    (place / "podman").chmod(0o755)
    node = Node(str(root), Commands(f"{place}:/usr/bin:/usr/sbin"))
    for part in (part for step in steps for part in step.parts):
        (ensure_state_directory(node, "blobs") / part.digest).write_bytes(part.data)
    return node


def apply_steps(node, *steps):
    execute_steps(StepContext(node), steps)


@pytest.mark.slow
@pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")
def test_images_with_a_common_layer_are_loaded_in_one_run(tmp_path):
    base = Blob(layer())
    steps = [image_step(name, base) for name in ("one", "two")]
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        node = make_node(tmp_path, Path(place), podman, *steps)
        blobs = node.state_path("blobs")
        apply_steps(node, *steps)
        assert len(podman.run("podman", "images", "--quiet").split()) == 2

        # A later image needs only the parts that the node lacks.
        node.locate(STORE).parent.mkdir(parents=True)
        node.locate(STORE).symlink_to(podman.run("podman", "info", "--format={{.Store.GraphRoot}}").strip())
        assert list_stored_layers(node) == [base.digest]
        third = image_step("three", base)
        (blobs / third.number).write_bytes(third.parts[0].data)
        apply_steps(node, third)
        assert len(podman.run("podman", "images", "--quiet").split()) == 3
    assert not any(blobs.iterdir())


@pytest.mark.slow
@pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")
def test_the_store_is_not_asked_for_if_the_image_appears_in_the_usual_one(tmp_path):
    step = image_step("one", Blob(layer()))
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        node = make_node(tmp_path, Path(place), podman, step)
        node.locate(STORE).mkdir(parents=True)
        node.locate(f"{STORE}/overlay-images").symlink_to(Path(place, "store/vfs-images"))
        apply_steps(node, step)
        assert "info" not in Path(place, "calls").read_text().split()
        assert node.state_path("images/one").readlink() == Path(place, "store/vfs-images", step.number)


@pytest.mark.slow
@pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")
def test_services_with_the_same_image_call_podman_as_often_as_one(tmp_path):
    first = image_step("one", Blob(layer()))
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        node = make_node(tmp_path, Path(place), podman, first)
        steps = [replace(first, service=f"app{number}") for number in range(5)]
        apply_steps(node, *steps, replace(first, service="other", reference="localhost/other:1"))
        calls = Path(place, "calls").read_text().splitlines()
        assert [call.split()[-1] for call in calls if call.startswith("tag")] == ["localhost/one:1", "localhost/other:1"]
        links = list(node.state_path("images").iterdir())
        assert (len(links), {link.resolve(strict=True).name for link in links}) == (6, {first.number})
