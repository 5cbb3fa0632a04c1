"""In which volume a layer is, and which edits replace it."""

import json

import pytest

from picluster.backup.places import list_backed_up_services
from picluster.inventory.apps import find_service_with_data
from picluster.inventory.export import export_inventory_json
from picluster.inventory.files import read_for_nodes, read_inventory, read_with_warnings
from picluster.services.containers.private_values import collect_all_values, load_revealed
from tests.apps.compose.folder import HOME

APP = '[apps.news]\ncompose = "news"\naddress = "192.168.1.60"\nnodes = ["pi1", "pi2"]\n'
SHARED = '[addresses.web]\naddress = "192.168.1.60"\n[apps.news]\ncompose = "news"\naddress = "web"\n'
SITE = '[addresses.door]\naddress = "192.168.1.9"\n[sites."n.home"]\nservice = "news/web"\n'
WEB = "image: a, environment: [A=1, B=2], ports: ['127.0.0.1:8080:80', '81:81'], volumes: ['./a:/a']"


def read(folder, web=WEB, app=APP, cache="image: b"):
    (folder / "news").mkdir(exist_ok=True)
    (folder / "news/compose.yml").write_text(f"services: {{web: {{{web}}}, cache: {{{cache}}}}}")
    (folder / "home.toml").write_text(HOME + app)
    inventory = read_inventory(folder / "home.toml")
    on_nodes = load_revealed(read_for_nodes(folder / "home.toml")[1].decode(), collect_all_values(inventory.services))
    assert [service.layer for service in on_nodes.services] == [service.layer for service in inventory.services]
    return inventory


@pytest.mark.parametrize(
    ("web", "app", "path", "nodes"),
    [
        (WEB, APP, "/srv/news", "pi1 pi2"),
        ("image: a", APP, "/var/lib/picluster-layers/news", "pi1 pi2"),
        ("image: a", APP + 'keep = "every write"', "/var/lib/picluster-layers/news", "pi1 pi2"),
        ("image: a", SHARED + 'keep = "here"', "/var/lib/picluster-layers/news", "pi1 pi2 pi3"),
        ("image: a", APP + '[volumes.news]\nnodes = ["pi1"]', "/var/lib/picluster-layers/news-layers", "pi1 pi2"),
        (WEB, APP + 'volumes = { a = "news" }', "/var/lib/picluster-layers/news-layers", "pi1 pi2"),
        (WEB, SHARED + 'volumes = { a = "big/a" }\n[volumes.big]\nnodes = ["pi3"]', "/srv/big", "pi3"),
        (WEB, SHARED + 'volumes = { a = "big" }\n[volumes.big]\nnodes = ["pi3"]', "/var/lib/picluster-layers/news", "pi3"),
    ],
)
def test_each_container_has_a_place_that_it_does_not_mount(tmp_path, web, app, path, nodes):
    for service in read(tmp_path, web, app).services:
        volume, folder = service.locate_layer_files()
        assert (volume.path, " ".join(volume.nodes), folder) == (path, nodes, f"_layers/{service.name}/current/files")


SHAPES = {
    "mounts": (WEB, ""),
    "no mounts": ("image: a", ""),
    "no layers": ("image: a", 'disposable = ["/"]\n'),
    "its whole volume": (WEB, 'volumes = { a = "news" }\n'),
    "in another volume": (WEB, 'volumes = { a = "big/a" }\n'),
    "another whole volume": (WEB, 'volumes = { a = "big" }\n'),
}


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("line", ['keep = "every write"', 'keep = "here"', 'size = "2 GB"', 'disks = { pi1 = "SERIAL" }'])
def test_a_key_for_the_volume_either_has_an_effect_or_is_reported(tmp_path, shape, line):
    web, keys = SHAPES[shape]
    app = APP.replace('"pi1", "pi2"', '"pi1"') if "here" in line else APP
    other = '\n[volumes.big]\nnodes = ["pi1", "pi2"]\nkeep = "60 s"\n' * ("big" in keys)
    without, given = (read(tmp_path, web, app + keys + more + other) for more in ("", line))
    has_effect = [service.volumes for service in given.services] != [service.volumes for service in without.services]
    key = f"apps.news.{line.split()[0]}"
    assert [warning.key for warning in read_with_warnings(tmp_path / "home.toml").warnings].count(key) == (not has_effect)


@pytest.mark.parametrize("shape", SHAPES)
def test_the_keep_that_add_writes_is_never_reported(tmp_path, shape):
    web, keys = SHAPES[shape]
    read(tmp_path, web, f'{APP}{keys}keep = "60 s"\n[volumes.big]\nnodes = ["pi1", "pi2"]\nkeep = "60 s"')
    assert "apps.news.keep" not in [warning.key for warning in read_with_warnings(tmp_path / "home.toml").warnings]


@pytest.mark.parametrize(
    ("web", "keys"),
    [
        ("image: a, read_only: true", ""),
        ("image: a", 'disposable = ["/"]'),
        ("image: a", '[apps.news.services.web]\noptions = ["--userns=auto"]'),
        ("image: a, restart: always", '[apps.news.services.web]\nrun = "everywhere"'),
    ],
)
def test_some_containers_keep_no_layer(tmp_path, web, keys):
    service = read(tmp_path, web, APP + keys).services[0]
    assert (service.name, service.layer, service.volumes) == ("news-web", None, ())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("edit", "is_replaced"),
    [
        ({"web": WEB.replace("A=1", "A=3")}, True),
        ({"web": WEB.replace("81:81", "82:81")}, True),
        ({"web": WEB.replace(":/a", ":/b")}, True),
        *(({"web": f"{WEB}, {key}"}, True) for key in ("command: x", "entrypoint: x", "user: '7'", "labels: [a=b]")),
        *(({"web": f"{WEB}, {key}"}, True) for key in ("hostname: x", "cap_add: [NET_ADMIN]", "mem_limit: 99m")),
        ({"web": WEB.replace("[A=1, B=2]", "{B: 2, A: 1}")}, False),
        ({"web": f"{WEB}, depends_on: [cache]"}, False),
        ({"cache": "image: c, hostname: other, networks: {default: {aliases: [store]}}"}, False),
        ({"app": APP.replace("1.60", "1.61")}, False),
        ({"app": SHARED}, False),
        ({"app": APP + 'disposable = ["/x"]\nkeep = "60 s"\nvolume = "other"\nfolders = { a = "b" }'}, False),
        *(
            (
                {"app": f"{APP}{SITE}port = {port}"},
                False,
            )
            for port in (80, 81, 9_000)
        ),
    ],
)
def test_a_layer_is_replaced_when_compose_would_recreate_its_container(tmp_path, edit, is_replaced):
    before, after = (
        next(service.layer.settings for service in read(tmp_path, **keys).services if service.name == "news-web")
        for keys in ({}, edit)
    )
    assert (before != after) is is_replaced


def test_the_digest_is_that_of_earlier_releases(tmp_path):
    """Another one would empty the layers of all apps in an upgrade."""
    web = f"{WEB}, command: x, user: '7', labels: [a=b], cap_add: [NET_ADMIN], tmpfs: [/t], healthcheck: {{test: ask}}"
    assert read(tmp_path, web).services[0].layer.settings == "287986ea9121391c"


@pytest.mark.parametrize(("web", "names"), [(WEB, ["news-web"]), ("image: a", ["news-web", "news-cache"])])
def test_backups_keep_the_name_of_the_container_with_mounts(tmp_path, web, names):
    inventory = read(tmp_path, web, APP + '[backup]\nto = "pi3"')
    assert [service.name for service in list_backed_up_services(inventory, "pi1")] == names
    assert find_service_with_data(inventory, "news") == min(names)


def test_the_json_lists_only_the_volumes_that_a_container_mounts(tmp_path):
    services = json.loads(export_inventory_json(read(tmp_path)))["services"]
    volumes = {one["name"]: [volume["name"] for volume in one["volumes"]] for one in services}
    assert volumes == {"news-web": ["news"], "news-cache": []}
