"""What the recipe does to Home Assistant's directory before each start. tests/machines has the real program."""

import base64
import json
import subprocess
import sys
from dataclasses import replace

import bcrypt
import pytest

from picluster.cli.main import main
from picluster.inventory.files import read_inventory
from picluster.provision.node_context import NodeContext
from picluster.provision.secrets import Secrets
from picluster.services.install import desired_services
from picluster.services.install.node_services import find_node_path
from picluster.services.install.service_files import read_service_files
from tests.provision.example_nodes import MATERIAL, NOW_S, TRIXIE

HOME = 'cluster.name = "home"\nnodes = { pi1 = {}, pi2 = {}, pi3 = {} }\n'


@pytest.fixture
def home(tmp_path):
    (tmp_path / "home.toml").write_text(HOME)
    (tmp_path / "config").mkdir()
    words = ["--yes", "--set", "address=192.0.2.62"]
    assert main(["services", "add", "home-assistant", "-i", str(tmp_path / "home.toml"), *words]) == 0
    return tmp_path


def prepare(home):
    password = home / "home.secrets/home-assistant-first-password"
    command = [sys.executable, "-IS", home / "home-assistant/prepare.py", home / "config", "192.0.2.62", password]
    return subprocess.run(command, check=True, capture_output=True, text=True).stderr


def settings(home, key="core.config"):
    return json.loads((home / "config/.storage" / key).read_text())["data"]


def store(home, key, **data):
    (home / "config/.storage").mkdir(exist_ok=True)
    (home / "config/.storage" / key).write_text(json.dumps({"version": 1, "key": key, "data": data}))


@pytest.mark.needs("root")
@pytest.mark.parametrize("users", [None, [{"id": "1", "is_owner": False}]])
def test_a_home_without_an_owner_gets_one_with_the_generated_password(home, users):
    if users:  # it has run, and nobody has opened its page
        store(home, "auth", users=users, credentials=[], refresh_tokens=[])
    assert prepare(home) == prepare(home) == ""
    assert [user["is_owner"] for user in settings(home, "auth")["users"]] == [*([False] if users else []), True]
    [login] = settings(home, "auth_provider.homeassistant")["users"]
    password = (home / "home.secrets/home-assistant-first-password").read_bytes().strip()
    assert bcrypt.checkpw(password, base64.b64decode(login["password"]))
    assert (home / "config/.storage/auth_provider.homeassistant").stat().st_mode & 0o777 == 0o600


@pytest.mark.needs("root")
@pytest.mark.parametrize(("key", "data"), [("auth", {"users": [{"is_owner": True}]}), ("onboarding", {"done": ["user"]})])
def test_a_home_with_an_owner_gets_no_further_account(home, key, data):
    store(home, key, **data)
    assert prepare(home) == ""
    assert {path.name for path in (home / "config/.storage").iterdir()} == {key, "core.config"}
    assert settings(home, key) == data


@pytest.mark.needs("root")
def test_it_does_not_start_if_a_visitor_could_become_its_owner(home):
    (home / "home.secrets/home-assistant-first-password").unlink()
    with pytest.raises(subprocess.CalledProcessError):
        prepare(home)


@pytest.mark.needs("root")
def test_a_new_home_gets_the_floating_address_and_every_file_that_it_includes(home):
    assert prepare(home) == prepare(home) == ""
    text = (home / "config/configuration.yaml").read_text()
    assert (text.count("default_config:"), text.count("picluster:")) == (1, 1)
    assert all((home / "config" / line.split()[-1]).exists() for line in text.splitlines() if "!include " in line)
    assert settings(home)["internal_url"] == "http://192.0.2.62:8123"


@pytest.mark.needs("root")
@pytest.mark.parametrize(("before", "after"), [(None, "http://192.0.2.62:8123"), ("https://ha.home", "https://ha.home")])
def test_a_restored_home_keeps_what_its_owner_chose(home, before, after):
    (home / "config/configuration.yaml").write_text("history:")
    (home / "config/.storage").mkdir()
    (home / "config/.storage/core.config").write_text(json.dumps({"data": {"internal_url": before, "latitude": 1}}))
    (home / "config/.storage/core.config").chmod(0o600)
    assert prepare(home) == ""
    assert (home / "config/configuration.yaml").read_text().startswith("history:\n#")
    assert settings(home) == {"internal_url": after, "latitude": 1}
    assert (home / "config/.storage/core.config").stat().st_mode & 0o777 == 0o600


@pytest.mark.needs("root")
def test_a_link_in_the_volume_leads_to_no_file_of_the_pi(home):
    (home / "outside").write_text("untouched")
    (home / "config/configuration.yaml").symlink_to(home / "outside")
    prepare(home)
    assert (home / "outside").read_text() == "untouched"


def test_its_node_files_are_on_the_node_and_not_in_the_container(home):
    inventory = read_inventory(home / "home.toml")
    files = read_service_files(inventory, home / "home.toml", Secrets(home / "home.secrets"))
    material = replace(MATERIAL, service_files=files.files, service_secrets=files.secrets)
    context = NodeContext(inventory, inventory.nodes[0], material, TRIXIE, NOW_S)
    paths = {getattr(resource, "path", "") for resource in desired_services.list_service_resources(context)}
    assert {path for path, _ in inventory.services[0].files} <= paths
    password = "/run/secrets/first-password"
    assert {mount.target for mount in inventory.services[0].container.mounts} == {"/config", "/run/dbus", password}
    assert f'"{find_node_path(inventory.services[0], password)}"' in (home / "home-assistant/prepare.py").read_text()
