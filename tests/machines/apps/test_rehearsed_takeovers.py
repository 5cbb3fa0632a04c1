"""Successors try the start of apps in advance. An overlay stands in for a NAS, and a file for a processor's features.

Not covered: a Pi that runs out of memory during a rehearsal.
"""

import json
import re
import time
import urllib.request
from contextlib import suppress

import pytest

from picluster.core.conditions.reasons import Code
from tests.docker_judge import images
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.reports import find_reasons, read_takeovers
from tests.machines.support.fresh import fresh, time_takeover
from tests.machines.support.image_server import PORT, Images, serving

APP = '[apps.{0}]\ncompose = "{0}"\naddress = "10.77.0.{1}"\nnodes = ["pi1", "pi2"]\nkeep = "4 s"\nsize = "150 MB"\n'
SERVER = f"""services:
  server:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
    ports: ["8080:8080"]
    environment: {{{{DB_PASSWORD: open-sesame}}}}
    volumes: ["./state:/log"{{mounts}}]
    command: [sh, -c, '{{first}} || exit 1; echo >>/log/starts; httpd -p 8080 -h /log; exec idle']
"""
DATABASE = f"""    depends_on: [db]
  db:
    image: 127.0.0.1:{PORT}/plain:1
    restart: always
    volumes: ["/usr/lib/processor:/processor:ro"]
    command: [sh, -c, '[ -e /processor/atomics ] || sh -c "kill -ILL \\$$\\$$" || exit; serve 5432; exec idle']
"""
HAS_ROOM = '[ $$(df -m / | awk "END {print \\$$4}") -gt 500 ] || ! echo not enough free space for $$DB_PASSWORD'
FSTAB = "overlay /mnt/nas overlay lowerdir=/run/nas/a,upperdir=/run/nas/b,workdir=/run/nas/c,nofail 0 0"
NAS_IS_ON = "mkdir -p /run/nas/a/photos /run/nas/b /run/nas/c"
BURNS = "{ ip route | grep -q default || { for n in 1 2 3 4; do while :; do :; done & done; sleep 40; }; }"


def add(stage, **apps):
    (owner, inventory, text), registry = begin(stage), Images()
    registry.put("plain:1", images.layer(), images.configuration("plain"))
    for number, (name, compose) in enumerate(apps.items(), 61):
        (stage.desk / name).mkdir()
        (stage.desk / name / "compose.yml").write_text(compose)
        text += APP.format(name, number) + 'shares = ["/mnt/nas"]\n' * ("/mnt/nas" in compose)
        text += 'disposable = ["/"]\n' * ("df -m /" in compose)  # then / is on the card, not in the small volume
    inventory.write_text(text)
    return owner, registry


def proofs(stage):
    return {app: takeover["proof"] for app, takeover in read_takeovers(stage).items()}


def find_rehearsal(page, service, node):
    [view] = (view for view in json.loads(page)["cluster"]["services"] if view["name"] == service)
    return next(rehearsal for rehearsal in view["rehearsals"] if rehearsal["node"] == node)


def starts(stage, number):
    with stage.world.controller.enter(), suppress(OSError):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://10.77.0.{number}:8080/starts", timeout=0.2) as answer:
            return len(answer.read())
    return 0


def status_page(stage):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with stage.world.controller.enter(), opener.open("http://10.77.0.13:7654/status.json", timeout=30) as answer:
        return answer.read().decode()


def traces(pi):
    places = "/run/systemd/system/*rehearsal* /run/picluster-rehearsal* /var/lib/picluster-volumes/*/kept/*"
    return pi.run(
        "sh", "-c", f"ls -d {places} 2>/dev/null; podman ps -a | grep rehears; findmnt | grep rehears", check=False
    )


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_successor_that_could_not_start_an_app_is_named_until_it_is_repaired(stage):
    owner, registry = add(
        stage,
        photos=SERVER.format(mounts=', "/mnt/nas/photos:/library"', first="echo >>/library/starts"),
        unifi=SERVER.format(mounts="", first="wget -q -O /dev/null db:5432/say") + DATABASE,
        cinema=SERVER.format(mounts="", first=HAS_ROOM),
        tunnel=SERVER.format(mounts="", first="ip route | grep default || ! echo cannot reach /hooks/t0ken"),
    )
    first, second = stage.pi("pi1"), stage.pi("pi2")
    for name in ("pi1", "pi2"):
        stage.world.wait_for_ssh(name)
        stage.pi(name).run(
            "sh", "-ec", f"mkdir /mnt/nas /usr/lib/processor; echo '{FSTAB}' >>/etc/fstab; systemctl daemon-reload"
        )
    first.run("sh", "-ec", f"{NAS_IS_ON}; mount /mnt/nas; touch /usr/lib/processor/atomics")
    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        said = owner.asks("up --yes", 1)
        lines = ("✓ cinema", "! photos.*pi2.*/mnt/nas/photos", "pi2.*unifi-db.*Illegal instruction", "! tunnel")
        assert [line for line in lines if not re.search(line, said)] == []
        takeovers = read_takeovers(stage)
        assert [takeovers[app]["proof"] for app in ("cinema", "unifi", "tunnel")] == ["tried", "failed", "not-tried"]
        assert [app for app, takeover in sorted(takeovers.items()) if not takeover["successor"]] == ["photos", "unifi"]
        assert "/mnt/nas/photos" in [reason.value() for reason in find_reasons(stage, "pi2", Code.NO_SHARE)]
        assert find_rehearsal(status_page(stage), "unifi-db", "pi2")["blames_processor"]
        assert "AT RISK" in owner.asks("status")
        assert "| cannot reach /hooks/t0ken" in owner.asks("services rehearse tunnel", 1)
        page = status_page(stage)
        for node in ("pi1", "pi2"):
            rehearsal = find_rehearsal(page, "tunnel-server", node)
            assert (rehearsal["outcome"], "tunnel-server" in rehearsal["cause"]) == ("failed", True)
        assert "t0ken" not in page + owner.asks("services --json")

        if takeovers["cinema"]["successor"] == "pi1":  # either node may win the first election
            owner.asks("move cinema --to pi1", 0)
        second.run("sh", "-c", "fallocate -l $(($(df --output=avail -B1 / | tail -n 1) - 300000000)) /var/log/old")
        said = owner.asks("services rehearse cinema", 1)
        assert "| not enough free space for …" in said
        rehearsal = find_rehearsal(status_page(stage), "cinema-server", "pi2")
        assert (rehearsal["blames_room"], "pi2" in rehearsal["cure"]) == (True, True)
        assert "open-sesame" not in owner.asks("services --json") + owner.asks("doctor")
        assert "/mnt/nas" in owner.read[-6_000:]
        assert "not enough free space for open" not in second.run("journalctl"), "a rehearsal's lines stay off the card"

        second.run("sh", "-ec", f"rm /var/log/old; {NAS_IS_ON}; touch /usr/lib/processor/atomics")
        stage.until(lambda: proofs(stage)["photos"] == "tried", "the share is mounted, and the app is tried", 120.0)
        owner.asks("services rehearse cinema", 0)
        owner.asks("services rehearse unifi", 0)
        assert proofs(stage) == {"photos": "tried", "unifi": "tried", "cinema": "tried", "tunnel": "not-tried"}
        assert re.search("READY.*tunnel", owner.asks("status"))
        assert (starts(stage, 61), second.run("ls", "/mnt/nas/photos")) == (1, ""), "no rehearsal has written to the data"
        assert traces(first) + traces(second) == ""


@pytest.mark.timed
@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_rehearsal_gives_way_to_a_takeover(stage):
    owner, registry = add(stage, notes=SERVER.format(mounts="", first=BURNS))

    def takeover_s(holder, other, *, is_rehearsing):
        stage.settled("notes-server", nodes=("pi1", "pi2", "pi3"), most_s=120.0)
        pi, before = stage.pi(other), starts(stage, 61)
        stage.until(lambda: pi.run("podman", "ps", "--quiet"), "a rehearsal runs", 120.0)
        if not is_rehearsing:
            pi.run("systemctl", "stop", "picluster-rehearser.path", "picluster-rehearser.service")
        time.sleep(3)

        def await_answer():
            stage.until(lambda: starts(stage, 61) == before + 1, "it answers", 60.0)
            return time.time()

        took_s = time_takeover(stage, holder, await_answer)
        assert "sleep 40" not in pi.run("sh", "-c", "cat /proc/[0-9]*/cmdline | tr '\\0' ' ' | sed 's/sleep 40;//g'")
        stage.until(lambda: not traces(pi), "nothing is left of the rehearsal", 60.0)
        stage.world.plug(holder)
        stage.world.wait_for_ssh(holder)
        return took_s

    with serving(registry, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes --no-rehearsal", 0)
        busy_s, idle_s = takeover_s("pi1", "pi2", is_rehearsing=True), takeover_s("pi2", "pi1", is_rehearsing=False)
        print(f"a takeover took {idle_s:.1f} s, and {busy_s:.1f} s during a rehearsal")
        assert busy_s < idle_s + 1
