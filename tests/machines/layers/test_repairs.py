"""The owner's tools for a broken container, on Pis that boot: recreate, run, cp and edit, and the log of a failed start."""

import json
import shlex
import signal
import subprocess
import sys
import time

from tests.machines.apps.test_data_of_an_app import begin, kept
from tests.machines.cluster.test_worst_days import ALBUM, logs_after_a_failure
from tests.machines.support.fresh import YES, fresh
from tests.machines.support.image_server import PORT, serving
from tests.machines.support.many_apps import registry

APP = f"""[apps.shop]
compose = "shop"
address = "{ALBUM}"
nodes = ["pi1", "pi2"]
keep = "4 s"
size = "200 MB"
rehearse = false
"""
WEB = """[ ! -e /data/typo ] || { echo "fatal: a typo in the data"; exit 1; }
! busybox grep -qs bad /etc/plugin || { echo "fatal: a bad plugin"; exit 1; }
head -c 100000 /dev/urandom >/data/started || exit 1; serve 8080; exec idle"""
COMMON = {"image": f"127.0.0.1:{PORT}/plain:1", "restart": "always"}
COMPOSE = {
    "web": {
        **COMMON,
        "command": ["sh", "-c", WEB, "--password=${TOKEN}"],
        "ports": ["8080:8080"],
        "environment": {"PASSWORD": "sesame"},
        "volumes": ["./data:/data"],
        "depends_on": ["db"],
    },
    "db": {**COMMON, "command": ["sh", "-c", "serve 5432; exec idle"], "volumes": ["./db:/data"]},
}
LOOK_AROUND = (
    "echo $PASSWORD; cat /data/row -; reaches db http://db:5432; ls /note; echo x >/litter; echo ran >>/data/runs; exit 7"
)
WRITE_FOR_EVER = "echo began; while :; do date >>/data/beats; sleep 0.1; done"
LEFTOVERS = (
    "podman ps --all --quiet --filter=label=picluster.one-off; systemctl list-units --all --no-legend 'picluster-run-*'; "
    "ls -d /run/picluster-run.* 2>/dev/null; grep picluster-mounts /proc/mounts; true"
)


class Shop:
    def __init__(self, stage):
        self.stage = stage
        self.owner, inventory, base = begin(stage)
        (stage.desk / "shop").mkdir()
        (stage.desk / "shop/compose.yml").write_text(json.dumps({"services": COMPOSE}))
        (stage.desk / "shop/.env").write_text("TOKEN=a secret word\n")
        inventory.write_text(base + APP)
        self.asks("up --yes")
        self.shell("echo kept >/data/row; echo mine >/note")

    def asks(self, line, code=0, answers=()):
        return self.owner.asks(line, code, answers, most_s=240.0)

    def shell(self, line):
        return self.asks(f"exec -T shop/web sh -c {shlex.quote(line)}").split()

    def pipe(self, *words, text=""):
        with self.stage.world.controller.enter():
            command = [sys.executable, "-m", "picluster.cli.main", *words]
            options = {"cwd": self.stage.desk, "env": self.stage.environment, "timeout": 120}
            done = subprocess.run(command, input=text, capture_output=True, text=True, check=False, **options)
        print(words, done.returncode, done.stdout, done.stderr, sep="\n")
        return done.returncode, done.stdout

    def find_holder(self):
        return self.stage.pi(self.stage.settled("shop-web", most_s=120.0).services[0].runs_on[0])

    def list_containers(self, pi):
        return pi.run("podman", "ps", "--format={{.Names}}").split()

    def await_nothing_left(self, pi):
        self.stage.until(lambda: not pi.run("sh", "-c", LEFTOVERS).strip(), "nothing is left of the command", 60.0)

    def look_around(self):
        answer = self.pipe("services", "run", "--rm", "shop/web", "sh", "-c", LOOK_AROUND, text="typed\n")
        assert answer == (7, "sesame\nkept\ntyped\n= db yes\n")


def run_beside_the_server(shop):
    pi = shop.find_holder()
    shop.look_around()
    assert "/dev/pts/" in shop.asks("services run shop/web busybox tty")
    assert shop.pipe("services", "run", "-u", "33", "-e", "A=$b%n", "--entrypoint", "sh -c", "shop", "id -u; echo $A") == (
        0,
        "33\n$b%n\n",
    )
    assert shop.pipe("services", "run", "shop/web", "missing")[0] == 127
    with shop.stage.begun("services", "run", "shop/web", "sh", "-c", WRITE_FOR_EVER) as command:
        assert shop.stage.says(command, "began")
        assert shop.pipe("services", "run", "shop/web", "sh", "-c", ":")[0] == 125
        command.send_signal(signal.SIGINT)
        assert shop.stage.ended(command)
    shop.await_nothing_left(pi)
    assert shop.shell("cat /note /data/runs; test ! -e /litter") == ["mine", "ran"]


def repair_a_stopped_app(shop):
    pi = shop.find_holder()
    shop.asks("stop shop")
    shop.look_around()
    (shop.stage.desk / "new").write_text("copied\n")
    shop.asks("cp new shop/web:/data/copied")
    shop.asks("cp new shop/web:/etc/copied")
    shop.asks("edit shop/web /etc/edited --from new")
    shop.asks("edit shop/web /data/edited --from new")
    assert shop.pipe("edit", "shop", "/note", "--print") == (0, "mine\n")
    shop.asks("cp shop/web:/data/row out")
    assert (shop.stage.desk / "out").read_text() == "kept\n"
    shop.await_nothing_left(pi)
    shop.stage.until(lambda: not shop.list_containers(pi), "the database is stopped again", 60.0)
    assert not pi.run("sh", "-c", "findmnt /srv/shop; true").strip()
    shop.asks("start shop")
    assert shop.shell("cat /note /data/copied /etc/copied /etc/edited /data/edited") == ["mine", *["copied"] * 4]
    shop.shell("test ! -e /litter")


def repair_a_crashing_app(shop):
    shop.shell("touch /data/typo")
    with shop.stage.begun("restart", "shop") as restart:
        began_s = time.monotonic()
        assert shop.stage.says(restart, "fatal: a typo in the data")
        print(f"the log came after {time.monotonic() - began_s:.0f} s")
        assert time.monotonic() - began_s < 90.0, "the wait for its database takes 120 s"
    shop.asks("services run shop/web rm /data/typo")
    shop.find_holder()
    assert shop.shell("cat /note") == ["mine"]


def recreate_a_crashing_and_a_stopped_app(shop):
    shop.shell("echo bad >/etc/plugin")
    with shop.stage.begun("restart", "shop/web") as restart:
        assert shop.stage.says(restart, "fatal: a bad plugin")
    shop.asks("up -d --force-recreate shop/web")
    assert shop.shell("cat /data/row; test ! -e /note && echo second >/note") == ["kept"]
    shop.asks("stop shop")
    shop.asks("up --force-recreate shop --dry-run")
    assert not any(shop.list_containers(shop.stage.pi(name)) for name in ("pi1", "pi2"))
    shop.asks("up --force-recreate shop --yes")
    shop.shell("test ! -e /note")
    pi = shop.find_holder()
    assert sorted(pi.run("sh", "-c", "cat /srv/shop/_layers/shop-web/aside-*/files/note").split()) == ["mine", "second"]
    assert not pi.run("sh", "-c", "ls /run/picluster-fresh").strip()


def recreate_on_a_full_volume(shop):
    def count_large_layers():
        return sum(piece["bytes"] > 10**7 for piece in kept(shop.owner, "outside-volumes"))

    shop.shell("head -c 110000000 /dev/urandom >/log/big; busybox sync -f /log")
    shop.asks("up --force-recreate shop/web --yes")
    assert count_large_layers() == 1
    shop.shell("cat /dev/urandom >/log/big; true")
    shop.asks("up --force-recreate shop/web", answers=[(YES, "y")])
    assert count_large_layers() == 1
    assert shop.shell("cat /data/row; test ! -e /log/big") == ["kept"]


def start_and_move_during_a_command(shop):
    pi = shop.find_holder()
    shop.asks("stop shop/web")
    other = "pi2" if pi.name == "pi1" else "pi1"
    with shop.stage.begun("services", "run", "shop/web", "sh", "-c", WRITE_FOR_EVER) as command:
        assert shop.stage.says(command, "began")
        for line in ("start shop", f"move shop --to {other}"):
            shop.asks(line, 2)
        command.send_signal(signal.SIGINT)
        assert shop.stage.ended(command)
    shop.await_nothing_left(pi)
    shop.asks("start shop")
    with shop.stage.begun("services", "run", "shop/web", "sh", "-c", WRITE_FOR_EVER) as command:
        assert shop.stage.says(command, "began")
        shop.asks(f"move shop --to {other}")
        assert shop.stage.ended(command) in (137, 143)
    shop.await_nothing_left(pi)
    assert shop.find_holder().name == other


def cut_the_cable_of_a_command(shop):
    pi = shop.find_holder()
    [other] = (shop.stage.pi(name) for name in ("pi1", "pi2") if name != pi.name)

    def is_writing():
        return bool(pi.run("sh", "-c", "grep -ls '^echo began.*/data/[b]eats' -z /proc/[0-9]*/cmdline; true").strip())

    def has_moved():
        """The other Pi may open the data as soon as it has the address."""
        has_address = ALBUM in other.run("ip", "address")
        assert not (has_address and is_writing())
        return has_address

    shop.asks("stop shop")
    with shop.stage.begun("services", "run", "--no-deps", "shop/web", "sh", "-c", WRITE_FOR_EVER) as command:
        assert shop.stage.says(command, "began")
        time.sleep(10)  # the copy
        assert is_writing()
        with shop.stage.unplugged(pi.name):
            shop.stage.until(has_moved, "the address moves", 60.0)
            assert shop.stage.ended(command)
            shop.await_nothing_left(pi)
    assert shop.pipe("services", "run", "--no-deps", "shop/web", "test", "-s", "/data/beats")[0] == 0


STORIES = (
    run_beside_the_server,
    repair_a_stopped_app,
    repair_a_crashing_app,
    recreate_a_crashing_and_a_stopped_app,
    recreate_on_a_full_volume,
    start_and_move_during_a_command,
    cut_the_cable_of_a_command,
)


@fresh(3, powered=False, prepared=True, most_s=1_200.0)
def test_the_owner_repairs_a_container_in_any_state(stage):
    with serving(registry(), stage.world.controller), logs_after_a_failure(stage):
        shop = Shop(stage)
        for story in STORIES:
            story(shop)
