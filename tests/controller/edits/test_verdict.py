"""The owner's edits one by one: what `up` says, and that each way out of a refusal works."""

import json
import os
from contextlib import suppress
from dataclasses import replace
from itertools import count
from math import inf
from pathlib import Path

import pytest

from picluster.controller.cluster.config_push import ConfigPusher, PushedFiles
from picluster.controller.edits.findings import RefusalCode
from picluster.controller.edits.verdict import find_service_needing_up
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.report_text import suggest_next_commands
from picluster.errors import ControlError, ProvisionError
from picluster.provision.plan_text import describe_plan
from picluster.provision.remote.commands import CommandFailed
from picluster.volumes.remote import holdings
from tests.controller.agents import KEY, Agents
from tests.controller.edits.house import PLACE, App, House, Pi, parsed
from tests.provision.remote.stage import Pretended, everything

pytestmark = pytest.mark.slow

PLAIN = App(keep="", nodes=("pi1",))
MIRROR = App(keep="every write")


@pytest.fixture
def house_with(tmp_path):
    houses = []

    def build(app=None):
        houses.append(House(tmp_path, app or App()))
        return houses[0]

    yield build
    assert houses[0].faults == []


def refused(house, code, **keys):
    """The way out. Nothing may have changed for the app."""
    app, where, stopped = house.app, house.runs_on, {*house.stopped}
    plan = house.edit(**keys)
    assert code in [refusal.code for refusal in plan.refusals]
    assert all(node.problem and not node.changes for node in plan.nodes)
    assert (house.app, house.runs_on, house.stopped) == (app, where, stopped)
    return next(refusal.way for refusal in plan.refusals if refusal.code == code)


def applied(house, **keys):
    """What the owner will notice."""
    plan = house.edit(**keys)
    assert (plan.refusals, bool(house.runs_on) or house.app.is_removed) == ((), True)
    return "\n".join(plan.notices)


@pytest.mark.parametrize(
    ("app", "keys"),
    [
        (App(), {"keep": "every write"}),
        (MIRROR, {"keep": "10 s"}),
        (App(), {"keep": "", "nodes": ("pi1",)}),
        (MIRROR, {"keep": "", "nodes": ("pi1",)}),
        (App(), {"size_mb": 150}),
        (MIRROR, {"size_mb": 400}),
        (App(), {"volume": "files"}),
        (App(unit="one"), {"volume": "files", "service": "journal"}),
        (App(disks=(("pi1", "A"),)), {"volume": "files"}),
        (PLAIN, {"path": "/mnt/usb"}),
        (replace(PLAIN, disks=(("pi1", "A"),)), {"disks": ()}),
    ],
)
def test_the_data_comes_along_and_the_old_files_stay(house_with, app, keys):
    house = house_with(app)
    count = house.count
    assert "The old files stay in" in applied(house, **keys)
    assert house.count > count
    assert len([*house.pis["pi1"].root.rglob("count")]) >= 2
    assert applied(house) == ""


@pytest.mark.parametrize("keys", [{"keep": "1 min"}, {"size_mb": 400}, {"nodes": ("pi2", "pi1", "pi3")}])
def test_a_harmless_edit_stops_nothing_and_needs_not_all_pis(house_with, keys):
    house = house_with()
    house.power("pi2", on=False)
    assert applied(house, **keys) == ""


@pytest.mark.parametrize("keys", [{"keep": "", "nodes": ("pi1",)}, {"keep": "every write"}, {"nodes": ("pi1", "pi3")}])
def test_the_newest_data_is_not_left_behind(house_with, keys):
    house = house_with()
    house.move("pi2")
    assert "picluster move web --to pi1" in refused(house, RefusalCode.DATA_ELSEWHERE, **keys)
    house.move("pi1")
    applied(house, **keys)


def test_a_directory_gets_to_another_pi_by_way_of_copies(house_with):
    house = house_with(PLAIN)
    assert "set `keep`" in refused(house, RefusalCode.DATA_ELSEWHERE, nodes=("pi2",))
    refused(house, RefusalCode.DATA_ELSEWHERE, nodes=("pi2", "pi1"), keep="10 s")
    applied(house, nodes=("pi1", "pi2"), keep="10 s")
    house.move("pi2")
    applied(house, nodes=("pi2",), keep="")
    assert house.runs_on == "pi2"


@pytest.mark.parametrize(
    "keys", [{"address": "other"}, {"address": "front", "addresses": ("front",)}, {"path": "/srv/new"}, {"volume": "files"}]
)
def test_some_edits_need_all_pis_of_the_service_in_one_run(house_with, keys):
    house = house_with()
    for narrower in ({"limit": ("pi1",)}, {"only": ("agent",)}, {"only": ("services",)}):
        assert {one.code for one in house.up(replace(house.app, **keys), **narrower).refusals} == {RefusalCode.NODES_MISSING}
    house.power("pi2", on=False)
    refused(house, RefusalCode.NODES_MISSING, **keys)
    house.power("pi2", on=True)
    assert "app stays stopped until" in applied(house, **keys)


def test_a_pi_that_is_lost_for_good_can_leave_the_volume(house_with):
    house = house_with(MIRROR)
    house.power("pi1", on=False)
    assert f"The last one stays in {PLACE}/data.drbd on pi1" in applied(house, nodes=("pi2", "pi3"))
    applied(house, address="other")


def test_a_disk_is_not_taken_from_under_the_service(house_with):
    house = house_with(App(disks=(("pi1", "A"),)))
    assert "--to pi2" in refused(house, RefusalCode.DATA_ELSEWHERE, disks=(("pi1", "B"),))
    house.move("pi2")
    assert "The old one stays on the disk A" in applied(house, disks=(("pi1", "B"),))
    assert "sudo picluster volumes move data" in applied(house, disks=(("pi1", "B"), ("pi2", "A")))


@pytest.mark.parametrize(
    ("file", "line"),
    [
        ("/proc/self/mountinfo", "40 29 8:1 / /mnt/my\\040usb rw - ext4 /dev/sda1 rw"),
        ("/etc/fstab", "UUID=1 /mnt/my\\040usb/ ext4"),
    ],
)
def test_a_copied_volume_cannot_be_on_the_owners_mount_point(house_with, file, line):
    house = house_with(replace(PLAIN, path="/mnt/my usb"))
    house.pis["pi1"].at(file).parent.mkdir(parents=True, exist_ok=True)
    house.pis["pi1"].at(file).write_text(line)
    assert "choose another path" in refused(house, RefusalCode.MOUNT_POINT, keep="10 s", nodes=("pi1", "pi2"))
    applied(house, keep="10 s", nodes=("pi1", "pi2"), path="")


def test_no_data_is_written_over(house_with):
    house = house_with(PLAIN)
    applied(house, path="/srv/new")
    refused(house, RefusalCode.PATH_IN_USE, path="/srv/new/inner")
    assert "Move those files out of /srv/data" in refused(house, RefusalCode.PATH_IN_USE, path="")
    house.pis["pi1"].at("/srv/data").rename(house.pis["pi1"].at("/srv/old"))
    applied(house, path="")


@pytest.mark.parametrize(("disk_bytes", "fits"), [(5_000_000, True), (900_000_000_000, False)])
def test_a_folder_that_cannot_be_measured_counts_with_its_whole_disk(house_with, monkeypatch, disk_bytes, fits):
    house = house_with(PLAIN)
    real_run = Pi.run

    def run(pi, *words, **options):
        if words[0] == "du":
            raise CommandFailed(words, "timed out", ())
        return real_run(pi, *words, **options)

    monkeypatch.setattr(Pi, "run", run)
    monkeypatch.setattr(holdings, "_measure_file_system", lambda _node, _path: disk_bytes)
    refusals = house.edit(path="/srv/new").refusals
    assert [(one.code, "took too long" in one.reason) for one in refusals] == [(RefusalCode.NO_ROOM, True)] * (not fits)


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize("silences", [2, inf])
def test_silent_agents_never_change_whether_an_app_runs(house_with, monkeypatch, is_stopped, silences):
    house = house_with()
    real_snapshot = House.snapshot
    for answers in range(8):
        house.ask(None, {"do": "stop-service" if is_stopped else "start-service", "service": "app"})
        questions = count()

        def snapshot(house, questions=questions, answers=answers):
            if answers <= next(questions) < answers + silences:
                raise ControlError("no agent answers")
            return real_snapshot(house)

        edited = replace(house.app, volume=f"files{answers}")
        with monkeypatch.context() as patch, suppress(ProvisionError):
            patch.setattr(House, "snapshot", snapshot)
            house.up(edited)
        assert house.up(edited).refusals == ()
        assert bool(house.runs_on) is not is_stopped, f"silent after {answers} answers"


def test_a_move_needs_room(house_with):
    house = house_with()
    house.pis["pi2"].free_bytes = 350_000_000
    refused(house, RefusalCode.NO_ROOM, volume="files")
    applied(house, volume="files", size_mb=200)


def test_some_pi_must_be_able_to_run_the_service(house_with):
    house = house_with()
    refused(house, RefusalCode.NO_NODE, memory_mb=2_000)
    assert house.up(replace(house.app, memory_mb=2_000), limit=("pi1",)).refusals


def test_a_container_does_not_get_an_empty_folder_for_its_data(house_with):
    house = house_with(replace(PLAIN, folder="/a"))
    assert "sudo cp -a /srv/data/a /srv/data/b" in refused(house, RefusalCode.FOLDER_CHANGED, folder="/b")
    house.pis["pi1"].at("/srv/data/b").symlink_to("a")
    assert "no longer mounts /srv/data/a at /data" in applied(house, folder="/b")


@pytest.mark.parametrize(("app", "place"), [(App(), f"{PLACE}/data.btrfs on pi1 and pi2"), (PLAIN, "/srv/data on pi1")])
def test_a_removed_volume_stays_and_comes_back(house_with, app, place):
    house = house_with(app)
    notices = applied(house, is_removed=True)
    assert "app will be stopped and removed" in notices
    assert f"Its data stays in {place}" in notices
    refused(house, RefusalCode.DATA_ELSEWHERE, is_removed=False, nodes=("pi3",))
    applied(house, is_removed=False, path="/srv/elsewhere", keep="every write", nodes=("pi1", "pi3"))


def test_what_an_earlier_version_has_left_in_two_files_is_for_the_owner_to_choose(house_with):
    house = house_with()
    other = house.pis["pi1"].at(f"{PLACE}/data.drbd")
    other.touch()
    refused(house, RefusalCode.TWO_VERSIONS)
    other.unlink()
    applied(house)


def test_changes_of_backups_are_announced(house_with):
    house = house_with(App(more='[backup]\nto = "pi3"'))
    assert "existing backups keep the name app" in applied(house, service="journal")
    assert "new backups go to pi2, and pi3 has none to copy" in applied(house, more='[backup]\nto = "pi2"')
    assert "fewer months" in applied(house, more='[backup]\nto = "pi2"\nmonths = 1')
    assert "journal will no longer be backed up" in applied(
        house, more='[backup]\nto = "pi2"\nmonths = 1\nwithout = ["journal"]'
    )
    applied(house, more='[backup]\nto = "pi2"\nalso = "/mnt/usb"')
    assert "/mnt/usb no longer receives backups" in applied(house, more='[backup]\nto = "pi2"')
    assert "backups stop" in applied(house, more="")


@pytest.mark.parametrize("is_off", [False, True])
def test_backups_follow_their_new_place_at_once_or_when_their_pi_is_back(house_with, is_off):
    house = house_with(App(more='[backup]\nto = "pi3"'))
    old, new = (house.pis[name].shell.repository for name in ("pi3", "pi2"))
    names = ("config", f"keys/{'a' * 64}", f"snapshots/{'b' * 64}")
    for name in names:
        (old / name).parent.mkdir(parents=True, exist_ok=True)
        (old / name).write_text(name)
    house.power("pi3", on=not is_off)
    notices = applied(house, more='[backup]\nto = "pi2"')
    assert ("! backups start over in pi2. Existing versions stay in pi3" in notices, new.exists()) == (is_off, not is_off)
    house.power("pi3", on=True)
    assert ("the backups move" in applied(house)) == is_off
    assert [(new / name).read_text() for name in names] == [*names] == [(old / name).read_text() for name in names]
    assert applied(house) == ""


def test_a_failed_copy_is_undone(house_with):
    house = house_with()
    house.cut = ("pi2", "copy")
    with pytest.raises(ProvisionError, match="the data has not moved"):
        house.edit(volume="files")
    assert (house.runs_on, holdings.has_files(house.pis["pi1"].at("/srv/files"))) == ("pi1", False)


@pytest.mark.parametrize("step", ["switch", "apply"])
def test_after_the_switch_nothing_starts_until_the_edit_is_finished(house_with, step):
    house = house_with()
    house.cut = ("pi2", step)
    with pytest.raises(ProvisionError, match="app stays stopped until picluster up has succeeded"):
        house.edit(keep="every write")
    house.cut = None
    house.stopped.clear()  # the power is cut
    house.live()
    assert not house.runs_on
    if step == "switch":
        refused(house, RefusalCode.UNFINISHED)
    applied(house, keep="every write")


def test_a_service_that_was_stopped_by_hand_stays_so(house_with):
    house = house_with()
    house.ask(None, {"do": "stop-service", "service": "app"})
    assert not house.edit(volume="files").refusals
    assert not house.runs_on
    house.ask(None, {"do": "start-service", "service": "app"})
    assert house.runs_on


def test_a_refusal_changes_no_file_and_is_shown_with_its_way(house_with, tmp_path):
    house = house_with(PLAIN)
    house.ask(None, {"do": "stop-service", "service": "app"})
    before = everything(tmp_path)
    plan = house.edit(nodes=("pi2",))
    assert everything(tmp_path) == before
    assert describe_plan(plan)[-2] == "✗ the data of data is in /srv/data on pi1 and would be left behind"
    [refusal] = json.loads(json.dumps(plan.as_json()))["refusals"]
    assert (refusal["code"], refusal["subject"], f"    {refusal['way']}") == (
        "data-elsewhere",
        "data",
        describe_plan(plan)[-1],
    )


def test_a_service_leaves_its_port_before_the_reverse_proxy_starts(house_with):
    house = house_with(App(ports=("80:8080",)))
    assert applied(house, ports=("81:8080",)) == ""
    applied(house, ports=("80:8080",))
    site = '[sites]\naddress = "other"\n[sites."news.home"]\nservice = "app"'
    assert "app stays stopped until" in applied(house, ports=("8080:8080",), more=site)


def test_commands_that_only_send_the_inventory_leave_such_edits_to_up():
    agents, edited = Agents(App().text), App(keep="every write").text
    with agents.pool() as pool:
        files = PushedFiles(parsed(edited), edited.encode(), KEY)
        outcomes = ConfigPusher(pool, "me", agents.pause, patience_s=0.0).push_files(files, files.inventory.nodes, "")
    assert all("Apply them first: picluster up" in str(outcome.failure) for outcome in outcomes.values())
    assert not find_service_needing_up(parsed(App().text), parsed(App(nodes=("pi1", "pi2", "pi3"), size_mb=500).text))


def test_a_command_that_has_failed_on_all_its_nodes_is_not_proposed_as_it_is():
    failed, done = NodeReport("pi1", State.FAILED), NodeReport("pi2", State.CHANGED)
    [hint] = suggest_next_commands(Report((failed, done), 1.0), Path("home.toml"))
    assert hint == "When you have fixed pi1, run again: picluster up home.toml --limit pi1"
    [hint] = suggest_next_commands(Report((failed, done), 1.0), Path("home.toml"), verb="upgrade")
    assert hint.endswith("picluster upgrade home.toml")
    [hint] = suggest_next_commands(Report((failed,), 1.0), Path("home.toml"), ("pi1",))
    assert hint.startswith("When you have fixed pi1")


def test_a_size_that_an_earlier_version_could_not_apply_is_explained(house_with):
    house = house_with()
    os.truncate(house.pis["pi1"].at(f"{PLACE}/data.btrfs"), 500_000_000)
    assert "cannot shrink. Set size_mb = 500" in applied(house)
    assert applied(house, size_mb=500) == ""
    assert "is copied to the new volume" in applied(house, size_mb=300)


def test_the_room_at_a_path_is_that_of_the_card_below_its_volume(tmp_path):
    pi = Pretended(tmp_path)
    mounts = (f"1 0 0:9 / {PLACE}/data rw - btrfs /dev/loop0 rw", "2 0 0:9 /live /srv/data rw - btrfs /dev/loop0 rw")
    pi.put("/proc/self/mountinfo", "\n".join(mounts))
    pi.at("/srv").mkdir()
    pi.at("/srv/data").symlink_to("/proc")  # it has no free space
    found = holdings.report_holdings(pi.node(), ["/srv/data"]).found
    assert (found.mounts, found.free["/srv/data"] > 0) == ((), True)


def test_a_second_interrupted_edit_is_not_taken_for_the_rest_of_the_first(house_with):
    house = house_with()
    for cut, keys in ((("pi2", "apply"), {"volume": "files"}), (("pi2", "hold"), {"volume": "store"})):
        house.cut = cut
        with pytest.raises(ProvisionError):
            house.edit(**keys)
    house.cut = None
    applied(house, volume="store")


@pytest.mark.parametrize("app", [PLAIN, MIRROR])
def test_a_volume_begins_on_a_node_that_can_run_its_service(house_with, app):
    house = house_with(app)
    refused(house, RefusalCode.NO_NODE, keep="10 s", nodes=("pi1", "pi2"), candidates=("pi2", "pi3"))
    applied(house, keep="10 s", nodes=("pi1", "pi2"))
    house.move("pi2")
    applied(house, candidates=("pi2", "pi3"))


def test_a_name_that_a_directory_had_before_does_not_bring_old_data_back(house_with):
    house = house_with(replace(PLAIN, path="/srv/one"))
    applied(house, is_removed=True)
    applied(house, is_removed=False)
    applied(house, volume="files")
    applied(house, path="/srv/two")
    applied(house, volume="data", path="/srv/three")


@pytest.mark.parametrize(("name", "is_named"), [("update-1", True), ("2027-01-09-120000", True), ("before-1", False)])
def test_a_pi_that_leaves_a_volume_is_said_to_have_its_only_copies(house_with, name, is_named):
    house = house_with()
    (folder := house.pis["pi2"].at(f"{PLACE}/data/kept/{name}")).mkdir(parents=True)
    (folder / "records").write_text("confirmed")
    assert ("pi2 has set-aside data of data" in applied(house, nodes=("pi1", "pi3"))) == is_named
