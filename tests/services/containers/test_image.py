"""Which variant of an image a board gets, from indices as registries send them."""

import json

import pytest

from picluster.errors import ProvisionError
from picluster.provision.facts import Facts
from picluster.services.containers.image import (
    Layer,
    Reference,
    choose_manifest,
    list_node_platforms,
    read_layers,
)

PLATFORMS = [("amd64", ""), ("arm", "v6"), ("arm", "v7"), ("arm64", "v8"), ("unknown", "")]


def digest(number):
    return f"{number:064x}"


def index(platforms=PLATFORMS, system="linux"):
    entries = [
        {"digest": f"sha256:{digest(number)}", "platform": {"os": system, "architecture": name, "variant": variant}}
        for number, (name, variant) in enumerate(platforms)
    ]
    return json.dumps({"schemaVersion": 2, "manifests": entries}).encode()


@pytest.mark.parametrize(
    ("architecture", "model", "number"),
    [
        ("amd64", "", 0),
        ("arm64", "Raspberry Pi 4 Model B Rev 1.4", 3),
        ("armhf", "Raspberry Pi 3 Model B Rev 1.2", 2),
        ("armhf", "Raspberry Pi Zero 2 W Rev 1.0", 2),
        ("armhf", "Raspberry Pi Zero W Rev 1.1", 1),
        ("armhf", "Raspberry Pi Model B Plus Rev 1.2", 1),
        ("armhf", "Raspberry Pi Compute Module Rev 1.0", 1),
    ],
)
def test_a_board_gets_the_best_variant_that_it_can_run(architecture, model, number):
    facts = Facts(architecture=architecture, model=model)
    assert choose_manifest(index(), list_node_platforms(facts)) == digest(number)


def test_an_image_for_other_boards_is_refused_with_what_there_is():
    platforms = list_node_platforms(Facts(architecture="arm64"))
    with pytest.raises(ProvisionError, match="arm64 is needed, but the image offers amd64, arm"):
        choose_manifest(index([("amd64", ""), ("arm", "v7")]), platforms)
    with pytest.raises(ProvisionError, match="the image offers none"):
        choose_manifest(index(system="windows"), platforms)
    with pytest.raises(ProvisionError, match="riscv64"):
        list_node_platforms(Facts(architecture="riscv64"))


def test_the_parts_of_a_manifest_are_its_configuration_and_its_layers():
    parts = [{"digest": f"sha256:{digest(number)}", "size": number} for number in (1, 2, 2)]
    manifest = json.dumps({"config": parts[0], "layers": parts[1:]}).encode()
    assert choose_manifest(manifest, [("arm64", "")]) is None
    assert read_layers(manifest) == (Layer(digest(1), 1), Layer(digest(2), 2))


@pytest.mark.parametrize(
    "document", [b"<html>", b"[]", b'{"fsLayers": []}', b'{"config": {"digest": "sha512:0"}, "layers": []}']
)
def test_what_is_no_manifest_is_refused(document):
    with pytest.raises(ProvisionError):
        read_layers(document)


@pytest.mark.parametrize(
    ("text", "reference"),
    [
        ("docker.io/library/a", Reference("docker.io", "library/a", "latest")),
        ("localhost:5000/a/b:1.2", Reference("localhost:5000", "a/b", "1.2")),
        (f"ghcr.io/a:1@sha256:{digest(7)}", Reference("ghcr.io", "a", "1", f"sha256:{digest(7)}")),
    ],
)
def test_references(text, reference):
    assert Reference.read(text) == reference
