"""An app moves to a Pi outside its `nodes`, and the Pi with the only backups gets a new card."""

import re

from tests.machines.cluster.reports import check_nothing_to_do
from tests.machines.cluster.test_worst_days import BACKUP_ID, LONG_S, PIS, UNIT, Owner
from tests.machines.support.founded import founded
from tests.machines.support.fresh import YES, card_of

SECTIONS = """
[volumes.diary]
nodes = ["pi1", "pi2"]
keep = "4 s"
size_mb = 150

[services.diary]
unit = "diary.service"
address = "web"
files = { "/etc/systemd/system/diary.service" = "diary.unit" }
volumes = ["diary"]

[backup]
to = "pi3"
"""


@founded(*PIS, most_s=800.0)
def test_plans_say_what_they_cost_and_backups_outlive_their_card(stage):
    owner = Owner(stage)
    inventory = stage.desk / "home.toml"
    inventory.write_text(inventory.read_text() + SECTIONS)
    (stage.desk / "diary.unit").write_text(UNIT)
    owner.asks("up --yes", 0)
    stage.pi(owner.holder("diary")).run("sh", "-c", "head -c 40M /dev/urandom >/srv/diary/photos")
    owner.writes("diary", "january")
    owner.asks("backup", 0)
    [january] = set(re.findall(BACKUP_ID, owner.asks("backup diary --list", 0)))
    owner.writes("diary", "february")

    text = inventory.read_text()
    inventory.write_text(text.replace('to = "pi3"', 'to = ""'))
    assert "! backups stop" in owner.asks("up --dry-run", 0)
    assert "picluster up" in owner.asks("node add pi3 --with-edits --yes", 2), "only a plan gives up backups"
    inventory.write_text(text)

    owner.asks("move web --to pi3", 2, [(YES, "n")])
    assert inventory.read_text() == text
    owner.asks("move web --to pi3", 0, [(YES, "y")])
    assert (owner.holder("diary"), owner.note("diary")) == ("pi3", "february")

    plan = " ".join(owner.asks("node replace pi3", 0, [(YES, "n")]).split())
    assert re.search(r"the backups move from pi3 .* ! until pi3 is back, the cluster cannot survive", plan)
    with stage.begun("node", "replace", "pi3", "--yes", "--wait", "5m") as replacing:
        assert stage.says(replacing, "image flash pi3")
        stage.world.flash("pi3", card_of(stage, "pi3"))
        stage.world.plug("pi3")
        said = replacing.communicate(timeout=LONG_S)[0]
    print(said, flush=True)
    assert replacing.returncode == 0
    stage.settled("diary", nodes=PIS, most_s=120.0)
    check_nothing_to_do(stage)

    owner.until_served(diary="february")
    owner.asks("backup", 0)
    owner.asks(f"restore diary --id {january} --yes", 0)
    owner.until_served(diary="january")
