"""An app has data in its container, a folder of which one file is mounted alone, and a `.env`. None of them gets lost."""

import pytest

from tests.docker_judge import images as probes
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import LONG_S, logs_after_a_failure
from tests.machines.moves.reports import list_unproved
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.moves.test_proof_of_a_move import _parts  # noqa: F401
from tests.machines.support.fresh import fresh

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


@pytest.mark.rare
@pytest.mark.needs("dnsmasq")
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_each_file_moves_or_is_named(stage):
    owner, _, _ = begin(stage)

    def type_command(line, code=0):
        return " ".join(owner.asks(line, code).split())

    with old_machine(stage) as docker, logs_after_a_failure(stage):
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
            refusal = stage.picluster(*line.split(), code=None, most_s=LONG_S)
            assert refusal.code, line
            assert "diary/.env" in refusal.text, line
        assert "closed spring" in type_command(READ_ALL)
        variables.rename(stage.desk / "diary/.env")

        assert "diary-web-1.before-" in type_command("services export diary --to me@oldpi --yes")
        kept = docker.run("docker ps --all --quiet --filter name=before")
        assert (
            docker.run(f"docker cp {kept}:/generated - | tar -xO; docker exec diary-web-1 cat /www/diary.db")
            == "closed\nautumn"
        )
