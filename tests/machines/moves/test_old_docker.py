"""What a move reads on the old machine, compared with what a real Docker and a real Traefik do. No Pi is booted."""

import json
import shlex
import shutil
import subprocess
from contextlib import contextmanager

import pytest

from picluster.apps.moves.commands.folder_exchange import FolderExchange
from picluster.apps.moves.commands.transfer import Transfer, plan_copies
from picluster.apps.moves.folder_matching import FolderPair
from picluster.apps.moves.old_routes import read_old_routes
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_data import OldMachine
from picluster.core.model.containers import Volume
from picluster.errors import PiclusterError
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from tests.apps.compose.test_apps import Desk
from tests.apps.moves.test_transfer import Node
from tests.apps.moves.traefik_cases import APP_LABELS, OPEN, WITH_LOGIN, find_guard
from tests.docker_judge import images
from tests.docker_judge.docker import docker_machine
from tests.machines.support.stage import refused
from tests.own_network import outside

pytestmark = [pytest.mark.machine, pytest.mark.rare, pytest.mark.needs("root", "dnsmasq")]
PREPARE = """mkdir -p /home/ssd/a /home/ssd/b /home/ssd/c /home/ssd/d/inner /home/lower /home/upper /home/work
docker volume create -o type=none -o o=bind -o device=/home/ssd/c outer
docker volume create whole; mkdir /var/lib/docker/volumes/whole/_data/inner"""
OVERLAY = {"type": "overlay", "device": "overlay", "o": "lowerdir=/home/lower,upperdir=/home/upper,workdir=/home/work"}
"""It stands for a disk or a share: Docker mounts it, and no folder has its content."""
VOLUMES = {
    "plain": ({}, ""),
    "bound": ({"driver_opts": {"type": "none", "o": "bind", "device": "/home/ssd/a"}}, ""),
    "recursive": ({"driver_opts": {"type": "none", "o": "rw,rbind", "device": "/home/ssd/b/"}}, ""),
    "outer": ({"external": True}, ""),
    "whole": ({"external": True}, "inner"),
    "both": ({"driver_opts": {"type": "none", "o": "bind", "device": "/home/ssd/d"}}, "inner"),
}
"""By name, how each is declared, and its subpath."""


@contextmanager
def old_machine():
    if refused(memory=False):
        pytest.skip(refused(memory=False))
    with outside(), docker_machine() as docker:
        docker.load("probe:1", {"Env": ["PATH=/bin"], "ExposedPorts": {"80/tcp": {}}}, images.layer())
        yield docker, DockerHost("old", docker.login())


def start_app(docker, volumes):
    """Starts an app that has written a file into each volume, and returns its inventory."""
    mounts = [
        {"type": "volume", "source": name, "target": f"/{name}", "volume": {"subpath": subpath} if subpath else {}}
        for name, (_, subpath) in volumes.items()
    ]
    web = {"image": "probe:1", "command": ["sleep", "999"], "stop_signal": "SIGKILL", "volumes": mounts}
    compose = {"services": {"web": web}, "volumes": {name: keys for name, (keys, _) in volumes.items()}}
    desk = Desk(docker.home).write({"news/compose.yml": json.dumps(compose)})
    docker.up("news")
    for name in volumes:
        docker.run(f"docker exec news-web-1 sh -c 'printf {name} >/{name}/page'")
    return read_inventory(desk.path)


def test_each_kind_of_volume_arrives_as_its_container_saw_it_or_is_refused(tmp_path):
    with old_machine() as (docker, host):
        docker.run(PREPARE)
        inventory = start_app(docker, VOLUMES)
        [(volume, pairs)] = plan_copies(inventory, [(apps_of(inventory)["news"], host.read_project("news"))], host).items()
        transfer = Transfer(host, Node(), Volume("news", str(tmp_path), ()), pairs)
        transfer.stage(is_last=False)
        docker.stop("news")
        transfer.stage(is_last=True)
        for number, pair in enumerate(pairs):
            shutil.copytree(tmp_path / f".incoming/{number}", tmp_path / pair.folder)
        folders = {
            mount.target: mount.source.removeprefix(f"{volume.path}/") for mount in inventory.services[0].container.mounts
        }
        for name in VOLUMES:
            page = tmp_path / folders[f"/{name}"] / "page"
            assert page.read_text() == name
            page.write_text("newer\n")
        exchange = FolderExchange(host, "before")
        exchange.stage(Node(), Volume("news", str(tmp_path), ()), pairs)
        exchange.commit()
        docker.start("news")
        assert docker.run("docker exec news-web-1 sh -c 'cat /*/page'").split() == ["newer"] * len(VOLUMES)

        start_app(docker, {"disk": ({"driver_opts": OVERLAY}, "")})
        inventory = start_app(docker, {"news_disk": ({"external": True}, "")})
        with pytest.raises(PiclusterError, match=r"/news_disk .*news-web-1 .*overlay"):
            plan_copies(inventory, [(apps_of(inventory)["news"], host.read_project("news"))], host)

        source = "/var/lib/docker/volumes/news_disk/_data"
        transfer = Transfer(host, Node(), Volume("news", str(tmp_path), ()), [FolderPair("disk", source)])
        transfer.stage(is_last=False)
        docker.stop("news")
        with pytest.raises(PiclusterError, match=f"^{source} "):
            transfer.stage(is_last=True)

        machine = OldMachine("old", docker.login(), "/")
        assert machine.measure_paths(["/var/lib/docker/volumes/news_plain/_data"], ["news"]) != [None]
        with pytest.raises(PiclusterError, match=r"^/var/lib/docker/volumes/outer/_data "):
            machine.measure_paths(["/var/lib/docker/volumes/outer/_data"], ["news"])


def start_traefik(docker, setup):
    def run(name, labels, *words):
        options = [f"--label={key}={value}" for key, value in labels.items()]
        docker.run(shlex.join(["docker", "run", "--detach", f"--name={name}", *options, *words]))

    docker.run("docker rm --force web proxy")
    run("web", APP_LABELS | setup.app_labels, "probe:1", "sh", "-c", "echo >/admin; httpd -f -p 8080 -h /")
    options = [f"--workdir={setup.working_folder}", *(f"--env={variable}" for variable in setup.variables)]
    options += ["--volume=/home/traefik/bin/traefik:/bin/traefik", "--volume=/run/docker.sock:/var/run/docker.sock"]
    options += [f"--volume={folder}:{folder}:ro" for folder in docker.run("ls -d /lib*").split()]
    for number, (path, text) in enumerate(setup.files.items()):
        (docker.home / f"file-{number}").write_text(text, encoding="utf-8")
        options.append(f"--volume=/home/file-{number}:{path}")
    run("proxy", setup.labels, "--publish=80:80", *options, "traefik:3", "traefik", *setup.arguments)


def wait_for_status(docker, status, name):
    def visit():
        return docker.run("docker exec proxy wget -S -O /dev/null --header 'Host: a.home' http://127.0.0.1/admin || :")

    docker.until(lambda: f"HTTP/1.1 {status}" in visit(), lambda: f"{name}: {visit()}\n{docker.lines()}")


def test_a_route_opens_exactly_if_traefik_asks_for_no_password():
    if not shutil.which("micromamba"):
        pytest.skip("Traefik is installed by micromamba")
    with old_machine() as (docker, host):
        words = ["--yes", "--quiet", f"--prefix={docker.home}/traefik", "--channel=conda-forge", "traefik>=3.7"]
        subprocess.run(["micromamba", "create", *words], check=True)
        docker.run("docker tag probe:1 traefik:3")
        for status, setups in ((200, OPEN), (401, WITH_LOGIN)):
            for name, setup in setups.items():
                start_traefik(docker, setup)
                wait_for_status(docker, status, name)
                guard = find_guard(read_old_routes(host.read_projects(), host.read_files, ""))
                assert bool(guard) is (status == 401), f"{name}: {guard}"
