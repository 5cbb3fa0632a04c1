"""Two clusters live through the days of "Disaster recovery". After the set-up, only commands are typed that picluster has
named. Each day ends with the data served and a successor ready.

Not covered: mirrors, nodes with a release that lacks `recover`, and the manual's `nmcli` step for static addresses.
"""

import re
import shlex
import shutil
import subprocess
import urllib.request
from contextlib import contextmanager

from tests.machines.cluster.reports import ask_json, check_nothing_to_do
from tests.machines.reports import parse_json
from tests.machines.support.copies import run_in_newest_copy
from tests.machines.support.fresh import WEB, YES, card_of, fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving

PIS, NAS, ALBUM = ("pi1", "pi2", "pi3"), "pi4", "10.77.0.61"
OLD, NEW = "10.77.0.", "10.78.0."
LONG_S = 420.0
BACKUP_ID = r"\b[0-9a-f]{8}\b"
STACK = """
[apps.album]
compose = "album/compose.yml"
address = "{album}"
nodes = ["pi1", "pi2"]
keep = "4 s"
size = "150 MB"

[volumes.diary]
nodes = ["pi1", "pi3"]
keep = "12 s"
size_mb = 150

[services.diary]
unit = "diary.service"
address = "web"
files = {{ "/etc/systemd/system/diary.service" = "diary.unit" }}
volumes = ["diary"]

[backup]
to = "pi3"
also = "sftp:pi@{nas}:/home/pi/backup"
"""
COMPOSE = f"""
services:
  album:
    image: 127.0.0.1:{PORT}/home/album:1
    ports: ["8080:8080"]
    volumes: ["photos:/data"]
volumes:
  photos:
"""
NOTES = {"diary": "note", "album": "photos/note"}
UNIT = "[Service]\nExecStart=/usr/bin/python3 -m http.server 8123 --directory /srv/diary\n"
URLS = {"diary": f"http://{WEB}:8123/note", "album": f"http://{ALBUM}:8080/note"}
SSH = '#!/bin/sh\nexec {ssh} -F /dev/null -i {key} -o UserKnownHostsFile={key}.known -o StrictHostKeyChecking=no "$@"\n'


class Owner:
    def __init__(self, stage):
        self.stage, self.world, self.read = stage, stage.world, ""
        self.network = OLD

    def types(self, line, code=0, answers=()):
        """Only what picluster has printed before."""
        assert f"picluster {line}" in self.read, f"picluster has not named `{line}`:\n{self.read[-3_000:]}"
        return self.asks(line, code, [*answers, *[(YES, "y")] * 4])

    def asks(self, line, code=None, answers=(), most_s=LONG_S):
        said = self.stage.picluster(*shlex.split(line), code=code, answers=answers, most_s=most_s).text
        lines = (
            re.split(r"\d\.\d s (?=\S| \S)", shown)[-1] for shown in said.splitlines() if not re.match(" [·●✕] ", shown)
        )
        print(f"$ picluster {line}", *lines, sep="\n", flush=True)
        self.read += " ".join(said.split()) + "\n"
        return said

    def until_status_names(self, line):
        def names():
            return f"picluster {line}" in " ".join(self.asks("status").split())

        self.stage.until(names, f"status names {line}", 90.0)

    def note(self, service):
        with self.world.controller.enter():
            try:
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                    URLS[service].replace(OLD, self.network), timeout=2
                ) as answer:
                    return answer.read().decode().strip()
            except OSError:
                return None

    def until_served(self, **notes):
        self.stage.until(lambda: all(self.note(name) == note for name, note in notes.items()), f"{notes} are served", 120.0)

    def holder(self, service):
        def runs(name):
            return self.stage.pi(name).run("sh", "-c", f"mountpoint -q /srv/{service} && echo yes", check=False)

        self.stage.until(lambda: any(runs(name) for name in PIS if name in self.world.powered), f"{service} runs", 120.0)
        return next(name for name in PIS if name in self.world.powered and runs(name))

    def writes(self, service, note, *copies):
        self.stage.pi(self.holder(service)).run("sh", "-c", f"echo {note} >/srv/{service}/{NOTES[service]}; sync")
        script = f"cat {NOTES[service]}"
        for name in copies:
            pi = self.stage.pi(name)
            self.stage.until(lambda pi=pi: note in run_in_newest_copy(pi, service, script), f"{name} has {note}", 60.0)

    def until_successors_are_ready(self):
        self.stage.settled("diary", "album", nodes=PIS, most_s=120.0)

    def flashes(self, name):
        assert f"picluster image flash {name}" in self.read
        self.world.flash(name, card_of(self.stage, name))
        self.world.plug(name)
        self.world.wait_for_ssh(name)


def founds(owner):
    """Returns the sheet."""
    stage, nas = owner.stage, owner.stage.pi
    new(stage, names=PIS)
    put_cards_in(stage, *PIS)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + STACK.format(album=ALBUM, nas=stage.world.address(NAS)))
    (stage.desk / "diary.unit").write_text(UNIT)
    (stage.desk / "album").mkdir()
    (stage.desk / "album/compose.yml").write_text(COMPOSE)
    owner.asks("up --yes", 0)
    key, folder = stage.world.directory / "own-key", stage.world.directory / "bin"
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key], check=True)
    keys = (stage.desk / "home.secrets/backup/key.pub").read_text() + key.with_suffix(".pub").read_text()
    nas(NAS).run(
        "runuser", "-u", "pi", "--", "sh", "-c", 'mkdir -p /home/pi/.ssh; echo "$0" >/home/pi/.ssh/authorized_keys', keys
    )
    folder.mkdir()
    (folder / "ssh").write_text(SSH.format(ssh=shutil.which("ssh"), key=key))
    (folder / "ssh").chmod(0o755)
    stage.environment = {**stage.environment, "PATH": f"{folder}:{stage.environment['PATH']}"}
    owner.writes("album", "photos")
    owner.writes("diary", "january")
    owner.asks("backup", 0)
    return owner.asks("backup --sheet", 0)


def two_pis_die(owner):
    world, inventory = owner.world, owner.stage.desk / "home.toml"
    owner.writes("diary", "february", "pi1", "pi3")
    world.cut("pi1")
    owner.stage.pi("pi2").run("systemctl", "stop", "ssh.socket", "ssh", check=False)
    assert re.search(r"\bpi2 .*: pi3 ", owner.asks("recover --yes", 2)), "pi3 still hears pi2"
    world.cut("pi2")
    owner.until_status_names("recover")
    before = inventory.read_text()
    said = owner.asks("recover --dry-run", 0)
    assert re.search(rf"diary: (?!.*{BACKUP_ID}).*\bpi3\b", said), "from its replica"
    assert re.search(rf"album: .*\bpi3\b.*{BACKUP_ID}", said)
    assert inventory.read_text() == before
    assert "✓ pi3" in owner.types("recover")
    assert (owner.note("diary"), owner.note("album")) == ("february", "photos")
    owner.writes("diary", "march")
    recovered = inventory.read_text()
    assert "[y/N]" not in owner.types("recover"), "a second run has no plan"
    assert (inventory.read_text(), owner.note("diary")) == (recovered, "march")


def the_dead_return(owner):
    world = owner.world
    world.partition(["pi3"])
    for name in ("pi1", "pi2"):
        world.plug(name)

    def runs_on(name):
        return owner.stage.pi(name).run("systemctl", "is-active", "container-album", check=False) == "active"

    for name in ("pi1", "pi2"):
        world.wait_for_ssh(name)
    owner.stage.until(lambda: runs_on("pi1") or runs_on("pi2"), "the dead serve while they hear no survivor", 90.0)
    owner.writes("album", "astray", "pi1", "pi2")
    assert runs_on("pi3")
    world.heal()
    owner.stage.until(lambda: not runs_on("pi1") and not runs_on("pi2"), "they stand down")
    owner.until_served(diary="march", album="photos")
    world.cut("pi2")
    owner.flashes("pi2")
    owner.asks("status")
    owner.types("node add pi2 --voter")
    owner.types("node add pi1 --voter")
    owner.until_successors_are_ready()
    kept = "cat /var/lib/picluster-volumes/album/kept/*/photos/note"
    owner.stage.until(lambda: "astray" in owner.stage.pi("pi1").run("sh", "-c", kept, check=False), "it is set aside", 60.0)
    assert (owner.note("diary"), owner.note("album")) == ("march", "photos")


def the_newest_copy_dies(owner):
    world = owner.world
    owner.writes("diary", "april", "pi1", "pi3")
    world.cut("pi1")
    owner.until_served(diary="april")
    owner.writes("diary", "may")
    voter = owner.stage.pi("pi2")
    current = "import json; print(*json.load(open('/var/lib/picluster-volumes/records.json'))['diary'][3])"
    owner.stage.until(lambda: voter.run("python3", "-c", current) == "pi3", "the copy on pi1 is too old", 60.0)
    world.cut("pi3")
    world.plug("pi1")
    world.wait_for_ssh("pi1")
    owner.until_status_names("services accept diary")
    said = owner.types("recover")
    assert re.search(rf"diary: .*\bpi1\b.*\n.*{BACKUP_ID}", said), "the plan names the older copy, and the unused backup"
    owner.until_served(diary="april", album="photos")

    assert "picluster node replace pi3" in owner.read
    with owner.stage.begun("node", "replace", "pi3", "--yes", "--wait", "5m") as replacing:
        assert owner.stage.says(replacing, "image flash pi3")
        world.flash("pi3", card_of(owner.stage, "pi3"))
        world.plug("pi3")
        said = replacing.communicate(timeout=LONG_S)[0]
        print(said, flush=True)
        assert replacing.returncode == 0, said
    owner.until_successors_are_ready()
    owner.writes("diary", "june")
    owner.types("backup --new-repository")


def from_paper(owner, sheet, place, code):
    owner.read = sheet
    line = re.search(r"(?m)^    (\S+ \S+)$", sheet)[1]
    return owner.types(f"recover --from {place}", code, [(r"\w: $", line)])


def the_laptop_is_lost(owner, sheet):
    from_paper(owner, sheet, owner.world.address("pi3"), 0)
    check_nothing_to_do(owner.stage, most_s=LONG_S)


def check_up_refuses_the_old_replica(owner):
    refusals = parse_json(owner.asks("up --yes --json", 2))["plan"]["refusals"]
    [refusal] = [one for one in refusals if (one["code"], one["subject"]) == ("majority-lost", "diary")]
    assert "pi1" in refusal["reason"]


def two_new_cards_do_not_start_an_app_on_the_old_replica_of_the_third_pi(owner):
    stage = owner.stage
    owner.writes("diary", "february", "pi1", "pi3")
    stage.world.cut("pi1")
    owner.until_served(diary="february")
    owner.writes("diary", "march")
    owner.asks("backup diary", 0)
    for name in ("pi2", "pi3"):
        stage.world.cut(name)
        stage.world.flash(name, card_of(stage, name))
        stage.world.plug(name)
        stage.world.wait_for_ssh(name)
    check_up_refuses_the_old_replica(owner)
    stage.world.plug("pi1")
    stage.world.wait_for_ssh("pi1")
    check_up_refuses_the_old_replica(owner)
    owner.types("recover")
    owner.until_served(diary="march", album="photos")
    owner.asks("up --yes", 0)
    # Otherwise the newest backup is the one from before the restore, which no recovery takes without a question.
    owner.types("backup --new-repository")


def everything_is_lost(owner, sheet, images):
    for name in PIS:
        owner.world.cut(name)
    shutil.rmtree(f"{owner.stage.environment['XDG_CACHE_HOME']}/picluster/containers")
    images.blobs.clear()
    images.add("1", "second")
    from_paper(owner, sheet, f"sftp:pi@{owner.world.address(NAS)}:/home/pi/backup", 1)
    for name in PIS:
        owner.flashes(name)
    assert "✗ album" in owner.types("recover", 1)
    assert owner.note("diary") == "march"
    owner.types("services update")
    owner.types("up")
    owner.until_served(album="photos")
    owner.until_successors_are_ready()


def list_condition_kinds(stage):
    return [condition["kind"] for condition in ask_json(stage, "status", code=None)["conditions"]]


def the_router_is_new(owner):
    stage, inventory = owner.stage, owner.stage.desk / "home.toml"
    for name in PIS:
        old = stage.world.address(name)
        stage.pi(name).run(
            "sh", "-ec", f"ip address add {old.replace(OLD, NEW)}/24 dev eth0; ip address del {old}/24 dev eth0"
        )
    with stage.world.controller.enter():
        subprocess.run(["ip", "address", "add", f"{NEW}4/24", "dev", "eth0"], check=True)
    assert f"{NEW}0/24" in owner.asks("recover", 1), "the Pis are found at their new addresses, but serve nobody"
    inventory.write_text(re.sub(rf"{re.escape(OLD)}(1[123])\b", rf"{NEW}\1", inventory.read_text()))
    stage.until(lambda: "address-outside" in list_condition_kinds(stage), "status tells of the old addresses", 60.0)
    assert stage.picluster("status", code=None).code != 0
    inventory.write_text(inventory.read_text().replace(OLD, NEW))
    owner.types("up")
    owner.network = NEW
    owner.until_served(diary="march", album="photos")
    owner.until_successors_are_ready()


@contextmanager
def logs_after_a_failure(stage):
    try:
        yield
    except BaseException:
        for name in set(PIS) & set(stage.world.powered):
            print(stage.pi(name).run("journalctl", "--unit=picluster*", "--lines=40", check=False), flush=True)
        raise


@contextmanager
def founded_by_an_owner(stage):
    owner, images = Owner(stage), Images()
    images.add("1", "first")
    with serving(images, stage.world.controller), logs_after_a_failure(stage):
        yield owner, founds(owner), images


@fresh(4, powered=False, prepared=True, most_s=1_200.0)
def test_the_data_is_served_after_pis_have_died(stage):
    with founded_by_an_owner(stage) as (owner, _sheet, _images):
        two_pis_die(owner)
        the_dead_return(owner)
        the_newest_copy_dies(owner)


@fresh(4, powered=False, prepared=True, most_s=1_500.0)
def test_the_data_is_served_after_the_laptop_all_pis_and_the_router_were_lost(stage):
    with founded_by_an_owner(stage) as (owner, sheet, images):
        for desk in ("second", "third"):
            (stage.world.directory / desk).mkdir(mode=0o700)
        with stage.elsewhere(stage.world.directory / "second", "somebody"):
            the_laptop_is_lost(owner, sheet)
            two_new_cards_do_not_start_an_app_on_the_old_replica_of_the_third_pi(owner)
        with stage.elsewhere(stage.world.directory / "third", "somebody"):
            everything_is_lost(owner, sheet, images)
            the_router_is_new(owner)
