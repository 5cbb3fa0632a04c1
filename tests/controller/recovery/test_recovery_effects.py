"""After `recover`: where the service has started and on which data, who votes, and the exit code."""

import socket
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from picluster.agent.requests import StopService
from picluster.controller.edits.holdings import UnfinishedEdit
from picluster.controller.recovery.plan_description import describe_node_replacement
from picluster.core.app_marks import AppMark, AppPlace
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.model.services import OrderStorage, ServiceState
from picluster.errors import PiclusterError, ProvisionError, TrustError
from picluster.inventory.editing import force_voters_in_inventory
from picluster.inventory.stored import load_installed
from tests.controller.recovery.played_cluster import Interrupted, PlayedCluster
from tests.controller.recovery.test_decision import COPY, ELSEWHERE, EPOCH, HOUR_S, NEW_CARD, ONLY_PI1, backup
from tests.core.conditions.snapshots import NAMES, cluster, everywhere
from tests.support.tables import cases

TEXT = ELSEWHERE.replace("[nodes.pi1]", '[nodes.pi1]\nserial = "10000000abcdef01"')
OLDER = backup(24 * HOUR_S, "3-1")
NEWER = backup(60, "3-20")


@pytest.fixture
def home_with(tmp_path, monkeypatch):
    return partial(PlayedCluster, tmp_path, monkeypatch, text=TEXT)


@cases(
    "left, start, voters",
    {
        "a current copy": ({"pi2": COPY, "backups": [OLDER]}, ("pi2", "copy of pi2"), ("pi2",)),
        "a newer backup": ({"pi2": COPY, "backups": [NEWER]}, ("pi2", "backup"), ("pi2",)),
        "an older copy and a majority": ({"pi2": COPY, "pi3": None, "record": ONLY_PI1}, ("pi2", "copy of pi2"), NAMES),
        "a Pi without the volume": ({"pi3": None, "backups": [OLDER]}, ("pi3", "backup"), ("pi3",)),
        "a new card beside a copy": ({"pi1": NEW_CARD, "pi2": COPY, "record": ONLY_PI1}, ("pi2", "copy of pi2"), NAMES[:2]),
        "only new cards": ({**dict.fromkeys(NAMES, NEW_CARD), "backups": [OLDER]}, ("pi1", "backup"), NAMES),
    },
)
def test_the_service_starts_once_and_on_the_best_data(home_with, capsys, left, start, voters):
    home = home_with(**left)
    assert home.recover() == 0
    assert (home.starts, home.is_serving, home.has_listed_backups) == ([start], True, True)
    assert ("restic has restored it" in capsys.readouterr().out) is (start[1] == "backup")
    assert home.clock.passed_s < 60, "no wait has run into its limit"
    assert home.inventory.configuration.voters == voters
    needs_services = start[1] == "backup" or NEW_CARD in left.values()
    assert home.installations == needs_services * len(home.pis) * len(home.questions)
    assert (home.inventory.nodes[0].serial is None) is ("pi1" in home.pis or "pi1" not in voters), "a new board may be pi1"
    assert all(name in home.questions[0] for name in NAMES if name not in home.pis)
    for pi in home.pis.values():
        assert (load_installed(pi.text).configuration, pi.held) == (home.inventory.configuration, set())

    home.questions.clear()
    assert home.recover() == 0
    assert (home.starts, home.questions, home.path.read_text()) == ([start], [], home.saved_text)


def test_no_interruption_lets_the_service_start_on_the_copy_that_the_backup_replaces(home_with):
    for steps in count(1):
        home = home_with(pi2=COPY, backups=[NEWER])
        home.steps_left = steps
        try:
            home.recover()
        except Interrupted:
            home.recover()
            assert home.starts == [("pi2", "backup")], f"after {steps} steps"
        else:
            break
    assert steps > 6


def test_a_second_run_starts_a_service_that_the_first_has_stopped_and_restored(home_with, capsys):
    home = home_with(pi2=COPY, backups=[NEWER])
    home.steps_left = 5
    with pytest.raises(Interrupted):
        home.recover()
    assert (home.recover(), home.is_serving) == (0, True)
    assert "diary will be started" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("is_stopped_first", "steps"), [*((False, steps) for steps in range(1, 7)), *((True, steps) for steps in range(1, 6))]
)
def test_what_the_owner_has_stopped_gets_its_data_and_stays_stopped(home_with, steps, is_stopped_first):
    home = home_with(pi2=COPY, backups=[NEWER])
    if is_stopped_first:
        home.ask(None, StopService("diary", lasting=True))
    home.steps_left = steps
    with pytest.raises(Interrupted):
        home.recover()
    if not is_stopped_first:
        home.ask(None, StopService("diary", lasting=True))
    assert (home.recover(), home.starts, home.pis["pi2"].data, home.pis["pi2"].held) == (0, [], "backup", set())
    assert home.clock.passed_s < 90, "nothing waits for its start"


@pytest.mark.parametrize("storage", [None, OrderStorage(pending=("diary",))], ids=["earlier release", "hanging card"])
def test_a_stop_that_may_be_the_owners_is_left_alone(home_with, storage):
    home = home_with(pi1=COPY, pi2=COPY)
    home.order_storage = storage
    home.ask(None, StopService("diary", lasting=True))
    assert (home.recover(), home.questions, home.is_stopped) == (0, [], True)


@cases(
    "snapshot, code",
    {
        "a new router": (cluster(pi1={"reasons": (make_reason(Code.ADDRESS_OUTSIDE, "web", "10.0.0.0/24"),)}), 1),
        "a program that fails on the holder": (cluster(everywhere(ServiceState.FAILED)), 1),
        "a program that fails on another Pi": (cluster(everywhere(pi3=ServiceState.FAILED)), 0),
    },
)
def test_pis_are_said_to_serve_only_if_clients_get_answers(home_with, capsys, snapshot, code):
    home = home_with(pi1=COPY, pi2=COPY)
    home.wait = lambda *_, **__: snapshot
    assert home.recover() == code
    assert ("✓" in capsys.readouterr().out) is (code == 0)


def test_an_app_that_has_gone_back_to_docker_is_not_started(home_with):
    home = home_with(pi2=COPY, backups=[NEWER])
    home.absence = AppMark("diary", AppPlace.GIVEN_AWAY)
    home.recover()
    assert (home.pis["pi2"].data, home.starts) == ("backup", [])


@pytest.mark.parametrize("dry_run", [False, True])
def test_without_consent_nothing_changes(home_with, capsys, dry_run):
    home = home_with(pi2=COPY, backups=[NEWER])
    home.agrees = dry_run
    home.steps_left = 1
    assert home.recover(dry_run=dry_run) == 0
    assert (home.path.read_text(), len(home.questions)) == (TEXT, 0 if dry_run else 1)
    assert NEWER.short_id in capsys.readouterr().out


def test_without_any_pi_nothing_changes(home_with):
    home = home_with()
    assert (home.recover(), home.questions, home.path.read_text()) == (1, [], TEXT)


@pytest.mark.parametrize("doubt", ["heard", "port", "host key", "login", "other cluster", "newer inventory"])
def test_no_pi_is_given_up_in_doubt(home_with, doubt):
    home = home_with(pi2=COPY)
    home.steps_left = 1
    with socket.create_server(("127.0.0.1", 0)) as sshd:
        match doubt:
            case "heard":
                home.heard.add("pi1")
            case "port":
                home.path.write_text(
                    TEXT.replace("serial", f'address = "127.0.0.1"\nssh_port = {sshd.getsockname()[1]}\nserial')
                )
            case "host key":
                home.login_failure = TrustError("another key")
            case "login":
                home.login_failure = ProvisionError("no Python")
            case "other cluster":
                home.pis["pi2"].text = TEXT.replace('"home"', '"office"')
            case "newer inventory":
                home.pis["pi2"].text = force_voters_in_inventory(TEXT, "", ("pi2",), EPOCH)
        with pytest.raises(
            PiclusterError, match="^pi1 is still up: pi2 can hear its heartbeats" if doubt == "heard" else "^pi[12] "
        ):
            home.recover()
    assert home.questions == []


@pytest.mark.parametrize("broken", ["push", "up", "edit", "listing", "replicator", "restore"])
def test_after_a_failure_the_service_waits_for_the_next_run(home_with, broken):
    home = home_with(pi2=COPY, record=ONLY_PI1, backups=[NEWER])
    home.broken.add(broken)
    if broken in ("push", "up", "edit"):
        with pytest.raises(ProvisionError):
            home.recover()
    else:
        assert home.recover() == 1
    assert home.starts == []
    assert home.clock.passed_s < 90, "nothing waits for a service that is held back"
    home.broken.clear()
    assert (home.recover(), home.starts) == (0, [("pi2", "backup")])


def test_a_failure_of_the_last_up_is_reported_but_does_not_stop_the_service(home_with):
    home = home_with(pi2=COPY)
    home.broken.add("up")
    assert (home.recover(), home.is_serving) == (1, True)


@cases("broken, is_waited_for", {"it does not start": ("diary", True), "it is known not to run": ("image", False)})
def test_a_service_that_stays_down_is_a_failure(home_with, capsys, broken, is_waited_for):
    home = home_with(pi2=COPY, backups=[NEWER])
    home.broken.add(broken)
    assert (home.recover(), home.pis["pi2"].data, home.clock.passed_s > 90) == (1, "backup", is_waited_for)
    assert ("its image is gone" in capsys.readouterr().out) is not is_waited_for


def test_a_service_begins_empty_only_if_the_owner_says_so(home_with, capsys):
    home = home_with(pi2=None)
    assert (home.recover(), home.starts) == (1, [])
    assert "--use diary=empty" in capsys.readouterr().out
    assert (home.recover(choices={"diary": "empty"}), home.starts) == (0, [("pi2", "nothing")])


@cases("settings, unit", {"by default": ({}, "diary.service"), "with edits": ({"with_edits": True}, "other.service")})
def test_edits_reach_the_pis_only_on_request(home_with, settings, unit):
    home = home_with(pi3=None)
    home.backups[False] = (OLDER,)
    home.path.write_text(TEXT.replace("diary.service", "other.service"))
    assert (home.recover(yes=True, **settings), home.starts, home.questions) == (0, [("pi3", "backup")], [])
    assert (load_installed(home.pis["pi3"].text).services[0].unit, home.has_kept_versions) == (unit, not settings)
    assert home.inventory.services[0].unit == "other.service"


def test_an_interrupted_edit_is_ended_before_the_data_is_chosen(home_with):
    home = home_with(pi2=COPY, backups=[NEWER])
    home.pis["pi2"].journal = UnfinishedEdit(NAMES, ("diary",))
    assert (home.recover(), home.starts, home.pis["pi2"].journal) == (0, [("pi2", "backup")], None)
    assert ["pi1" in question for question in home.questions] == [True, True]


@pytest.mark.parametrize("chosen", ["pi1", "pi2"])
def test_of_two_unrelated_copies_the_owner_chooses_one(home_with, capsys, chosen):
    record = replace(ONLY_PI1, current=("pi3",), identity="")
    home = home_with(pi1=COPY, pi2=replace(COPY, identity="other"), record=record)
    assert (home.recover(), home.starts) == (1, [])
    assert f"--use diary={chosen}" in capsys.readouterr().out
    assert (home.recover(choices={"diary": chosen}), home.starts) == (0, [(chosen, f"copy of {chosen}")])


def test_a_cluster_that_works_is_left_alone(home_with):
    home = home_with(pi1=COPY, pi2=COPY, backups=[NEWER])
    home.clock.sleep(5)
    home.steps_left = 1
    assert (home.recover(), home.questions, home.clock.passed_s, home.has_listed_backups) == (0, [], 5, False)


def test_a_pi_that_was_given_up_gets_the_inventory_and_leaves_the_service_running(home_with):
    home = home_with(text=force_voters_in_inventory(TEXT, "", ("pi1",), EPOCH), pi1=COPY, pi2=COPY)
    home.pis["pi2"].text = TEXT
    home.clock.sleep(5)
    assert (home.recover(), home.starts) == (0, [("pi1", "copy of pi1")])
    assert load_installed(home.pis["pi2"].text).configuration.epoch == EPOCH


@cases(
    "nodes, more, node, is_named, needs_recovery",
    {
        "another Pi has a copy": ('["pi1", "pi2"]', "", "pi1", True, False),
        "it has no data": ('["pi1", "pi2"]', "", "pi3", False, False),
        "it has the only copy": ('["pi1"]', "", "pi1", True, True),
        "there is no backup": ('["pi1"]', 'without = ["diary"]', "pi1", True, False),
    },
)
def test_a_replacement_points_to_recover_only_if_a_backup_is_needed(nodes, more, node, is_named, needs_recovery):
    inventory = load_installed(TEXT.replace('["pi1", "pi2"]', nodes) + more)
    text = "".join(describe_node_replacement(inventory, node, lambda _name: "<its newest backup>"))
    assert ("<its newest backup>" in text) == needs_recovery
    assert ("diary" in text, "picluster recover" in text) == (is_named, needs_recovery)
