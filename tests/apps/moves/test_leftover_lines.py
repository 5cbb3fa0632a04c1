"""The lines of an old machine that would start a moved app, or do harm. `tests/machines/moves` runs them with Docker."""

import subprocess
from dataclasses import replace

import pytest

from picluster.apps.moves.commands import leftovers
from picluster.apps.moves.crontabs import HostFile
from picluster.apps.moves.leftover_lines import comment_out, find_leftover_lines, list_called_scripts, uncomment
from picluster.apps.moves.projects import OldMount
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.apps.moves.system.old_scripts import replace_text
from picluster.errors import PiclusterError
from tests.apps.moves.test_crontabs import make_project

[CONTAINER] = make_project("cloud").containers
DATA = OldMount("/home/pi/cloud/data", "/data", False, True)
CLOUD = replace(make_project("cloud"), containers=(replace(CONTAINER, mounts=(DATA,)),))
APPS = {"cloud": CLOUD, "mail": make_project("mail")}
PROJECTS = [*APPS.values(), make_project("stays")]
LINES = """
STARTS comment          cd ~/cloud && docker compose up -d
STARTS comment          cd cloud; /usr/bin/docker-compose pull && docker-compose up -d && docker image prune -f
STARTS comment          sleep 30 && sudo docker compose -f "$HOME/cloud/compose.yml" --env-file x start app
STARTS comment          flock -n /run/a docker compose --project-directory=/home/pi/cloud/ restart
STARTS comment          docker compose -p cloud run --rm -e TOKEN=sesame app login sesame
STARTS comment          (cd /home/pi/cloud && docker compose down && docker compose up -d) >>/var/log/a 2>&1
STARTS comment          sh -c 'cd /home/pi/cloud && docker compose up -d'
STARTS comment          docker container restart -t 30 cloud-app-1 && curl https://example.org/sesame
STARTS comment          docker rm -f cloud-app-1; PASS=sesame docker run -d -e A=sesame --name cloud-app-1 image sesame
STARTS comment          docker compose -p cloud run --unknown-option sesame app
STARTS quote            docker restart cloud-app-1 stays-app-1
STARTS quote            cd cloud && docker compose up -d && cd ../stays && docker compose up -d
OVERWRITES quote        docker exec cloud-app-1 dump | gzip >c.gz && restic backup /srv/other
OVERWRITES comment      docker exec -ie PGPASSWORD=sesame cloud-app-1 dump <<< sesame > /backup/db.sql
- -                     ssh nas docker restart cloud-app-1
STARTS quote            docker start cloud-app-1; backup-all --key sesame
STARTS maybe            for d in /home/pi/*; do cd $d && docker compose up -d; done
STARTS maybe            docker start 'cloud
STARTS maybe            docker start $(docker ps -aq)
STARTS maybe            docker ps -aq | xargs docker restart
OVERWRITES comment      docker exec -u postgres -e PGPASSWORD=sesame cloud-app-1 pg_dump -psesame > /backup/db.sql
OVERWRITES comment      cd cloud && docker compose exec -T app dump sesame | gzip >/backup/db-$(date +\\%F).gz
DELETES comment         docker compose -p cloud down -v
DELETES maybe           docker system prune -af --volumes
USES_OLD_FILES quote    RESTIC_PASSWORD=sesame restic -r rest:https://a:sesame@nas/ backup /home/pi
USES_OLD_FILES quote    cd ~/cloud && tar czf /backup/a.tgz ./data
- -                     cd ~/stays && docker compose up -d
- -                     docker restart stays-app-1 # docker restart cloud-app-1
- -                     docker exec cloud-app-1 php cron.php >/var/log/cloud 2>&1
- -                     docker exec stays-app-1 docker start cloud-app-1
- -                     docker exec stays-app-1 dump >/backup/db.sql
- -                     echo docker start cloud-app-1
- -                     docker image prune -f
- -                     rsync -a /home/pi/stays/ /backup/
"""


def find(kind, text):
    file = HostFile(kind, "/home/pi/cloud/job.sh", "/home/pi", text)
    return file, find_leftover_lines([file], APPS, PROJECTS)


@pytest.mark.parametrize("row", LINES.strip().splitlines())
def test_a_line_is_quoted_without_its_secrets(row):
    harm, treatment, command = row.split(maxsplit=2)
    _, found = find("user", f"0 4 * * * {command}\n")
    treatments = {(True, True): "comment", (True, False): "quote", (False, False): "maybe"}
    assert [(one.harm.name, treatments[one.is_certain, one.can_be_commented]) for one in found] == [(harm, treatment)] * (
        harm != "-"
    )
    assert not any("sesame" in one.describe() or "\0" in one.describe() for one in found)


@pytest.mark.parametrize(
    ("command", "quote"),
    [
        ("cd /home/pi/cloud && docker compose up -d 2>&1", "cd /home/pi/cloud && docker compose up -d 2>&1"),
        ("docker exec cloud-app-1 pg_dump a | gzip -9 >db.gz", "docker exec cloud-app-1 … | gzip … > db.gz"),
    ],
)
def test_the_owner_recognises_a_quote(command, quote):
    assert find("system", f"@reboot root {command}")[1][0].quote == f"@reboot {quote}"


SCRIPT = """#!/bin/sh
COMPOSE="docker compose"
DB=cloud-app-1
cd "$(dirname "$0")"
if [ -e /run/a ]; then
\t$COMPOSE up -d
fi
docker exec "$DB" dump >"$1"
docker restart \\
  mail-app-1
docker start mail-app-1 cloud-app-1
if docker start mail-app-1; then :; fi
cd ../mail && $COMPOSE start
echo done
"""


def test_a_script_with_comments_still_runs_and_comes_back_whole(tmp_path):
    file, found = find("script", SCRIPT)
    assert [(one.line.number, one.apps, one.can_be_commented) for one in found] == [
        (6, ("cloud",), True),
        (8, ("cloud",), True),
        (9, ("mail",), False),
        (11, ("cloud", "mail"), True),
        (12, ("mail",), False),
        (13, ("mail",), False),
    ]
    text = comment_out(file, [one for one in found if one.can_be_commented])
    assert [one.line.number for one in find("script", text)[1]] == [9, 12, 13]
    (dump := tmp_path / "dump").write_text("good")
    beginning = text[: text.index("docker restart")]
    assert subprocess.run(["sh", "-ec", beginning, "job.sh", dump], check=False).returncode == 1, "it stops at the dump"
    assert dump.read_text() == "good"
    assert [one.line.number for one in find("script", uncomment(text, ["cloud"]))[1]] == [6, 8, 9, 12, 13]
    assert uncomment(uncomment(text, ["cloud"]), ["mail"]) == SCRIPT


@pytest.mark.parametrize(
    "script",
    [
        "DIR=/x; docker restart cloud-app-1\nrm -rf $DIR/*",
        "STAMP=$(date) && docker exec cloud-app-1 dump >$STAMP",
        "(docker restart cloud-app-1\necho a)",
        "cat <<'END' >a\ndocker restart cloud-app-1\nEND\n",
        "cd /home/pi/stays\n(cd /home/pi/cloud && ls)\ndocker compose up -d",
        "pushd /home/pi/cloud\npopd\ndocker compose up -d",
        "f() {\ncd /home/pi/cloud\n}\ndocker compose up -d",
    ],
)
def test_a_line_stays_if_others_depend_on_it_or_its_project_is_in_doubt(script):
    assert not any(one.can_be_commented for one in find("script", script)[1])


@pytest.mark.parametrize(("options", "goes_on"), [("-e", True), ("-eo pipefail", False)])
def test_a_script_ends_at_a_commented_dump_only_if_it_would_at_the_failed_one(options, goes_on):
    file, found = find("script", f"set {options}\ndocker exec cloud-app-1 dump | gzip >a.gz\nexit 7")
    assert (subprocess.run(["bash", "-c", comment_out(file, found)], check=False).returncode == 7) is goes_on


def test_a_unit_is_only_named():
    _, [found] = find("unit", "[Service]\nExecStart=-/usr/bin/docker compose up\nWorkingDirectory=/home/pi/mail\n")
    assert (found.apps, found.can_be_commented, found.line.number) == (("mail",), False, 2)


def test_the_scripts_that_a_line_calls_are_read_too():
    file, _ = find("user", "@daily ~/bin/nightly >/home/pi/log; cd /opt && bash up.sh; /usr/bin/updatedb\n")
    assert list_called_scripts([file]).keys() == {"/home/pi/bin/nightly", "/opt/up.sh"}


def test_a_file_keeps_its_bytes_and_mode_unless_it_has_changed_meanwhile(tmp_path):
    (path := tmp_path / "job").write_bytes(b"caf\xe9\n")
    path.chmod(0o750)
    (link := tmp_path / "link").symlink_to(path)
    file = HostFile("script", str(link), "", "caf\udce9\n")
    replace_text(DockerHost("here", ()), file, "# caf\udce9\n")
    with pytest.raises(PiclusterError, match="has changed meanwhile"):
        replace_text(DockerHost("here", ()), file, "")
    assert (path.read_bytes(), path.stat().st_mode & 0o777, link.is_symlink()) == (b"# caf\xe9\n", 0o750, True)


def test_nothing_is_changed_if_the_owner_declines(monkeypatch):
    file, _ = find("user", "@reboot docker start cloud-app-1\n")
    host = DockerHost("old", ["false"])
    monkeypatch.setattr(host, "read_projects", lambda: PROJECTS)
    monkeypatch.setattr(leftovers, "read_host_files", lambda _: [file])
    monkeypatch.setattr(leftovers, "ask_yes_or_no", lambda _: False)
    [line] = leftovers.offer_to_comment_out(host, {"cloud": ("cloud", ["app"])}, yes=False)
    assert line.endswith("would start cloud under Docker: @reboot docker start cloud-app-1. Comment it out")
