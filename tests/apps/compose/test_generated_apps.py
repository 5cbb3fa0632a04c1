"""The controller, the nodes and picluster 0.5.0 agree about apps with many keys."""

import hashlib
import json

import pytest

from picluster.inventory.files import read_for_nodes
from picluster.services.containers.json_form import collect_version_settings
from picluster.services.containers.private_values import collect_all_values, load_revealed
from tests.apps.compose.generated_apps import DIGESTS, SEEDS, write_app
from tests.apps.compose.test_apps import drop_marks


@pytest.fixture(scope="module")
def services(tmp_path_factory):
    """Return the services of all apps, by the side that has read them."""
    folder = tmp_path_factory.mktemp("apps")
    readings = [read_for_nodes(write_app(folder, seed)) for seed in SEEDS]
    stored = [load_revealed(text.decode(), collect_all_values(inventory.services)) for inventory, text in readings]
    return {
        "controller": [drop_marks(service) for inventory, _ in readings for service in inventory.services],
        "node": [drop_marks(service) for inventory in stored for service in inventory.services],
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
