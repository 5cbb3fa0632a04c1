"""A copy of an app's folder that lacks a file never changes the app, whichever file that is."""

import shutil

import pytest

from picluster.controller.cluster.installed_inventory import find_installed_services_except
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.verdict import judge_edit
from picluster.errors import InventoryError
from picluster.inventory.files import read_for_nodes
from picluster.inventory.stored import StoredInventory, load_installed
from picluster.provision.secrets import Secrets
from picluster.services.containers.private_values import collect_all_values, reveal_inventory
from picluster.services.install.service_files import read_service_files
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import APP, Desk
from tests.support.format_1 import convert_to_format_1
from tests.support.tables import cases

pytestmark = pytest.mark.slow

COMPOSE = """\
include: [db/compose.yml]
services:
  web:
    image: reader:2
    ports: ["${PORT:-80}:8080"]
    environment:
      ADMIN_TOKEN: ${ADMIN_TOKEN}
      SIGNUPS: ${SIGNUPS:-true}
      PLAIN: text
    env_file: [needed.env, {path: ../optional.env, required: false}]
    volumes: ["./data:/data", "./site.conf:/site.conf:ro", "./token:/token:ro", "./notes.json:/notes.json"]
    secrets: [word]
    configs: [banner]
secrets: {word: {file: word.txt}}
configs: {banner: {file: banner.txt}}
"""
FILES = {
    "news/compose.yml": COMPOSE,
    "news/.env": "ADMIN_TOKEN=only-an-example\nSIGNUPS=false\n",
    "news/compose.override.yml": "services: {web: {environment: {LOGIN: required}}}\n",
    "news/db/compose.yml": "services: {db: {image: store:1, environment: {PASSWORD: '${WORD:-changeme}'}}}\n",
    "news/db/.env": "WORD=sesame\n",
    "news/needed.env": "A=1\n",
    "optional.env": "B=1\n",
    "news/site.conf": "listen 8080\n",
    "news/token": "abc\n",
    "news/notes.json": "[]\n",
    "news/word.txt": "sesame\n",
    "news/banner.txt": "hello\n",
}


@pytest.fixture
def desk(tmp_path):
    return Desk(tmp_path / "first").write(FILES)


def clone(desk, *, without):
    copy = Desk(desk.folder.with_name("second"))
    shutil.copytree(desk.folder, copy.folder, dirs_exist_ok=True)
    (copy.folder / without).unlink()
    return copy


def install(desk):
    """With the values, as releases up to 0.9.0 have stored them."""
    inventory, content = read_for_nodes(desk.path)
    return reveal_inventory(StoredInventory.read(content.decode()), collect_all_values(inventory.services)).to_text()


def hold(text, installed_s=0.0):
    return Holdings(load_installed(text), text=text, installed_s=installed_s)


def refuse(desk, *texts):
    """The nodes got these texts one after the other."""
    seen = {f"pi{number}": hold(text, number) for number, text in enumerate(texts, 1)}
    refusals = judge_edit(EditSituation(read_for_nodes(desk.path)[0], seen, frozenset(seen))).refusals
    return [refusal.reason.replace("\\", "/") for refusal in refusals if refusal.code == "file-missing"]


def list_settings(desk):
    """Return what the containers would get, or None if reading the files fails."""
    try:
        inventory = read_for_nodes(desk.path)[0]
        files = read_service_files(inventory, desk.path, Secrets(desk.folder / "home.secrets"))
    except InventoryError:
        return None
    return inventory.services, files.secrets, {name: file for name, file in files.files.items() if "seed:" not in name}


@pytest.mark.parametrize("name", FILES)
def test_a_missing_file_is_refused_exactly_if_it_would_change_the_app(desk, name):
    copy = clone(desk, without=name)
    assert list_settings(desk) is not None
    if (settings := list_settings(copy)) == list_settings(desk):
        assert refuse(copy, install(desk)) == []
    elif settings is not None:
        [reason] = refuse(copy, install(desk))
        assert f"second/{name}, which is missing on this machine" in reason


@pytest.mark.parametrize("name", ["news/.env", "news/compose.override.yml", "optional.env"])
def test_an_empty_file_does_without_it_and_can_be_deleted_afterwards(desk, name):
    before = install(desk)
    assert refuse(desk.write({name: ""}), before) == []
    after = install(desk)
    (desk.folder / name).unlink()
    assert refuse(desk, before, after) == []
    assert len(refuse(desk, after, before)) == 1


def test_a_file_that_is_no_longer_named_or_has_another_usual_name_may_go(desk):
    before = install(desk)
    (desk.folder / "optional.env").unlink()
    (desk.folder / "news/compose.override.yml").rename(desk.folder / "news/docker-compose.override.yaml")
    desk.write({"news/compose.yml": COMPOSE.replace(", {path: ../optional.env, required: false}", "")})
    assert refuse(desk, before) == []


def test_a_folder_in_its_place_is_no_file(desk):
    copy = clone(desk, without="news/.env")
    (copy.folder / "news/.env").mkdir()
    assert len(refuse(copy, install(desk))) == 1


def test_a_renamed_app_needs_its_files_too(desk):
    copy = clone(desk, without="news/.env").write({"home.toml": HOME + APP.replace("apps.news", "apps.daily")})
    assert len(refuse(copy, install(desk))) == 1


def test_up_with_a_name_records_the_files_of_that_app_alone(tmp_path):
    other = APP.replace("news", "other").replace(".60", ".61")
    compose = "services: {web: {image: 'reader:2', environment: {A: '${A:-1}'}}}\n"
    desk = Desk(tmp_path).write({"home.toml": HOME + APP + other, "news/compose.yml": compose, "other/compose.yml": compose})
    before = install(desk.write({"news/.env": ""}))
    inventory, content = read_for_nodes(desk.write({"news/.env": "A=2\n", "other/.env": "A=2\n"}).path)
    after = find_installed_services_except(["news"], [hold(before)], inventory, content).merge_into(inventory, content)[1]
    for name in ("news", "other"):
        (desk.folder / name / ".env").unlink()
    assert [reason.split()[0] for reason in refuse(desk, after.decode())] == ["news"]


@cases(
    "earlier_variables, edit, expected",
    {
        "a secret and a default": (FILES["news/.env"], "text", "ADMIN_TOKEN and SIGNUPS"),
        "a default": ("SIGNUPS=false\n", "text", "SIGNUPS"),
        "it never had variables": ("", "text", ""),
        "an edit of the Compose file": ("", "other text", ""),
    },
)
def test_the_values_tell_where_an_earlier_release_has_recorded_no_files(desk, earlier_variables, edit, expected):
    content = convert_to_format_1(install(desk.write({"news/.env": earlier_variables})).encode())
    lines = content.decode().splitlines(keepends=True)
    earlier = "".join(line for line in lines if "has the files" not in line)
    copy = clone(desk, without="news/.env").write({"news/compose.yml": COMPOSE.replace("PLAIN: text", f"PLAIN: {edit}")})
    assert "".join(reason.partition("values for ")[2].partition(", and")[0] for reason in refuse(copy, earlier)) == expected
