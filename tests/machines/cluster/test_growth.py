"""The tutorial's cluster grows to ten Pis, gets a new card, and shrinks to three. A plug is pulled after each step.

One Pi has ufw, which allows only SSH. The lab writes the cards in place of `image flash`, and the apps are a busybox that
notes its starts. The Pis run Debian 12, whose Slurm works with this machine's control groups. PICLUSTER_PIS sets the size.

Not covered: the script of the `hello` page, and MPI, mirrors and certificates behind ufw.
"""

import os
import re
import shutil
import time

import pytest

from picluster.lab.booted.hardware import Hardware
from picluster.lab.booted.root_system import System, ensure_root_system, repository_directory_of
from picluster.lab.booted.stock_system import PASSWORD, Card
from tests.machines.cluster.growing_home import DASHBOARD, PATIENCE_S, Client, Owner, list_advice
from tests.machines.portable.test_first_cluster import boot_new_card, list_lines
from tests.machines.services.test_slurm import SAVED_S, copied_at
from tests.machines.support.dns_client import DNS
from tests.machines.support.fresh import PROMPT, YES, fresh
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
def _ufw():
    if not refused(memory=False):
        with outside():
            ensure_root_system(print, WITH_UFW)


class Story:
    def __init__(self, stage):
        self.stage, self.owner, self.client = stage, Owner(stage), Client(stage)

    def follow_the_tutorial(self):
        stage = self.stage
        new, *flashes, up, watch = map(" ".join, list_lines())
        assert flashes[0] in " ".join(list_advice(self.owner.types(new, answers=[(r"\]:? $", "")] * 12)))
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
        """An app that is added meanwhile waits, and the plan's advice starts it."""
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

    def remove_nodes(self, *names):
        for name in names:
            self.remove_node(name)

    def remove_node(self, name):
        """First the Pi leaves the apps' `nodes`, as in the guide. `up` says how to move an app that runs there."""
        path = self.stage.desk / "home.toml"
        if (text := re.sub(rf'(?m)^(nodes = .*), "{name}"', r"\1", path.read_text())) != path.read_text():
            path.write_text(text)
            for line in list_advice(self.owner.types("up", codes=(0, 2)).partition("Next:")[0]):
                self.owner.types(line)
            self.owner.changes("up")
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
@pytest.mark.usefixtures("_ufw")
@fresh(SIZE, powered=False, hardware=Hardware(debian=12), most_s=4_000.0)
def test_the_tutorials_cluster_grows_and_shrinks(stage):
    images = Images()
    images.add("plain:1", "1")
    with serving(images, stage.world.controller):
        story = Story(stage)
        for step in list_steps(story):
            step()
