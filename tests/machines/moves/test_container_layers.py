"""What containers of a real Docker have written outside their mounts. That Docker also plays the Pis, so none is booted."""

import itertools
import json
from dataclasses import replace
from functools import partial

import pytest

from picluster.apps.moves.commands.docker_side import DockerSide
from picluster.apps.moves.commands.docker_survey import DockerSurvey
from picluster.apps.moves.commands.export_preparation import prepare_docker
from picluster.apps.moves.commands.survey_report import build_candidate_json, describe_added_apps, describe_proposal
from picluster.apps.moves.proof.commands.container_observers import observe_docker
from picluster.apps.moves.proof.commands.move_proof import Proof
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_layers import read_layer
from picluster.inventory.apps import apps_of
from picluster.inventory.files import read_inventory
from tests.apps.compose.folder import HOME
from tests.machines.moves.test_proof_with_docker import docker_home

pytestmark = [pytest.mark.machine, pytest.mark.needs("root", "dnsmasq")]
START = """busybox mkdir -p /etc /tmp /var/log /empty /www; echo settings >/etc/generated.conf; echo 1 >/tmp/part
echo started >/var/log/web.log; echo kept >/data/letter; echo >/data/has-started
trap 'test ! -e /www/saves || echo memory >/saved; exit' TERM; httpd -p 80; sleep 999 & wait"""
WEB = {"command": ["sh", "-c", START], "stop_signal": "SIGTERM", "volumes": ["./data:/data"], "ports": ["8080:80"]}
LATER = "busybox touch -d 2090-01-01"
"""A file with that time was written long after the start."""


def start(home, script=":"):
    home.docker.run("rm -rf /home/news/data")
    home.start(web=WEB)
    home.until((home.docker.home / "news/data/has-started").exists)
    home.host.run_script('docker exec news-web-1 sh -ec "$1"', script)


def move(home):
    """Return the doubts and the differences. The new container has the mounts of the old one."""
    [(app, _, _)] = members = home.list_members()
    new_host = DockerHost("new", home.docker.login())

    def observe_pis(searches):
        return observe_docker([(app, new_host, new_host.read_project("pis"))], searches)

    with Proof(read_inventory(home.desk.path), members, observe_pis) as proof:
        doubts = proof.observe_before()
        DockerSide(home.host, {"news": ["web"]}).stop()
        home.docker.run("rm /home/news/data/has-started")
        home.docker.compose("news", "--project-name pis up --detach")
        home.until((home.docker.home / "news/data/has-started").exists)
        findings = proof.observe_after(partial(next, itertools.count(step=1_000))).findings
    home.docker.compose("news", "--project-name pis down")
    return list_places(doubts), list_places(finding.difference for finding in findings if finding.kind == "layer")


def list_places(sentences):
    return [sentence.partition("leaves behind: ")[2].partition(". To take")[0] for sentence in sentences]


def add(home):
    path = home.docker.home / "desk/home.toml"
    survey = DockerSurvey(path, HOME, {"address": "192.168.1.60"}, home.host, "news")
    proposal = survey.propose(survey.project_names)
    lines = [*describe_proposal(proposal, HOME), *describe_added_apps(proposal, dry_run=True, verbose=True)]
    survey.delete_unused_files()
    assert build_candidate_json(proposal.candidates[0], proposal)["survives"] is lines[-1].startswith("✓")
    return list_places(line for line in lines if "leaves behind" in line), lines[-1][0]


def test_a_move_names_each_file_that_it_leaves_behind():
    with docker_home() as home:
        start(home, f"{LATER} /tmp/part /var/log/web.log")
        assert add(home) == ([], "✓")
        assert move(home) == ([], [])

        start(home, f"busybox seq 500000 >/www/diary.db; echo dear >/letter; {LATER} /letter")
        assert add(home) == (["/www/diary.db and /letter"], "!")
        assert move(home) == (["/www/diary.db and /letter"], [])

        start(home, "echo dear >/www/early; echo more settings >>/etc/generated.conf")
        assert move(home) == ([], ["/etc/generated.conf and /www/early"])

        start(home, "busybox touch /www/saves")
        assert move(home) == ([], ["/saved"])


def test_another_storage_driver_shows_the_same_files():
    def read_layers():
        [container] = home.host.read_project("news").containers
        other = replace(container, inspected={**container.inspected, "GraphDriver": {"Name": "btrfs", "Data": None}})
        return [{file.path: file.size for file in read_layer(home.host, version).data} for version in (container, other)]

    with docker_home() as home:
        start(home, f"echo dear >'/www/a $(b) \"c\" é'; echo 1 >/-notes.db; {LATER} /www/a*")
        data = {'/www/a $(b) "c" é': 5, "/-notes.db": 2}
        assert read_layers() == [data, data]
        home.docker.stop("news")
        assert read_layers() == [data, data]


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
