"""The `keep` that `services add` writes, and what it says about it."""

import tomllib

import pytest

from picluster.apps.commands.app_plan import plan_app
from picluster.apps.commands.planned_app import AppFacts
from picluster.apps.compose.project import ComposeProject
from picluster.apps.recipes.commands.catalogue import load_bundled_recipes
from picluster.apps.recipes.commands.keep_choice import is_on_ssd
from picluster.cli.main import main
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk

ADD = ["services", "add", "news", "--yes", "--set=address=192.168.1.60"]
REDIS = "its command: --save 60 1"
BROKER = "image: eclipse-mosquitto, volumes: ['./config:/mosquitto/config']"
SAVING = "persistence true\nautosave_interval 30\n"


@pytest.fixture
def desk(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return Desk(tmp_path).write({"home.toml": HOME})


@pytest.mark.parametrize(
    ("devices", "expected"),
    [
        (["part mmcblk0p2 0", "disk mmcblk0 0"], False),
        (["part nvme0n1p2 0", "disk nvme0n1 0"], True),
        (["crypt dm-0 0", "part sda2 0", "disk sda 0"], True),
        (["part sda2 1", "disk sda 1"], False),
        (["lvm dm-0 0", "disk sda 0", "disk mmcblk0 0"], False),
        (["loop loop3 0"], False),
    ],
)
def test_cards_and_sticks_are_no_ssds(devices, expected):
    assert is_on_ssd(devices) == expected


@pytest.mark.parametrize(
    ("ssds", "given", "keep", "size"),
    [
        ("", {}, "60 s", None),
        ("pi1 pi3", {}, "60 s", None),
        ("pi1 pi2", {}, "10 s", None),
        ("pi1 pi2", {"keep": "5 min", "size": "2 GB"}, "5 min", "2 GB"),
        ("", {"keep": "every write"}, "every write", "4 GB"),
    ],
)
def test_keep_follows_the_storage_and_only_a_mirror_gets_a_size(desk, ssds, given, keep, size):
    project = ComposeProject(desk.folder / "news/compose.yml")
    answers = {"address": "192.168.1.60", "nodes": "pi1 pi2", **given}
    keys = plan_app(project, HOME, desk.path, answers, AppFacts(ssd_nodes=frozenset(ssds.split())), asks=False).keys
    assert (keys["keep"], keys.get("size")) == (keep, size)


@pytest.mark.parametrize(("data_gb", "is_warned"), [(2, False), (20, True)])
def test_data_that_may_not_fit_on_a_card_is_named(desk, capsys, data_gb, is_warned):
    with desk.write({"news/data/films": ""}).folder.joinpath("news/data/films").open("wb") as file:
        file.truncate(data_gb * 10**9)
    assert main(ADD) == 0
    assert ("GB of data must fit" in capsys.readouterr().out) == is_warned


def test_no_recipe_has_a_size_or_a_keep_of_its_own():
    lines = [line for recipe in load_bundled_recipes().values() for line in recipe.inventory.splitlines()]
    assert {line.split("#")[0].strip() for line in lines if line.startswith(("keep", "size"))} == {'keep = "{usual_keep}"'}


@pytest.mark.parametrize("name", ["mosquitto", "./stacks", "./stacks/wiki"])
def test_the_cost_is_said_once_and_an_earlier_app_keeps_its_default(desk, capsys, name):
    compose = "services: {web: {image: a, ports: [80], volumes: ['./data:/data']}}"
    desk.keys("").write({"stacks/wiki/compose.yml": compose, "stacks/shop/compose.yml": compose})
    assert main(["services", "add", name, "--yes"]) == 0
    assert capsys.readouterr().out.count("data written to disk") == 1
    promises_s = {volume.name: volume.copy_s for service in desk.services().values() for volume in service.volumes}
    assert promises_s.pop("news") == 10
    assert set(promises_s.values()) == {60}


def test_an_app_whose_volume_only_its_image_declares_gets_keep_too(desk):
    desk.write({"news/compose.yml": "services: {news: {image: a, ports: [80]}}"})
    assert main(ADD) == 0
    assert tomllib.loads(desk.path.read_text())["apps"]["news"]["keep"] == "60 s"


def test_an_app_keeps_the_promise_of_the_import_that_it_replaces(desk):
    compose = "services: {news: {image: a, ports: [80], volumes: ['./data:/data'%s]}}"
    desk.write({"news/compose.yml": compose % ""})
    assert main(["services", "import", "news/compose.yml", *ADD[3:]]) == 0
    copied = desk.path.read_text().replace('nodes = ["pi1"]', 'nodes = ["pi1", "pi2"]\nkeep = "5 s"')
    desk.write({"home.toml": copied, "news/compose.yml": compose % ", './more:/more'"})
    assert main(ADD) == 0
    assert [volume.copy_s for volume in desk.services()["news"].volumes] == [5, 5]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("service", "settings", "fix"),
    [
        ("image: 'redis:7'", "", REDIS),
        ("image: valkey/valkey, command: valkey-server --save 60 1000 --appendonly no", "", REDIS),
        ("image: redis/redis-stack-server", "", "REDIS_ARGS: --save 60 1"),
        ("image: redis, command: --save 60 1", "", ""),
        ("image: redis, command: [redis-server, --save, '']", "", ""),
        ("image: redis, command: sh -c 'redis-server --requirepass $PASSWORD --appendonly yes'", "", ""),
        ("image: valkey/valkey, environment: [VALKEY_EXTRA_FLAGS=--save 900 1 30 1]", "", ""),
        ("image: redis, command: /c/mosquitto.conf, volumes: ['./config:/c']", "appendonly yes", ""),
        ("image: redis, command: /c/mosquitto.conf, volumes: ['./config:/c']", "# appendonly yes", REDIS),
        ("image: bitnami/redis", "", ""),
        ("image: oliver006/redis_exporter", "", ""),
        ("image: dragonflydb/dragonfly", "", '--snapshot_cron "* * * * *"'),
        ("image: eclipse-mosquitto", "", "persistence true, persistence_location /mosquitto/data/, autosave_interval 15"),
        (BROKER, "persistence true", "needs: autosave_interval 15"),
        (BROKER, "persistence true\nautosave_interval 0", "needs: autosave_interval 15"),
        (BROKER, f"{SAVING}autosave_on_changes true", "needs: autosave_interval 1"),
        (BROKER, SAVING, ""),
        ("image: eclipse-mosquitto, volumes: ['./config/mosquitto.conf:/mosquitto/config/mosquitto.conf:ro']", SAVING, ""),
        ("image: eclipse-mosquitto, command: -c /m.conf, volumes: ['./config/mosquitto.conf:/m.conf', ./d:/d]", SAVING, ""),
    ],
)
def test_a_program_that_saves_rarely_is_named_unless_it_has_the_fix(desk, capsys, service, settings, fix):
    service += "" if "volumes" in service else ", volumes: ['./data:/data']"
    desk.write({"news/compose.yml": f"services: {{news: {{{service}}}}}", "news/config/mosquitto.conf": settings})
    assert main(ADD) == 0
    warnings = [line for line in capsys.readouterr().out.splitlines() if "the memory of news/news" in line]
    assert [line[-len(fix) :] for line in warnings] == ([fix] if fix else [])
