"""An app loses its login on the Pis, and goes back. Once that is repaired, it moves in and out with a proof."""

import re

import pytest

from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_judge import images as probes
from tests.docker_judge.docker import DOCKER
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.support.fresh import fresh
from tests.machines.support.stage import refused
from tests.own_network import outside

COMPOSE = """
services:
  web:
    image: probe:1
    restart: always
    stop_signal: SIGKILL
    ports: ["8080:80"]
    working_dir: /data
    volumes: ["data:/data", "./guard.conf:/guard.conf:ro"]
    command: [sh, -c, "test ! -e /run/.containerenv -o -e /data/mended && exec httpd -f -c /guard.conf; httpd -f"]
    depends_on: {prepare: {condition: service_completed_successfully}}
  db: {image: "probe:1", restart: always, stop_signal: SIGKILL, command: httpd -f -p 5432, ports: ["5432:5432"]}
  prepare: {image: "probe:1", command: touch /data/index.html, volumes: ["data:/data"]}
  caller:
    image: probe:1
    restart: always
    stop_signal: SIGKILL
    network_mode: host
    command: [sh, -c, "while sleep 2; do busybox nc 10.77.0.4 5432 -e sleep 9 & done"]
volumes: {data: }
"""
"""10.77.0.4 is the old machine. Only its open connections show that `caller` has a link."""
EVIDENCE = r"✓ notes \D+\d+ (s|min)\D+2 mounts\D+2 ports\D+2 names\D+3 links"


@pytest.fixture(autouse=True)
def _parts():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, DOCKER)


@pytest.mark.rare
@pytest.mark.needs("dnsmasq")
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_only_equal_answers_get_a_tick(stage):
    owner, _, _ = begin(stage)

    def type_command(line, code):
        return " ".join(owner.asks(f"{line} --yes", code).split())

    with old_machine(stage) as docker, logs_after_a_failure(stage):
        docker.load("probe:1", {"Env": ["PATH=/bin"]}, probes.layer())
        (docker.home / "me/notes").mkdir()
        (docker.home / "me/notes/compose.yml").write_text(COMPOSE)
        (docker.home / "me/notes/guard.conf").write_text("/:me:word\n")
        docker.up("me/notes")
        type_command("services add --from me@oldpi", 0)

        refusal = type_command("up", 1)
        docker.run("docker exec notes-web-1 touch /data/mended")
        arrival = type_command("up", 0)
        departure = type_command("services export notes --to me@oldpi", 0)

        assert re.search(r"\b80 \D*notes/web\D+401\D+200\b", refusal)
        assert re.search(EVIDENCE, arrival)
        assert re.search(EVIDENCE, departure)
