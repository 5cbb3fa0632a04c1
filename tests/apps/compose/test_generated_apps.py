"""The controller, the nodes and picluster 0.5.0 agree about apps with many keys."""

import hashlib
import json

import pytest

from picluster.inventory import load
from picluster.inventory.files import read_for_nodes
from picluster.services.containers.json_form import collect_version_settings
from tests.apps.compose.generated_apps import DIGESTS, SEEDS, write_app


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    """Return the services of all apps, by the side that has read them."""
    folder = tmp_path_factory.mktemp("apps")
    readings = [read_for_nodes(write_app(folder, seed)) for seed in SEEDS]
    return {
        "controller": [service for inventory, _ in readings for service in inventory.services],
        "node": [service for _, text in readings for service in load(text.decode(), "node.toml").services],
    }


@pytest.mark.slow
def test_nodes_read_the_services_that_the_controller_has(services):
    assert services["node"] == services["controller"]


def test_only_words_of_the_owner_have_no_field(services):
    assert {str(option) for service in services["node"] for option in service.container.unknown_options} == {"--env=A=b"}


@pytest.mark.parametrize("side", ["controller", "node"])
def test_an_unchanged_file_is_the_version_that_it_was_with_0_5(services, side):
    settings = (repr(collect_version_settings(service)).encode() for service in services[side])
    assert [hashlib.sha256(text).hexdigest()[:16] for text in settings] == json.loads(DIGESTS.read_text())
