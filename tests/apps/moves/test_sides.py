"""The two sides of a move: the scripts for Docker with a stand-in, and the marks with three whole agents."""

import os
from dataclasses import replace
from types import SimpleNamespace

import pytest

from picluster.apps.moves.commands.consent import Consent
from picluster.apps.moves.commands.docker_side import DockerSide, require_docker_project
from picluster.apps.moves.commands.export_app import choose_apps_to_export
from picluster.apps.moves.commands.moving_group import describe_ending, list_lost_settings
from picluster.apps.moves.commands.pi_side import PiSide
from picluster.apps.moves.projects import OldContainer, OldProject
from picluster.apps.moves.sequence import Ending
from picluster.apps.moves.system.docker_host import DockerHost
from picluster.core.app_marks import AppMark, AppPlace
from picluster.core.model.services import ServiceState
from picluster.errors import PiclusterError
from picluster.services.commands.saved_app_marks import send_saved_app_marks
from tests.agent.hosting.test_kept_orders import HOME, STOP, House
from tests.agent.support.three_agents import NAMES

DOCKER = """#!/bin/sh
verb=$1; shift
[ "$verb" != update ] || { policy=${1#--restart=}; shift; }
for id; do
    read -r part restart state <"$HOME/containers/$id" && [ ! -e "$HOME/no-$verb-$part" ] || exit 1
    case $verb in update) restart=$policy ;; *) state=$verb; echo "$verb $part" >>"$HOME/log" ;; esac
    echo "$part $restart $state" >"$HOME/containers/$id"
done
"""
BEFORE = ["db always start", "job no stop", "watchtower always start", "web on-failure:3 start"]


class Machine(DockerHost):
    def __init__(self, home):
        super().__init__("old", ())
        self.home = home
        self.side = DockerSide(self, {"news": ["db", "job", "web"]})
        (home / "containers").mkdir()
        for number, line in enumerate(BEFORE):
            (home / f"containers/id{number}").write_text(f"{line}\n")

    def states(self):
        return sorted(file.read_text().strip() for file in self.home.glob("containers/*"))

    def read_projects(self):
        rows = [(file.name, *file.read_text().split()) for file in self.home.glob("containers/*")]
        containers = [
            OldContainer(name, part, part, "a", "1", state == "start", False, restart, (), (), "")
            for name, part, restart, state in rows
        ]
        return [OldProject("news", "/news", (), tuple(containers))]


@pytest.fixture
def machine(tmp_path, monkeypatch):
    for name, text in (("docker", DOCKER), ("sync", "#!/bin/sh\n")):
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    return Machine(tmp_path)


def test_two_stops_are_undone_although_the_containers_were_recreated(machine):
    machine.side.stop()
    assert machine.states() == ["db no stop", "job no stop", "watchtower always start", "web no stop"]
    for file in list(machine.home.glob("containers/*")):
        file.rename(f"{file}new")
    machine.side.stop()
    machine.side.undo_stop()
    assert machine.states() == BEFORE
    assert (machine.home / "log").read_text().endswith("stop web\nstop job\nstop db\nstart db\nstart web\n")
    assert machine.side.has_note()
    machine.side.delete_note()
    assert not machine.side.has_note()


def test_the_note_of_release_0_5_is_understood(machine):
    machine.side.stop()
    commands = ("update --restart=always id0", "update --restart=on-failure:3 id3", "start id0", "start gone", "start id3")
    (machine.home / ".picluster-stopped-news").write_text("".join(f"docker {command}\n" for command in commands))
    machine.side.undo_stop()
    assert machine.states() == BEFORE


def test_a_container_that_does_not_stop_or_start_is_an_error(machine):
    (machine.home / "no-stop-db").touch()
    (machine.home / "no-start-db").touch()
    with pytest.raises(PiclusterError, match="on old"):
        machine.side.stop()
    with pytest.raises(PiclusterError, match="something has started db"):
        machine.side.check_stopped()
    with pytest.raises(PiclusterError, match="db failed to start"):
        machine.side.undo_stop()
    assert machine.states() == BEFORE


def test_a_project_that_is_gone_is_an_error(machine):
    assert require_docker_project(machine, "news").name == "news"
    with pytest.raises(PiclusterError, match="has no project wiki"):
        require_docker_project(machine, "wiki")


def make_side(house, tmp_path, agents=None, apps=("home",)):
    (tmp_path / "home.secrets").mkdir(exist_ok=True)
    session = SimpleNamespace(path=tmp_path / "home.toml", inventory=house.inventory, pool=SimpleNamespace(reopen=bool))
    return PiSide(session, apps, "old", lambda _pool, _inventory: agents or house.client)


def is_stopped(house):
    house.run(500)
    return house.client.fetch_snapshot().services[0].stopped


def test_a_move_in_lifts_an_old_stop_and_a_failed_export_keeps_it(tmp_path):
    house = House()
    house.order(STOP)
    side = make_side(house, tmp_path)
    side.mark(AppPlace.LEAVING)
    side.mark(AppPlace.HERE)
    assert is_stopped(house)
    side.mark(AppPlace.UNPROVED_HERE)
    assert not is_stopped(house)


def test_an_app_that_still_ends_on_a_pi_has_not_stopped(tmp_path):
    house = House()
    side = make_side(house, tmp_path)
    side.mark(AppPlace.AWAITED)
    side.await_stop()
    snapshot = house.client.fetch_snapshot()
    [view] = snapshot.services
    ending = replace(view, nodes=(replace(view.nodes[0], state=ServiceState.STOPPING), *view.nodes[1:]))
    agents = SimpleNamespace(wait=lambda *_: replace(snapshot, services=(ending,)))
    with pytest.raises(PiclusterError, match="home did not stop"):
        make_side(house, tmp_path, agents).await_stop()


def test_a_group_has_no_place_if_its_apps_are_on_different_sides(tmp_path):
    house = House(HOME + HOME.replace("home", "wiki") + "held = true\n")
    make_side(house, tmp_path).mark(AppPlace.UNPROVED_HERE)
    with pytest.raises(PiclusterError, match="only some of the apps home and wiki"):
        make_side(house, tmp_path, apps=("home", "wiki")).read_place()


def test_a_pi_that_was_off_learns_of_an_export(tmp_path):
    house = House()
    house.cut_and_boot(*NAMES[:2])
    house.until_held()
    side = make_side(house, tmp_path)
    assert side.list_stopped_apps() == []
    side.mark(AppPlace.GIVEN_AWAY)
    assert side.list_stopped_apps() == side.list_apps_with_docker() == ["home"]
    house.off = set()
    house.run(5_000)
    assert house.cards[NAMES[2]].stored == house.cards[NAMES[0]].stored != frozenset()


def test_an_export_names_the_settings_that_only_the_inventory_has(tmp_path):
    path = tmp_path / "home.toml"
    path.write_text(
        '[apps.a.services.web]\nenvironment = {TOKEN = "secret"}\n[apps.b.services.web]\nimage = "b"\n[apps.c]\n'
    )
    [doubt] = list_lost_settings(path, ["a", "b", "c"])
    assert doubt.startswith("Docker will not get the environment of [apps.a.services.web].")


def test_a_recovery_tells_new_cards_what_was_given_away(tmp_path):
    side = make_side(House(), tmp_path)
    side.mark(AppPlace.HERE)
    side.mark(AppPlace.GIVEN_AWAY)
    house = House()
    send_saved_app_marks(
        tmp_path / "home.toml", SimpleNamespace(fetch_statuses=lambda: {"pi1": house.client.fetch_status()}, ask=house.send)
    )
    assert is_stopped(house)
    assert make_side(house, tmp_path).read_place() is AppPlace.GIVEN_AWAY


def test_yes_accepts_no_difference_and_only_a_proof_gets_the_sign():
    assert not Consent(yes=True, accepts_differences=False).accepts(["500"], has_moved=True)
    assert not Consent(yes=True, accepts_differences=True).agrees_to_go_back(["it crashes"])
    assert Consent(yes=False, accepts_differences=True).accepts(["500"], has_moved=True)
    assert [ending for ending in Ending if "✓" in describe_ending(ending, "news moved in", "")] == [Ending.PROVED]


def test_an_interrupted_export_goes_on_with_all_of_its_apps():
    places = {"a": AppPlace.LEAVING, "b": AppPlace.LEAVING, "here": AppPlace.HERE, "gone": AppPlace.GIVEN_AWAY}
    marks = {app: AppMark(app, place, "old", 7) for app, place in places.items()}
    assert choose_apps_to_export(["here", "new", "here"], marks, "old") == ["here", "new"]
    assert choose_apps_to_export(["b"], marks, "old") == ["a", "b"]
    refused = [
        (["a"], "other", "export a --to old"),
        (["a", "here"], "old", "export a b --to"),
        (["gone"], "old", "was exported"),
    ]
    for names, host, words in refused:
        with pytest.raises(PiclusterError, match=words):
            choose_apps_to_export(names, marks, host)
