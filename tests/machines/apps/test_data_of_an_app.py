"""What only real units, mounts and disks show of the rules for data. `tests/data_safety` has the rules themselves."""

import json
import re

from picluster.core.conditions.reasons import Code
from tests.machines.cluster.test_worst_days import ALBUM, PIS, Owner, logs_after_a_failure
from tests.machines.reports import find_reasons, read_json
from tests.machines.support.fresh import card_of, fresh, new, put_cards_in
from tests.machines.support.image_server import PORT, Images, serving

APP = f'[apps.album]\ncompose = "album/compose.yml"\naddress = "{ALBUM}"\nnodes = ["pi1", "pi2"]\n'
APP += 'keep = "4 s"\nsize = "150 MB"\n'
APART = 'volumes = { photos = "large" }\n[volumes.large]\nnodes = ["pi1", "pi2"]\nkeep = "4 s"\nsize_mb = 150\n'
COMPOSE = f"""
services:
  album:
    image: 127.0.0.1:{PORT}/home/album:{{}}
    ports: ["8080:8080"]
    volumes: ["photos:/data", "settings:/settings"]
volumes:
  photos:
  settings:
"""
DIARY = """
[volumes.diary]
nodes = ["pi1"]

[services.diary]
unit = "diary.service"
address = "web"
files = { "/etc/systemd/system/diary.service" = "diary.unit" }
volumes = ["diary"]
"""
UNIT = "[Service]\nExecStart=/usr/bin/python3 -m http.server 8123 --directory /srv/diary\n"


def begin(stage):
    new(stage)
    put_cards_in(stage, *PIS)
    return Owner(stage), stage.desk / "home.toml", (stage.desk / "home.toml").read_text()


def kept(owner, kind):
    pieces = json.loads(owner.stage.picluster("services", "kept", "--json", most_s=120.0).text)["kept"]
    return [piece for piece in pieces if piece["kind"] == kind]


@fresh(3, powered=False, prepared=True, most_s=900.0)
def test_a_folder_takes_its_files_to_another_volume_and_what_was_set_aside_comes_back(stage):
    (owner, inventory, base), images, compose = begin(stage), Images(), stage.desk / "album/compose.yml"
    images.add("1", "first")
    images.add("2", "second")
    compose.parent.mkdir()
    compose.write_text(COMPOSE.format(1))
    inventory.write_text(base + APP)
    with serving(images, stage.world.controller), logs_after_a_failure(stage):
        owner.asks("up --yes", 0)
        owner.writes("album", "spring", "pi1", "pi2")
        inventory.write_text(base + APP + APART)
        notices = read_json(stage, "up", "--yes", code=0)["plan"]["notices"]
        assert any("/srv/album/photos" in notice and "/srv/large" in notice for notice in notices)
        owner.until_served(album="spring")
        stage.pi("pi1").run("sh", "-c", "echo summer >/srv/large/note")
        inventory.write_text(base + APP)
        owner.asks("up --yes", 0)
        owner.until_served(album="summer")

        assert {piece["volume"] for piece in kept(owner, "removed")} == {"large"}
        [old] = (piece for piece in kept(owner, "before-edit") if piece["node"] == "pi2")
        assert re.search(rf"{old['id']} +album .*\d+ MB", owner.asks("services kept", 0))
        stage.settled("album", nodes=PIS, most_s=120.0)
        owner.asks(f"services kept --restore {old['id']} --yes", 0)
        owner.until_served(album="spring")
        [replaced] = kept(owner, "replaced")
        owner.asks(f"services kept --restore {replaced['id']} --yes", 0)
        owner.until_served(album="summer")
        owner.asks(f"services kept --delete {old['id']} --yes", 0)
        assert [piece["node"] for piece in kept(owner, "before-edit")] == ["pi1"]

        stage.settled("album", nodes=PIS, most_s=120.0)
        [waiting] = {"pi1", "pi2"} - {holder := owner.holder("album")}
        compose.write_text(COMPOSE.format(2))
        troubles = read_json(stage, "up", "--yes", "--limit", waiting, code=1)["report"]["troubles"]
        assert any("album" in trouble and holder in trouble for trouble in troubles), "only its Pi can try a version"
        stage.world.cut(waiting)
        stage.world.flash(waiting, card_of(stage, waiting))
        stage.world.plug(waiting)
        stage.world.wait_for_ssh(waiting)
        owner.asks(f"up --yes --limit {waiting}")
        stage.until(lambda: find_reasons(stage, waiting, Code.UNTRIED), "the new card refuses its version", 90.0)
        stage.world.cut(holder)
        owner.until_status_names("services accept album")
        owner.types("services accept album")
        owner.until_served(album="summer")


@fresh(3, powered=False, prepared=True, most_s=600.0)
def test_a_service_waits_for_its_folder_until_the_owner_gives_that_up(stage):
    owner, inventory, base = begin(stage)
    (stage.desk / "diary.unit").write_text(UNIT)
    inventory.write_text(base + DIARY)
    with logs_after_a_failure(stage):
        stage.world.cut("pi3")
        notices = read_json(stage, "up", "--yes", code=1)["plan"]["notices"]
        assert any("diary" in notice and "picluster up" in notice for notice in notices)
        assert stage.pi("pi1").run("systemctl", "is-active", "diary", check=False) != "active", "pi3 may know of its data"
        stage.world.plug("pi3")
        stage.world.wait_for_ssh("pi3")
        owner.asks("up --yes --limit pi3", 0)
        assert [node["changes"] for node in read_json(stage, "up", "--yes", code=0)["report"]["nodes"]] == [0, 0, 0]
        stage.pi("pi1").run("sh", "-c", "echo years >/srv/diary/note")
        stage.world.cut("pi1")
        stage.world.flash("pi1", card_of(stage, "pi1"))
        stage.world.plug("pi1")
        stage.world.wait_for_ssh("pi1")
        assert re.search("/srv/diary.*picluster recover", owner.asks("up --yes", 1))
        owner.asks("services", 1)
        assert find_reasons(stage, "pi1", Code.DATA_MISSING)
        starts = stage.pi("pi1").run("journalctl", "--unit=diary", "--grep=picluster services", "--quiet").splitlines()
        assert 0 < len(starts) < 20, "a refusal is not tried again at once"
        assert set(re.findall(r"--use diary=(\S+)", owner.types("recover", 1))) == {"empty"}
        owner.types("recover --use diary=empty")
        stage.pi("pi1").run("sh", "-c", "echo anew >/srv/diary/note")
        owner.until_served(diary="anew")

        inventory.write_text(f'{base}{DIARY}[backup]\nto = "pi3"\n')
        for line in ("up --yes", "backup", "restore diary --yes"):
            owner.asks(line, 0)
        [replaced] = kept(owner, "before-restore")
        owner.asks(f"services kept --restore {replaced['id']}", 2)
        owner.types(f"restore diary --id {replaced['id']}")
        owner.until_served(diary="anew")
        owner.asks(f"services kept --delete {replaced['id']} --yes", 0)
        assert replaced["id"] not in [piece["id"] for piece in kept(owner, "before-restore")]
