"""Moves between a real Docker and the Pis are refused, interrupted and killed. An app ends on one side, with all files."""

import re
import signal

import pytest

from picluster.core.app_marks import AppPlace
from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_judge import images as probes
from tests.docker_judge.docker import DOCKER
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import LONG_S, PIS, logs_after_a_failure
from tests.machines.moves.reports import fetch_json, list_unproved, list_waiting_apps, read_marks
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.support.fresh import YES, fresh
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
FILES = {
    "compose.yml": """
services:
  web:
    image: probe:1
    restart: always
    stop_signal: SIGKILL
    ports: ["8080:80"]
    environment: ["SIGNUPS=${SIGNUPS:-open}"]
    volumes: ["./site/server.conf:/server.conf:ro", "./site:/site:ro"]
    command: [sh, -c, "echo $$SIGNUPS >/generated; httpd -f -h /site"]
""",
    ".env": "SIGNUPS=closed\n",
    "site/server.conf": "settings\n",
    "site/index.html": "spring\n",
}
READ_ALL = "exec diary cat /generated /site/index.html /site/later /www/diary.db"
UP = "up --no-rehearsal"
EXPORT = "services export notes --to me@oldpi --yes"


@pytest.fixture(autouse=True)
def _parts():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, DOCKER)


def is_marked(stage, place):
    mark = read_marks(stage).get("notes")
    return mark is not None and mark.place is place


def kill_when(stage, command, is_due):
    with stage.begun(*command.split()) as process:
        stage.until(lambda: process.poll() is not None or is_due(), f"the moment to kill {command}", LONG_S)
        process.kill()
        print(f"$ picluster {command}", process.stdout.read(), sep="\n", flush=True)
        assert process.wait() == -signal.SIGKILL, f"picluster {command} has ended by itself"


def list_sides(stage, docker):
    on_pis = ["pis" for name in PIS if "notes" in stage.pi(name).run("sh", "-c", "echo /run/picluster-container.*")]
    return on_pis + ["docker"] * bool(docker.run("docker ps --quiet --filter name=notes"))


def check_has_warning(report):
    """A move that another run has finished was not compared."""
    assert "! notes " in report
    assert list_unproved(report, ["notes"]) == ["notes"]


def refuse_a_difference(stage, owner, docker):
    def press_ctrl_c(_output):
        stage.until(lambda: is_marked(stage, AppPlace.UNPROVED_HERE), "the Pis start notes", LONG_S)
        return "\x03"

    compose = stage.desk / "notes/compose.yml"
    text = compose.read_text()
    compose.write_text(
        text.replace("httpd -f", "echo new >/pages/fetched.eml; echo /:me:secret >/login; httpd -c /login -f")
    )
    said = owner.asks(f"{UP} --yes", 1)
    assert [words for words in ("✗ notes", "me@oldpi", "401", "--accept-differences") if words not in said] == []
    assert "pages/fetched.eml" in said
    [(folder, node)] = re.findall(r"They stay in (\S+) on (pi\d)", " ".join(said.split()))
    assert stage.pi(node).run("cat", f"{folder}/pages/fetched.eml").strip() == "new"
    assert list_sides(stage, docker) == ["docker"]
    signal.signal(signal.SIGINT, signal.default_int_handler)  # a run in the background would pass on that it is ignored
    owner.asks(UP, 130, [(YES, "y"), (YES, "y"), ("starting notes on the Pis", press_ctrl_c)])
    assert list_sides(stage, docker) == ["docker"]
    compose.write_text(text)


def move_files_beside_the_volumes(stage, owner, docker):
    """The app has data in its container, a folder of which one file is mounted alone, and a `.env`."""

    def type_command(line, code=0):
        return " ".join(owner.asks(line, code).split())

    docker.load("probe:1", {"Env": ["PATH=/bin"]}, probes.layer())
    (docker.home / "me/diary/site").mkdir(parents=True)
    for name, text in FILES.items():
        (docker.home / "me/diary" / name).write_text(text)
    docker.up("me/diary")
    docker.run("docker exec diary-web-1 sh -c 'busybox mkdir /www; echo autumn >/www/diary.db'")
    type_command("services add --from me@oldpi --yes")

    (docker.home / "me/diary/site/later").write_text("summer\n")
    assert "site/later" in type_command("up --yes", 1)
    assert docker.run("docker ps --format '{{.Names}}'") == "diary-web-1"

    (stage.desk / "diary/site/later").write_text("summer\n")
    assert list_unproved(type_command("up --yes"), ["diary"]) == []
    assert "closed spring summer autumn" in type_command(READ_ALL)

    variables = (stage.desk / "diary/.env").rename(stage.desk / "elsewhere")
    for line in ("up --yes", "up diary --yes", "upgrade --yes", "key rotate --yes", "recover --yes"):
        assert "diary/.env" in type_command(line, 2), line
    assert "closed spring" in type_command(READ_ALL)
    variables.rename(stage.desk / "diary/.env")

    assert "diary-web-1.before-" in type_command("services export diary --to me@oldpi --yes")
    kept = docker.run("docker ps --all --quiet --filter name=before")
    assert (
        docker.run(f"docker cp {kept}:/generated - | tar -xO; docker exec diary-web-1 cat /www/diary.db") == "closed\nautumn"
    )


def interrupt_moves(stage, owner, docker):
    (docker.home / "me/notes").mkdir()
    (docker.home / "me/notes/compose.yml").write_text(COMPOSE)
    docker.load("notes-web:latest", {"Env": ["PATH=/bin"]}, probes.layer())
    docker.run("chown -R me: /home/me")
    docker.up("me/notes")
    docker.run("docker exec notes-web-1 sh -c 'echo spring >/pages/index.html'")
    owner.asks("services add --from me@oldpi:notes --yes", 0)
    refuse_a_difference(stage, owner, docker)

    kill_when(stage, f"{UP} --yes", lambda: not docker.run("docker ps --quiet --filter name=notes"))
    assert is_marked(stage, AppPlace.AWAITED)
    docker.run("cd /home/me/notes && docker compose up --no-start --force-recreate")
    kill_when(stage, f"{UP} --yes", lambda: is_marked(stage, AppPlace.UNPROVED_HERE))
    check_has_warning(owner.asks(f"{UP} --yes", 0))
    assert list_waiting_apps(stage) == []
    assert list_sides(stage, docker) == ["pis"]
    owner.asks("exec notes sh -c 'echo summer >>/pages/index.html'", 0)

    kill_when(stage, EXPORT, lambda: is_marked(stage, AppPlace.LEAVING))
    assert [service["mark"] for service in fetch_json(stage, "ps", "notes")] == ["leaving"]
    assert "me@oldpi" in owner.asks("ps")
    kill_when(stage, EXPORT, lambda: is_marked(stage, AppPlace.UNPROVED_THERE))
    check_has_warning(owner.asks(EXPORT, 0))
    assert is_marked(stage, AppPlace.GIVEN_AWAY)
    assert list_sides(stage, docker) == ["docker"]
    assert docker.run("docker exec notes-web-1 cat /pages/index.html").split() == ["spring", "summer"]


@pytest.mark.rare
@pytest.mark.needs("dnsmasq")
@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_no_file_is_lost_in_a_refused_or_interrupted_move(stage):
    owner, _, _ = begin(stage)
    with old_machine(stage) as docker, logs_after_a_failure(stage):
        move_files_beside_the_volumes(stage, owner, docker)
        interrupt_moves(stage, owner, docker)
