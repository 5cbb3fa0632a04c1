"""Images on their way into the real Podman."""

import json
import platform
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.inventory import load
from picluster.provision.remote.apply import execute_steps
from picluster.provision.remote.commands import Commands
from picluster.provision.remote.layers import STORE, list_stored_layers
from picluster.provision.remote.manifest import ensure_state_directory
from picluster.provision.remote.node import Node
from picluster.provision.remote.step_context import StepContext
from picluster.provision.steps import Blob, LoadImage, encode_step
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


@pytest.mark.slow
@pytest.mark.needs("root", "podman", "crun", "unshare", "/var/lib/dpkg/info/busybox-static.list")
def test_images_with_a_common_layer_are_loaded_in_one_run(tmp_path):
    base = Blob(layer())
    steps = [image_step(name, base) for name in ("one", "two")]
    with tempfile.TemporaryDirectory() as place, own_podman(Path(place)) as podman:
        stores = " ".join(f"{name}={podman.environment[name]}" for name in ("CONTAINERS_CONF", "CONTAINERS_STORAGE_CONF"))
        Path(place, "podman").write_text(f'#!/bin/sh\n{stores} exec /usr/bin/podman "$@"\n')
        Path(place, "podman").chmod(0o755)
        node = Node(str(tmp_path), Commands(f"{place}:/usr/bin:/usr/sbin"))
        blobs = ensure_state_directory(node, "blobs")
        for part in (part for step in steps for part in step.parts):
            (blobs / part.digest).write_bytes(part.data)
        talk = SimpleNamespace(is_disconnected=lambda: False, report_start=print, report_done=print)
        execute_steps(StepContext(node, print, print, talk.is_disconnected), talk, [encode_step(step) for step in steps])
        assert len(podman.run("podman", "images", "--quiet").split()) == 2

        # A later image needs only the parts that the node lacks.
        node.locate(STORE).parent.mkdir(parents=True)
        node.locate(STORE).symlink_to(podman.run("podman", "info", "--format={{.Store.GraphRoot}}").strip())
        assert list_stored_layers(node) == [base.digest]
        third = image_step("three", base)
        (blobs / third.number).write_bytes(third.parts[0].data)
        execute_steps(StepContext(node, print, print, talk.is_disconnected), talk, [encode_step(third)])
        assert len(podman.run("podman", "images", "--quiet").split()) == 3
    assert not any(blobs.iterdir())
