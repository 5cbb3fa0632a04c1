"""The plug of one Pi, or of all, is pulled during each command that changes a node, and that of all right after its ✓.

    the app comes back in its old or its new state, with its data: without the owner, unless `restore` says to start it
    the same command again finishes the work, or `up` if an export has already handed the app over
    what had its ✓ is on the cards, and `up` has nothing to fix

`PICLUSTER_SEED` chooses the moments and the Pis; without it, each run draws new ones. `PICLUSTER_ROUNDS` names some rounds.

Not covered: mirrors, and a power cut on the controller or the Docker machine.
"""

import os
import random
import re
import shlex
import threading
import time
from contextlib import ExitStack, suppress
from dataclasses import replace

import pytest

from picluster.core.app_marks import AppPlace
from picluster.core.conditions.reasons import Code
from tests.docker_judge import images as probes
from tests.loops import loop_device, write_lsblk
from tests.machines.cards.house import HOSTS, PROGRAM_FILES, House, draw_seed, house_of
from tests.machines.cluster.test_worst_days import LONG_S, PIS
from tests.machines.moves import test_interrupted_moves
from tests.machines.moves.reports import read_marks
from tests.machines.moves.test_interrupted_moves import _parts  # noqa: F401
from tests.machines.moves.test_moving_in import old_machine
from tests.machines.reports import find_reasons
from tests.machines.support import package_updates
from tests.machines.support.fresh import card_of, fresh
from tests.machines.support.plans import list_planned_changes
from tests.machines.support.snapshots import differences, snapshot
from tests.machines.support.versions import newer

UP = "up --yes --no-rehearsal"
MAY_BE_LOST = (
    r"/(root|home/pi/\.cache|run|tmp|var/(tmp|log|cache|lib/(apt|systemd|private|sudo)))(/.*)?",
    r"/var/lib/containers/.*",  # Containers come and go. The images are read.
    r"/var/lib/picluster-(volumes|logs|history|rehearsals)(/.*)?",  # The daemons go on writing. The app's note is read.
    r".*/__pycache__(/.*)?",
)
FIRST_CHANGED = ("opt", "etc/picluster", "var/lib/picluster", "var/lib/picluster/stamps")


class CutHouse(House):
    def __init__(self, stage):
        super().__init__(stage)
        self.chance = random.Random()
        self.real_cuts = 0
        self.disk = ExitStack()
        self.has_disk = False

    def attach_disk(self):
        """pi2's SSD is a file beside the files of its card, so it loses its writes with them."""
        pi = self.stage.pi("pi2")
        self.disk.close()
        device = self.disk.enter_context(loop_device(pi.root.parent / "ssd", 400_000_000))
        write_lsblk(pi.root / "usr/local/bin/lsblk", device, "SSD1")
        self.has_disk = True

    def cut(self, names):
        """Afterwards they have no power."""
        proofs = [self.stage.pi(name).root / "root/unsynced" for name in names]
        for proof in proofs:
            proof.write_text("lost")
        if len(names) > 1:
            self.world.cut_all()
        else:
            self.world.cut(*names)
        for proof in proofs:
            self.real_cuts += not proof.exists() or proof.read_text() != "lost"
            proof.unlink(missing_ok=True)

    def boot(self, names):
        if self.has_disk and "pi2" in names:
            self.attach_disk()
        super().boot(names)

    def interrupt(self, line, moment):
        """`moment` gets the command's output so far. When its time has come, it returns the Pi to cut, or True for any."""
        is_blackout = self.chance.random() < 0.5
        fallback = self.chance.choice(HOSTS)
        said = []
        with self.stage.begun(*shlex.split(line)) as process:
            reader = threading.Thread(target=lambda: [said.append(text) for text in process.stdout], daemon=True)
            reader.start()
            while not (due := moment("".join(said))) and process.poll() is None:
                time.sleep(0.005)
            at_work = re.findall(r"^(pi\d): ", "".join(said), re.MULTILINE)[-1:]
            names = list(self.world.powered) if is_blackout else [due] if isinstance(due, str) and due else at_work
            names = names or [fallback]
            said.append(f"⚡ the power of {', '.join(names)} is cut\n")
            self.cut(names)
            self.boot(names)
            code = self.stage.ended(process, LONG_S)
            reader.join()
        print(f"$ picluster {line}\n{''.join(said)}exit code {code}", flush=True)
        if line.startswith("restore") and "picluster start notes" in "".join(said):
            self.owner.asks("start notes")
        return code

    def draw_moment(self, has_begun, within_s):
        """It comes within so many seconds after `has_begun`, which gets the command's output, is first true."""
        delay_s = self.chance.uniform(0, within_s)
        began_s = []

        def moment(said):
            if not began_s and has_begun(said):
                began_s.append(time.monotonic())
            return bool(began_s) and time.monotonic() >= began_s[0] + delay_s

        return moment

    def draw_moment_of_changes(self, within_s):
        """It comes within so many seconds after the first change of a card."""

        def read_times():
            folders = [self.stage.pi(name).root / folder for name in self.world.powered for folder in FIRST_CHANGED]
            return [folder.exists() and folder.stat().st_mtime_ns for folder in folders]

        before = read_times()
        return self.draw_moment(lambda _: read_times() != before, within_s)

    def cut_after_success(self):
        names = list(self.world.powered)
        before = {name: snapshot(self.world, name) for name in names}
        self.cut(names)
        lost = {name: differences(before[name], snapshot(self.world, name), MAY_BE_LOST) for name in names}
        assert not any(lost.values()), f"the cut has lost what had its ✓: {lost}"
        self.boot(names)

    def check_images(self):
        for name in HOSTS:
            layers = self.stage.pi(name).root / "var/lib/containers/storage/overlay"
            for program in layers.glob("*/diff/program"):
                sizes = [file.stat().st_size for file in program.iterdir()]
                assert len(sizes) == PROGRAM_FILES, f"an image on {name} lacks files"
                assert all(sizes), f"an image on {name} has empty files"

    def play(self, line, moment, *, states=None, code=0):
        """`states` are those in which the app may come back, beside the one that the command is to bring."""
        states = [(self.get("running"), self.note)] if states is None else states
        first_code = self.interrupt(line, moment)
        if first_code == 0 or states:
            self.until_served((self.expected, self.note), *(states if first_code else ()))
        if first_code != 0:
            self.repeat(line, code)
        self.cut_after_success()
        self.until_served()
        self.settle()
        self.check_images()

    def repeat(self, line, code=0):
        if self.get("running") and not line.startswith("node add"):  # the new node is missed until it is added
            self.settle_unless_outdated()
        self.owner.asks(line, code)

    def settle_unless_outdated(self):
        """A Pi that was cut off before it had the new version stays behind until the command is repeated."""
        try:
            self.stage.settled("notes", nodes=PIS, most_s=30.0)
        except AssertionError:
            if not any(find_reasons(self.stage, name, Code.OUTDATED) for name in HOSTS):
                self.settle()

    def expect_nothing_to_do(self):
        assert list_planned_changes(self.stage) == []


def first_up(house):
    house.play(UP, house.draw_moment_of_changes(35), states=[])


def edit(house):
    house.greeting += "!"
    house.choose(house.version)
    house.play(UP, house.draw_moment_of_changes(8))


def update_with_a_cut_when_the_image_is_there(house):
    house.owner.asks("services rehearse notes", 0)  # The end of a rehearsal that is still due would flush the card.
    [successor] = {*HOSTS} - {house.holder()}
    links = house.stage.pi(successor).root / "var/lib/picluster/images"
    before = {link.readlink() for link in links.iterdir()}

    def has_image(_said):
        with suppress(FileNotFoundError):
            return successor if {link.readlink() for link in links.glob("notes*")} - before else ""

    house.publish(house.version + 1)
    house.play(UP, has_image)
    house.owner.asks("services rehearse notes", 0)


def update(house):
    house.publish(house.version + 1)
    house.play(UP, house.draw_moment_of_changes(12))


def update_that_is_undone(house):
    good = house.version
    house.publish(good + 100, "fails")
    house.version = good
    link = house.stage.pi(house.holder()).root / "var/lib/picluster/images/notes"
    image = link.resolve()
    house.play(UP, house.draw_moment(lambda _: link.resolve() != image, 6), code=1)
    house.choose(good)
    house.owner.asks(UP, 0)


def rollback(house):
    house.publish(house.version + 1)
    house.owner.asks(UP, 0)
    house.settle()
    before = house.expected
    house.version -= 1
    house.play(
        "services rollback notes --yes", house.draw_moment(lambda said: "notes" in said, 5), states=[(before, house.note)]
    )
    house.choose(house.version)
    house.owner.asks(UP, 0)


def upgrade(house):
    newer(house.stage, "next")
    house.play("upgrade --yes", house.draw_moment_of_changes(30))


def restore(house):
    saved = house.note
    house.owner.asks("backup", 0)
    backup_id = re.search(r"\b[0-9a-f]{8}\b", house.owner.asks("backup notes --list", 0))[0]
    house.write("spoiled")
    house.note = saved
    house.play(
        f"restore notes --yes --id {backup_id}",
        house.draw_moment(lambda said: "notes" in said, 10),
        states=[(house.expected, "spoiled")],
    )


def key_rotation(house):
    house.play("key rotate --yes", house.draw_moment(lambda _: True, 10))


def new_node(house):
    address = house.world.address("pi4")
    house.world.flash("pi4", replace(card_of(house.stage, "pi3"), host_key=None))
    house.boot(["pi4"])
    with (house.stage.desk / "home.secrets/known_hosts").open("a") as known_hosts:
        print("pi4 ssh-ed25519", house.stage.host_key("pi4"), file=known_hosts)
    house.play(f"node add pi4 --address {address} --voter --yes", house.draw_moment_of_changes(25))


def system_update(house):
    packages = ("btrfs-progs", "restic", "iptables", "busybox-static")
    for name in PIS:
        house.stage.pi(name).run("sh", "-c", f"{package_updates.ADD_SOURCE}; sync /etc/apt/sources.list.d/*")
    package_updates.publish(house.world, 1, *packages)
    victim = house.chance.choice(PIS)
    journal = house.stage.pi(victim).root / "var/lib/dpkg/updates"
    entries = house.chance.randint(1, 8)
    house.play("system-update --yes", lambda _: victim if len(list(journal.glob("[0-9]*"))) >= entries else "")
    for name in PIS:
        pi = house.stage.pi(name)
        assert pi.run("dpkg", "--audit") == ""
        assert pi.run("dpkg", "--verify", "btrfs-progs", "iptables", "restic").count("bin/") == 0
        assert "+update1" in pi.run("dpkg-query", "--show", "btrfs-progs")


def move_to_a_disk(house):
    house.attach_disk()
    house.inventory.write_text(house.inventory.read_text().replace('keep = "4 s"', 'keep = "4 s"\ndisks = { pi2 = "SSD1" }'))
    house.owner.asks("move notes --to pi1")
    house.owner.asks(UP, 0)
    card_mount = house.stage.pi("pi2").root / "var/lib/picluster-volumes/notes.card"
    delay_s = house.chance.uniform(0, 0.3)
    house.play("volumes move notes --node pi2", lambda _: card_mount.exists() and (time.sleep(delay_s) or "pi2"))
    house.world.cut("pi1")
    house.until_served()
    house.boot(["pi1"])


def play_rounds(stage, *rounds):
    seed = draw_seed()
    chosen = os.environ.get("PICLUSTER_ROUNDS", "").split()
    with house_of(stage, CutHouse) as house, house.disk:
        if "pi4" in stage.names:
            stage.world.cut("pi4")
        if first_up not in rounds or (chosen and "first_up" not in chosen):
            house.owner.asks(UP, 0)
        for play in (play for play in rounds if not chosen or play.__name__ in chosen):
            began_s = time.monotonic()
            house.chance.seed(f"{seed} {play.__name__}")
            if play is not first_up:
                house.settle()
                house.write(play.__name__)
            play(house)
            house.expect_nothing_to_do()
            print(f"== {play.__name__} has passed in {time.monotonic() - began_s:.0f} s", flush=True)
        assert house.real_cuts, "no cut has lost an unsynced file"


@fresh(3, powered=False, prepared=True, most_s=2_400.0)
def test_cuts_while_an_app_is_installed_edited_and_updated(stage):
    play_rounds(stage, first_up, update_with_a_cut_when_the_image_is_there, edit, update, update_that_is_undone, rollback)


@pytest.mark.rare
@fresh(4, powered=False, prepared=True, most_s=2_400.0)
def test_cuts_in_the_upkeep_of_a_cluster(stage):
    play_rounds(stage, restore, key_rotation, upgrade, system_update, move_to_a_disk, new_node)


def list_sides(stage, docker):
    on_pis = ["pis" for name in PIS if stage.pi(name).run("pgrep", "-f", "^httpd .* /pages", check=False)]
    return on_pis + ["docker"] * bool(docker.run("docker ps --quiet"))


def move_with_cuts(house, docker, line, moment, side, pages):
    """The machine with Docker keeps its power."""

    def read_pages():
        return docker.run("docker exec diary-web-1 cat /pages/index.html") if side == "docker" else ask_pis()

    def ask_pis():
        return house.stage.picluster("exec", "-T", "diary", "cat", "/pages/index.html", code=None).text

    code = house.interrupt(line, moment)
    house.until_served()
    with suppress(AssertionError):
        house.stage.until(lambda: list_sides(house.stage, docker), "it runs", 45.0)
    sides = list_sides(house.stage, docker)
    print(f"after the cut, it runs on {sides}")
    assert len(sides) == 1 or (not sides and "picluster " in house.owner.asks("ps diary"))
    if code:
        # A cut after the handover fails only the export's last part, which removes the app's units and address.
        mark = read_marks(house.stage).get("diary")
        house.repeat(UP if mark and mark.place is AppPlace.GIVEN_AWAY else line)
    house.cut_after_success()
    house.until_served()
    house.stage.until(lambda: list_sides(house.stage, docker) == [side], f"it runs on {side}", 120.0)
    house.stage.until(lambda: read_pages().split() == pages, f"it has {pages}", 60.0)


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=1_800.0)
def test_cuts_in_a_move_and_an_export(stage):
    seed = draw_seed()
    with house_of(stage, CutHouse) as house, old_machine(stage) as docker:
        house.chance.seed(seed)
        house.owner.asks(UP, 0)
        house.write("beside the move")
        (docker.home / "me/diary").mkdir()
        (docker.home / "me/diary/compose.yml").write_text(test_interrupted_moves.COMPOSE)
        docker.load("diary-web:latest", {"Env": ["PATH=/bin"]}, probes.layer())
        docker.run("chown -R me: /home/me")
        docker.up("me/diary")
        docker.run("docker exec diary-web-1 sh -c 'echo spring >/pages/index.html'")
        house.owner.asks("services add --from me@oldpi:diary --yes", 0)
        after_the_stop = house.draw_moment(lambda _: not docker.run("docker ps --quiet"), 12)
        move_with_cuts(house, docker, UP, after_the_stop, "pis", ["spring"])
        house.owner.asks("exec diary sh -c 'echo summer >>/pages/index.html; sync /pages/index.html'", 0)
        stage.settled("diary-web")
        move_with_cuts(
            house,
            docker,
            "services export diary --to me@oldpi --yes",
            house.draw_moment(lambda _: "pis" not in list_sides(stage, docker), 12),
            "docker",
            ["spring", "summer"],
        )
        assert house.real_cuts, "no cut has lost an unsynced file"
