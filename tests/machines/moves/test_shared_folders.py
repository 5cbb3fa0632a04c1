"""Folders that several apps use stay one when these leave the Docker of pi1, change their Pi, and go back."""

import json
import re
import tempfile

import pytest

from picluster.inventory.apps import services_named
from picluster.inventory.files import read_inventory
from picluster.inventory.survival import list_possible_hosts
from picluster.lab.booted.root_system import ensure_root_system
from picluster.lab.booted.stock_system import PASSWORD
from tests.docker_home.docker_pi import OLD_PI, WITH_DOCKER, WorldWithDocker
from tests.docker_judge import images
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves.reports import list_problems, list_unproved
from tests.machines.moves.test_one_pi_becomes_three import boot, list_running, run_on_old_pi, type_command
from tests.machines.reports import parse_json
from tests.machines.support.fresh import fresh
from tests.machines.support.stage import refused
from tests.own_network import outside

pytestmark = [pytest.mark.rare, pytest.mark.needs("dnsmasq")]

MOUNTS = {
    "fetcher": ["../music/new:/www/new"],
    "player": ["../music:/www/music:ro", "./lists:/www/lists"],
    "viewer": ["/mnt/usb/films:/www/films:ro", "../inbox:/www/inbox"],
    "scanner": ["../inbox:/www/inbox"],
}
PREPARE = """mkdir -p music/new inbox player /mnt/usb /mnt/ssd /var/usb/films /var/ssd &&
mount --bind /var/usb /mnt/usb && mount --bind /var/ssd /mnt/ssd && ln -s /mnt/ssd player/lists &&
truncate -s 900G /mnt/usb/films/all && echo old | tee music/song music/new/song /mnt/ssd/best /mnt/usb/films/title &&
chown -R pi: . /mnt/ssd"""
WRITE_CRONTAB = """mkdir -p -m 1730 /var/spool/cron/crontabs &&
echo '* * * * * cd ~/viewer && docker compose exec -T web touch /www/inbox/tick' >/var/spool/cron/crontabs/pi &&
echo '@reboot cd ~/player && docker compose up -d' >>/var/spool/cron/crontabs/pi"""
"""No cron runs there, so only a timer can create that file."""


@pytest.fixture(autouse=True)
def _systems():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print)
            ensure_root_system(print, WITH_DOCKER)


def start_docker_apps(stage):
    with tempfile.TemporaryFile() as layer:
        layer.write(images.layer())
        layer.seek(0)
        run_on_old_pi(stage, "docker import --change 'ENV PATH=/bin' - probe:1", layer)
    for port, (name, mounts) in enumerate(MOUNTS.items(), 8081):
        web = {"image": "probe:1", "command": "httpd -f -p 80 -h /www", "stop_signal": "SIGKILL", "restart": "always"}
        file = stage.pi(OLD_PI).host_path_of(f"/home/pi/{name}/compose.yml")
        file.parent.mkdir()
        file.write_text(json.dumps({"services": {"web": web | {"ports": [f"{port}:80"], "volumes": mounts}}}))
    run_on_old_pi(stage, PREPARE)
    run_on_old_pi(stage, WRITE_CRONTAB)
    for name in MOUNTS:
        run_on_old_pi(stage, f"cd {name} && docker compose up --detach")


def run_in_app(stage, app, line):
    """Return the node that runs it, and what the line prints."""
    for name in stage.names:
        if container := stage.pi(name).run("podman", "ps", "--quiet", f"--filter=name={app}-web").strip():
            return name, stage.pi(name).run("podman", "exec", container, "sh", "-c", line).split()
    return "", []


def list_docker_problems(stage):
    return list_problems(parse_json(type_command(stage, "doctor --json", code=None)), "old Docker")


@fresh(3, powered=False, world_type=WorldWithDocker, most_s=1_800.0)
def test_each_folder_stays_one(stage):
    boot(stage)
    start_docker_apps(stage)
    with logs_after_a_failure(stage):

        def answer(question):
            if question.endswith("[copy]: "):
                return "leave" if "films" in question.rpartition("/mnt/")[2] else "copy"
            return "fetcher player viewer" if "[all]" in question else PASSWORD if "assword" in question[-80:] else "y"

        questions = [(r"[Pp]assword[^\n]*: $|\[all\]: $|/mnt/[^\n]*\[copy\]: $|\[[yY]/[nN]\] $", answer)] * 7
        plan = stage.picluster("services", "add", "--from", OLD_PI, answers=questions).screen
        print(plan)
        report = type_command(stage, "up --no-rehearsal")
        assert list_unproved(report, ["fetcher", "player", "viewer"]) == []
        assert re.search(r"^#.*@reboot", run_on_old_pi(stage, "cat /var/spool/cron/crontabs/pi"), re.MULTILINE)
        run_on_old_pi(stage, "cd player && ! docker compose up -d")
        assert list_running(stage) == ["scanner-web-1"]
        assert list_docker_problems(stage) == []
        run_on_old_pi(stage, "docker network disconnect --force moved-to-picluster viewer-web-1")
        [problem] = list_docker_problems(stage)
        assert "docker network connect moved-to-picluster viewer-web-1" in problem["command"]

        run_on_old_pi(stage, "docker exec scanner-web-1 sh -c 'echo letter >/www/inbox/scan'")
        assert run_in_app(stage, "viewer", "cat /www/inbox/scan /www/films/title") == (OLD_PI, ["letter", "old"])
        holder, _ = run_in_app(stage, "fetcher", "echo new >/www/new/song")
        run_in_app(stage, "player", "echo new >/www/lists/best")
        inventory = read_inventory(stage.desk / "home.toml")
        [player] = services_named(inventory, "player")
        [successor] = set(list_possible_hosts(inventory, player)) - {holder}
        type_command(stage, "services rehearse player")
        type_command(stage, f"move {player.address} --to {successor}")
        read_all = "cat /www/music/song /www/music/new/song /www/lists/best"
        stage.until(lambda: run_in_app(stage, "player", read_all) == (successor, ["old", "new", "new"]), "it has moved", 120)

        stage.until(
            stage.pi(OLD_PI).host_path_of("/home/pi/inbox/tick").exists, "the line of the crontab runs as a timer", 150
        )

        run_on_old_pi(stage, "echo mine >music/song")
        report = type_command(stage, f"services export fetcher player viewer --to {OLD_PI}")
        assert re.search(r"! [^!✓]*\bviewer\b[^!✓]*\btouch\b", report), "the timer that stays behind is not named"
        assert "#" not in run_on_old_pi(stage, "cat /var/spool/cron/crontabs/pi")
        assert run_on_old_pi(stage, f"docker exec player-web-1 {read_all}").split() == ["mine", "new", "new"]
        assert run_on_old_pi(stage, "cat /var/ssd/best inbox/scan").split() == ["new", "letter"]
        assert run_on_old_pi(stage, "stat --format=%U music music/new /var/ssd /var/ssd/best").split() == ["pi"] * 4
        assert re.search(r"viewer +left +/home/pi/inbox", plan)
