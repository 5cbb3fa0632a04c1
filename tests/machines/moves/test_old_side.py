"""With the real Docker: what homes run from cron, at boot and in scripts starts no app that has moved.

No cron daemon runs the lines.
"""

import json
import re

import pytest

from picluster.apps.moves.commands.docker_side import DockerSide
from picluster.apps.moves.commands.leftovers import offer_to_comment_out, restore_commented_lines
from tests.machines.moves.test_old_docker import old_machine

pytestmark = [pytest.mark.machine, pytest.mark.rare, pytest.mark.needs("root", "dnsmasq")]
PROBE = {"image": "probe:1", "command": ["sleep", "999"], "stop_signal": "SIGKILL", "restart": "always"}
PROJECTS = {
    "shop": {"web": PROBE, "beside": PROBE | {"network_mode": "service:web"}},
    "home": {"web": PROBE | {"network_mode": "host"}},
    "mixed": {"web": PROBE, "stays": PROBE},
}
PARTS = {"shop": ["web", "beside"], "home": ["web"], "mixed": ["web"], "alone": ["alone"]}
STARTS = ("docker compose up -d", "docker compose start", "docker compose restart", "docker restart $(docker ps -aq)")
CREATIONS = (
    "docker compose up -d --force-recreate",
    "docker compose run -d web",
    "docker compose down; docker compose up -d",
    "docker system prune -f; docker compose up -d",
)
FILES = {
    "/etc/cron.d/nightly": "0 4 * * * root cd /home/shop && docker compose up -d\n0 5 * * * root /home/backup\n",
    "/home/backup": "#!/bin/bash\nset -e\ndocker exec home-web-1 echo rows >/home/dump.sql\nrm /home/older.sql\n",
    "/var/spool/cron/crontabs/root": "@reboot docker restart mixed-stays-1\n@daily docker restart mixed-web-1\n",
    "/etc/rc.local": "#!/bin/sh -e\ndocker start alone\necho booted\n",
    "/etc/systemd/system/shop.service": "[Service]\nWorkingDirectory=/home/shop\nExecStart=docker compose up\n",
    "/etc/systemd/system/unused.service": "[Service]\nExecStart=docker start alone\n",
    "/etc/systemd/system/multi-user.target.wants/shop.service": "",
}


@pytest.fixture
def machine():
    with old_machine() as (docker, host):
        for name, services in PROJECTS.items():
            (docker.home / name).mkdir()
            (docker.home / name / "compose.yml").write_text(json.dumps({"services": services}))
        docker.up(*PROJECTS)
        docker.run("docker run -d --stop-signal KILL --name alone probe:1 sleep 999")
        yield docker, host


def list_data(line):
    """Return the sign, the file, the line number and the app that precede the quoted command."""
    return re.findall(rf"!|/[^\s,]+|\d+|\b(?:{'|'.join(PARTS)})\b", line.partition(":")[0])


def test_the_lines_are_commented_out_and_come_back(machine):
    _, host = machine
    for path, text in FILES.items():
        host.run_script('mkdir -p "${1%/*}"; cat >"$1"; chmod 700 "$1"', path, fed=text.encode())
    parts = {name: (name, names) for name, names in PARTS.items()}
    assert sorted(map(list_data, offer_to_comment_out(host, parts, yes=True))) == [
        ["!", "/etc/rc.local", "2", "alone"],
        ["!", "/etc/systemd/system/shop.service", "3", "shop"],
        ["!", "/home/backup", "3", "home"],
        ["/etc/cron.d/nightly", "1"],
        ["/var/spool/cron/crontabs/root", "2"],
    ]
    assert [path for path in FILES if host.run_script('cat "$1"', path) != FILES[path]] == [
        "/etc/cron.d/nightly",
        "/var/spool/cron/crontabs/root",
    ]
    assert len(list(restore_commented_lines(host, PARTS))) == 2
    assert {path: host.run_script('cat "$1"', path) for path in FILES} == FILES


def test_no_start_works_until_the_move_is_undone_or_the_app_is_exported(machine, capsys):
    docker, host = machine
    side = DockerSide(host, PARTS)
    running = side.list_running_containers()
    side.stop()
    side.undo_stop()
    assert side.list_running_containers() == running
    side.stop()
    for _ in range(2):
        side.block_starts()
    assert "!" not in "".join(capsys.readouterr())
    for name, lines in {"mixed": STARTS, "home": STARTS, "shop": (*STARTS, *CREATIONS)}.items():
        for line in lines:
            docker.run(f"(cd /home/{name}; {line}) || :")
            assert docker.run("docker ps --format '{{.Names}}'") == "mixed-stays-1", f"{name}: {line}"
    side.release_networks()
    docker.compose("shop", "create")
    docker.run("docker network rm shop_default")  # as after an export that has failed early
    side.block_starts()
    docker.run("cd /home/shop; docker compose down; ! docker compose up -d")
    side.release_networks()
    docker.up("shop")
    assert side.list_running_containers() == ["shop-web-1", "shop-beside-1"]
