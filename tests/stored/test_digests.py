"""Data names the version that wrote it, and a layer the settings that it belongs to. So these digests never change.

Another version digest makes `up` take an unchanged app for an update, and lets nodes refuse its data and backups. Another
layer digest gives the app an empty layer.
"""

import json
from dataclasses import replace

import pytest

from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import load_installed
from picluster.provision.remote.steps.system import WriteStamp
from picluster.provision.versions import Version, stamp_name
from picluster.services.containers.private_values import collect_all_values, reveal_service
from picluster.services.updates.versions import has_settings_of
from tests.controller.keys.home import Edition, Home, make_cards
from tests.stored.archives import list_releases, unpack

HOMES = """
    services keys fails lives lone neighbour
    gitea home-assistant mediawiki miniflux node-red ntfy syncthing wordpress
"""
HOMES_WITH_SEEDS = [pytest.param(home, marks=pytest.mark.needs("root")) for home in ("sees", "radicale", "synapse")]
"""A seed's digest covers the owners of its files, which only root can unpack."""

pytestmark = [
    pytest.mark.slow,
    pytest.mark.parametrize("release", list_releases("digests")),
    pytest.mark.parametrize("home", [*HOMES.split(), *HOMES_WITH_SEEDS]),
]


@pytest.fixture
def folder(tmp_path, release, home):
    return unpack("digests", release, tmp_path, home)


@pytest.fixture
def released(folder):
    return json.loads((folder / "digests.json").read_text())


def list_layers(inventory):
    return {service.name: service.layer.settings for service in inventory.services if service.layer}


def test_an_owners_folder_has_the_same_digests(folder, released):
    Home(folder, {}, {"one": "example\n"})
    plans, _ = Edition(folder / "home.toml").survey(make_cards())
    stamps = {step.name: step.value for step in plans[0].steps if isinstance(step, WriteStamp)}
    versions = {name: Version.from_stamp_text(stamps[stamp_name(name)]) for name in released["versions"]}
    assert sorted({part.to_stored() for version in versions.values() for part in version.parts}) == released["parts"]
    assert {name: version.digest for name, version in versions.items()} == released["versions"]
    assert list_layers(read_for_nodes(folder / "home.toml")[0]) == released["layers"]


def test_the_inventory_on_a_node_still_fits_its_stamps_and_layers(folder, released):
    stored = load_installed(released["installed"])
    values = collect_all_values(read_for_nodes(folder / "home.toml")[0].services)  # a node has them in files of their own
    inventory = replace(stored, services=tuple(reveal_service(one, values.get(one.name, {})) for one in stored.services))
    versions = {name: Version.from_stamp_text(text) for name, text in released["stamps"].items()}
    assert {name: version.digest for name, version in versions.items()} == released["versions"]
    assert sorted({part.to_stored() for version in versions.values() for part in version.parts}) == released["parts"]
    assert {service.name for service in inventory.services} == set(versions)
    assert [service.name for service in inventory.services if not has_settings_of(service, versions[service.name])] == []
    assert list_layers(inventory) == released["layers"]
