"""Moves between a real Docker and the Pis are refused, interrupted and killed. The app ends on one side, with its data."""

import signal

import pytest

from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_judge import images as probes
from tests.docker_judge.docker import DOCKER
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.support.fresh import fresh
from tests.machines.support.stage import refused
from tests.own_network import outside

COMPOSE = """
services:
  web:
    build: .
    restart: always
    ports: ["8081:8080"]
    stop_grace_period: 3s
    volumes: ["pages:/pages"]
    command: [sh, -c, 'sleep 3; httpd -f -p 8080 -h /pages']
volumes: {pages: {}}
"""
UP = "up --no-rehearsal"
EXPORT = "services export notes --to me@oldpi --yes"


@pytest.fixture(autouse=True)
def _parts():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, DOCKER)


def kill_at(stage, command, words):
    print(f"$ picluster {command}")
    with stage.begun(*command.split()) as process:
        for line in process.stdout:
            print(line, end="", flush=True)
            if words in line:
                return
    pytest.fail(f"picluster {command} has ended without saying {words!r}")


def list_sides(stage, docker):
    on_pis = ["pis" for name in PIS if "notes" in stage.pi(name).run("sh", "-c", "echo /run/picluster-container.*")]
    return on_pis + ["docker"] * bool(docker.run("docker ps --quiet"))


def refuse_a_difference(stage, owner, docker):
    compose = stage.desk / "notes/compose.yml"
    text = compose.read_text()
    compose.write_text(text.replace("httpd -f", "echo /:me:secret >/login; httpd -c /login -f"))
    said = owner.asks(f"{UP} --yes", 1)
    assert [words for words in ("notes stays on me@oldpi", "401", "--accept-differences") if words not in said] == []
    assert list_sides(stage, docker) == ["docker"]
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a run in the background would pass on that it is ignored
    owner.asks(UP, 130, [(r"Migrate notes\? \[y/N\] $", "y"), ("starting notes on the Pis", "\x03")])
    assert list_sides(stage, docker) == ["docker"]
    compose.write_text(text)


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_the_next_run_finishes_or_undoes_a_move(stage):
    owner, _, _ = begin(stage)
    with old_machine(stage) as docker, logs_after_a_failure(stage):
        (docker.home / "me/notes").mkdir()
        (docker.home / "me/notes/compose.yml").write_text(COMPOSE)
        docker.load("notes-web:latest", {"Env": ["PATH=/bin"]}, probes.layer())
        docker.run("chown -R me: /home/me")
        docker.up("me/notes")
        docker.run("docker exec notes-web-1 sh -c 'echo spring >/pages/index.html'")
        owner.asks("services add --from me@oldpi:notes --yes", 0)
        refuse_a_difference(stage, owner, docker)

        kill_at(stage, f"{UP} --yes", "copying the final changes")
        docker.run("cd /home/me/notes && docker compose up --no-start --force-recreate")
        kill_at(stage, f"{UP} --yes", "starting notes on the Pis")
        assert "! notes migrated" in owner.asks(f"{UP} --yes", 0)
        assert list_sides(stage, docker) == ["pis"]
        owner.asks("exec notes sh -c 'echo summer >>/pages/index.html'", 0)

        kill_at(stage, EXPORT, "stopping notes on the Pis")
        assert "is being exported to me@oldpi" in owner.asks("ps")
        kill_at(stage, EXPORT, "starting notes on me@oldpi")
        assert "! notes runs on me@oldpi" in owner.asks(EXPORT, 0)
        assert list_sides(stage, docker) == ["docker"]
        assert docker.run("docker exec notes-web-1 cat /pages/index.html").split() == ["spring", "summer"]
