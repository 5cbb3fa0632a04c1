"""Containers write anywhere. After each step of a seeded history they see what their twins see under a real Docker.

SEED=123 pytest tests/machines/layers/test_as_under_docker.py -m machine -s

Docker has no rollback or restore, so the test replays the earlier steps there.
"""

import json
import os
import random
import shlex
import time

import pytest

from picluster.lab.booted.root_system import ensure_root_system
from tests.docker_judge import images as probes
from tests.docker_judge.docker import DOCKER
from tests.machines.apps.test_data_of_an_app import begin
from tests.machines.cluster.test_worst_days import PIS, logs_after_a_failure
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.reports import read_json
from tests.machines.support.fresh import fresh
from tests.machines.support.stage import refused
from tests.own_network import outside

pytestmark = pytest.mark.needs("dnsmasq")
KEEP_S = 4
CONTAINERS = (("diary", "web"), ("diary", "cache"), ("solo", "solo"))
"""Only `web` has a mount, so the app `solo` has none."""
START = (
    'test "$$MODE" != broken || exit 1; test -e /first || { mkdir -p /run/app /var/tmp; echo "$$MODE" >/first; }; '
    "echo $$$$ >/run/app/pid || exit 1; serve 80; exec idle"
)
RUNTIME_PATHS = (
    "/proc /sys /dev /run/.containerenv /run/secrets /etc/hosts /etc/hostname /etc/resolv.conf /etc/mtab /.dockerenv"
)
LIST = f"""cd /; prune=; for path in {RUNTIME_PATHS}; do prune="$prune -path $path -prune -o"; done
busybox find /* $prune -print | sort | while read -r path; do
    if [ -L "$path" ]; then echo "$path -> $(readlink "$path")"
    elif [ -d "$path" ]; then stat -c '%n/ %u:%g %a' "$path"
    else echo "$(stat -c '%n %u:%g %a' "$path") $(md5sum <"$path")"; fi
done"""
FOLDERS = ("/", "/etc", "/scratch", "/log", "/data", "/files", "/www", "/www/a b", "/var/cache", "/opt/deep/er")
FOLDERS += ("/tmp", "/var/tmp", "/run/lock")  # noqa: S108  in containers
NAMES = ("one", "two.db", "of-image", "é $x")
STEPS = ("restart", "crash", "cut", "edit", "edit", "failed_edit", "rollback", "restore", "cut")


@pytest.fixture(autouse=True)
def _docker():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, DOCKER)


def format_compose(app, mode, port):
    common = {"image": "probe:1", "restart": "always", "command": ["sh", "-c", START]}
    web = common | {"environment": {"MODE": mode}, "volumes": ["./files:/files"], "ports": [f"{port}:80"]}
    services = {"web": web, "cache": common} if app == "diary" else {"solo": common | {"ports": [f"{port + 1}:80"]}}
    return json.dumps({"services": services})


def choose_changes(chance):
    """Some fail, since a file is missing. They have to fail on both sides."""

    def choose_path():
        return shlex.quote(f"{chance.choice(FOLDERS)}/{chance.choice(NAMES)}")

    def choose_change():
        folder = shlex.quote(chance.choice(FOLDERS))
        removable = shlex.quote(chance.choice([one for one in FOLDERS if one not in ("/", "/etc", "/files")]))
        owned = chance.choice([choose_path(), removable])
        return chance.choice(
            [
                *[f"mkdir -p {folder}; echo {chance.random()} >>{folder}/{shlex.quote(chance.choice(NAMES))}"] * 4,
                f"rm -rf {choose_path()}",
                f"rm -rf {removable}; mkdir -p {removable}",
                f"busybox mv {choose_path()} {choose_path()}",
                f"busybox mv -T {removable} /moved-{chance.randrange(1_000)}",
                f"busybox chown {chance.randrange(2_000)}:{chance.randrange(2_000)} {owned}",
                f"busybox chmod {chance.choice(['600', '4755', '1777'])} {choose_path()}",
                f"busybox ln -s {chance.choice(NAMES[:3])} {folder}/link",
                f"rm -f /bin/{chance.choice(['awk', 'cut', 'df', 'wc', 'tr'])}",
            ]
        )

    return "; ".join(f"{{ {choose_change()}; }} 2>/dev/null" for _ in range(12)) + "; :"


class Twins:
    """The same apps under Docker. Docker has no rollback and no restore, so for those it repeats the history up to then."""

    def __init__(self, docker):
        self.docker = docker
        self.history = []

    def apply(self, event):
        match event:
            case ("up", mode):
                for app in dict(CONTAINERS):
                    (self.docker.home / f"twin-{app}").mkdir(exist_ok=True)
                    (self.docker.home / f"twin-{app}/compose.yml").write_text(format_compose(app, mode, 9_080))
                    self.docker.up(f"twin-{app}")
                self.run("diary", "web", "until [ -s /first ]; do sleep 0.1; done")
            case (app, part, line):
                self.run(app, part, line)
        self.history.append(event)

    def run(self, app, part, line):
        return self.docker.run(f"docker exec twin-{app}-{part}-1 sh -c {shlex.quote(line)}")

    def go_back(self, length):
        history, self.history = self.history[:length], []
        self.docker.run("docker ps --all --quiet --filter name=twin- | xargs docker rm --force; rm -r /home/twin-*")
        for event in history:
            self.apply(event)


class History:
    def __init__(self, stage, docker, seed):
        self.stage = stage
        self.docker = docker
        self.chance = random.Random(seed)
        self.owner, self.inventory, _ = begin(stage)
        self.twins = Twins(docker)
        self.mode = "a"
        self.is_on_pis = False

    def run(self, app, part, line):
        if self.is_on_pis:
            return self.stage.picluster("exec", "-T", f"{app}/{part}", "sh", "-c", line, most_s=120.0).text
        return self.docker.run(f"docker exec {app}-{part}-1 sh -c {shlex.quote(line)}")

    def write(self):
        for app, part in CONTAINERS:
            line = choose_changes(self.chance)
            self.run(app, part, line)
            self.twins.apply((app, part, line))

    def compare(self, step):
        for app, part in CONTAINERS:
            ours, theirs = (
                {*text.splitlines()} - {""} for text in (self.run(app, part, LIST), self.twins.run(app, part, LIST))
            )
            assert len(theirs) > 30
            assert (ours - theirs, theirs - ours) == (set(), set()), f"{part} after {step}"

    def settle(self):
        self.stage.settled("diary-web", "diary-cache", "solo", nodes=PIS, most_s=180.0)

    def find_holder(self, service):
        view = next(view for view in self.stage.settled(service, nodes=PIS, most_s=180.0).services if view.name == service)
        return self.stage.pi(view.runs_on[0])

    def set_mode(self, mode):
        (self.stage.desk / "diary/compose.yml").write_text(format_compose("diary", mode, 8_080))

    def migrate(self):
        self.docker.load("probe:1", {"Env": ["PATH=/bin"]}, probes.layer())
        self.twins.apply(("up", self.mode))
        for app in dict(CONTAINERS):
            (self.docker.home / "me" / app).mkdir()
            (self.docker.home / "me" / app / "compose.yml").write_text(format_compose(app, self.mode, 8_080))
            self.docker.up(f"me/{app}")
        self.docker.run("chown me /home/me/diary /home/me/solo /home/me/*/compose.yml")
        self.write()
        for app in dict(CONTAINERS):
            self.owner.asks(f"services add --from me@oldpi:{app} --yes --set 'keep={KEEP_S} s' --set 'nodes=pi1 pi2'", 0)
        with self.inventory.open("a") as file:
            file.write("[apps.diary.services.web]\nwatch_s = 2\nstart_s = 15\n[apps.diary.services.cache]\nwatch_s = 2\n")
        assert sorted(read_json(self.stage, "up", "--yes", code=0)["report"]["moved"]) == ["diary", "solo"]
        self.is_on_pis = True

    def restart(self):
        self.owner.asks(f"restart {self.chance.choice(['diary', 'solo'])}", 0)

    def crash(self):
        service = self.chance.choice(["diary-web", "diary-cache", "solo"])
        pi = self.find_holder(service)
        find_pid = ("podman", "inspect", "--format={{.State.Pid}}", service)
        pi.run("kill", "-KILL", pid := pi.run(*find_pid))
        self.stage.until(lambda: pi.run(*find_pid, check=False) not in ("", "0", pid), "the restart", 90.0)

    def cut(self):
        pi = self.find_holder(self.chance.choice(["diary-web", "solo"]))
        time.sleep(2 * KEEP_S)
        self.stage.world.cut(pi.name)
        other = self.stage.pi("pi2" if pi.name == "pi1" else "pi1")
        self.stage.until(lambda: len(other.run("podman", "ps", "--quiet").split()) >= len(CONTAINERS), "the takeover", 120.0)
        self.stage.world.plug(pi.name)
        self.stage.world.wait_for_ssh(pi.name)

    def edit(self):
        """The second edit returns to the first settings."""
        self.mode = "b" if self.mode == "a" else "a"
        self.set_mode(self.mode)
        self.twins.apply(("up", self.mode))
        self.owner.asks("up --yes", 0)

    def failed_edit(self):
        self.set_mode("broken")
        self.owner.asks("up --yes", 1)
        self.set_mode(self.mode)
        self.owner.asks("up --yes", 0)

    def rollback(self):
        length, mode = len(self.twins.history), self.mode
        self.edit()
        self.write()
        self.owner.asks("services rollback diary --yes", 0)
        self.mode = mode
        self.set_mode(mode)
        self.owner.asks("up --yes", 0)
        kept_changes = [event for event in self.twins.history[length:] if event[0] == "solo"]
        self.twins.history[length:] = kept_changes
        self.twins.go_back(len(self.twins.history))

    def restore(self):
        length = len(self.twins.history)
        self.owner.asks("backup", 0)
        self.write()
        for app in dict(CONTAINERS):
            self.owner.asks(f"restore {app} --yes", 0)
        self.twins.go_back(length)

    def export(self):
        assert "✓ diary " in self.owner.asks("services export diary solo --to me@oldpi --yes", 0)
        self.is_on_pis = False


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1_800.0)
def test_containers_see_the_same_files_as_under_docker(stage):
    seed = int(os.environ.get("SEED") or random.SystemRandom().randrange(1_000_000))
    print(f"SEED={seed}", flush=True)
    with old_machine(stage) as docker, logs_after_a_failure(stage):
        history = History(stage, docker, seed)
        history.migrate()
        history.compare("the migration")
        for step in history.chance.sample(STEPS, len(STEPS)):
            print(f"---- {step}", flush=True)
            history.write()
            getattr(history, step)()
            history.settle()
            history.compare(step)
        history.export()
        history.compare("the export")
