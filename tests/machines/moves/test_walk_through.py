"""Types the commands of the manual's migration tutorial, and compares their output with that on the page."""

import json
import re
import time

from picluster.lab.booted.stock_system import Card, read_card_from_secrets
from tests.docker_home.docker_pi import OLD_PI, WorldWithDocker
from tests.docker_home.files import OLD_ADDRESS
from tests.docker_home.house import House
from tests.machines.cluster.test_worst_days import logs_after_a_failure
from tests.machines.moves import test_one_pi_becomes_three as home
from tests.machines.moves.test_one_pi_becomes_three import _parts  # noqa: F401  a fixture
from tests.machines.support.fresh import fresh
from tests.support.manual import ROOT, list_blocks, list_examples

pytestmark = home.pytestmark

PAGE = ROOT / "docs/start/from-docker.md"


def reduce_to_words(text):
    """Drop what differs from run to run: the words with a digit, their units, and the layout."""
    return " ".join(re.findall(r"[A-Za-z✓✗]+", re.sub(r"\S*\d\S*( (ms|s|min|bytes|[kMG]B)\b)?", " ", text)))


def boot_new_card(stage, name):
    """Stand in for `image flash`, since the lab has no card reader: the Pi gets its keys and its host name."""
    stage.world.flash(name, read_card_from_secrets(stage.desk / "home.secrets", name))
    stage.world.plug(name)
    stage.world.wait_for_ssh(name)
    stage.pi(name).run("sh", "-ec", f"echo {name} >/etc/hostname; hostname {name}; systemctl restart avahi-daemon")


def follow_section(stage, text, code=0):
    """Do what a part of the page says. Return the pieces of its output that the commands have not printed."""
    for block in list_blocks(text, "toml"):
        with (stage.desk / "home.toml").open("a") as inventory:
            inventory.write(f"\n{block}")
    missing = []
    for example in list_examples(text):
        if example.line.startswith("image flash "):
            boot_new_card(stage, example.line.split()[-1])
            continue
        printed = reduce_to_words(home.type_command(stage, example.line, code))
        missing += [piece for piece in re.split("[\n…]", example.output) if reduce_to_words(piece) not in printed]
    return missing


def find_holder(stage, address):
    status = json.loads(stage.picluster("status", "--json").text)
    return next(floating["holder"] for floating in status["cluster"]["addresses"] if floating["name"] == address)


@fresh(3, powered=False, world_type=WorldWithDocker, cards={OLD_PI: Card(network_manager=True)}, most_s=2_400.0)
def test_the_page_leads_from_one_docker_pi_to_a_tested_backup(stage):
    moving_in, power_cut, backup = re.split(r"## \d\. (?:Pull the plug|Back up)", PAGE.read_text(encoding="utf-8"))
    house = House(stage)
    stage.world.plug(OLD_PI)
    stage.world.wait_for_ssh(OLD_PI)
    with home.serving_nas(stage), logs_after_a_failure(stage):
        home.live_with_docker(stage, house)
        missing = follow_section(stage, moving_in)
        for name in stage.world.powered if missing else ():  # they tell why a replica was behind
            print(name, stage.pi(name).run("journalctl", "--unit=picluster-volumes"), flush=True)
        house.write(OLD_ADDRESS, "summer")
        copied_s = time.monotonic() + home.KEEP_S
        stage.until(lambda: time.monotonic() > copied_s, "the last words are copied", 2 * home.KEEP_S)

        holder = find_holder(stage, "notes")
        stage.world.cut(holder)
        house.notices_nothing(OLD_ADDRESS, most_s=180.0)
        missing += follow_section(stage, power_cut, code=None)
        stage.world.plug(holder)
        stage.world.wait_for_ssh(holder)
        stage.until(lambda: stage.picluster("status", code=None).code == 0, "the Pi has rejoined", 240.0)

        missing += follow_section(stage, backup)
        house.notices_nothing(OLD_ADDRESS)
    assert missing == [], "the page shows output that the commands do not print"
