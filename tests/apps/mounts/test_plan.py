"""Each mount gets one decision, and what was one folder under Docker is one folder afterwards."""

import posixpath
import random
from itertools import product

import pytest

from picluster.apps.mounts.decisions import MountOutcome
from picluster.apps.mounts.disks import PathSize
from picluster.apps.moves.folder_matching import choose_copies, choose_export_copies
from picluster.cli.main import main
from picluster.core.model.containers import is_within
from picluster.errors import InventoryError, PiclusterError
from picluster.inventory.loader import list_inventory_warnings
from picluster.services.mounted_folders.layout import find_layouts
from tests.apps.mounts.home import Home

FILMS = PathSize(stored_bytes=900 * 10**9, full_bytes=900 * 10**9)
SOURCES = ("/data", "/data/a", "/data/a/x", "/data/b", "../common", "../common/a", "../common/b", "./data", "pool")
SOURCES += (
    "../app0/data",
    "/stacks/app1/data/x",
    "data",
    "/mnt/usb/large",
    "/mnt/usb/large/a",
    "/mnt/usb/small",
    "/mnt/nas/a",
)


@pytest.fixture(autouse=True)
def _no_network(monkeypatch):
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)


def find_inner_path(path, folder):
    return posixpath.relpath(path, folder) if is_within(path, folder) else None


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(25))
def test_two_mounts_have_the_same_files_exactly_if_they_had_under_docker(tmp_path, seed):
    chance = random.Random(seed)
    mounts = {f"app{number}": "{}:/first {}:/second".format(*chance.sample(SOURCES, 2)) for number in range(4)}
    home = Home(tmp_path, chance.choice(("", "pi1")), **mounts)
    home.measures = {"/mnt/usb/large": FILMS}
    moving = chance.sample(sorted(mounts), chance.choice((3, 4, 4)))
    first_count = chance.choice((1, 2, 4, 4, 4))
    home.add(*moving[:first_count]).add(*moving[first_count:])
    places = []
    for name in mounts:
        sources = home.sources(name) if name in moving else {}
        for mount in home.project(name).containers[0].mounts:
            place = sources.get(mount.target, mount.source)
            places.append((mount.source, place))
            if name in moving:
                [decision] = {
                    decision.outcome for decision in home.decisions[name] if is_within(mount.source, decision.source)
                }
                assert (decision is MountOutcome.LEFT) == (place == mount.source)
                if decision is MountOutcome.LEFT and home.node and "nas" not in place:
                    assert home.nodes(name) == ["pi1"]
    for (source, place), (other_source, other_place) in product(places, places):
        assert find_inner_path(source, other_source) == find_inner_path(place, other_place)
    copies = choose_copies(home.inventory, home.group(*moving), {})
    copied = [(pair.source, f"{volume.path}/{pair.folder}") for volume, pairs in copies.items() for pair in pairs]
    for source, place in places:
        arrivals = [target + source.removeprefix(outer) for outer, target in copied if is_within(source, outer)]
        assert arrivals == ([] if place == source else [place])


@pytest.mark.parametrize("source", ["/mnt/usb/films", "./films"])
@pytest.mark.parametrize(
    ("node", "nodes", "words"),
    [
        (
            "pi1",
            ["pi1"],
            ["stays on pi1", "so it has no failover", "! player does not survive a dead Pi: it runs only on pi1"],
        ),
        ("", ["pi2", "pi3"], ["stays on old", "needs old to stay on", "if each of its Pis has /mnt/usb/films"]),
    ],
)
def test_films_stay_on_their_disk(tmp_path, source, node, nodes, words):
    home = Home(tmp_path, node, player=f"./config:/config {source}:/films:ro /etc/localtime:/etc/localtime:ro")
    home.links = {"/stacks/player/films": "/mnt/usb/films"}
    home.measures = {"/mnt/usb/films": FILMS}
    home.add("player")
    assert [decision.outcome for decision in home.decisions["player"]] == [
        MountOutcome.LEFT,
        MountOutcome.OWN,
        MountOutcome.LEFT,
    ]
    assert home.service("player").container.shares == (home.sources("player")["/films"],) == ("/mnt/usb/films",)
    assert home.nodes("player") == nodes
    assert not [word for word in ("900 GB", *words) if word not in home.plan("player")]
    assert not list_inventory_warnings(home.path.read_text(), str(home.path))


def test_the_owner_can_say_which_folders_are_left(tmp_path):
    home = Home(tmp_path, "pi1", player="/mnt/usb/films:/films /data/in:/in")
    home.measures = {"/mnt/usb/films": FILMS}
    home.add("player", shares="/data/in")
    assert home.sources("player") == {"/films": "/srv/player/mnt/usb/films", "/in": "/data/in"}
    assert home.service("player").container.shares == ()  # a node takes no folder of its card for a share
    home.edit('nodes = ["pi1"]', 'nodes = ["pi1", "pi2"]')
    with pytest.raises(InventoryError, match="each node would have different files in /data/in"):
        home.service("player")


@pytest.mark.parametrize("source", ["/mnt/usb/films", "/films"])
def test_an_app_without_data_keeps_a_shared_address_where_its_folder_is(tmp_path, source):
    home = Home(tmp_path, "pi1", notes="./data:/data", wiki="", player=f"{source}:/films")
    home.measures = {source: FILMS}
    home.add("notes", nodes="pi2,pi1").add("wiki")
    with pytest.raises(PiclusterError, match="needs a folder on pi1, where the apps at the address wiki do not run"):
        home.add("player", address="wiki")
    assert home.add("player", address="notes").nodes("player") == ["pi1"]
    home.edit('address = "notes"', 'address = "wiki"')
    try:
        objections = list_inventory_warnings(home.path.read_text(), str(home.path))
    except InventoryError as error:
        objections = error.mistakes
    assert "the address wiki can also move it to pi2" in str(objections)


def test_a_backup_of_all_projects_ties_none_to_the_machine_and_does_not_move(tmp_path):
    home = Home(tmp_path, "pi1", notes="./data:/data", saver="/stacks:/source:ro", dockge="/stacks:/stacks").add("notes")
    assert home.decisions["notes"][0].warnings == ("saver mounts /stacks and will see only the old files.",)
    assert home.nodes("notes") == ["pi2", "pi3"]
    with pytest.raises(PiclusterError, match="contains entire projects such as notes"):
        home.add("saver")


def test_an_app_that_comes_later_never_replaces_what_the_pis_have(tmp_path):
    home = Home(tmp_path, fetcher="/data/in:/in", player="/data/in/new:/new ./config:/config", saver="/data:/all")
    home.stopped = {"player", "saver"}
    home.add("fetcher").move_in().add("player")
    assert home.sources("player")["/new"] == "/srv/fetcher/data/in/new"
    assert "It will use fetcher's files on the Pis" in home.plan("player")
    assert [volume.name for volume in choose_copies(home.inventory, home.group("player"), {})] == ["player"]
    with pytest.raises(PiclusterError, match="part of it was migrated with fetcher"):
        home.add("saver")
    home.edit('"fetcher/data/in/new"', '"fetcher/data"')
    with pytest.raises(PiclusterError, match="would replace data that fetcher has"):
        choose_copies(home.inventory, home.group("player"), {})


def test_the_same_path_on_another_machine_is_another_folder(tmp_path):
    home = Home(tmp_path, notes="/data:/data", wiki="/data:/data")
    home.stopped = {"wiki"}
    del home.add("notes").move_in().mounts["notes"]
    assert home.add("wiki").sources("wiki") == {"/data": "/srv/wiki/data"}


def test_apps_from_folders_share_one_too_or_get_no_plain_promise(tmp_path):
    home = Home(tmp_path, notes="/opt/appdata/notes:/data", saver="/opt/appdata:/all:ro", other="/opt/appdata:/all")
    home.add("notes", "saver", from_docker=False).add("other", from_docker=False, address="192.168.1.77")
    assert home.sources("saver")["/all"] + "/notes" == home.sources("notes")["/data"]
    assert "but notes has different files in /opt/appdata/notes" in home.plan("other")


def test_a_shared_folder_stays_when_its_first_app_is_removed(tmp_path):
    home = Home(tmp_path, fetcher="/data:/in", player="/data:/music:ro").add("fetcher", "player").move_in()
    before = home.service("player")
    assert main(["services", "remove", "fetcher", "--yes", "--inventory", str(home.path)]) == 0
    assert home.inventory.services == (before,)


def test_an_export_replaces_only_what_its_apps_alone_write(tmp_path):
    home = Home(tmp_path, player="/music:/music:ro /music/lists:/lists /www:/www:ro /in:/in", fetcher="/in:/in")
    home.add("player", "fetcher").move_in()

    def export(*names, filled=("/music", "/www")):
        returns = choose_export_copies(home.inventory, home.group(*names), home.projects, {}, filled)
        return [pair.source for pairs in returns.pairs.values() for pair in pairs], returns.notes

    assert export("player", "fetcher") == (["/in", "/music/lists"], ["/www is mounted read-only, so it is not replaced"])
    assert export("player", "fetcher", filled=()) == (["/in", "/music", "/www"], [])
    with pytest.raises(PiclusterError, match="fetcher also uses /in"):
        export("player")
    home.mounts["scanner"] = ["/in/scans:/out:ro"]
    assert "docker restart scanner" in export("player", "fetcher")[1][-1]
    home.mounts["scanner"] = ["/in/scans:/out"]
    with pytest.raises(PiclusterError, match="scanner also writes to /in/scans"):
        export("player", "fetcher")


def test_a_single_file_stays_one_only_on_a_node(tmp_path):
    home = Home(tmp_path, notes="../all.db:/all.db", wiki="../all.db:/all.db")
    home.measures = {"/stacks/all.db": PathSize(is_file=True)}
    with pytest.raises(PiclusterError, match="a single file cannot be a share"):
        home.add("notes")
    home.node = "pi1"
    assert home.add("notes").sources("notes") == {"/all.db": "/stacks/all.db"}


def test_an_editor_for_all_projects_does_not_hinder_an_export(tmp_path):
    home = Home(tmp_path, notes="./data:/data", editor="/stacks:/work").add("notes").move_in()
    returns = choose_export_copies(home.inventory, home.group("notes"), home.projects, {}, ())
    assert [pair.source for pairs in returns.pairs.values() for pair in pairs] == ["/stacks/notes/data"]


def test_a_folder_of_a_file_server_is_not_copied_without_a_word(tmp_path):
    home = Home(tmp_path, notes="/mnt/nas/notes:/data").add("notes", shares="")
    assert "It is copied from a file server" in home.plan("notes")


def test_apps_that_were_exported_with_one_folder_come_back_together(tmp_path):
    home = Home(tmp_path, fetcher="/data:/in", player="/data:/music:ro").add("fetcher", "player").move_in()
    with pytest.raises(PiclusterError, match=r"Set the from key in \[apps.fetcher\] too"):
        choose_copies(home.inventory, home.group("player"), {}, exported=home.mounts)
    assert choose_copies(home.inventory, home.group("player", "fetcher"), {}, exported=home.mounts)


@pytest.mark.parametrize(
    ("mount", "other_mount", "read_only"),
    [
        ("../www:/www:ro", "../www:/out", False),
        ("../www:/www", "../www:/out:ro", False),
        ("../www:/www:ro", "../www/new:/out", True),
        ("../www:/www:ro", "../www/new:/out:ro", True),
        ("../www/new:/www:ro", "../www:/out", False),
        ("../www/new:/www", "../www:/out", False),
        ("../www:/www:ro", "../www:/out:ro", True),
        ("../www:/www:ro", "../other:/out", True),
    ],
)
def test_no_seed_replaces_files_that_another_app_may_have_written(tmp_path, mount, other_mount, read_only):
    home = Home(tmp_path, site=mount, builder=other_mount).add("site", "builder")
    [seed] = home.service("site").seeds
    layout = find_layouts([home.service("site"), home.service("builder")], "/desk")[seed]
    assert (seed.read_only, layout.inner_mounts) == (read_only, ("new",) if "/new" in other_mount else ())


@pytest.mark.parametrize(("mount", "is_warned"), [("/music:ro", True), ("/music", False), ("/config:ro", True)])
def test_a_copied_folder_that_the_app_only_reads_gets_no_new_files(tmp_path, mount, is_warned):
    home = Home(tmp_path, "", player=f"/data/small:{mount}").add("player")
    assert ("Files that you add on me@old will no longer reach the app" in home.plan("player")) is is_warned
