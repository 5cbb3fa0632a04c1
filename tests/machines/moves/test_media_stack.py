"""A media stack and a monitoring agent see the same folders and ports as under Docker, also after a power cut."""

import json
import tempfile

import pytest

from picluster.inventory.apps import services_named
from picluster.inventory.files import read_inventory
from picluster.inventory.survival import list_possible_hosts
from picluster.inventory.toml.editor import TomlEditor
from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_home.docker_pi import OLD_PI, WITH_DOCKER, WorldWithDocker
from tests.docker_judge import images
from tests.machines.apps.test_links import is_open
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves.test_one_pi_becomes_three import boot, run_on_old_pi, type_command
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.stage import refused
from tests.own_network import outside

pytestmark = [pytest.mark.rare, pytest.mark.needs("dnsmasq")]

PROGRAM = """mkdir -p /tmp/www && echo $$0 >/tmp/www/name && httpd -p $$1 -h /tmp/www
exec 2>/dev/null
while sleep 1; do
    for target in $$(cat /config/calls.db); do timeout 2 wget -qO- $$target/name || echo nothing; done >/tmp/seeing
    mv /tmp/seeing /tmp/seen
done"""
APPS = {
    "films": {"ports": ["8096:80"], "volumes": ["../media/films:/films:ro"]},
    "indexer": {"ports": ["9696:80", "127.0.0.1:9697:80"]},
    "loader": {"ports": ["8080:80"], "volumes": ["../media/downloads:/downloads"]},
    "sorter": {"ports": ["7878:80"], "volumes": ["../media:/media"], "extra_hosts": ["host.docker.internal:host-gateway"]},
    "watcher": {"network_mode": "host"},
}
CALLS = {
    "loader": {"172.17.0.1:9696": "indexer", "172.17.0.1:7878": "sorter", "172.17.0.1:9697": "nothing"},
    "sorter": {"host.docker.internal:9696": "indexer", "host.docker.internal:8080": "loader"},
    "watcher": {
        "localhost:8096": "films",
        "localhost:8080": "loader",
        "127.0.0.1:7878": "sorter",
        "localhost:9696": "indexer",
        "localhost:9697": "indexer",
        "localhost:4500": "watcher",
        "localhost:4501": "nothing",
    },
}
"""They are in the apps' databases, where no search finds them."""


@pytest.fixture(autouse=True)
def _docker_system():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print)
            ensure_root_system(print, WITH_DOCKER)


def write_project(folder, name, image):
    command = ["sh", "-c", PROGRAM, name, "4500" if name == "watcher" else "80"]
    web = {"image": image, "command": command, "stop_signal": "SIGKILL", "restart": "always", **APPS[name]}
    web["volumes"] = ["./config:/config", *web.get("volumes", ())]
    (folder / name).mkdir()
    (folder / name / "compose.yml").write_text(json.dumps({"services": {"web": web}}))


class Docker:
    def __init__(self, stage):
        self.stage = stage

    def run(self, app, line):
        return self.stage.pi(OLD_PI).run("docker", "exec", f"{app}-web-1", "sh", "-c", line, check=False).split()


class Pis:
    def __init__(self, stage):
        self.stage = stage
        self.names = list(stage.names)

    def find(self, app):
        running = (name for name in self.names if self.stage.pi(name).run("podman", "ps", "-q", f"--filter=name={app}-web"))
        return next(running, "")

    def run(self, app, line):
        node = self.find(app)
        return node and self.stage.pi(node).run("podman", "exec", f"{app}-web", "sh", "-c", line, check=False).split()

    def service(self, app):
        inventory = read_inventory(self.stage.desk / "home.toml")
        [service] = services_named(inventory, app)
        return service, list_possible_hosts(inventory, service), inventory.configuration.find_address(service.address)


def store_calls(place):
    for app, calls in CALLS.items():
        assert place.run(app, f"echo {' '.join(calls)} >/config/calls.db && echo done") == ["done"]


def check_calls(place):
    seen = {}

    def look():
        seen.update({app: place.run(app, "rm -f /tmp/seen; sleep 5; cat /tmp/seen") for app in CALLS})
        print(seen, flush=True)
        return seen == {app: list(calls.values()) for app, calls in CALLS.items()}

    place.stage.until(look, "each call reaches the app that had its port", 120.0)


def check_folders(place, film, earlier_films):
    """A film is downloaded, sorted by a hard link, and played."""
    place.run("loader", f"echo {film} >/downloads/{film}")
    place.run("sorter", f"ln /media/downloads/{film} /media/films/")
    assert place.run("films", "cat /films/*") == sorted([film, *earlier_films])


def check_closed_ports(pis):
    addresses = {str(pis.service(app)[2].address) for app in APPS}
    nodes = {f"10.77.0.1{name[-1]}" for name in pis.names}
    watcher = str(pis.service("watcher")[2].address)
    assert is_open(pis.stage, watcher, 9696)
    closed = [*((address, 9697) for address in addresses | nodes), (watcher, 8096)]
    assert [place for place in closed if is_open(pis.stage, *place)] == []


def move_apart(pis, command):
    """Return the node of the media apps, which is not the agent's."""
    if pis.find("films") == pis.find("watcher"):
        service, hosts, _ = pis.service("films")
        [other] = set(hosts) - {pis.find("watcher")}
        command(f"move {service.address} --to {other}")
        pis.stage.until(lambda: pis.find("films") == other, "the media apps have moved", 120.0)
    return pis.find("films")


@fresh(3, powered=False, world_type=WorldWithDocker, most_s=1_800.0)
def test_folders_and_ports_are_as_under_docker_before_and_after_a_power_cut(stage):
    boot(stage)
    with tempfile.TemporaryFile() as layer:
        layer.write(images.layer())
        layer.seek(0)
        run_on_old_pi(stage, "docker import --change 'ENV PATH=/bin' - probe:1", layer)
    for name in APPS:
        write_project(stage.pi(OLD_PI).host_path_of("/home/pi"), name, "probe:1")
        run_on_old_pi(stage, f"cd {name} && docker compose up --detach")
    docker, pis = Docker(stage), Pis(stage)
    with logs_after_a_failure(stage):
        store_calls(docker)
        check_calls(docker)
        check_folders(docker, "first", [])

        type_command(stage, f"services add --from {OLD_PI} --yes")
        inventory = stage.desk / "home.toml"
        inventory.write_text(inventory.read_text().replace('keep = "60 s"', 'keep = "5 s"'))
        type_command(stage, "up --no-rehearsal")
        assert run_on_old_pi(stage, "docker ps --quiet") == ""
        assert len({pis.service(app)[0].address for app in APPS}) == 2
        holder = move_apart(pis, lambda line: type_command(stage, line))
        check_folders(pis, "second", ["first"])
        check_calls(pis)
        check_closed_ports(pis)

        stage.world.cut(holder)
        pis.names.remove(holder)
        stage.until(lambda: all(map(pis.find, APPS)), "the other Pis run all apps", 180.0)
        check_calls(pis)
        check_folders(pis, "third", ["first", "second"])
        check_closed_ports(pis)


@fresh(3, powered=False, world_type=WorldWithDocker, most_s=1_200.0)
def test_an_app_that_comes_later_joins_two_that_have_data(stage):
    registry = Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    for name in APPS:
        write_project(stage.desk, name, f"127.0.0.1:{PORT}/plain:1")
    pis = Pis(stage)
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        boot(stage)
        for name in ("films", "indexer", "loader", "watcher"):
            type_command(stage, f"services add ./{name} --set name={name} --yes")
        type_command(stage, "up --no-rehearsal")
        pis.run("loader", "echo early >/downloads/early")
        nodes = {app: pis.service(app)[1] for app in ("films", "loader")}

        type_command(stage, "services add ./sorter --set name=sorter --yes")
        [common] = set(nodes["films"]) & set(nodes["loader"])
        for app in (app for app in nodes if pis.find(app) != common):
            type_command(stage, f"move {app} --to {common}")
        editor = TomlEditor((stage.desk / "home.toml").read_text())
        editor.set(("apps", "films", "nodes"), json.dumps(sorted(nodes["films"], key=lambda node: node != common)))
        (stage.desk / "home.toml").write_text(editor.text)
        type_command(stage, "up --no-rehearsal")
        stage.until(lambda: all(map(pis.find, APPS)), "all apps run", 180.0)
        assert pis.run("sorter", "cat /media/downloads/early") == ["early"]
        move_apart(pis, lambda line: type_command(stage, line))
        check_folders(pis, "first", [])
        store_calls(pis)
        check_calls(pis)
        assert pis.run("loader", "wget -q -O - host.docker.internal:9696/name") == ["indexer"]
        check_closed_ports(pis)
