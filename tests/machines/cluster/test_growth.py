"""The tutorial's cluster grows to ten Pis, gets a new card, and shrinks to three. A plug is pulled after each step.
Smaller clusters swap a voter that runs, and one that is dead.

One Pi has ufw, which allows only SSH. The lab writes the cards in place of `image flash`, and the apps are a busybox that
notes its starts. The Pis run Debian 12, whose Slurm works with this machine's control groups. PICLUSTER_PIS sets the size.

Not covered: the script of the `hello` page, and MPI, mirrors and certificates behind ufw.
"""

import os
import re
import shutil
import time
from contextlib import contextmanager

import pytest

from picluster.inventory.editing import set_failover_timers
from picluster.inventory.files import read_inventory
from picluster.inventory.stored import read_installed
from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.root_system import System, ensure_root_system, repository_directory_of
from picluster.lab.booted.stock_system import PASSWORD, Card
from tests.machines.cluster.growing_home import COMMAND_S, DASHBOARD, PATIENCE_S, Client, Owner, list_advice
from tests.machines.cluster.test_worst_days import BACKUP_ID, logs_after_a_failure
from tests.machines.portable.test_first_cluster import boot_new_card, list_lines
from tests.machines.services.test_slurm import SAVED_S, copied_at
from tests.machines.support.dns_client import DNS
from tests.machines.support.fresh import PROMPT, YES, fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving
from tests.machines.support.stage import refused
from tests.own_network import outside

SIZE = int(os.environ.get("PICLUSTER_PIS", "10"))
WITH_UFW = System(served=("ufw",), debian=12)
APPS = {"notes": "10.77.0.61", "shop": "10.77.0.62"}
COMPOSE = f"services: {{web: {{image: '127.0.0.1:{PORT}/plain:1', ports: ['8080:8080'], volumes: ['data:/data']}}}}\n"
FOR_SLURM = """
mkdir -p /etc/slurm
echo CgroupPlugin=cgroup/v1 >/etc/slurm/cgroup.conf
sed -i 's/^hosts:.*/hosts: files/' /etc/nsswitch.conf
sync -f /etc
"""
"""Slurm's plugin for version 2 of control groups fails where this machine has both versions. And it looks up names, for
which the lab's DNS would wait for the internet."""
FIRST = ("pi1", "pi2", "pi3")


@pytest.fixture
def _packages():
    """ufw for the Pis, and the default system's busybox for the apps."""
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, WITH_UFW)
            ensure_root_system(print)


class Story:
    def __init__(self, stage):
        self.stage, self.owner, self.client = stage, Owner(stage), Client(stage)

    def follow_the_tutorial(self):
        stage = self.stage
        first, *flashes, up, watch = map(" ".join, list_lines())
        assert flashes[0] in " ".join(list_advice(self.owner.types(first, answers=[(r"\]:? $", "")] * 12)))
        for name in FIRST:
            boot_new_card(stage, name)
        self.boot(*FIRST)
        for package in repository_directory_of(WITH_UFW).glob("*.deb"):
            shutil.copy(package, stage.pi("pi2").host_path_of("/root"))
        ufw = "dpkg --install --skip-same-version /root/*.deb; ufw logging off; ufw allow ssh; ufw --force enable; sync"
        stage.pi("pi2").run("env", "DEBIAN_FRONTEND=noninteractive", "sh", "-ec", ufw)
        assert watch in list_advice(self.owner.changes(up))
        self.settle()
        holder = self.client.find_holder("web")
        headline = rf"{holder} [^\n]*\. web [^\n]* pi\d [a-z ]+\d"
        self.owner.types(watch, answers=[(DASHBOARD, lambda _: stage.world.cut(holder) or ""), (headline, "q")], raw=True)
        self.client.check()
        self.owner.looks_into_a_fault()
        self.boot(holder)
        self.settle()

    def add_services(self):
        self.owner.follows(self.owner.types(f"services add dns --yes --set address={DNS}"))
        self.owner.follows(self.add_slurm())
        self.client.has_recipes = True
        for app, address in APPS.items():
            said = self.add_app(app, address, "pi1,pi2")
        self.owner.follows(said)
        self.client.apps |= APPS
        self.await_slurms_replica()
        self.owner.types("backup")

    def add_slurm(self):
        said = self.owner.types("services add slurm --yes --set address=10.77.0.81 --set nodes=pi1,pi2")
        settings = self.stage.desk / "slurm/slurm.conf"
        settings.write_text(settings.read_text().replace("SlurmdTimeout=20", "SlurmdTimeout=10"))
        return said

    def add_app(self, app, address, nodes):
        (self.stage.desk / app).mkdir()
        (self.stage.desk / app / "compose.yml").write_text(f"{COMPOSE}volumes: {{data: }}\n")
        return self.owner.types(f"services add ./{app} --yes --set address={address} --set nodes={nodes}")

    def add_nodes(self, *names):
        for name in names:
            self.add_node(name)
        self.await_slurms_replica()

    def await_slurms_replica(self):
        """Slurm's list of Pis is data like any other: a takeover within `keep` may lose a new entry."""
        self.client.check()
        saved_s = time.monotonic() + SAVED_S
        controller = self.client.find_holder("slurm")
        self.stage.until(lambda: copied_at(self.stage, controller) > saved_s, "the replica has Slurm's Pis", PATIENCE_S)

    def add_node(self, name):
        """The card is from Raspberry Pi Imager, as in the guide."""
        self.stage.world.flash(name, Card(sudo_asks=False))
        self.boot(name)
        answers = [(YES, "y"), (YES, "y"), (PROMPT, PASSWORD), *[(YES, "y")] * 3]
        self.owner.changes(f"node add {name} --address {self.stage.world.address(name)}", answers=answers)
        self.client.members.append(name)

    def balance(self):
        self.owner.changes("move --balance")
        holders = [self.client.find_holder(name) for name in (*self.client.apps, "slurm")]
        assert len(set(holders)) == len(holders), f"each has a Pi of its own: {holders}"

    def replace_a_dead_pi(self, name):
        """An app that is added meanwhile waits, and the plan's advice starts it. The backups were on that Pi."""
        stage = self.stage
        stage.world.cut(name)
        self.client.check()
        self.add_app("diary", "10.77.0.63", "pi1,pi2")
        assert f"node replace {name}" in list_advice(self.owner.types("up", codes=(1,)))
        self.client.check()

        def insert_card(_question):
            boot_new_card(stage, name)
            self.boot(name)
            return ""

        self.owner.changes(f"node replace {name} --yes --wait 10m", answers=[(f"image flash {name}", insert_card)])
        self.client.apps["diary"] = "10.77.0.63"
        self.owner.types("backup --new-repository")

    def remove_nodes(self, *names):
        for name in names:
            self.remove_node(name)

    def remove_node(self, name):
        self.owner.changes(f"node remove {name}")
        self.client.members.remove(name)
        assert self.stage.pi(name).run("pgrep", "haproxy|dnsmasq|slurmd|conmon|picluster", check=False) == ""

    def boot(self, *names):
        for name in set(names) - set(self.stage.world.powered):
            self.stage.world.plug(name)
        for name in names:
            self.stage.until(lambda name=name: self.stage.world.is_ssh_reachable(name), f"{name} boots", PATIENCE_S)
            self.stage.pi(name).run("sh", "-ec", FOR_SLURM)

    def settle(self):
        self.client.check()
        movable = [*(f"{app}-web" for app in self.client.apps), *["slurm"] * self.client.has_recipes]
        self.stage.settled(*movable, nodes=self.client.members, most_s=PATIENCE_S)
        self.owner.types("status --wait 60")

    def pull_the_plug(self, name):
        self.settle()
        self.owner.note(f"{name} loses its power")
        self.stage.world.cut(name)
        self.client.check()
        self.boot(name)
        self.settle()


def list_steps(story):
    fourth, *others = story.stage.names[len(FIRST) :]
    holder = story.client.find_holder
    return [
        story.follow_the_tutorial,
        story.add_services,
        lambda: story.pull_the_plug("pi1"),
        lambda: story.add_nodes(fourth),
        lambda: story.pull_the_plug("pi2"),
        lambda: story.add_nodes(*others),
        lambda: story.pull_the_plug(holder("dns")),
        lambda: story.replace_a_dead_pi("pi3"),
        lambda: story.pull_the_plug(holder("slurm")),
        story.balance,
        lambda: story.pull_the_plug(max(map(holder, story.client.apps))),
        lambda: story.remove_nodes(*others),
        lambda: story.pull_the_plug(holder("web")),
        lambda: story.remove_nodes(fourth),
        lambda: story.pull_the_plug(holder("notes")),
    ]


@pytest.mark.rare
@pytest.mark.alone
@pytest.mark.usefixtures("_packages")
@fresh(SIZE, powered=False, hardware=Hardware(debian=12), most_s=4_000.0)
def test_the_tutorials_cluster_grows_and_shrinks(stage):
    images = Images()
    images.add("plain:1", "1")
    with serving(images, stage.world.controller):
        story = Story(stage)
        for step in list_steps(story):
            step()


class Swap(Story):
    """Three Pis with apps, without the recipes. pi3 runs the apps, and has the backups."""

    def found(self, **apps):
        """`apps` has the nodes of each app."""
        stage = self.stage
        new(stage, names=FIRST)
        put_cards_in(stage, *FIRST)
        self.edit(lambda text: set_failover_timers(text, "home.toml", {"lease_ms": 4_000}) + '\n[backup]\nto = "pi3"\n')
        for number, (app, nodes) in enumerate(apps.items(), 61):
            self.client.apps[app] = f"10.77.0.{number}"
            self.add_app(app, self.client.apps[app], nodes)

    def edit(self, change):
        path = self.stage.desk / "home.toml"
        path.write_text(change(path.read_text()))

    def add_spare(self, name):
        stage = self.stage
        stage.world.flash(name, Card(sudo_asks=False))
        self.boot(name)
        answers = [(YES, "y"), (YES, "y"), (PROMPT, PASSWORD), *[(YES, "y")] * 3]
        assert "node remove OLD" in self.owner.types(
            f"node add {name} --address {stage.world.address(name)}", answers=answers
        )
        self.client.members.append(name)

    def read_inventory(self):
        return read_inventory(self.stage.desk / "home.toml")

    def read_starts(self, app):
        self.client.check()
        return self.client.fetch(self.client.apps[app], 8080, "/starts").splitlines()

    def kill_removal(self, name):
        """The controller dies while the Pis get the new replicas: some have that edit, and others may not."""

        def has_edit():
            inventory = read_installed(self.stage.pi("pi1").run("cat", "/etc/picluster/cluster.toml"))
            return any("pi4" in volume.nodes for service in inventory.services for volume in service.volumes)

        with self.stage.begun("node", "remove", name, "--yes") as removal:
            self.stage.until(lambda: removal.poll() is not None or has_edit(), "pi1 has the edit", COMMAND_S)
            has_ended = removal.poll() is not None
            removal.kill()
            self.owner.note(f"node remove {name} is killed:\n{removal.stdout.read()}")
        assert not has_ended

    def check_swapped(self, old, heir):
        self.client.members.remove(old)
        inventory = self.read_inventory()
        assert inventory.node_names == inventory.configuration.voters == tuple(self.client.members)
        assert heir in next(service for service in inventory.services if service.app == "notes").volumes[0].nodes
        assert old not in (self.stage.desk / "home.toml").read_text().partition("[nodes.")[2]
        self.client.check()


@contextmanager
def swapping(stage):
    images = Images()
    images.add("plain:1", "1")
    with serving(images, stage.world.controller), logs_after_a_failure(stage):
        yield Swap(stage)


@pytest.mark.rare
@fresh(4, powered=False, prepared=True, most_s=1_800.0)
def test_a_voter_with_apps_and_the_backups_is_swapped(stage):
    with swapping(stage) as story:
        owner = story.owner
        story.found(notes="pi3,pi1", diary="pi3")
        story.edit(lambda text: re.sub(r'(?s)(\[apps.diary].*?keep = )"[^"]*"', r'\1"here"', text))
        owner.types("up --yes")
        backed_up = story.read_starts("notes")
        owner.types("backup")
        version = re.search(BACKUP_ID, owner.types("backup notes --list"))[0]

        story.add_spare("pi4")
        story.kill_removal("pi3")
        story.client.check()
        owner.changes("node remove pi3", answers=[(YES, "y")])  # a second question would get no answer
        story.check_swapped("pi3", "pi4")
        [diary] = next(service for service in story.read_inventory().services if service.app == "diary").volumes
        assert (len(diary.nodes), diary.is_copied) == (1, False)
        assert "No backup yet" not in owner.types("status", codes=(0, 1))
        stage.world.cut("pi3")

        holder = story.client.find_holder("notes")
        with_diary = dict(story.client.apps)
        story.client.apps.pop("diary")
        stage.world.cut(holder)
        assert len(story.read_starts("notes")) > len(backed_up) + 1, "it has moved twice, with its data"
        story.boot(holder)
        story.settle()
        story.client.apps = with_diary
        owner.types(f"restore notes --id {version}")
        assert story.read_starts("notes")[:-1] == backed_up


@pytest.mark.rare
@fresh(4, powered=False, prepared=True, most_s=1_800.0)
def test_a_dead_voter_is_swapped_and_other_edits_wait(stage):
    with swapping(stage) as story:
        owner = story.owner
        story.found(notes="pi3,pi1")
        owner.types("up --yes")
        owner.types("backup")
        story.add_spare("pi4")
        story.settle()
        stage.world.cut("pi3")
        story.client.check()
        assert "picluster node remove pi3 --gone" in " ".join(owner.types("status", codes=(1,)).split())
        story.add_app("shop", "10.77.0.69", "pi3,pi2")
        owner.types("node remove pi3 --yes", codes=(2,))
        owner.types("node remove pi3 --gone --yes")
        story.check_swapped("pi3", "pi4")
        assert "shop" not in stage.pi("pi1").run("cat", "/etc/picluster/cluster.toml")
        owner.types("backup notes")
        stage.world.cut("pi1")
        story.client.check()
