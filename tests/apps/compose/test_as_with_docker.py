"""What an app gets from its images and its networks, and the list of differences."""

import json
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from picluster.apps.compose.differences import Difference
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_for_nodes, read_inventory
from picluster.inventory.survival import describe_survival_of_all
from picluster.runtime.places import NAMES
from picluster.services.containers.image_facts import add_image_facts
from picluster.services.containers.install import format_container_unit
from picluster.services.containers.json_form import export_container
from picluster.services.containers.name_server import add_name_server
from tests.apps.compose.folder import HOME
from tests.apps.compose.test_apps import Desk
from tests.docker_judge import docker, expected, story
from tests.podman import arguments_of
from tests.support.tables import cases

SETTINGS = {"Volumes": {"/www": {}, "/www/uploads": {}}, "Healthcheck": {"Test": ["CMD", "ask"], "Interval": 300 * 10**9}}
SETTINGS["Healthcheck"] |= {"StartPeriod": 600 * 10**9, "Retries": 5}


def desk_with(tmp_path, keys):
    notes = add_image_facts({}, "docker.io/library/blog:1", json.dumps({"config": SETTINGS}).encode())
    files = {"news/compose.yml": f"services: {{web: {{image: 'blog:1', {keys}}}}}", "home.images.json": json.dumps(notes)}
    return Desk(tmp_path).write(files)


@cases(
    "keys, mounts",
    {
        "nothing mounts it": ("", {"/www": "/srv/news/_images/web/www"}),
        "the file does": ("volumes: ['./site:/www']", {"/www": "/srv/news/site"}),
        "only the inner one": (
            "volumes: ['./up:/www/uploads']",
            {"/www/uploads": "/srv/news/up", "/www": "/srv/news/_images/web/www"},
        ),
        "read-only": (
            "volumes: ['./site:/www:ro']",
            {"/www": "/srv/news/site", "/www/uploads": "/srv/news/_images/web/www/uploads"},
        ),
        "in memory": ("tmpfs: [/www, /www/uploads]", {}),
    },
)
def test_a_volume_of_the_image_is_in_the_copied_volume(tmp_path, keys, mounts):
    assert desk_with(tmp_path, keys).mounts("news-web") == mounts


def test_an_app_without_nodes_gets_two_for_the_volume_of_its_image(tmp_path):
    desk = desk_with(tmp_path, "").write({"home.toml": f'{HOME}[apps.news]\ncompose = "news"\naddress = "192.168.1.60"\n'})
    assert [(volume.nodes, volume.copy_s) for volume in desk.services()["news-web"].volumes] == [(("pi1", "pi2"), 10)]


@cases(
    "keys, times",
    {
        "the image's": ("", (300, 5, 2_100)),
        "some of the file": ("healthcheck: {retries: 2}", (300, 2, 1_200)),
        "the file's command": ("healthcheck: {test: other, interval: 10s}", (10, 5, 650)),
        "disabled": ("healthcheck: {disable: true}", None),
    },
)
def test_the_health_check_of_the_image_runs_with_its_times(tmp_path, keys, times):
    web = desk_with(tmp_path, keys).services()["news-web"]
    assert (web.check and (web.check.every_s, web.check.failures, web.start_s)) == times


@cases(
    "keys, policy",
    {
        "unless-stopped": ("restart: unless-stopped", "always"),
        "no, as YAML reads it": ("restart: no", "no"),
        "a number": ("restart: 'on-failure:3'", "on-failure:3"),
        "none": ("", "on-failure"),
        "none, with a port": ("ports: ['80:80']", "always"),
    },
)
def test_the_restart_policy(tmp_path, keys, policy):
    assert desk_with(tmp_path, keys).services()["news-web"].restart == policy


def test_a_container_has_the_names_of_those_in_its_networks(tmp_path):
    networks = {"web": "[front, back]", "db": "[back]", "proxy": "[front]"}
    lines = "".join(f"  {name}: {{image: a, networks: {some}}}\n" for name, some in networks.items())
    desk = Desk(tmp_path).write({"news/compose.yml": f"services:\n{lines}networks: {{front: , back: {{internal: true}}}}"})
    networks = {name: service.container.network for name, service in desk.services().items()}
    names = {name: sorted(host.name for host in network.all_hosts) for name, network in networks.items()}
    peers = {"news-web": ["db", "proxy", "web"], "news-db": ["db", "web"], "news-proxy": ["proxy", "web"]}
    assert names == {name: sorted([*parts, *(f"news-{part}-1" for part in parts)]) for name, parts in peers.items()}
    assert [name for name, network in networks.items() if network.is_internal] == ["news-db"]


def test_only_folders_beside_the_file_are_seeds(tmp_path):
    mounts = "['./conf:/a:ro', './data:/b', './data/in:/c:ro', '/opt/x:/d', '~/y:/e', './app.db:/f']"
    seeds = desk_with(tmp_path, f"volumes: {mounts}").services()["news-web"].seeds
    assert [(seed.source, seed.read_only) for seed in seeds] == [
        ("news/conf", True),
        ("news/data", False),
        ("news/app.db", False),
    ]
    assert [seed.source for seed in desk_with(tmp_path, "volumes: ['..:/all']").services()["news-web"].seeds] == ["."]


@pytest.mark.parametrize("line", ["OOMPolicy=continue", "TimeoutStartSec=infinity", "After=container-news-db.service"])
def test_only_the_unit_of_an_app_has(tmp_path, line):
    web = Desk(tmp_path).services()["news-web"]
    lone = replace(web, app="", restart="", container=replace(web.container, like_docker=False))
    texts = [format_container_unit(service, service.container, "id").splitlines() for service in (web, lone)]
    assert [line in text for text in texts] == [True, False]


def test_a_volume_on_a_file_server_brings_the_program_that_mounts_it(tmp_path):
    compose = "services: {web: {image: a, volumes: ['f:/f']}}\nvolumes: {f: {driver_opts: {type: nfs, device: ':/f'}}}"
    assert Desk(tmp_path).write({"news/compose.yml": compose}).services()["news-web"].packages == ("nfs-common",)


def test_the_manual_and_the_comparison_with_docker_have_the_same_differences():
    manual = " ".join(
        (Path(__file__).parents[3] / "docs/reference/compose-support.md")
        .read_text(encoding="utf-8")
        .replace("`", "")
        .split()
    )
    assert [one.name for one in Difference if f"- {one.description}.".lower() not in manual.lower()] == []
    assert {why for _, why in expected.OTHERWISE.values()} | {*expected.UNREACHED.values()} | expected.UNSEEN == {
        *Difference
    }
    of_docker = json.loads(docker.ANSWERS.read_text())
    assert [name for name, (answer, _) in expected.OTHERWISE.items() if of_docker[name] == answer] == []


def test_add_says_the_differences_that_the_files_of_the_comparison_show(tmp_path):
    """The others concern every container."""
    shutil.copytree(story.APPS, tmp_path, dirs_exist_ok=True)
    apps = "".join(
        f'[apps.{name}]\ncompose = "{name}"\naddress = "192.168.1.{60 + n}"\n' for n, name in enumerate(("sees", "lives"))
    )
    desk = Desk(tmp_path).write({"home.toml": HOME + apps, "sees/.env": "REGISTRY=a", "lives/.env": "REGISTRY=a"})
    said = desk.warnings() + str([note.wrong for app in apps_of(read_inventory(desk.path)).values() for note in app.changed])
    general = {Difference.DEVICE_NUMBERS, Difference.NEW_FOLDERS, Difference.FREE_SPACE, Difference.NO_MKNOD}
    assert {one for one in Difference if one.description not in said} == general | {
        Difference.SHARES,
        Difference.INIT_SYSTEMS,
        Difference.EARLY_CHECKS,
        *expected.UNREACHED.values(),
    }


def test_the_name_of_an_app_works_in_every_key_that_names_services(tmp_path):
    more = '[services.job]\nimage = "a"\naddress = "news"\nafter = ["news", "news/db"]\n'
    more += '[backup]\nto = "pi3"\nwithout = ["news"]\n'
    more += '[addresses.web]\naddress = "192.168.1.9"\n[sites."news.home"]\nservice = "news"\n'
    desk = Desk(tmp_path).keys(more)
    assert (desk.services()["job"].after, desk.services()["news-web"].sites) == (
        ("news-web", "news-db"),
        ("http://news.home/",),
    )
    assert read_inventory(desk.path).backup.without == ("news-web", "news-db")


def test_the_only_container_of_an_app_knows_its_own_names(tmp_path):
    service = desk_with(tmp_path, "restart: always").services()["news-web"]
    network = service.container.network
    assert {host.name: host.address for host in network.all_hosts} == dict.fromkeys(("web", "news-web-1"), network.address)
    words = arguments_of(format_container_unit(service, service.container, "id"))
    assert f" --ip={network.address} --add-host=web:{network.address} " in " ".join(words)


@pytest.mark.parametrize("line", ['network = "host"', 'options = ["--network=lan"]'])
def test_a_container_that_the_owner_connects_otherwise_gets_no_fixed_address(tmp_path, line):
    desk = desk_with(tmp_path, "restart: always").keys(f"[apps.news.services.web]\n{line}")
    assert desk.services()["news-web"].container.network.address == ""


@pytest.mark.parametrize(
    ("path", "ties_it", "is_named"),
    [
        ("/dev/ttyUSB0", True, True),
        ("/dev/serial/by-id/usb-Sonoff-if00", True, True),
        ("/dev/dri/renderD128", True, True),
        ("/dev/bus/usb", False, True),
        ("/dev/zigbee", False, True),
        ("/dev/net/tun", False, False),
        ("/dev/log", False, False),
    ],
)
def test_a_device_under_volumes_is_a_condition_for_failover(tmp_path, path, ties_it, is_named):
    desk = desk_with(tmp_path, f"ports: [80], volumes: ['{path}:/dev/inner']")
    assert desk.mounts("news-web")["/dev/inner"] == path
    assert desk.services()["news-web"].devices == ((path,) if ties_it else ())
    condition = (
        f"only where {path} is plugged in"
        if not path.startswith(("/dev/dri", "/dev/bus", "/dev/zigbee"))
        else f"if each of its Pis has {path}"
    )
    assert (condition in describe_survival_of_all(read_inventory(desk.path))[0]) is is_named


@pytest.mark.parametrize(
    "label", ["traefik.http.middlewares.a.basicAuth.users", "traefik.frontend.auth.basic", "caddy.basic_auth.me"]
)
def test_the_hash_of_a_proxy_login_is_not_in_the_inventory_of_nodes(tmp_path, label):
    inventory, text = read_for_nodes(desk_with(tmp_path, f"labels: ['{label}=me:HASH']").path)
    assert b"HASH" not in text
    assert len(inventory.services[0].container.secret_options) == 1


@pytest.mark.parametrize(("project", "names"), [("My:News", ["web", "mynews-web-1"]), ("a" * 60, ["web"])])
def test_the_name_server_gets_only_names_that_it_can_serve(tmp_path, project, names):
    desk = Desk(tmp_path).write({"news/compose.yml": f"name: {project}\nservices: {{web: {{image: a}}}}"})
    records = dict(add_name_server(desk.services()["news-web"].container).annotations)[NAMES]
    assert [record.partition(":")[0] for record in records.split()] == names


def test_the_export_has_the_added_names_apart_from_the_options(tmp_path):
    container = desk_with(tmp_path, "mem_limit: 1g").services()["news-web"].container
    exported = export_container(container)
    assert exported["options"] == ["--memory=1g"]
    assert {"name": "news-web-1", "address": container.network.address} in exported["implied_hosts"]
