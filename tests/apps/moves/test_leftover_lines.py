"""The lines of an old machine that would start a moved app, or do harm. `tests/machines/moves` runs them with Docker."""

import subprocess
from dataclasses import replace

import pytest

from picluster.apps.migrations import list_silent_stops
from picluster.apps.moves.commands import leftovers
from picluster.apps.moves.crontabs import HostFile
from picluster.apps.moves.leftover_lines import find_leftover_lines, list_called_scripts, uncomment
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
- -                     timeout 60 ssh otherpi docker restart cloud-app-1
- -                     sudo -u pi /usr/bin/ssh otherpi docker restart cloud-app-1
- -                     ssh -c aes128-ctr nas 'docker restart cloud-app-1'
- -                     ssh nas sh -c 'docker restart cloud-app-1'
- -                     nice ssh nas tar czf a.tgz /home/pi/cloud/data
STARTS comment          /usr/bin/timeout -k 5 1m nice -n 19 sudo -u pi env TZ=UTC docker restart cloud-app-1
STARTS comment          docker compose -p cloud run app sh -c sesame
OVERWRITES comment      docker exec cloud-app-1 dump | ssh nas 'cat >db.sql'
STARTS maybe            docker -H tcp://a:sesame@nas restart cloud-app-1
STARTS comment          su pi -c 'docker restart cloud-app-1'
STARTS comment          flock -w 5 /run/a bash -c 'timeout 60 docker restart cloud-app-1'
STARTS maybe            pct exec 101 -- docker restart cloud-app-1
STARTS maybe            timeout 60 on-host nas docker restart cloud-app-1
STARTS maybe            flock /run/a lxc exec box -- sh -c 'docker restart cloud-app-1'
STARTS maybe            sudo -h nas docker restart cloud-app-1
STARTS maybe            $ON_NAS docker restart cloud-app-1
STARTS maybe            docker -H ssh://nas restart cloud-app-1
STARTS maybe            docker -Htcp://nas restart cloud-app-1
STARTS maybe            docker --host=ssh://nas compose -p cloud restart
STARTS maybe            docker --context nas restart cloud-app-1
STARTS maybe            docker -c nas restart cloud-app-1
STARTS maybe            docker-compose -H nas -p cloud up -d
STARTS maybe            DOCKER_HOST=ssh://nas docker restart cloud-app-1
STARTS maybe            env DOCKER_CONTEXT=nas docker restart cloud-app-1
STARTS maybe            export DOCKER_HOST=ssh://nas; docker restart cloud-app-1
STARTS quote            docker restart cloud-app-1 && docker -H nas restart cloud-app-1
STARTS quote            docker restart cloud-app-1 && timeout 60 ssh nas docker restart cloud-app-1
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


@pytest.mark.parametrize("variable", ["DOCKER_HOST=ssh://nas", ' DOCKER_CONTEXT = "nas"'])
def test_a_variable_of_the_crontab_may_send_its_later_lines_to_another_machine(variable):
    line = "@daily docker restart cloud-app-1\n"
    assert [one.can_be_commented for one in find("user", f"{line}{variable}\n{line}")[1]] == [True, False]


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


def test_the_lines_of_a_script_are_quoted_and_never_changed(tmp_path, monkeypatch):
    (path := tmp_path / "job.sh").write_text(text := SCRIPT.replace('"$(dirname "$0")"', "/home/pi/cloud"))
    (crontab := tmp_path / "crontab").write_text(jobs := f"@daily {path}\n @reboot docker start cloud-app-1 mail-app-1\n")
    host = DockerHost("old", ())
    monkeypatch.setattr(host, "read_projects", lambda: PROJECTS)
    files = (("user", crontab), ("script", path))
    monkeypatch.setattr(
        leftovers, "read_host_files", lambda _: [HostFile(kind, str(one), "", one.read_text()) for kind, one in files]
    )
    job, *lines = leftovers.offer_to_comment_out(host, {name: (name, ["app"]) for name in APPS}, yes=True)
    assert "crontab, line 2, is commented out" in job
    assert [line.split(",")[2] for line in lines] == [f" line {number}" for number in (6, 8, 9, 11, 12, 13)]
    assert all("from that script" in line for line in lines)
    assert path.read_text() == text
    assert crontab.read_text().splitlines()[1].startswith(" # ")
    assert len(list(leftovers.restore_commented_lines(host, APPS))) == 1
    assert crontab.read_text() == jobs


COMMENTED_BY_0_7_0 = """#!/bin/sh
if [ -e /run/a ]; then
\t: # moved-to-picluster cloud: docker start cloud-app-1
fi
false # moved-to-picluster cloud: docker exec cloud-app-1 dump >"$1"
: # moved-to-picluster cloud,mail: docker start mail-app-1 cloud-app-1
echo the rest
"""


def test_an_export_restores_the_scripts_that_0_7_0_has_changed():
    text = uncomment(COMMENTED_BY_0_7_0, ["cloud"])
    assert [one.line.number for one in find("script", text)[1]] == [3, 5]
    assert uncomment(text, ["mail"]).splitlines()[2:6] == [
        "\tdocker start cloud-app-1",
        "fi",
        'docker exec cloud-app-1 dump >"$1"',
        "docker start mail-app-1 cloud-app-1",
    ]


@pytest.mark.parametrize(
    "options",
    [
        "",
        " -e",
        " -eu",
        " -x",
        "\nset -e",
        "\nset -u -e",
        "\nset -Eeuo pipefail",
        "\nset -o errexit",
        "\nset -o pipefail",
        "\n# set -e",
    ],
)
def test_a_script_that_0_7_0_has_silenced_is_named(tmp_path, options):
    (path := tmp_path / "job").write_text(text := COMMENTED_BY_0_7_0.replace("/bin/sh", f"/bin/bash{options}"))
    path.chmod(0o700)
    goes_on = subprocess.run([path], capture_output=True, check=False).stdout == b"the rest\n"
    number = 5 + options.count("\n")
    assert list(list_silent_stops([HostFile("script", "job", "", text)])) == ([] if goes_on else [f"job, line {number},"])


@pytest.mark.parametrize("names", [("stays", "cloud"), ("cloud", "stays")])
@pytest.mark.parametrize(
    "choice",
    [
        "case $1 in\na) DB={}-app-1 ;;\nb) DB={}-app-1 ;;\nesac",
        "if [ $1 ]; then\n  DB={}-app-1\nelse\n  DB={}-app-1\nfi",
        "DB={}-app-1\n[ $1 ] && DB={}-app-1",
    ],
)
def test_a_container_that_the_script_chooses_is_in_doubt(choice, names):
    _, [found] = find("script", choice.format(*names) + '\ndocker exec "$DB" dump >a.sql')
    assert not found.is_certain


@pytest.mark.parametrize(
    "script",
    [
        "cat <<'END' >a\ndocker restart cloud-app-1\nEND\n",
        "cd /home/pi/stays\n(cd /home/pi/cloud && ls)\ndocker compose up -d",
        "pushd /home/pi/cloud\npopd\ndocker compose up -d",
        "f() {\ncd /home/pi/cloud\n}\ndocker compose up -d",
    ],
)
def test_a_line_is_not_certain_if_it_is_text_or_its_project_is_in_doubt(script):
    assert not any(one.is_certain for one in find("script", script)[1])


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
