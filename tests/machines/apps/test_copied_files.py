"""`picluster cp` on booted Pis, and beside `docker cp`.

Not covered: `cp` on Windows and macOS.
"""

import os
import subprocess
import sys
import tarfile

import pytest

from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_judge import images
from tests.docker_judge.docker import DOCKER, docker_machine
from tests.machines.apps.test_rehearsed_takeovers import add
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import PORT, serving
from tests.own_network import outside
from tests.services.files.cases import CASES, copy, make_files, pack, read_files

COMPOSE = f"""services:
  web:
    image: 127.0.0.1:{PORT}/plain:1
    ports: ["8080:8080"]
    volumes: ["./data:/data", "/usr/share:/shared:ro"]
    command: [sh, -c, 'busybox chown 7:7 /data; busybox ln -s /data /link; serve 8080; exec idle']
"""


@pytest.mark.machine
@pytest.mark.rare
@pytest.mark.needs("root", "systemd-nspawn")
def test_files_land_where_docker_puts_them(tmp_path):
    with outside():
        ensure_root_system(print, DOCKER)
    differences = []
    with docker_machine() as docker:
        docker.load("plain:1", images.configuration("plain"), images.layer())
        docker.run("docker run --detach --name=box --network=none --volume=/home:/home plain:1")
        for number, (source, destination) in enumerate(CASES):
            theirs = make_files(docker.home / str(number))
            said = docker.run(f"docker cp /home/{number}/from/{source} box:/home/{number}/to/{destination} || echo failed")
            if copy(make_files(tmp_path / str(number)), source, destination) != ("failed" not in said, read_files(theirs)):
                differences.append((source, destination, said))
    assert differences == []


def start_with_pipes(stage, *words):
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with stage.world.controller.enter():
        command = [sys.executable, "-m", "picluster.cli.main", "cp", *words]
        return subprocess.Popen(command, cwd=stage.desk, env=stage.environment, **pipes)


@fresh(3, powered=False, prepared=True, most_s=600.0)
def test_files_go_in_follow_their_app_and_come_out(stage):
    owner, registry = add(stage, wiki=COMPOSE)
    desk = make_files(stage.desk)
    (desk / "from/theme/large").write_text(os.urandom(10_000_000).hex())
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        said = owner.asks("cp from/theme wiki:/link", 0)
        assert ("/data/theme" in said, "! " in said) == (True, False)
        assert "7:7" in owner.asks("exec wiki stat -c %u:%g /data/theme/large", 0)
        assert "! " not in owner.asks("cp from/note wiki/web:/etc", 0)
        assert "! /dev/shm" in owner.asks("cp from/note wiki/web:/dev/shm", 0)
        assert "Read-only file system" in owner.asks("cp from/theme wiki:/shared", 2)
        assert "/missing: No such file" in owner.asks("cp wiki:/missing .", 2)

        holder = owner.holder("wiki")
        [successor] = {"pi1", "pi2"} - {holder}
        with start_with_pipes(stage, "-", "wiki:/data/theme") as stalled:
            stalled.stdin.write(pack(desk / "from/theme/large")[:5_000_000])
            stalled.stdin.flush()
            stage.until(lambda: stage.pi(holder).run("find", "/srv/wiki", "-name", ".picluster-cp-*"), "the copy has begun")
            owner.asks(f"move wiki --to {successor}", 0)
            assert (b"picluster ps" in stalled.communicate()[1], stalled.returncode) == (True, 2)
        stage.settled(most_s=120.0)

        assert successor in owner.asks("cp wiki:/data/theme back", 0)
        assert read_files(desk / "back").keys() == read_files(desk / "from/theme").keys()
        assert read_files(desk / "back") == read_files(desk / "from/theme")
        with start_with_pipes(stage, "wiki:/data/theme", "-") as out, tarfile.open(fileobj=out.stdout, mode="r|") as archive:
            assert {entry.uid for entry in archive} == {7}
