"""When takeovers are rehearsed, and what is said of them."""

import json
from dataclasses import replace

import pytest

from picluster.agent.clients.agents import Agents
from picluster.agent.requests import Rehearsed
from picluster.core.conditions.reasons import Code, make_reason
from picluster.core.conditions.survival import judge_survival
from picluster.core.model.events import Severity
from picluster.core.model.services import ServiceState
from picluster.core.requests import encode_answer_line
from picluster.core.system.request_socket import LONGEST_REQUEST
from picluster.monitoring.web.counters import MoveCounters
from picluster.monitoring.web.metrics import build_cluster_metrics
from picluster.notifications.rules.upkeep_alerts import judge_rehearsals
from picluster.services.commands.list_services import describe_service_states
from picluster.services.commands.rehearse_takeovers import run_takeover_rehearsals
from picluster.services.rehearsals.records import MachineState, redact_line
from picluster.services.rehearsals.schedule import DAY_S, WEEK_S
from picluster.services.rehearsals.waiting import list_takeovers, wait_for_rehearsals
from tests.core.conditions.snapshots import NAMES
from tests.services.rehearsals.home import CRASHES, FAILS, IS_FULL, IS_SKIPPED, PASSES, Home
from tests.support.tables import cases


@pytest.fixture
def home(tmp_path):
    return Home(tmp_path)


@cases(
    "holder, successor, proof, counts",
    {
        "it works": ([FAILS], [PASSES], "tried", (0, 1)),
        "it fails on the successor alone": ([PASSES], [FAILS], "failed", (1, 2)),
        "a failure that does not repeat": ([PASSES], [FAILS, PASSES], "tried", (1, 2)),
        "it needs the network": ([FAILS], [FAILS], "not-tried", (1, 1)),
        "it needs the network, and its database another processor": ([FAILS], [CRASHES], "failed", (1, 2)),
        "it traps on purpose without a network": ([CRASHES], [CRASHES], "not-tried", (1, 1)),
        "the holder cannot compare": ([IS_SKIPPED], [FAILS], "not-tried", (1, 1)),
        "which another processor does not need": ([IS_SKIPPED], [CRASHES], "failed", (1, 1)),
        "both volumes are too full": ([IS_FULL], [IS_FULL], "failed", (1, 1)),
        "it needs the network, and its port is taken": ([FAILS], [replace(FAILS, blames_node=True)], "failed", (0, 2)),
        "its port was taken for a moment": ([FAILS], [replace(FAILS, blames_node=True), PASSES], "tried", (0, 2)),
        "a copy that lacks something shows a failure": ([replace(IS_SKIPPED, answered=("app",))], [FAILS], "failed", (1, 2)),
        "the successor lacks memory": ([PASSES], [IS_SKIPPED], "not-tried", (0, 1)),
    },
)
def test_the_first_verdict_is_the_last(home, holder, successor, proof, counts):
    home.pis["pi1"].results, home.pis["pi2"].results = holder, successor
    assert (home.run(300), home.counts, home.seen) == (proof, counts, {"pending", proof})


def test_a_result_is_reported_and_the_next_rehearsal_requested_in_one_turn(home):
    """With thirty apps, a pause between two rehearsals would add up."""
    home.run(60)
    home.version = "two"
    pi = home.pis["pi2"]
    pi.records = pi.records.replace_record(replace(pi.records.find_record("wiki"), machine=MachineState("two", 1)), ["wiki"])
    pi.turn(home.now_s)
    assert pi.request.read_text() == "wiki"


def test_it_waits_for_a_copy_from_after_the_start(home):
    for home.copy_age_s in (None, 200):
        assert home.run(60) == "pending"
    home.copy_age_s = 3
    assert home.run(30) == "tried"


@cases(
    "change, again",
    {
        "six days": (lambda home: home.skip(6 * DAY_S), 0),
        "a reboot": (lambda home: home.pis["pi2"].boot(), 0),
        "a little less room": (lambda home: setattr(home.pis["pi2"], "machine", MachineState("one", 5_000)), 0),
        "a week": (lambda home: home.skip(WEEK_S), 1),
        "a version": (lambda home: setattr(home, "version", "two"), 1),
        "another kernel": (lambda home: setattr(home.pis["pi2"], "machine", MachineState("two", 9_000)), 1),
        "half of the room": (lambda home: setattr(home.pis["pi2"], "machine", MachineState("one", 3_000)), 1),
        "a request": (Home.ask, 1),
    },
)
def test_what_makes_it_rehearse_again(home, change, again):
    home.run(60)
    change(home)
    assert (home.run(600), home.counts) == ("tried", (0, 1 + again))


def test_an_app_that_was_stopped_is_not_rehearsed(home):
    home.is_stopped = True
    for _ in range(100):
        home.now_s += 5
        for pi in home.pis.values():
            pi.turn(home.now_s)
    assert home.counts == (0, 0)


@pytest.mark.parametrize(("is_rehearsed", "titles"), [(True, []), (False, ["The takeover of wiki is no longer rehearsed"])])
def test_switching_rehearsals_off_ends_their_alert(home, is_rehearsed, titles):
    home.is_rehearsed = is_rehearsed
    assert [alert.title for alert in judge_rehearsals(home.snapshot())] == titles


@pytest.mark.slow
def test_a_failure_is_tried_ever_more_rarely_and_ends_by_itself(home):
    home.pis["pi2"].results = [FAILS]
    home.run(120)
    home.seen.clear()
    for _ in range(72):
        home.skip(3_600)
    assert (home.seen, home.counts) == ({"failed"}, (1, 10))
    home.pis["pi2"].results = [PASSES]
    assert home.skip(DAY_S) == "tried"


def test_a_control_from_before_the_failure_proves_nothing(home):
    home.pis["pi2"].results = [FAILS, PASSES]
    assert home.run(300) == "tried"
    home.pis["pi1"].results = home.pis["pi2"].results = [FAILS]
    assert (home.skip(WEEK_S), "failed" in home.seen) == ("not-tried", False)


def test_a_real_takeover_that_works_refutes_a_failure(home):
    home.pis["pi2"].results = [FAILS]
    assert home.run(300) == "failed"
    home.holder = "pi2"
    home.run(300)
    home.holder = "pi1"
    assert (home.run(300), home.skip(WEEK_S)) == ("not-tried", "not-tried")


@pytest.mark.parametrize(("event", "again"), [("nothing", 0), ("request", 1), ("update", 1)])
def test_after_a_power_cut_in_a_rehearsal_the_pi_rests_unless_somebody_waits(home, event, again):
    home.run(60)
    pi = home.pis["pi2"]
    pi.records = pi.records.replace_record(replace(pi.records.find_record("wiki"), begun_s=home.now_s), ["wiki"])
    pi.boot()
    home.run(20)
    if event == "request":
        home.ask()
    home.version = "two" if event == "update" else home.version
    assert (home.run(60), pi.rehearsed) == ("tried", 1 + again)


def wait_for_wiki(home, report):
    class Asked(Agents):
        def fetch_snapshot(self, _node=None):
            return home.snapshot()

    return wait_for_rehearsals(Asked(None, home.run, lambda: home.now_s), ["wiki"], report)


def test_a_wait_names_what_it_waits_for(home):
    said = []
    home.copy_age_s = 1_000
    wait_for_wiki(home, said.append)
    assert set(said) == {"waiting for the rehearsal of wiki: its data has not been copied since its start"}


def test_a_wait_outlasts_the_restart_of_a_container(home):
    """As when a web server exits because its database is not ready yet."""
    states = [ServiceState.STARTING, ServiceState.RUNNING]

    class Asked(Agents):
        def fetch_snapshot(self, _node=None):
            snapshot = home.snapshot()
            [view] = snapshot.services
            holder = replace(view.nodes[0], state=states.pop(0) if states[1:] else states[0])
            return replace(snapshot, services=(replace(view, nodes=(holder, *view.nodes[1:])),))

    said = []
    snapshot = wait_for_rehearsals(Asked(None, home.run, lambda: home.now_s), ["wiki"], said.append)
    assert [takeover.verdict.proof.value for _, _, takeover in list_takeovers(snapshot)] == ["tried"]
    assert said[0] == "waiting for the rehearsal of wiki: wiki is starting on pi1"


@cases(
    "reason, successor",
    {
        "its replicator has just restarted": (make_reason(Code.DATA_WAITS, "waits for a majority of the voters"), "pi2"),
        "its copy is not checked yet": (make_reason(Code.COPY_UNCHECKED), "pi2"),
        "its data is missing, which needs the owner": (make_reason(Code.DATA_MISSING), ""),
    },
)
def test_a_wait_outlasts_what_ends_by_itself_on_the_successor(home, reason, successor):
    home.run(60)
    home.obstacles = (reason,)
    snapshot = wait_for_wiki(home, lambda _: setattr(home, "obstacles", ()))
    assert [takeover.successor for _, _, takeover in list_takeovers(snapshot)] == [successor]


@pytest.mark.slow
def test_a_rehearser_that_leaves_no_record_is_started_ever_more_rarely(home):
    home.pis["pi2"].results = [None]
    assert (home.run(3_600), home.counts[1] < 20) == ("pending", True)


@pytest.mark.parametrize(("third", "left"), [(PASSES, ("wiki",)), (FAILS, ())])
def test_a_pi_that_has_failed_stands_back_only_for_a_better_one(tmp_path, third, left):
    home = Home(tmp_path, NAMES)
    home.pis["pi2"].results, home.pis["pi3"].results = [FAILS], [third]
    home.run(300)
    assert [pi.agent.list_apps_left_to_others(home.now_ns) for pi in home.pis.values()] == [(), left, ()]


@cases(
    "result, word, line, proof, severity",
    {
        "tried": (
            PASSES,
            "SAFE",
            "if this Pi fails, pi2 takes over: rehearsed 106 s ago, took 7 s to start",
            "tried",
            Severity.INFO,
        ),
        "not tried": (IS_SKIPPED, "READY", "pi2 takes over: not tried because it lacks memory", "not-tried", None),
        "failed": (
            FAILS,
            "AT RISK",
            "fix that on pi2. To try again and see the app's log: picluster services rehearse wiki",
            "failed",
            Severity.WARNING,
        ),
    },
)
def test_all_say_the_same(home, result, word, line, proof, severity):
    home.pis["pi2"].results = [result]
    home.run(120)
    snapshot = home.snapshot()
    assert judge_survival(snapshot).word == word
    assert line in "\n".join(map(str.strip, describe_service_states(snapshot)))
    [family] = (one for one in build_cluster_metrics(snapshot, MoveCounters()) if one.name == "picluster_takeover_proof")
    assert [dict(labels)["proof"] for labels, value in family.samples if value] == [proof]
    assert next((alert.severity for alert in judge_rehearsals(snapshot)), None) is severity


@pytest.mark.parametrize(("result", "code", "proof"), [(PASSES, 0, "tried"), (FAILS, 1, "failed")])
def test_the_verb_waits_for_a_new_result(home, capsys, result, code, proof):
    class Asked(Agents):
        def fetch_snapshot(self, _node=None):
            return home.snapshot()

    home.pis["pi2"].results = [FAILS, FAILS, PASSES] if result is PASSES else [PASSES, FAILS]
    home.run(120)
    agents = Asked(lambda node, said: home.pis[node].agent.receive(home.now_ns, said), home.run, lambda: home.now_s)

    def read_lines(failure):
        return home.pis[failure.node].records.find_record(failure.subject).rehearsal.lines

    assert run_takeover_rehearsals(agents, ["wiki"], read_lines, as_json=True) == code
    takeover = json.loads(capsys.readouterr().out)["wiki"]
    assert (takeover["proof"], takeover["lines"]) == (proof, list(result.lines))


@cases(
    "line, shown",
    {
        "a variable": ("wrong password hunter2!", "wrong password …!"),
        "the password of a URL": ("login as app with s3cret failed", "login as app with … failed"),
        "a login": ("no postgres://app:other@db/app", "no postgres://…@db/app"),
        "a link": ("open http://wiki/login?key=abc now", "open http://wiki/login?… now"),
        "a token": ("token 9f86d081884c7d659a2feaa0c55ad015", "token …"),
        "a path and a long name": ("/var/lib/mysql/ib_buffer_pool: InvalidOperationExceptionHandler",) * 2,
    },
)
def test_secrets_are_taken_out_of_lines(line, shown):
    assert redact_line(line, ['PASSWORD=hunter2\nURL="postgres://app:s3cret@db/app"\nON=1\n']) == shown


@pytest.mark.parametrize("on_holder", [PASSES, FAILS], ids=["failed", "not tried"])
def test_the_lines_of_an_app_stay_on_their_node(home, on_holder):
    home.pis["pi1"].results = [on_holder]
    home.pis["pi2"].results = [replace(FAILS, lines=("cannot connect to /hooks/sesame",))]
    home.run(300)
    assert "sesame" in repr(home.pis["pi2"].records)
    assert FAILS.cause in repr(home.snapshot())
    assert "sesame" not in repr(home.snapshot())


def test_the_longest_report_fits_into_a_request():
    text = redact_line('"\U0001f600\\' * 300, ())
    longest = replace(FAILS, cause=text, lines=(text,) * 3, cure="c" * 300, answered=("n" * 32,) * 20)
    assert len(encode_answer_line(dict(Rehearsed(longest)))) < LONGEST_REQUEST


def test_a_takeover_counts_as_tried_only_while_the_successor_has_the_devices_in_use(home, tmp_path):
    assert home.run(120) == "tried"
    home.holder_reasons = (make_reason(Code.USES_DEVICE, tmp_path / "stick"),)
    assert (home.run(20), "stick, which is missing there" in home.verdict.text) == ("not-tried", True)
    (tmp_path / "stick").touch()
    assert home.run(20) == "tried"
