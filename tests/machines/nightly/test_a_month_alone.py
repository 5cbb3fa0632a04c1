"""A month of nightly runs without the owner's computer, with real sshd, apt, Podman, restic and reboots.

Not covered: a new kernel, a failed system update, and `recover --from` after the loss of all Pis.
"""

import json
import shutil
from contextlib import ExitStack

import pytest

from picluster.core.model.nightly import AUTHORIZED_KEYS, KEY, LAST_RUN
from picluster.provision.remote.marks import STANDBY_MARK
from tests.machines.cluster.test_worst_days import PIS
from tests.machines.nightly.home import CRASHES, RUINS_DATA, Home
from tests.machines.reports import read_invocation
from tests.machines.services.test_system_update import states, versions
from tests.machines.support.fresh import fresh
from tests.machines.support.image_server import serving
from tests.machines.support.package_updates import publish
from tests.machines.support.plans import list_planned_changes
from tests.notifications.receiver import receiving

MONTH = 30
PACKAGE = "crun"


def has_file(home, name, path):
    return home.stage.pi(name).run("sh", "-c", f"test -e {path} && echo yes", check=False) == "yes"


def turns_it_on(home):
    assert not any(has_file(home, name, path) for name in PIS for path in (KEY, AUTHORIZED_KEYS))
    home.types(f"nightly on notes radio --at {home.tell_time('12 hours')} --yes")
    assert [name for name in PIS if has_file(home, name, KEY)] == ["pi1"]
    assert list_planned_changes(home.stage) == []
    shutil.copytree(home.stage.desk, home.stage.desk.with_name("second"), symlinks=True)


def installs_a_good_image_after_three_days(home):
    home.release("second")
    home.release("second", "idle", tag="radio:1", Volumes={"/more": {}})
    tested = [home.night() for _ in range(3)]
    assert tested == [(f"The backup of {app} was tested, and works", "") for app in ("notes", "radio", "notes")]
    home.check("first")
    text, title = home.night()
    assert title == "Updated notes"
    assert "radio did not get the new radio:1: it declares other volumes" in text
    home.check("second")
    assert "the nightly run" in home.types("status", None)


def reboots_only_what_is_allowed(home):
    publish(home.stage.world, 2, PACKAGE, needs_reboot=True)
    text, _ = home.night()
    assert versions(home.stage, PACKAGE) == {"pi1": 2, "pi2": 2, "pi3": 0}
    assert "pi3 was not updated, because radio cannot move" in text
    assert text.count("has rebooted") == 2
    assert "standby" not in states(home.stage).values()
    home.check("second")
    home.types("nightly on --may-pause radio --yes")
    assert home.night()[1] == "Updated pi3"
    assert versions(home.stage, PACKAGE)["pi3"] == 2


def undoes_bad_images(home):
    for version, program in (("crashes", CRASHES), ("ruins", RUINS_DATA)):
        home.release(version, program)
        home.quiet_nights(3)
        text, title = home.night()
        assert title == "The nightly update of notes was undone"
        assert ("rehearsal" in text) == (program is CRASHES)
        home.check("second")
    home.quiet_nights(1)


def ignores_a_withdrawn_image_and_names_a_dead_registry(home):
    ruins = home.registry.tags["notes:1"]
    home.release("withdrawn")
    home.quiet_nights(1)
    home.registry.tags["notes:1"] = ruins
    home.quiet_nights(1)
    home.quiet_nights(2, has_registry=False)
    assert home.night(has_registry=False)[1] == "Nightly updates have been held back for 3 nights"
    home.check("second")


def survives_a_pulled_plug(home):
    world = home.stage.world

    def pull_the_plug():
        home.await_step("the update of notes")
        home.stage.until(lambda: home.fetch("version") == ["third"], "the trial has begun", 300.0)
        world.cut("pi1")
        home.stage.until(lambda: home.fetch("version") == ["second"] and home.fetch("db"), "pi2 takes over", 120.0)
        world.plug("pi1")

    home.release("third")
    home.quiet_nights(3)
    if home.owner.holder("notes") != "pi1":
        home.types("move notes --to pi1 --yes")
    text, _ = home.night(meanwhile=pull_the_plug)
    assert "interrupted in the update of notes" in text
    home.check("second")
    home.stage.settled("notes-web", most_s=240.0)
    assert home.night()[1] == "Updated notes"
    home.check("third")


def gives_way_to_the_owner(home):
    def type_a_command():
        home.await_step("the test of the backup")
        home.types("rollback radio --yes", None)
        assert not home.is_running()

    assert "was running a command" in home.night(meanwhile=type_a_command)[0]


def adopts_the_images(home):
    """No answer is typed, so a question would end each `up`."""
    stage = home.stage
    pi = stage.pi(home.owner.holder("notes"))
    started = read_invocation(pi, "notes-web")
    with serving(home.registry, stage.world.controller):
        assert [change for change in list_planned_changes(stage) if "cluster.enc" not in change] == []
    home.types("up")
    assert list_planned_changes(stage) == []
    assert home.registry.tags["notes:1"] in json.loads((stage.desk / "home.images.json").read_text()).values()
    second = stage.desk.with_name("second")
    shutil.copy(stage.desk / "home.toml", second)
    with stage.elsewhere(second, "another"):
        home.types("up")
    assert read_invocation(pi, "notes-web") == started
    home.check("third")


def leaves_a_rollback_alone(home):
    assert "keeps the earlier image" in home.types("rollback notes --yes --keep-data")
    home.stage.settled("notes-web", most_s=240.0)
    home.quiet_nights(max(1, MONTH - home.nights))
    home.check("second")


def leaves_no_pi_on_standby(home):
    stage = home.stage

    def pull_the_plug():
        home.await_step("the system update of pi2")
        stage.pi("pi2").run("timeout", "30", "sh", "-c", "until picluster status | grep -q standby; do :; done")
        stage.world.cut("pi1")
        assert has_file(home, "pi2", STANDBY_MARK)
        stage.until(lambda: not has_file(home, "pi2", STANDBY_MARK), "pi2 ends its standby", 240.0)
        stage.until(lambda: home.fetch("version") == ["second"], "pi2 runs the app", 120.0)
        stage.world.plug("pi1")

    publish(stage.world, 3, PACKAGE)
    assert "interrupted in the system update of pi2" in home.night(meanwhile=pull_the_plug)[0]
    stage.settled("notes-web", most_s=240.0)
    assert home.night()[1].startswith("Updated")
    assert versions(stage, PACKAGE)["pi1"] == 3


def moves_and_revokes_the_key(home):
    first_key = home.stage.pi("pi3").run("cat", AUTHORIZED_KEYS)
    home.types(f"nightly on --node pi2 --at {home.tell_time('2 minutes')} --yes")
    assert [name for name in PIS if has_file(home, name, KEY)] == ["pi2"]
    assert home.stage.pi("pi3").run("cat", AUTHORIZED_KEYS) != first_key
    home.in_charge = "pi2"
    with serving(home.registry, home.stage.world.machine("pi2")):
        home.stage.until(lambda: home.read(LAST_RUN), "the timer has started a run", 300.0)
    assert "was tested, and works" in home.types("nightly")
    home.titles += filter(None, [home.read(LAST_RUN)["title"]])
    home.types("nightly off --yes")
    assert not any(has_file(home, name, path) for name in PIS for path in (KEY, AUTHORIZED_KEYS, LAST_RUN))
    assert list_planned_changes(home.stage) == []


CHAPTERS = (
    turns_it_on,
    installs_a_good_image_after_three_days,
    reboots_only_what_is_allowed,
    undoes_bad_images,
    ignores_a_withdrawn_image_and_names_a_dead_registry,
    survives_a_pulled_plug,
    gives_way_to_the_owner,
    adopts_the_images,
    leaves_a_rollback_alone,
    leaves_no_pi_on_standby,
    moves_and_revokes_the_key,
)


@pytest.mark.rare
@fresh(3, powered=False, prepared=True, most_s=2_700.0)
def test_a_cluster_that_is_left_alone_stays_patched_and_loses_nothing(stage):
    with ExitStack() as stack:
        with stage.world.controller.enter():
            inbox = stack.enter_context(receiving("10.77.0.4"))
        home = Home(stage, inbox)
        stack.callback(home.print_journal)
        home.set_up()
        for chapter in CHAPTERS:
            chapter(home)
        assert home.list_messages() == home.titles, "each night with news has one message, and no other night any"
