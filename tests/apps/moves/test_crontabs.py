"""Each line of a crontab that uses Docker becomes a timer with the same words, or is named."""

import subprocess
import tomllib

import pytest

from picluster.apps.moves.crontabs import READ_CRONTABS, offer_timers, parse_host_files
from picluster.apps.moves.projects import OldContainer, OldProject


def make_project(name):
    container = OldContainer(
        f"id-{name}", f"{name}-app-1", "app", "", "", True, False, "", (), (), "", variables={"PASSWORD": "opensesame"}
    )
    return OldProject(name, f"/home/pi/{name}", ("compose.yml",), (container,))


CLOUD = make_project("cloud")


def offer(listing):
    result = offer_timers(parse_host_files(listing), {"cloud": CLOUD}, [CLOUD, make_project("stays")], "Europe/Berlin")
    text = result.sections.get("cloud")
    return tomllib.loads(text)["apps"]["cloud"]["timers"] if text else {}, "\n".join(result.notes)


def offer_line(command, schedule="*/5 * * * *"):
    return offer(f"\0user\0crontab\0/home/pi\0MAILTO=me\n# 1 * * * * docker exec a b\n{schedule}\t{command}\n")


@pytest.mark.parametrize(
    "command",
    [
        "docker exec -u www-data cloud-app-1 php cron.php",
        "sudo /usr/bin/docker container exec -itu www-data cloud-app-1 php cron.php >/dev/null 2>&1 # it's needed",
        "docker exec --user=www-data -t cloud-app-1 php cron.php>> /var/log/cloud",
        "cd ~/cloud && docker compose exec -T --user www-data app php cron.php &>/dev/null",
        "cd cloud; docker-compose exec -uwww-data app php cron.php",
        "docker compose -f $HOME/cloud/compose.yml exec -u www-data app php cron.php",
        "docker compose -p cloud exec -u www-data app php cron.php",
    ],
)
def test_the_spellings_of_one_command_become_one_timer(command):
    timers, notes = offer_line(command)
    assert timers == {
        "cron": {"schedule": "*/5 * * * *", "service": "app", "command": ["php", "cron.php"], "user": "www-data"}
    }
    assert "crontab, line 3, becomes the timer cron of cloud" in notes


@pytest.mark.parametrize(
    "words", ["""sh -c 'a "$B" > c; d *'""", r"""a "b \$c \d \"" e\ f '' g"'"h""", r"date +\%F '>' a.log"]
)
def test_the_words_are_those_that_the_shell_passes(words):
    [timer] = offer_line(f"docker exec cloud-app-1 {words}")[0].values()
    assert timer["command"] == subprocess.check_output(["sh", "-c", f"printf '%s\\n' {words}"], text=True).splitlines()


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("docker exec cloud-app-1 pg_dump > /backup/dump.sql", "files or programs"),
        ("docker exec cloud-app-1 a && curl https://example.org/sesame", "files or programs"),
        ('docker exec cloud-app-1 sh -c "a $B"', "expands"),
        ("docker exec cloud-app-1 a 'b", "expands"),
        ("docker exec cloud-app-1 date +%F", "as input"),
        ("docker exec -e TZ cloud-app-1 a", "a crontab variable"),
        ("docker exec --privileged cloud-app-1 a", "--privileged"),
        ("docker exec cloud-app-1 mysqlcheck -psesame", "password"),
        ("docker exec -e PGPASSWORD=sesame cloud-app-1 a", "password"),
        ("docker exec cloud-app-1 redis-cli -a sesame save", "password"),
        ("docker exec cloud-app-1 curl -su admin:sesame localhost", "password"),
        ("docker exec cloud-app-1 mongodump -u root -p sesame", "password"),
        ("docker exec cloud-app-1 influx backup /b -t sesame", "password"),
        ("docker exec cloud-app-1 mosquitto_pub -P sesame", "password"),
        ("docker exec cloud-app-1 curl -H 'Authorization: Bearer sesame' localhost", "password"),
        ("docker exec cloud-app-1 login opensesame", "password"),
        ("docker exec cloud-app-1", "cannot be read"),
        ("docker exec gone a", "no container gone"),
        ("docker compose exec app a", "project is ambiguous"),
        ("docker restart cloud-app-1", "not a plain docker exec"),
        ("flock /tmp/lock docker exec cloud-app-1 a", "not a plain docker exec"),
        ("/home/pi/docker/backup.sh", "runs a script"),
    ],
)
def test_a_line_that_is_not_understood_is_named_without_its_words(command, reason):
    timers, notes = offer_line(command)
    assert not timers
    assert "crontab, line 3," in notes
    assert reason in notes
    assert "sesame" not in notes


@pytest.mark.parametrize("command", ["docker exec stays-app-1 a", "fstrim /"])
def test_a_line_about_something_else_is_no_news(command):
    assert offer_line(command) == ({}, "")


def test_all_files_that_cron_reads_are_searched_and_their_time_zone_is_kept(tmp_path):
    files = {
        "etc/timezone": "Europe/London\n",
        "etc/crontab": "@daily root docker exec cloud-app-1 a",
        "etc/cron.d/cloud": "@hourly root docker exec cloud-app-1 a\n@reboot root docker exec cloud-app-1 b\n",
        "etc/cron.d/cloud.old": "@daily root docker exec cloud-app-1 c\n",
        "etc/cron.daily/dump": "#!/bin/sh\ndocker exec cloud-app-1 d\n",
        "var/spool/cron/crontabs/root": "@daily docker exec cloud-app-1 e\n",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    timers, notes = offer(subprocess.check_output(["sh", "-c", READ_CRONTABS, "-", tmp_path], text=True))
    assert {name: timer["time_zone"] for name, timer in timers.items()} == dict.fromkeys(("a", "a-2", "e"), "Europe/London")
    assert "/etc/cron.d/cloud, line 2, is not carried over" in notes
    assert "/etc/cron.daily/dump uses Docker" in notes
