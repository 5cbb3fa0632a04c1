"""A home lab under a real Docker moves in by `add` and `up`, loses a Pi, and moves back. Traefik itself is a stand-in."""

import json
import shutil
import socket
import subprocess
import threading
import time
import tomllib
from contextlib import contextmanager, suppress
from dataclasses import replace

import pytest

from picluster.core.app_marks import AppPlace
from picluster.inventory.files import read_inventory
from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_judge import images as probes
from tests.docker_judge.docker import DOCKER, docker_machine
from tests.household.images import Registry, built
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.moves.reports import fetch_json, list_problems, list_unproved, list_waiting_apps, read_marks
from tests.machines.support.fresh import WEB, fresh
from tests.machines.support.image_server import serving
from tests.machines.support.stage import refused
from tests.own_network import outside
from tests.zoo import images
from tests.zoo.apps import Gitea, WordPress
from tests.zoo.story import PICTURE, Story, put_files

IMAGES = (images.GITEA, images.POSTGRES, images.WORDPRESS, images.MARIADB)
LOGIN = """useradd --create-home --groups docker --password '*' me; echo 'me ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/me
install -D -o me /home/key.pub /home/me/.ssh/authorized_keys; mkdir -p /run/sshd; ssh-keygen -A
/usr/sbin/sshd -o ListenAddress=127.0.0.2 -o UsePAM=no"""
BEHIND_TRAEFIK = """
services:
  wordpress:
    ports: !reset []
    networks: [default, proxy]
    labels:
      - traefik.http.routers.plain.rule=Host(`blog.home`)
      - traefik.http.routers.secure.tls=true
      - traefik.http.routers.secure.rule=Host(`blog.home`)
      - traefik.http.services.blog.loadbalancer.server.port=80
networks: {proxy: {external: true}}
"""
WITH_LOGIN = """
services:
  server:
    labels: ["traefik.http.routers.git.rule=Host(`git.home`)", traefik.http.routers.git.middlewares=authelia@docker]
"""
OTHERS = {
    "proxy/compose.yml": "services: {traefik: {image: traefik, volumes: ['/var/run/docker.sock:/var/run/docker.sock'], "
    "environment: [TRAEFIK_PROVIDERS_DOCKER=true], network_mode: host, "
    "command: [sleep, '9999'], stop_signal: SIGKILL}}",
    "notes/compose.yml": """
services:
  web:
    build: .
    restart: unless-stopped
    ports: ["8081:8080"]
    env_file: ../common.env
    stop_signal: SIGKILL
    volumes: ["./pages:/pages:ro", "./note.db:/note.db", "/usr/bin:/programs:ro"]
    command: [sh, -c, 'test -e /programs/dockerd || exit; echo "serves $$WHOM"; httpd -f -p 8080 -h /pages']
""",
    "notes/pages/index.html": "spring",
    "notes/note.db": "summer" * 1_000_000,
    "common.env": "WHOM=everybody\n",
}


@pytest.fixture(autouse=True)
def _parts():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, DOCKER)
            for image in IMAGES:
                built(image)


@contextmanager
def old_machine(stage):
    """At 127.0.0.2 of the controller, whose ssh knows it as `oldpi`."""
    desk = stage.desk
    with stage.world.controller.enter(), docker_machine(has_own_network=False) as docker:
        subprocess.run(["ssh-keygen", "-q", "-N", "", "-t", "ed25519", "-f", docker.home / "key"], check=True)
        docker.run(LOGIN)
        settings = f"HostName 127.0.0.2\nIdentityFile {docker.home}/key\nUserKnownHostsFile {desk}/known\nLogLevel ERROR\n"
        (desk / "ssh_config").write_text(f"Host oldpi\n{settings}StrictHostKeyChecking accept-new\n")
        (desk / "bin").mkdir()
        (desk / "bin/ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {desk}/ssh_config "$@"\n')
        (desk / "bin/ssh").chmod(0o755)
        stage.environment = {**stage.environment, "PATH": f"{desk}/bin:{stage.environment['PATH']}"}
        yield docker


class Lab:
    until = Story.until

    def __init__(self, stage, docker):
        self.stage, self.docker, self.name = stage, docker, "an app"
        self.git, self.blog = Gitea("127.0.0.2"), WordPress("")
        self.blog.headers["Host"] = "blog.home"
        self.words, self.downloads = ["spring"], {}

    def grow(self):
        home, docker = self.docker.home / "me", self.docker
        for app, override in ((self.git, WITH_LOGIN), (self.blog, BEHIND_TRAEFIK)):
            put_files(app, home / app.name)
            (home / app.name / "compose.override.yml").write_text(override)
        for name, text in OTHERS.items():
            (home / name).parent.mkdir(parents=True, exist_ok=True)
            (home / name).write_text(text)
        for name in ("traefik:latest", "notes-web:latest"):
            docker.load(name, {"Env": ["PATH=/bin"]}, probes.layer())
        docker.run("chown -R me: /home/me; docker network create proxy")
        docker.up("me/gitea", "me/wordpress", "me/proxy", "me/notes")
        self.at_docker()
        for app in (self.git, self.blog):
            self.until(lambda app=app: app.ask(app.ready) is not None)
            self.until(lambda app=app: app.prepare(self) or app.records())
            app.write("spring")
            self.downloads[app] = app.upload(PICTURE)

    def at_docker(self):
        networks = json.loads(self.docker.run("docker inspect wordpress-wordpress-1"))[0]["NetworkSettings"]["Networks"]
        self.git.url, self.blog.url = "http://127.0.0.2:3000", f"http://{networks['proxy']['IPAddress']}"

    def reads(self, *more_in_git):
        for app, words in ((self.blog, self.words), (self.git, (*self.words, *more_in_git))):
            app.timeout_s = 10.0
            records = self.until(app.records) if app is self.blog else self.until(self.all_issues)
            assert [word for word in words if f'"{word}"'.encode() not in records] == [], records
            assert self.until(lambda app=app: app.ask(self.downloads[app])) == PICTURE
            app.timeout_s = 120.0

    def all_issues(self):
        return b"".join(self.git.ask(f"GET /api/v1/repos/owner/notes/issues?limit=50&page={page}") for page in range(1, 6))

    def write(self, word):
        self.words.append(word)
        for app in (self.git, self.blog):
            app.write(word)

    @contextmanager
    def writing(self):
        """Yields the issues that the old Gitea has accepted."""
        written, ended, client = [], threading.Event(), Gitea("127.0.0.2")

        def write():
            while not ended.wait(1.5):
                with suppress(Exception):
                    client.write(word := f"issue-{time.monotonic_ns()}")
                    written.append(word)

        (thread := threading.Thread(target=write)).start()
        try:
            yield written
        finally:
            ended.set()
            thread.join()

    def states(self):
        line = "docker inspect --format '{{.Name}} {{.State.Running}} {{.HostConfig.RestartPolicy.Name}}' $(docker ps -aq)"
        return {name[1:]: " ".join(rest) for name, *rest in map(str.split, self.docker.run(line).splitlines())}


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1_800.0)
def test_a_home_lab_moves_in_survives_a_power_cut_and_moves_back(stage):
    owner, path, _ = begin(stage)
    registry = Registry(*IMAGES)
    with serving(registry, stage.world.controller), old_machine(stage) as docker, logs_after_a_failure(stage):
        (lab := Lab(stage, docker)).grow()
        registry.publish(replace(images.WORDPRESS, settings={"Entrypoint": ["false"]}))  # `latest` moves on

        said = " ".join(owner.asks("services add --from me@oldpi --verbose", 0, [(r"\[all\]: $", "")]).split())
        assert [words for words in ("· proxy", "blog.home", "! git.home", "authelia") if words not in said] == []
        assert sorted(list_waiting_apps(stage)) == ["gitea", "notes", "wordpress"]
        sites = {service.name: service.sites for service in read_inventory(path).services if service.app and service.sites}
        assert sites == {"wordpress": ("http://blog.home/",)}
        assert "git.home" not in tomllib.loads(path.read_text())["sites"]
        assert not (stage.desk / "gitea/postgres/base").exists()
        assert 'keep = "60 s"' in path.read_text()
        path.write_text(path.read_text().replace('keep = "60 s"', 'keep = "10 s"'))
        with lab.writing() as written:
            said = owner.asks("up --yes --wait 1m", 1, most_s=720.0)
        assert list_unproved(said, ["gitea", "wordpress", "notes"]) == list_waiting_apps(stage) == ["notes"]
        assert [words for words in ("✗ notes", "picluster logs notes") if words not in said] == []
        [waiting] = fetch_json(stage, "ps", "notes")
        assert (waiting["mark"], waiting["stopped_by_hand"]) == ("awaited", False)
        for line in ("ps", "doctor", "start notes"):
            said = " ".join(owner.asks(line).split())
            assert ("picluster up" in said, "start notes" in said) == (True, False), line
        states = lab.states()
        assert (states["gitea"], states["wordpress-db-1"], states["notes-web-1"]) == (
            *["false no"] * 2,
            "true unless-stopped",
        )

        inventory = read_inventory(path)
        address = {name: inventory.configuration.find_address(name).address for name in ("gitea", "wordpress", "notes")}
        lab.git.url, lab.blog.url = f"http://{address['gitea']}:3000", f"http://{WEB}"
        lab.reads(*written)
        [port] = next(one.ports for one in inventory.services if one.name == "wordpress")
        with pytest.raises(TimeoutError):
            socket.create_connection((port.at, port.number), 2).close()

        notes, gitea = stage.desk / "notes/compose.yml", stage.desk / "gitea/compose.yml"
        notes.write_text(notes.read_text().replace("test -e /programs/dockerd || exit; ", ""))
        gitea.write_text(gitea.read_text().replace("USER_GID=1000", "USER_GID=1000\n      - TZ=UTC"))
        before_the_move = path.read_text()
        said = owner.asks("up notes --yes", 0)
        assert list_unproved(said, ["notes"]) == list_waiting_apps(stage) == []
        assert "picluster services kept" in said
        after_the_move = path.read_text()
        path.write_text(before_the_move)
        for line in ("up --yes", "up --yes --wait 1m --json"):
            assert "[apps.notes]" in owner.asks(line, 2)
        assert "cluster.toml" not in owner.asks("upgrade --yes --diff", 0), "the edit waits for up"
        path.write_text(after_the_move)
        assert "TZ" not in owner.asks("exec gitea/server env", 0)
        assert "6000000 /note.db" in owner.asks(
            "exec -it -u 7 -w /pages -e A=b notes sh -c 'id -u; echo $PWD$A; wc -c /note.db'"
        )
        assert "7 /pagesb" in owner.read
        shown = owner.asks("logs --tail 20 --since 10m notes", 0)
        assert ("serves everybody" in shown, "systemd[" in shown, " container " in shown) == (True, False, False)
        owner.asks("restart notes", 0)
        assert "gitea" not in owner.asks("ps notes", 0)
        assert "✓ gitea " in owner.asks("up gitea --yes", 0)
        assert "TZ=UTC" in owner.asks("exec gitea/server env", 0)

        lab.write("summer")
        time.sleep(10)
        stage.settled("gitea-server", "wordpress", nodes=PIS, most_s=240.0)
        stage.until(lambda: list_tried_apps(stage) == set(address), "all are tried", 180.0)
        assert "http://gitea.local:3000/" in owner.asks("ps", 0)
        diagnosis = fetch_json(stage, "doctor")
        problems = json.dumps([finding for finding in diagnosis["findings"] if finding["verdict"] != "good"])
        assert [name for name in ("10.88.0.1", "podman0") if name in problems] == []
        assert [finding for finding in list_problems(diagnosis, "mDNS") if "10.77.0." in finding["seen"]] == []
        stage.world.cut(dead := owner.holder("wordpress"))
        lab.reads(*written)
        assert dead in owner.asks("events --since 10m")
        lab.write("autumn")
        stage.world.plug(dead)
        stage.world.wait_for_ssh(dead)
        stage.settled("gitea-server", "wordpress", nodes=PIS, most_s=240.0)

        move_back(owner, lab, written)
        take_again(owner, lab, path)


def list_tried_apps(stage):
    return {service["app"] for service in fetch_json(stage, "ps") if service["takeover"]["proof"] == "tried"}


def move_back(owner, lab, written):
    """The blog has lost its labels for Traefik, so it goes only with the owner's consent."""
    override = lab.stage.desk / "wordpress/compose.override.yml"
    lines = override.read_text().splitlines(keepends=True)
    override.write_text("".join(line for line in lines if "labels:" not in line and "traefik." not in line))
    said = owner.asks("services export gitea notes --to me@oldpi --yes", 0)
    assert list_unproved(said, ["gitea", "notes"]) == []
    said = owner.asks("services export wordpress --to me@oldpi --yes", 2)
    assert [words for words in ("blog.home", "--accept-differences") if words not in said] == []
    assert read_marks(lab.stage)["wordpress"].place is AppPlace.HERE
    assert lab.states()["wordpress-db-1"].startswith("false")
    lab.until(lab.blog.records)
    said = owner.asks("services export wordpress --to me@oldpi --yes --accept-differences", 0)
    assert ("! wordpress " in said, "✓ wordpress " in said) == (True, False)
    lab.at_docker()
    lab.reads(*written)
    assert lab.states()["gitea"] == "true always"
    assert lab.docker.run("ls -d /home/me/gitea/postgres.before-*/base; wc -c </home/me/notes/note.db").endswith("6000000")


def take_again(owner, lab, path):
    """One exported app moves in again. Another one starts on the Pis' copy, as if the old machine had died."""
    assert 'from = "me@oldpi"' in owner.asks("start notes", 2)
    lab.docker.run("echo winter >/home/me/notes/note.db")
    path.write_text(path.read_text().replace("[apps.notes]\n", '[apps.notes]\nfrom = "me@oldpi"\n'))
    assert list_unproved(owner.asks("up --yes --no-rehearsal", 0), ["notes"]) == []
    assert "winter" in owner.asks("exec notes cat /note.db", 0)
    assert {service["mark"] for service in fetch_json(lab.stage, "ps", "gitea")} == {"given-away"}
    lab.docker.run("cd /home/me/gitea && docker compose kill")
    assert "✓ gitea " in owner.asks("services accept gitea --yes", 0)
    assert all(service["runs"] for service in fetch_json(lab.stage, "ps", "gitea"))
