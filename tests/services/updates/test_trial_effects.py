"""After a trial on one Pi: which version answers, on which data it started, and what is left on the card."""

import fcntl
import os
import shutil
from contextlib import nullcontext
from dataclasses import replace
from math import inf
from pathlib import Path
from types import SimpleNamespace

import pytest

from picluster.core.model.backup import REFILLING_MARKER
from picluster.core.model.containers import Port
from picluster.core.model.service_notes import note_path, seed_note_name
from picluster.core.model.services import RunMode, Service
from picluster.errors import ProvisionError
from picluster.inventory.stored import StoredInventory
from picluster.provision.remote.places import INVENTORY
from picluster.services.rehearsals.system import update_rehearsal
from picluster.services.updates.items import FileItem, ImageItem
from picluster.services.updates.node_paths import FAILED, RUN, SKIPPED, run_path
from picluster.services.updates.record import Conclusion, Phase, TrialEnding, TrialResult, UpdateVolume
from picluster.services.updates.requests import FinishUpdate, GetLastUpdate, IsAtWork, SetContainers, StageRollback
from picluster.services.updates.system import data, updater
from picluster.services.updates.system.agent_calls import has_executor_taken_up
from picluster.services.updates.system.files import UpdateFiles
from picluster.services.updates.trial import choose_port_check
from tests.services.updates.played_pi import HOME, WIKI, Behaviour, app
from tests.support.tables import cases

pytestmark = pytest.mark.slow
CRASHES = Behaviour(crashes_s=2, logs=lambda _age_s: "no such table")
NEW_THEN_OLD = [("wiki", "new", "old"), ("wiki", "old", "old")]
WIKI_UNIT = "/etc/systemd/system/container-wiki.service.d/picluster.release"
LAST_UPDATE = GetLastUpdate("wiki", ("wiki",))


def assert_settled(pi, version, pages, names=("wiki",)):
    assert (pi.installed.digest, pi.remains) == (version, [])
    pi.wait(2)
    assert (pi.serving, pi.data) == (dict.fromkeys(names, version), pages)


def leave_free(monkeypatch, free_bytes):
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=free_bytes))


def test_a_version_that_works_stays_after_one_restart_and_its_watch(pi):
    seeds = note_path(seed_note_name("wiki"))
    pi.after(2, lambda: pi.put(seeds, "a seed was kept"))
    assert pi.update() == TrialResult(TrialEnding.PROVEN, notes=("a seed was kept",))
    assert 16 <= pi.clock.passed_s < 17
    assert (pi.starts, pi.kept_data, pi.events) == ([("wiki", "new", "old")], ["old"], ["updated"])
    assert len(pi.progress) == 2, "the owner hears of the start and of the first answer"
    assert_settled(pi, "new", "old new")

    assert pi.update("newer") == TrialResult(TrialEnding.PROVEN)
    assert (pi.kept_data, len(pi.progress)) == (["old new"], 2)
    private = (
        pi.copies / "wiki",  # others may list its names, but not enter it
        pi.node.locate(RUN),
        *map(pi.node.state_path, ("updates/wiki/previous.json", "stamps/version-wiki")),
    )
    assert [path.stat().st_mode & 0o777 for path in private] == [0o744, 0o700, 0o600, 0o600]


@cases(
    "behaviour, has_agent, back_s",
    {
        "it crashes": (CRASHES, True, 2),
        "it crashes late": (Behaviour(crashes_s=14), True, 14),
        "it never answers": (Behaviour(answers_s=inf), True, 20),
        "the agent ends meanwhile": (CRASHES, False, 2),
    },
)
def test_a_version_that_fails_is_undone_with_its_data(pi, behaviour, has_agent, back_s):
    pi.behaviours["wiki", "new"] = behaviour
    pi.after(0.1, lambda: setattr(pi, "has_agent", has_agent))
    pi.journal.append((pi.clock.time() - 5, "wiki.service", "from before the trial"))
    result = pi.update()
    assert (result.verdict, result.is_down, len(result.notes)) == (TrialEnding.UNDONE, False, 1)
    assert result.lines == (("no such table",) if behaviour.logs else ())
    assert any(result.reason in line for line in pi.progress)
    assert back_s < pi.clock.passed_s < back_s + 4
    assert (pi.starts, pi.kept_data, pi.events) == (NEW_THEN_OLD, ["old", "old new"], ["undone"] * has_agent)
    pi.wait(0 if has_agent else 60)  # the hold of the address runs out
    assert_settled(pi, "old", "old")
    assert pi.send(LAST_UPDATE) is None


@cases("silent_s, starts", {"it restarts": (10, [("wiki", "new", "old")]), "it stays silent": (inf, [])})
def test_a_trial_starts_no_service_of_which_it_is_unknown_whether_the_owner_has_stopped_it(pi_with, silent_s, starts):
    pi = pi_with(app("wiki", "jobs"))
    pi.stopped.add("jobs")
    pi.units["jobs"].state = "inactive dead"
    pi.has_agent = False
    pi.after(silent_s, lambda: setattr(pi, "has_agent", True))
    with nullcontext() if starts else pytest.raises(ProvisionError, match="does not respond"):
        pi.update(names=("wiki", "jobs"))
    assert pi.starts == starts


def test_the_address_is_free_to_leave_if_the_earlier_version_fails_too(pi):
    pi.behaviours["wiki", "new"] = CRASHES
    pi.behaviours["wiki", "old"] = Behaviour(works=lambda: not pi.starts)
    result = pi.update()
    assert (result.verdict, result.is_down, pi.starts, pi.has_address) == (TrialEnding.UNDONE, True, NEW_THEN_OLD, False)


def test_the_earlier_version_is_judged_by_its_own_check(pi):
    result = pi.update(services=WIKI.replace("8001", "9"), with_data=False)
    assert (result.verdict, result.is_down, pi.serving) == (TrialEnding.UNDONE, False, {"wiki": "old"})


@cases("answered_before, verdict", {"it was open": (True, TrialEnding.UNDONE), "it never was": (False, TrialEnding.PROVEN)})
def test_a_service_without_a_check_is_judged_by_its_port(pi_with, answered_before, verdict):
    pi = pi_with(app("wiki").replace("check = { tcp = 8001 }", 'ports = ["8001"]'))
    pi.behaviours["wiki", "old"] = Behaviour(works=lambda: answered_before)
    pi.behaviours["wiki", "new"] = Behaviour(answers_s=inf)
    result = pi.update(with_data=False)
    assert (result.verdict, len(result.notes)) == (verdict, int(not answered_before))


def with_ports(section, ports):
    return section.replace("check = { tcp = 8001 }", f"ports = {ports}")


@cases(
    "before, open_before, after, open_after, verdict, is_checked",
    {
        "both numbers change by mistake": (["80:80"], [80], ["81:81"], [], TrialEnding.UNDONE, True),
        "both numbers change with the program": (["80:80"], [80], ["81:81"], [81], TrialEnding.PROVEN, True),
        "another published port, and a broken image": (["80:80"], [80], ["81:80"], [], TrialEnding.UNDONE, True),
        "another published port": (["80:80"], [80], ["81:80"], [81], TrialEnding.PROVEN, True),
        "the image has moved its port": (["80:80"], [80], ["80:80"], [], TrialEnding.UNDONE, True),
        "a new first entry": (["80:80"], [80], ["81:81", "80:80"], [80], TrialEnding.UNDONE, True),
        "a first port": ([], [], ["81:81"], [], TrialEnding.UNDONE, True),
        "a failed repair of a silent port": (["80:80"], [], ["80:81"], [], TrialEnding.UNDONE, True),
        "a silent port gets another number": (["80:80"], [], ["81:80"], [], TrialEnding.PROVEN, False),
        "the second port works on": (["80:80", "81:81"], [81], ["80:80", "82:81"], [82], TrialEnding.PROVEN, True),
        "the second port breaks": (["80:80", "81:81"], [81], ["80:80", "81:81"], [], TrialEnding.UNDONE, True),
        "the last port is removed": (["80:80"], [80], [], [], TrialEnding.PROVEN, True),
    },
)
def test_each_version_is_asked_at_its_own_port(pi_with, before, open_before, after, open_after, verdict, is_checked):
    pi = pi_with(with_ports(app("wiki"), before))
    pi.behaviours["wiki", "old"] = Behaviour(ports=open_before)
    pi.behaviours["wiki", "new"] = Behaviour(ports=open_after)
    result = pi.update(services=with_ports(app("wiki"), after), with_data=False)
    assert (result.verdict, result.is_down, not result.notes) == (verdict, False, is_checked)


def test_silence_at_an_address_that_has_gone_excuses_nothing():
    old, new = (
        Service("wiki", "wiki.service", RunMode.ONCE, "web", ports=(Port(80, 80, at=at),))
        for at in ("192.0.2.50", "192.0.2.51")
    )
    assert choose_port_check(new, old, lambda _check: "no route") == new.port_check


@cases("section", {"a container": app("wiki"), "a unit": WIKI})
def test_a_wrong_port_is_refused_again_although_the_inventory_has_kept_it(pi_with, section):
    pi = pi_with(with_ports(section, ["8001"]))
    wrong = with_ports(section, ["8100"])
    for _ in range(3):
        assert pi.update(services=wrong, with_data=False).verdict is TrialEnding.UNDONE
        pi.put(INVENTORY, HOME + wrong)


@cases(
    "logs, answers_s, version, ends_s",
    {
        "a migration": (lambda age_s: f"table {'x' * int(age_s / 4)}.", 70, "new", 85),
        "a repeated error": (lambda age_s: f"attempt {int(age_s / 4)} has failed", 70, "old", 40),
        "an endless migration": (lambda age_s: f"table {'x' * int(age_s / 4)}.", inf, "old", 200),
    },
)
def test_a_late_start_keeps_the_address_while_it_makes_progress(pi, logs, answers_s, version, ends_s):
    pi.behaviours["wiki", "new"] = Behaviour(answers_s, logs=lambda age_s: logs(age_s) if age_s > 12 else "hello")
    pi.update(with_data=False)
    assert ends_s < pi.clock.passed_s < ends_s + 5
    assert [sum(text in line for line in pi.progress) for text in ("hello", logs(20))] == [1, 1]
    pi.wait(2)
    assert pi.serving == {"wiki": version}


def test_a_program_that_listens_and_fails_its_check_gets_no_more_time_for_its_log(pi_with):
    services = app("wiki") + 'ports = ["8001"]\n'
    pi = pi_with(services)
    pi.behaviours["wiki", "new"] = Behaviour(logs=lambda age_s: f"request {'x' * int(age_s)}")
    assert pi.update(services=services.replace("tcp = 8001", "tcp = 9"), with_data=False).verdict is TrialEnding.UNDONE
    assert pi.clock.passed_s < 20


def test_a_journal_that_cannot_be_read_does_not_prevent_the_undo(pi):
    pi.behaviours["wiki", "new"] = CRASHES
    pi.broken_programs.add("journalctl")
    assert "journalctl is broken" in pi.update(with_data=False).lines[0]
    assert pi.serving == {"wiki": "old"}


def test_a_restart_that_never_comes_ends_the_trial(pi):
    pi.behaviours["wiki", "old"] = Behaviour(stops_in_s=inf)
    pi.after(118, pi.behaviours.clear)  # the trial allows a minute more than stop_s, start_s and watch_s
    assert pi.update().verdict is TrialEnding.UNDONE
    assert pi.starts == [("wiki", "old", "old")]
    assert_settled(pi, "old", "old")


def test_a_unit_is_at_work_while_it_logs_something_new_or_writes(pi):
    question = IsAtWork("wiki.service", 10, (str(pi.folder),))
    assert pi.send(question) is True
    os.utime(pi.folder / "pages", (0, 0))
    pi.journal += [(pi.clock.time() - age_s, "wiki.service", f"attempt {age_s}") for age_s in (30, 5)]
    assert pi.send(question) is False
    pi.journal.append((pi.clock.time(), "wiki.service", "the next table"))
    assert pi.send(question) is True


@pytest.mark.parametrize("can_reload", [True, False])
def test_a_reload_spares_the_restart_and_the_copy(pi, can_reload):
    pi.can_reload = can_reload
    assert pi.update(reloads=True).verdict is TrialEnding.PROVEN
    assert (bool(pi.starts), bool(pi.kept_data), pi.clock.passed_s >= 4) == (not can_reload,) * 3
    assert_settled(pi, "new", "old" if can_reload else "old new")


@pytest.mark.parametrize("with_data", [True, False])
def test_new_settings_are_staged_tried_and_undone_in_one_request(pi, with_data):
    pi.behaviours["wiki", "new"] = CRASHES
    pi.hand_over(with_data=with_data)
    assert pi.attempt(stage=True).verdict is TrialEnding.UNDONE
    assert_settled(pi, "old", "old" if with_data else "old new old")


def test_a_trial_that_is_killed_while_the_agent_is_silent_restarts_only_what_runs(pi_with):
    pi = pi_with(app("wiki", "jobs"))
    pi.stopped.add("jobs")
    pi.units["jobs"].state = "inactive dead"
    pi.after(4, lambda: setattr(pi, "has_agent", False))
    pi.after(5, pi.kill_trial)
    with pytest.raises(ProvisionError):
        pi.update(names=("wiki", "jobs"))
    pi.wait(2)
    assert pi.starts == NEW_THEN_OLD


def test_a_trial_that_is_killed_is_undone_without_the_controller(pi):
    pi.after(5, pi.kill_trial)
    with pytest.raises(ProvisionError):
        pi.update()
    assert (pi.starts, pi.events, pi.remains) == (NEW_THEN_OLD, ["undone"], ["wiki"])
    pi.wait(60)
    assert_settled(pi, "old", "old")


@pytest.mark.parametrize("is_staged_again", [False, True])
def test_a_trial_that_loses_its_address_has_no_verdict_and_its_data_is_never_used(pi, is_staged_again):
    pi.after(3, pi.lose_address)
    with pytest.raises(ProvisionError):
        pi.update()
    if is_staged_again:
        pi.stage("newer")
    pi.regain_address()
    assert (pi.starts, pi.events, bool(pi.remains)) == (NEW_THEN_OLD, ["undone"], is_staged_again)


def test_no_version_starts_on_data_that_cannot_be_put_back(pi, capsys):
    pi.after(3, pi.lose_address)
    with pytest.raises(ProvisionError):
        pi.update()
    pi.broken_programs.add("cp")
    assert pi.run_program("prepare", "wiki", "wiki.service")[0] == FAILED
    assert "cp is broken" in capsys.readouterr().err
    pi.broken_programs.clear()
    pi.regain_address()
    assert_settled(pi, "old", "old")


def test_requests_out_of_turn_change_nothing(pi):
    assert pi.run_program("prepare", "wiki", "wiki.service")[0] == 0
    for request in (pi.attempt, lambda: pi.send(StageRollback("wiki", "back", 9, with_data=True))):
        with pytest.raises(ProvisionError):
            request()
    pi.stage()
    with pytest.raises(ProvisionError):
        pi.attempt("another")
    pi.is_trying = True
    for request in (pi.attempt, lambda: pi.stage("newer")):
        with pytest.raises(ProvisionError):
            request()
    pi.is_trying = False
    pi.broken_programs.add("systemd-run")
    with pytest.raises(ProvisionError, match="systemd-run is broken"):
        pi.attempt()
    assert pi.send(FinishUpdate("wiki", "new", Conclusion.OLD)) is True
    assert pi.starts == []
    assert_settled(pi, "old", "old")


@pytest.mark.parametrize("conclusion", [Conclusion.NEW, Conclusion.FOLLOW])
def test_a_pi_without_the_address_starts_the_new_version_only_after_the_verdict(pi, conclusion):
    pi.lose_address()
    assert pi.update().verdict is TrialEnding.IDLE
    pi.regain_address()
    assert pi.serving == {"wiki": "old"}
    assert pi.send(FinishUpdate("wiki", "new", conclusion)) is True
    pi.regain_address()
    assert_settled(pi, "new", "old new")


@cases("arrives_s, waited_s, version", {"it arrives": (5, 5, "new"), "it does not": (inf, 30, "old")})
def test_a_successor_follows_when_the_data_has_arrived(pi, monkeypatch, arrives_s, waited_s, version):
    monkeypatch.setattr(data.SnapshotData, "has_arrived", lambda _data: pi.clock.passed_s >= arrives_s)
    pi.stage(volumes=(UpdateVolume("wiki", str(pi.folder), snapshots=True),))
    assert pi.send(FinishUpdate("wiki", "new", Conclusion.FOLLOW)) is (version == "new")
    assert (pi.installed.digest, pi.clock.passed_s) == (version, pytest.approx(waited_s, abs=0.3))


@pytest.mark.parametrize("verdict", [TrialEnding.REFUSED, TrialEnding.PROVEN, None])
def test_only_a_failed_rehearsal_keeps_the_service_untouched(pi, monkeypatch, verdict):
    def rehearse(_update, _report, _pages, _on_failure, *, is_awaited):
        assert is_awaited
        if verdict is None:
            raise OSError("no room")
        return TrialResult(verdict, notes=("rehearsed",))

    monkeypatch.setattr(update_rehearsal, "rehearse_update", rehearse)
    pi.stage(with_data=False)
    result = pi.attempt(rehearse=True)
    assert (result.verdict, len(result.notes)) == (verdict or TrialEnding.PROVEN, 1)
    assert len(pi.progress) == (1 if verdict is TrialEnding.REFUSED else 3)
    if verdict is TrialEnding.REFUSED:
        assert (pi.starts, pi.events) == ([], ["undone"])
        assert_settled(pi, "old", "old")
    else:
        assert_settled(pi, "new", "old new")


@pytest.mark.parametrize("unattended", [False, True])
def test_an_unattended_update_is_rehearsed_at_length(pi, monkeypatch, unattended):
    def rehearse(*_arguments, is_awaited):
        return TrialResult(TrialEnding.PROVEN if is_awaited else TrialEnding.REFUSED)

    monkeypatch.setattr(update_rehearsal, "rehearse_update", rehearse)
    pi.stage(with_data=False)
    assert (pi.attempt(rehearse=True, unattended=unattended).verdict is TrialEnding.REFUSED) is unattended


def test_an_unattended_update_that_cannot_be_rehearsed_is_not_tried(pi, monkeypatch):
    monkeypatch.setattr(update_rehearsal, "rehearse_update", lambda *_arguments, **_options: TrialResult(TrialEnding.IDLE))
    pi.stage(with_data=False)
    assert (pi.attempt(rehearse=True, unattended=True).verdict, pi.starts) == (TrialEnding.IDLE, [])


@pytest.mark.parametrize("has_backup", [True, False])
def test_data_without_room_for_a_copy_needs_a_backup_or_consent(pi_with, tmp_path, monkeypatch, has_backup):
    pi = pi_with(f'{WIKI}volumes = ["wiki"]\n[volumes.wiki]\nnodes = ["pi1"]\npath = "{tmp_path}/srv/wiki"\n')
    leave_free(monkeypatch, 0)
    pi.behaviours["wiki", "new"] = Behaviour(answers_s=30)  # too late, but it is not stopped without a way back
    pi.broken_programs = set() if has_backup else {"picluster"}
    result = pi.update()
    assert str(pi.folder) in pi.progress[0]
    if not has_backup:
        assert (result.verdict, result.unsaved, pi.starts) == (TrialEnding.UNSAVED, (str(pi.folder),), [])
        result = pi.attempt(unsaved=True)
    assert (result.verdict, pi.kept_data, pi.backups) == (TrialEnding.PROVEN, [], {"wiki": "old"} if has_backup else {})
    assert result.unsaved == pi.send(LAST_UPDATE).unsaved == (str(pi.folder),)


@cases("free_bytes, fits", {"twice its size": (200_300_000, True), "less": (200_190_000, False)})
def test_a_copy_leaves_room_for_the_undo_and_a_reserve(pi, monkeypatch, free_bytes, fits):
    (pi.folder / "picture").write_bytes(os.urandom(100_000))
    leave_free(monkeypatch, free_bytes)
    [volume] = data.list_volume_data(pi.make_offer())
    assert volume.can_save() is fits


@cases("days, kept", {"younger": (6, ["before-earlier"]), "older": (8, [])})
def test_copies_make_room_after_a_week_unless_a_rollback_needs_them_or_they_are_the_only_ones(pi, days, kept):
    lasting = ["before-needed", "rolled-back-1", "update-2"]
    for name in ("before-earlier", *lasting):
        pi.put(f"/copies/wiki/{name}/pages", name)
    pi.clock.passed_s += days * 86_400
    data.list_volume_data(pi.make_offer(data_from="before-needed"))[0].can_save()
    assert pi.kept_data == [*kept, *lasting]


@pytest.mark.parametrize("with_data", [True, False])
def test_a_rollback_brings_back_the_image_the_files_and_if_asked_the_data(pi, with_data):
    images = pi.node.state_path("images")
    images.mkdir()
    (images / "wiki").symlink_to("/store/first")
    (images / "wiki.next").symlink_to("/store/second")
    pi.put("/srv/wiki/untouched", "")
    os.utime(pi.folder / "untouched", (9, 9))
    pi.update(more=[ImageItem("wiki")])
    assert {link.name: link.readlink().name for link in images.iterdir()} == {"wiki": "second", "wiki.previous": "first"}
    assert pi.tags == {"first"}, "a prune would delete an image without a tag"
    last = pi.send(LAST_UPDATE)
    assert (last.versions, last.images, last.newest) == ("old new", {"wiki": "first"}, (str(pi.folder / "pages"),))
    assert (last.uses_data, last.has_data, last.unsaved, last.sections) == (True, True, (), "")
    assert pi.send(GetLastUpdate("wiki", ("db",))) is None
    assert pi.send(GetLastUpdate("renamed", ("wiki",))) == last

    if with_data:
        pi.units["wiki"].state = "failed failed"
    pi.send(StageRollback("wiki", "back", 9, with_data))
    assert pi.attempt("back").verdict is TrialEnding.PROVEN
    assert ((images / "wiki").readlink().name, pi.installed.number, pi.kept_data) == ("first", 9, ["old new"])
    assert_settled(pi, "old", "old" if with_data else "old new old")


def test_data_is_saved_only_when_all_its_services_have_stopped(pi_with):
    pi = pi_with(app("wiki", "db"))
    pi.behaviours["db", "old"] = Behaviour(stops_in_s=4)
    pi.behaviours["db", "new"] = CRASHES
    pi.after(3, lambda: pi.put("/srv/wiki/pages", "flushed by old"))
    assert pi.update(names=("wiki", "db")).lines == ("no such table",)
    assert_settled(pi, "old", "flushed by old", ("wiki", "db"))


@cases(
    "role, worked, version",
    {
        "a side part that was broken": ("side_parts", False, "new"),
        "a side part that worked": ("side_parts", True, "old"),
        "a main part that was broken": ("", False, "old"),
        "a part that the owner has stopped": ("stopped", False, "new"),
    },
)
def test_which_failing_container_undoes_an_update(pi_with, role, worked, version):
    pi = pi_with(app("wiki", "jobs"))
    if role:
        getattr(pi, role).add("jobs")
    if not worked:
        pi.units["jobs"].state = "inactive dead"
    pi.behaviours["jobs", "new"] = CRASHES
    pi.update(names=("wiki", "jobs"), with_data=False)
    assert pi.serving["wiki"] == version
    assert any(name == "jobs" for name, *_ in pi.starts) is (role != "stopped")


@cases(
    "works, restarts, serving",
    {
        "it goes on": (lambda _pi: True, 0, {"wiki": "new", "jobs": "old"}),
        "it never worked": (lambda _pi: False, 0, {"wiki": "new"}),
        "it loses its connection": (lambda pi: len(pi.starts) != 1, 1, {"wiki": "new", "jobs": "old"}),
        "it needs the old version": (lambda pi: pi.units["wiki"].version == "old", 1, {"wiki": "old", "jobs": "old"}),
    },
)
def test_a_container_outside_the_update_has_to_go_on_working(pi_with, works, restarts, serving):
    pi = pi_with(app("wiki", "jobs"))
    pi.side_parts.add("jobs")
    pi.behaviours["jobs", "old"] = Behaviour(works=lambda: works(pi))
    assert not pi.update(with_data=False).is_down
    assert (pi.serving, sum(name == "jobs" for name, *_ in pi.starts)) == (serving, restarts)


@pytest.mark.parametrize("fate", ["works", "crashes", "is killed", "is not noticed by the agent"])
def test_an_app_ends_with_all_containers_of_one_version(pi_with, fate):
    pi = pi_with(app("wiki", "db"))
    unit = FileItem("/etc/systemd/system/container-jobs.service", b"[Service]")
    pi.stage(names=("wiki", "db", "jobs"), services=app("wiki", "jobs"), app="shop", more=[unit])
    assert pi.node.locate(unit.path).exists()
    assert pi.run_program("prepare", "wiki", "container-jobs.service")[0] == SKIPPED
    pi.behaviours["jobs", "new"] = CRASHES if fate == "crashes" else Behaviour()
    pi.follows_in_s = inf if fate == "is not noticed by the agent" else 0.5
    if fate == "is killed":
        pi.after(5, pi.kill_trial)
        with pytest.raises(ProvisionError):
            pi.attempt()
        pi.wait(60)
    else:
        assert not pi.attempt().is_down
    if fate == "works":
        assert sorted(name for name, *_ in pi.starts) == ["jobs", "wiki"]
        assert_settled(pi, "new", "old new", ("wiki", "jobs"))
        assert list(StoredInventory.read(pi.send(LAST_UPDATE).sections).services) == ["wiki", "db"]
    else:
        assert_settled(pi, "old", "old", ("wiki", "db"))


@pytest.mark.parametrize("late_s", [0.3, 4])
def test_a_container_is_not_restarted_before_the_executor_knows_its_new_dependency(pi_with, late_s):
    pi = pi_with(app("wiki"))
    unit = FileItem("/etc/systemd/system/container-db.service", b"[Service]")
    pi.stage(names=("db", "wiki"), services=app("db", "wiki") + 'after = ["db"]\n', app="shop", more=[unit], with_data=False)
    pi.executor_follows_in_s = late_s
    assert pi.attempt().verdict is TrialEnding.PROVEN
    assert [name for name, *_ in pi.starts] == ["db", "wiki"]


def test_a_pi_without_a_trial_gets_the_containers_of_an_app(pi_with):
    pi = pi_with(app("wiki", "db"))
    pi.send(SetContainers("wiki", "shop", StoredInventory.read(HOME + app("wiki"))))
    pi.wait(1)
    assert pi.serving == {"wiki": "old"}


@pytest.fixture
def mirrored(pi_with, monkeypatch):
    """A Pi whose volume is mounted only after the replicator was asked in this start. Real marks and mounts need root."""
    pi = pi_with(f'{WIKI}volumes = ["wiki"]\n[volumes.wiki]\nnodes = ["pi1", "pi2"]\nkeep = "every write"\n')
    pi.marks = {}
    pi.volume = UpdateVolume("wiki", str(pi.folder), mirrored=True)
    opened = set()
    monkeypatch.setattr(updater, "ask_replicator", lambda _request: opened.add(pi.units["wiki"].invocation))
    monkeypatch.setattr(Path, "is_mount", lambda _path: pi.units["wiki"].invocation in opened)
    monkeypatch.setattr(os, "setxattr", lambda path, _name, mark: pi.marks.update({path: mark.decode()}))
    monkeypatch.setattr(data, "read_version_mark", lambda path: pi.marks.get(path, ""))
    return pi


def test_a_mirror_tells_the_other_pi_which_version_has_written_it(mirrored):
    pi = mirrored
    pi.behaviours["wiki", "broken"] = CRASHES
    assert pi.update("broken", volumes=(pi.volume,)).verdict is TrialEnding.UNDONE
    assert (pi.data, pi.marks[pi.folder]) == ("old", "")
    pi.update(volumes=(pi.volume,))
    assert (pi.data, pi.marks[pi.folder]) == ("old new", pi.installed.mark)
    pi.send(StageRollback("wiki", "back", 9, with_data=True))
    pi.attempt("back")
    assert (pi.marks[pi.folder], [file.name for file in pi.folder.iterdir()]) == (pi.installed.mark, ["pages"])
    assert_settled(pi, "old", "old")


@pytest.mark.parametrize("is_one_behind", [False, True])
def test_a_pi_that_takes_a_mirror_over_during_the_trial_goes_on_with_the_new_version(mirrored, is_one_behind):
    pi = mirrored
    pi.stage(volumes=(pi.volume, *[UpdateVolume("album", str(pi.copies), mirrored=True)] * is_one_behind))
    pi.marks[pi.folder] = "trial new 2 new"
    pi.regain_address()
    assert (pi.marks[pi.folder], len(pi.events), "updated" in pi.events) == (pi.installed.mark, int(is_one_behind), False)
    assert_settled(pi, "new", "old new")


def test_a_mirror_that_another_pi_has_used_meanwhile_is_neither_committed_nor_put_back(mirrored):
    pi = mirrored
    pi.after(5, pi.marks.clear)
    pi.after(5, lambda: pi.put("/srv/wiki/pages", "written on pi2 by old"))
    with pytest.raises(ProvisionError):
        pi.update(volumes=(pi.volume,))
    assert (pi.installed.digest, pi.data) == ("old", "written on pi2 by old")


def test_nothing_starts_on_a_mirror_that_another_pi_has_half_refilled(mirrored):
    mirrored.stage(volumes=(mirrored.volume,))
    (mirrored.folder / REFILLING_MARKER).touch()
    mirrored.regain_address()
    assert mirrored.starts == []


@pytest.mark.parametrize("needs_database", [True, False])
def test_only_a_container_that_waits_for_its_database_may_start_twice(pi_with, needs_database):
    pi = pi_with(app("db", "wiki") + 'after = ["db"]\n' * needs_database)
    pi.behaviours["db", "new"] = Behaviour(answers_s=5)
    pi.after(2, lambda: pi.restart("wiki"))
    result = pi.update(names=("db", "wiki"), with_data=False)
    assert result.verdict is (TrialEnding.PROVEN if needs_database else TrialEnding.UNDONE)


def test_a_start_with_new_settings_does_not_wait_for_the_preparation(pi, monkeypatch):
    monkeypatch.setattr(updater.Updater, "prepare", lambda *_: pi.wait(5) or True)
    pi.hand_over(with_data=False)
    assert pi.attempt(stage=True).verdict is TrialEnding.PROVEN
    assert pi.clock.passed_s < 17


@cases(
    "path, db_state, is_early",
    {
        "only a unit changes": (WIKI_UNIT, "active running", True),
        "the old program would see the new file": ("/etc/wiki.conf", "active running", False),
        "a start may be past its preparation": (WIKI_UNIT, "activating start", False),
    },
)
def test_a_new_unit_is_in_place_before_the_stop(pi_with, path, db_state, is_early):
    pi = pi_with(app("db", "wiki"))
    pi.stage(names=("db", "wiki"), new=(FileItem(path, b"new"),))
    pi.units["db"].state = db_state
    stops = []
    restart = pi.restart
    pi.restart = lambda name: stops.append((name, pi.node.read_text(path) == "new")) or restart(name)
    assert pi.attempt().verdict is TrialEnding.PROVEN
    assert stops == [("wiki", is_early), ("db", is_early)]


def test_only_one_process_changes_an_update_at_a_time(pi):
    with (
        UpdateFiles(pi.node, "wiki").hold_lock(),
        pi.node.locate(run_path("wiki", "lock")).open() as file,
        pytest.raises(BlockingIOError),
    ):
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)


@pytest.mark.parametrize("is_staged_again", [False, True])
def test_a_version_that_was_proven_just_before_a_power_cut_stays(pi, is_staged_again):
    pi.stage()
    files = UpdateFiles(pi.node, "wiki")
    files.save_record(replace(files.read_open_update(), phase=Phase.PROVEN))
    if is_staged_again:
        pi.stage("newer")
    pi.regain_address()
    assert (pi.serving, pi.installed.digest, pi.events) == ({"wiki": "new"}, "new", [])


def test_an_undo_keeps_the_inventory_of_the_version_that_runs(pi):
    pi.put("/var/lib/picluster/updates/wiki/restored-older.toml", "")
    for before in (HOME + WIKI, "the settings that have failed"):
        pi.stage(inventory_before=before)
        pi.send(FinishUpdate("wiki", "new", Conclusion.OLD))
    [file] = pi.node.state_path("updates/wiki").iterdir()
    assert (file.read_text(), file.stat().st_mode & 0o777) == (HOME + WIKI, 0o600)


def test_a_silent_agent_is_no_sign_that_a_container_starts(pi):
    assert has_executor_taken_up(["wiki"])
    assert not has_executor_taken_up(["wiki", "db"])
    pi.has_agent = False
    assert not has_executor_taken_up(["wiki"])
