"""Neither the names of projects, nor their order, nor the way of adding them decides which folders and addresses are one."""

import random
from itertools import permutations, product

import pytest

from picluster.apps.moves.commands.survey import FolderSurvey
from picluster.cli.main import main
from picluster.core.model.containers import is_within
from picluster.inventory.loader import list_inventory_warnings
from tests.apps.mounts.home import Home
from tests.apps.mounts.test_plan import find_inner_path
from tests.support.seeds import seeds

SOURCES = ("/data", "/data/a", "/data/a/x", "/data/b", "/films", "/music", "/in", "../common", "../common/a", "../common/b")
SOURCES += ("./own", "./own", "pool")
NAMES = ("ant", "bee", "cat", "dog", "eel")


@pytest.fixture(autouse=True)
def _no_network(monkeypatch):
    monkeypatch.setattr("picluster.discovery.system.free_address.find_uplink", lambda: None)


def add_one_by_one(home, names):
    for name in names:
        words = ["services", "add", str(home.path.parent / name), f"--set=name={name}", "--set=keep=10 s", "--yes"]
        assert main([*words, "--inventory", str(home.path)]) == 0


def add_folder(home, names):
    home.path.write_text(FolderSurvey(home.path, home.path.read_text(), {}, home.path.parent).propose(names).text)


def add_in_two_folders(home, names):
    add_folder(home, names[:2])
    add_folder(home, names[2:])


def add_from_docker(home, names):
    home.add(*names)


def make_home(folder, mounts):
    folder.mkdir()
    home = Home(folder, **mounts)
    for name in mounts:
        (folder / name / ".outside").rmdir()
    return home


def list_expected_groups(sources):
    groups = {name: {name} for name, _ in sources}
    for (name, source), (other, other_source) in product(sources, sources):
        if is_within(source, other_source):
            merged = groups[name] | groups[other]
            groups |= dict.fromkeys(merged, merged)
    return groups


def check_result(home):
    """Two mounts have the same files exactly if they had under Docker, and only such apps share an address."""
    mounts = [(name, mount) for name in home.mounts for mount in home.project(name).containers[0].mounts]
    services = {service.app: service for service in home.inventory.services}
    places = {(name, mount.target): mount.source for name, service in services.items() for mount in service.container.mounts}
    for (name, mount), (other, other_mount) in product(mounts, mounts):
        inner_path = find_inner_path(places[name, mount.target], places[other, other_mount.target])
        assert inner_path == find_inner_path(mount.source, other_mount.source), home.path.read_text()
    groups = {name: {other for other in services if services[other].address == services[name].address} for name in services}
    assert groups == list_expected_groups([(name, mount.source) for name, mount in mounts])
    for name, group in groups.items():
        assert len({frozenset(volume.nodes) for other in group for volume in services[other].volumes}) == 1, name
    assert not list_inventory_warnings(home.path.read_text(), str(home.path))


@pytest.mark.slow
@pytest.mark.parametrize("add", [add_one_by_one, add_folder, add_in_two_folders, add_from_docker])
@pytest.mark.parametrize("seed", seeds(12, quick=2))
def test_names_and_order_change_nothing(tmp_path, seed, add):
    chance = random.Random(seed)
    projects = [
        " ".join(f"{source}:/{number}" for number, source in enumerate(dict.fromkeys(chance.sample(SOURCES, 2))))
        for _ in NAMES
    ]
    for attempt in "12":
        home = make_home(tmp_path / attempt, dict(zip(chance.sample(NAMES, len(NAMES)), projects, strict=True)))
        add(home, chance.sample(NAMES, len(NAMES)))
        check_result(home)


@pytest.mark.slow
@pytest.mark.parametrize("add", [add_one_by_one, add_folder])
@pytest.mark.parametrize("names", list(permutations(("player", "loader", "sorter"))), ids="-".join)
@pytest.mark.parametrize("linking", ["/data:/data", "/data/films:/films /data/in:/in"])
def test_the_app_that_links_two_others_may_come_at_any_time(tmp_path, add, names, linking):
    home = make_home(tmp_path / "home", {"player": "/data/films:/films", "loader": "/data/in:/in", "sorter": linking})
    add(home, names)
    check_result(home)


def test_add_names_what_it_changes_of_other_apps(tmp_path, capsys):
    home = make_home(tmp_path / "home", {"player": "/data/films:/films", "loader": "/data/in:/in", "sorter": "/data:/data"})
    add_one_by_one(home, ["player", "loader"])
    kept, given_up = (home.inventory.configuration.find_address(name).address for name in ("player", "loader"))
    add_one_by_one(home, ["sorter"])
    report = " ".join(capsys.readouterr().out.split())
    assert f"loader now runs at {kept} on pi1 and pi2. Its clients must no longer use {given_up}." in report
    assert "/data/in of loader is now in the volume player" in report


def test_a_separate_copy_that_the_owner_wanted_stays_one(tmp_path):
    home = make_home(tmp_path / "home", {"first": "/a:/a", "second": "/a:/a /b:/b", "third": "/b:/b"})
    home.add("first", from_docker=False).add("second", from_docker=False, address="192.168.1.77")
    before = home.path.read_text()
    home.add("third", from_docker=False)
    assert home.path.read_text().startswith(before.rstrip())
    assert (home.service("third").address, home.sources("third")["/b"]) == ("second", home.sources("second")["/b"])


def test_apps_that_are_tied_to_different_pis_are_not_moved(tmp_path):
    home = make_home(tmp_path / "home", {"first": "/a:/a", "second": "/b:/b", "third": "/a:/a /b:/b"})
    home.add("first", from_docker=False, nodes="pi1", keep="here").add("second", from_docker=False, nodes="pi2", keep="here")
    before = home.path.read_text()
    home.add("third", from_docker=False, keep="here")
    assert home.path.read_text().startswith(before.rstrip())
    assert "Its files there differ from those of" in home.plan("third")


@pytest.mark.parametrize("names", [("saver", "notes", "wiki"), ("notes", "wiki", "saver")])
@pytest.mark.parametrize("add", [add_one_by_one, add_folder])
def test_a_mount_of_whole_projects_does_not_make_them_one_group(tmp_path, add, names):
    home = make_home(tmp_path / "home", {"saver": "..:/all:ro", "notes": "./data:/data", "wiki": "./data:/data"})
    add(home, names)
    assert [home.service(name).address for name in names] == list(names)
