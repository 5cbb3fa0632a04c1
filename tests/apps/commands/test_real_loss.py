"""A check mark states what a takeover really loses, and data that would be missing gets none."""

import json
import re

import pytest

from picluster.cli.main import main
from picluster.controller.edits.holdings import EditSituation, Holdings
from picluster.controller.edits.outdated_copies import digest_inventory
from picluster.controller.edits.verdict import judge_edit
from picluster.inventory import load
from picluster.inventory.files import read_for_nodes
from tests.apps.commands.test_check_marks import PLAIN, WEB, add, desk, judge, write_service  # noqa: F401
from tests.apps.compose.folder import HOME
from tests.controller.edits.house import NAMES, PLACE

DATA = "volumes: ['./data:/data']"
BROKER = "image: eclipse-mosquitto, volumes: ['./config:/mosquitto/config']"
MESSAGES = "its retained and queued messages"
UNKNOWN = "since the last save (at an unknown interval)"


@pytest.mark.parametrize(
    ("keys", "settings", "loss"),
    [
        (f"image: 'redis:7', {DATA}", "", "up to the last 61 min of its changed keys"),
        ("image: valkey/valkey", "", "up to the last 61 min of its changed keys"),
        (f"image: redis, {DATA}, command: --save 60 1", "", "up to the last 70 s of its changed keys"),
        (f"image: redis, {DATA}, command: --save 900 1 --save 30 100", "", "up to the last 16 min of its changed keys"),
        (f"image: redis, {DATA}, command: --save 60 1000", "", "up to all of its changed keys"),
        (f"image: redis, {DATA}, command: --appendonly yes", "", ""),
        (f"image: redis, {DATA}, command: [--save, '']", "", ""),
        (f"image: redis, {DATA}, command: /data/redis.conf", "", f"its changed keys {UNKNOWN}"),
        (f"image: bitnami/redis, {DATA}", "", ""),
        (f"image: dragonfly, {DATA}", "", "up to all of its changed keys"),
        (
            f"image: dragonfly, {DATA}, command: ['--snapshot_cron=*/5 * * * *']",
            "",
            "up to the last 6 min of its changed keys",
        ),
        (f"image: eclipse-mosquitto, {DATA}", "", f"up to all of {MESSAGES}"),
        (BROKER, "persistence true", f"up to the last 31 min of {MESSAGES}"),
        (BROKER, "persistence true\nautosave_interval 15", f"up to the last 25 s of {MESSAGES}"),
        (BROKER, "persistence true\nautosave_interval 0", f"up to all of {MESSAGES}"),
        (BROKER, "persistence true\nautosave_interval 1\nautosave_on_changes true", ""),
        (BROKER, "include_dir /mosquitto/config/more", f"{MESSAGES} {UNKNOWN}"),
        (f"image: koenkk/zigbee2mqtt, {DATA}", "", "up to the last 6 min of its device states"),
    ],
)
def test_a_program_that_saves_late_has_its_own_interval(desk, capsys, keys, settings, loss):  # noqa: F811
    write_service(desk, f"{keys}, ports: [80]").write({"news/config/mosquitto.conf": settings})
    late = f"✓ news can fail over, and loses {loss}, and about the last 10 s of its other changes."
    assert add(desk, capsys)[-1] == (late if loss else PLAIN)


def test_the_inventory_can_change_the_interval(desk, capsys):  # noqa: F811
    desk.write({"news/compose.yml": f"services: {{web: {{{WEB}}}, db: {{image: redis, {DATA}}}}}"})
    assert "loses up to the last 61 min of the changed keys of db, and about" in judge(capsys)
    desk.keys('[apps.news.services.db]\ncommand = ["--appendonly", "yes"]')
    assert judge(capsys) == PLAIN


@pytest.mark.parametrize(
    ("keys", "loss"),
    [
        ('image = "redis:7"\nvolumes = ["news:/data"]', "61 min of its changed keys"),
        ('image = "redis:7"\nvolumes = ["news:/data"]\ncommand = ["/r.conf"]\nfiles = { "/r.conf" = "r.conf" }', "30 s"),
        ('unit = "redis-server"\nvolumes = ["news"]\nfiles = { "/etc/redis/redis.conf" = "r.conf" }', "30 s"),
        ('unit = "mosquitto"\nvolumes = ["news"]', "31 min of its retained"),
    ],
)
def test_so_has_a_service(desk, capsys, keys, loss):  # noqa: F811
    sections = '[addresses.news]\naddress = "192.168.1.60"\n[volumes.news]\nnodes = ["pi1", "pi2"]\nkeep = "10 s"\n'
    desk.write({"home.toml": f'{HOME}{sections}[services.news]\naddress = "news"\n{keys}', "r.conf": "save 20 1"})
    assert f"loses up to the last {loss}" in judge(capsys)


@pytest.mark.usefixtures("desk")
def test_so_has_the_recipe_for_mosquitto(capsys):
    assert main(["services", "add", "mosquitto", "--yes", "--set=address=192.168.1.61"]) == 0
    assert main(["check"]) == 0
    assert capsys.readouterr().out.count(f"loses up to the last 75 s of {MESSAGES}") == 2


LIBRARY = f"{WEB}, volumes: ['library:/library']"
EXTERNAL = "\nvolumes: {library: {external: true, name: nas_photos}}"


def list_refusals(folder, installed=HOME, **facts):
    asked, text = read_for_nodes(folder.path)
    seen = dict.fromkeys(NAMES, Holdings(load(installed, "") if installed else None, free={PLACE: 10**11}, text=installed))
    verdict = judge_edit(EditSituation(asked, seen, frozenset(NAMES), text=text.decode(), **facts))
    return [refusal.code for refusal in verdict.refusals]


def test_an_external_volume_waits_until_the_owner_follows_either_advice(desk, capsys):  # noqa: F811
    verdict = add(write_service(desk, LIBRARY, EXTERNAL), capsys)[-1]
    assert verdict.startswith("! news cannot start yet: its external volume nas_photos")
    assert list_refusals(desk.keys("")) == list_refusals(desk, "") == ["external-volume"]
    volumes, shares, folders = re.findall(r"\w+ = (?:\{.*?\}|\[.*?\])", verdict)
    for keys, source in ((f"{volumes}\n{shares}", "/mnt/nas"), (folders, "/srv/news/library")):
        assert (list_refusals(desk.keys(keys)), judge(capsys)[0], desk.mounts("news")) == ([], "✓", {"/library": source})


def test_an_empty_volume_that_is_only_read_stays_a_reservation(desk, capsys):  # noqa: F811
    write_service(desk, LIBRARY.replace("']", ":ro']"), EXTERNAL).keys('folders = { library = "" }')
    assert judge(capsys) == f"{PLAIN[:-1]}, but no app writes to the volume nas_photos, which it reads."


def test_an_app_that_has_its_data_raises_no_alarm(desk, capsys):  # noqa: F811
    installed = read_for_nodes(write_service(desk, LIBRARY, EXTERNAL).path)[1].decode()
    assert list_refusals(desk, installed) == list_refusals(desk, "", expects_data=True) == []
    assert (list_refusals(desk.keys('from = "old:news"')), judge(capsys)) == ([], PLAIN)
    desk.keys("").write({"home.secrets/applied.json": json.dumps({"digests": digest_inventory(installed)})})
    assert judge(capsys) == PLAIN
    more = EXTERNAL.replace("{library", "{films: {external: true}, library")
    assert list_refusals(write_service(desk, LIBRARY.replace("']", "', 'films:/f']"), more), installed) == [
        "external-volume"
    ]


@pytest.mark.parametrize(("declared", "mark"), [("name: nas_photos", "✓"), ("name: nas_photos, external: true", "!")])
@pytest.mark.parametrize("other", ["album", "zoo"])
def test_a_volume_that_another_app_creates_is_known(desk, capsys, declared, mark, other):  # noqa: F811
    write_service(desk, LIBRARY, EXTERNAL).write({"home.toml": HOME})
    write_service(desk, LIBRARY.replace("80", "81"), f"\nvolumes: {{library: {{{declared}}}}}", other)
    for number, name in enumerate(sorted(("news", other))):
        assert main(["services", "add", f"./{name}", "--yes", *["--set=address=192.168.1.60"][number:]]) == 0
    capsys.readouterr()
    assert (desk.mounts("news") == desk.mounts(other), judge(capsys)[0]) == (True, mark)


def test_a_disk_around_the_folder_of_an_earlier_app_must_fit(desk, capsys):  # noqa: F811
    write_service(desk, "image: a, ports: [81], volumes: ['/storage/icons:/icons']", app="alpha").write({"home.toml": HOME})
    write_service(desk, f"{WEB}, volumes: ['/storage:/data']")
    write_service(desk, "image: a, ports: [82], volumes: ['/storage/films:/films']", app="zoo")
    assert main(["services", "add", ".", "--yes", "--set=address=192.168.1.60"]) == 0
    assert re.findall(r"must fit on its Pis: (\S+)\.", capsys.readouterr().out) == ["/storage/icons", "/storage"]


PROXY = "proxy: {image: traefik, ports: [80], volumes: ['/run/docker.sock:/s', './certs:/c', '/etc/localtime:/t']%s}"


@pytest.mark.parametrize(
    ("keys", "proxy_keys", "mark"),
    [
        ("restart: 'no', volumes: ['./certs:/c']", "", "!"),
        ("restart: on-failure", ", depends_on: [other]", "!"),
        ("user: root", ", depends_on: {other: {condition: service_completed_successfully}}", "!"),
        ("restart: always, volumes: ['./certs:/c']", "", "✓"),
        ("restart: 'no', ports: [81], volumes: ['./certs:/c']", "", "✓"),
        ("restart: 'no', volumes: ['/etc/localtime:/t:ro']", "", "✓"),
    ],
)
def test_what_only_prepares_a_tool_for_docker_is_no_app(desk, capsys, keys, proxy_keys, mark):  # noqa: F811
    desk.write({"news/compose.yml": f"services: {{other: {{image: a, {keys}}}, {PROXY % proxy_keys}}}"})
    assert add(desk, capsys)[-1][0] == mark
