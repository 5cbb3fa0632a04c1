"""The layers of a real Docker's containers, where they cannot be copied as folders. No Pi is booted."""

import json
import shlex

import pytest

from picluster.apps.moves.commands.delivery import prepare_docker
from picluster.apps.moves.listings import UNPACK
from picluster.apps.moves.system.old_layers import copy_into_container, find_upper_directory, read_layer_archive
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from picluster.services.volume_data.incoming_data import TAR
from tests.docker_judge import images as probes
from tests.machines.moves.test_proof_with_docker import docker_home
from tests.own_network import outside

pytestmark = [pytest.mark.machine, pytest.mark.needs("root", "dnsmasq")]
START = """busybox mkdir -p /etc /tmp /var/log /empty /www; echo settings >/etc/generated.conf; echo 1 >/tmp/part
echo started >/var/log/web.log; echo kept >/data/letter; echo >/data/has-started
trap 'test ! -e /www/saves || echo memory >/saved; exit' TERM; httpd -p 80; sleep 999 & wait"""
WEB = {"command": ["sh", "-c", START], "stop_signal": "SIGTERM", "volumes": ["./data:/data"], "ports": ["8080:80"]}
CHANGES = """echo dear >'/www/a $(b) "c" é'; busybox chown 33 /www/a*; rm /scratch/of-image /bin/awk"""
WITH_CONTAINERD = """pid=$(cat /run/docker.pid); kill "$pid"; wait "$pid"
mkdir -p /etc/docker; echo '{"features": {"containerd-snapshotter": true}}' >/etc/docker/daemon.json
dockerd >/home/dockerd.log 2>&1 &
timeout 60 sh -c 'until docker version >/dev/null 2>&1; do sleep 0.2; done'"""


def start(home, script=":"):
    home.docker.run("rm -rf /home/news/data")
    home.start(web=WEB)
    home.until((home.docker.home / "news/data/has-started").exists)
    home.host.run_script('docker exec news-web-1 sh -ec "$1"', script)


def read_container(home):
    [container] = home.host.read_project("news").containers
    return container


def test_a_layer_that_docker_commits_equals_its_upper_directory():
    with docker_home() as home:
        start(home, CHANGES)
        running = read_container(home)
        upper = find_upper_directory(home.host, running)
        home.docker.stop("news")
        with home.host.pipe_into_script(UNPACK, "/home/committed", "d") as write:
            for chunk in read_layer_archive(home.host, running):
                write(chunk)
        show = "cd {} && find www bin scratch -printf '%p %y %U %s\\n' | grep -v ' d ' | sort"
        assert home.docker.run(show.format("/home/committed")) == home.docker.run(show.format(upper))
        assert "scratch/of-image c" in home.docker.run(show.format(upper))
        assert home.docker.run("docker images --quiet --filter dangling=true") == ""


def test_the_upper_directory_is_found_in_the_store_of_containerd():
    with docker_home() as home:
        home.docker.run(WITH_CONTAINERD)
        with outside():
            layer = probes.layer()
        home.docker.load("probe:1", {"Env": ["PATH=/bin"]}, layer)
        start(home, CHANGES)
        old = find_upper_directory(home.host, read_container(home))
        home.docker.stop("news")
        assert find_upper_directory(home.host, read_container(home)) == old
        assert "containerd" in old
        home.docker.run(f"cp --archive {old} /home/layer")
        home.docker.compose("news", "up --no-start --force-recreate")
        home.docker.run(f"cp --archive /home/layer/. {shlex.quote(find_upper_directory(home.host, read_container(home)))}")
        home.docker.start("news")
        assert home.docker.run("docker exec news-web-1 sh -c 'cat /www/a*; ls /scratch'") == "dear"


def test_docker_cp_gives_a_new_container_the_files_of_a_layer():
    with docker_home() as home:
        start(home, CHANGES)
        home.docker.stop("news")
        upper = find_upper_directory(home.host, read_container(home))
        archive = b"".join(home.host.stream(f'cd "$1" && {TAR} -c --format=posix . ', upper))
        home.docker.compose("news", "up --no-start --force-recreate")
        with copy_into_container(home.host, read_container(home)) as write:
            write(archive)
        home.docker.start("news")
        assert home.docker.run("docker exec news-web-1 sh -c 'cat /www/a*; stat -c %u /www/a*'").split() == ["dear", "33"]


def test_an_export_keeps_the_container_that_compose_replaces():
    with docker_home() as home:
        start(home, "echo dear >/www/diary.db")
        home.docker.stop("news")
        inventory = read_inventory(home.desk.path)
        for suffix in ("before-1", "before-2"):
            prepare_docker(home.desk.path, inventory, apps_of(inventory)["news"], home.host, "news", suffix)
            home.docker.compose("news", "up --no-start --force-recreate")
        assert [container.name for project in home.host.read_projects() for container in project.containers] == [
            "news-web-1"
        ]

        home.docker.compose("news", "down --remove-orphans --rmi local")
        home.docker.run("docker image prune --all --force; docker start $(docker ps --all --quiet) || :")
        assert home.docker.run("docker ps --all --format '{{.Names}}'") == "news-web-1.before-1"
        assert home.docker.run("docker cp news-web-1.before-1:/www/diary.db - | tar -xO") == "dear"
        assert json.loads(home.docker.run("docker inspect news-web-1.before-1"))[0]["Path"] == "true"
