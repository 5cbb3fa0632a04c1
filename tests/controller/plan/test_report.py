"""The table at the end, as people read it, and the exit code, as programs do."""

from __future__ import annotations

from picluster.agent.clients.health import ClusterHealth
from picluster.controller.plan.node_results import add_update_results
from picluster.controller.plan.report import NodeReport, Report, State
from picluster.controller.plan.report_text import format_report, suggest_next_commands
from picluster.core.texts.app_table import AppRow
from picluster.provision.nodes.progress import Progress, ProgressKind
from picluster.provision.nodes.progress_table import ProgressTable
from picluster.services.updates.rollout import UpdateOutcome

WELL = ClusterHealth({}, {"web": "pi1"}, needed=2, accounts=3)
NOTHING = NodeReport("pi1", State.NOTHING, 0.4)
CHANGED = NodeReport("pi2", State.CHANGED, 11.24, changes=14, awaits_reboot=True)
FAILED = NodeReport("pi10", State.FAILED, 3.0, changes=2, text="package nftables (step 3 of 20): E: none\n  apt said more")

TOLD = """\
· pi1   nothing to do   0.4 s
✓ pi2   14 changes     11.2 s  needs a reboot
the address web is held by pi1
✗ pi10  failed: package nftables (step 3 of 20): E: none
      apt said more
1 of 3 nodes failed; the run took 12.0 s"""


def test_the_table_is_read_at_a_glance() -> None:
    assert "\n".join(format_report(Report((NOTHING, CHANGED, FAILED), 12.0, WELL))) == TOLD


def test_ten_pis_with_ten_new_apps_take_a_line_for_each_app_and_hide_no_remark():
    nodes = (*(NodeReport(f"pi{number}", State.CHANGED, 9.0, 40) for number in range(3, 12)), CHANGED)
    rows = tuple(AppRow(f"app{number}", "pi1", "pi2, tried", "", "") for number in range(10))
    report = Report(nodes, 60.0, WELL, tried=rows, takeovers=("✓ app0: it answered after 2 s",))
    plain, waiting, _, *apps, _ = format_report(report)
    assert "pi10, pi11  360 changes" in plain
    assert waiting.endswith("needs a reboot")
    assert [line.split()[1] for line in apps] == [row.app for row in rows]
    assert report.takeovers[0] in format_report(report, verbose=True)


def test_a_moved_app_is_called_tried_only_if_it_was():
    tried = (AppRow("wiki", "pi1", "pi2, tried", "", ""),)
    report = Report((), 9.0, moved=("wiki", "shop"), tried=tried, untried=("! shop: not tried",))
    assert format_report(report)[:2] == ["✓ another Pi can take over wiki, and has rehearsed it", "! shop: not tried"]


def test_what_is_not_well_is_told() -> None:
    troubles = ("web has no holder",)
    told = format_report(Report((CHANGED,), 12.0, ClusterHealth({}, {"web": None}, 2, 3), troubles))
    assert told[1:] == ["✗ web has no holder", "done in 12.0 s, but problems remain"]


def test_words_for_one_and_for_rebooted() -> None:
    assert NodeReport("pi1", State.CHANGED, changes=1, rebooted=True).result == "1 change, rebooted"
    assert NodeReport("pi1", State.NOTHING, rebooted=True).result == "nothing to do, rebooted"
    assert format_report(Report((NOTHING,), 0.4, WELL))[-1] == "nothing to do in 0.4 s"
    assert format_report(Report((CHANGED,), 0.4, WELL))[-1] == "done in 0.4 s"


def test_what_could_not_be_had_is_one_line_for_all_nodes() -> None:
    nodes = [NodeReport(f"pi{number}", State.CHANGED, 1.0, 3, unmet=("htpo: no such package",)) for number in range(1, 6)]
    report = Report(tuple(nodes), 12.0, WELL)
    told = "\n".join(format_report(report))
    assert told.count("htpo") == 1
    assert "✗ htpo: no such package (all 5 nodes)" in told
    assert report.exit_code == 1
    assert Report((*nodes[:1], NOTHING), 1.0, WELL).unmet == ("htpo: no such package (pi1)",)


def test_exit_codes_say_all_some_none() -> None:
    assert Report((NOTHING, CHANGED), 1.0, WELL).exit_code == 0
    assert Report((NOTHING, FAILED), 1.0, WELL).exit_code == 1
    assert Report((FAILED,), 1.0).exit_code == 2
    assert Report((NOTHING,), 1.0, WELL, ("web has no holder",)).exit_code == 1


def test_json_has_it_all() -> None:
    words = Report((CHANGED, FAILED), 12.0, WELL).as_json()
    assert words["holders"] == {"web": "pi1"}
    assert words["nodes"] == [
        {
            "node": "pi2",
            "state": "changed",
            "changes": 14,
            "text": "",
            "took_s": 11.24,
            "rebooted": False,
            "awaits_reboot": True,
            "unmet": [],
        },
        {
            "node": "pi10",
            "state": "failed",
            "changes": 2,
            "text": FAILED.text,
            "took_s": 3.0,
            "rebooted": False,
            "awaits_reboot": False,
            "unmet": [],
        },
    ]


# ── how far each is ─────────────────────────────────────────────────────────────────────────────────────────────────


def test_the_ledger_says_how_far_each_node_came() -> None:
    ledger = ProgressTable(("pi1", "pi2", "pi3"), lambda: 0.0)
    ledger.record(Progress("pi1", ProgressKind.STEP, "package nftables", 2, 20))
    ledger.record(Progress("pi2", ProgressKind.STAGE, "connecting"))
    ledger.record(Progress("elsewhere", ProgressKind.STAGE, "connecting"))
    assert ledger.describe_unfinished(("pi1", "pi2", "pi3", "elsewhere")) == [
        "pi1: 2 of 20 steps are done; the node will finish the current one: package nftables",
        "pi2: stopped while connecting",
        "pi3: nothing was done",
    ]


def test_time_stands_still_when_a_node_has_ended() -> None:
    now = [10.0]
    ledger = ProgressTable(("pi1",), lambda: now[0])
    row = ledger.rows["pi1"]
    now[0] = 12.0
    ledger.record(Progress("pi1", ProgressKind.ENDED, ""))
    now[0] = 20.0
    assert (row.elapsed_s(now[0]), row.is_running) == (2.0, False)
    ledger.record(Progress("pi1", ProgressKind.STEP, "again", 0, 1))
    assert (row.elapsed_s(now[0]), row.is_running) == (10.0, True)


def report_on(outcome):
    nodes = (NOTHING, NodeReport("pi2", State.CHANGED, 9.0, 6))
    return add_update_results(Report(nodes, 20.0, WELL, page="wiki is at 192.0.2.50:80"), [outcome])


def test_a_good_deployment_ends_with_two_lines():
    report = report_on(UpdateOutcome(("wiki",), address="192.0.2.50:80", is_announced=True))
    assert [*format_report(report), *suggest_next_commands(report, None)] == ["✓ wiki updated", "done in 20.0 s"]
    assert len(format_report(report, verbose=True)) == 5
    assert "wiki is at 192.0.2.50:80" in format_report(report_on(UpdateOutcome(("wiki",), address="192.0.2.50:80")))


def test_a_broken_version_does_not_send_the_owner_to_the_doctor():
    assert suggest_next_commands(report_on(UpdateOutcome(("wiki",), failure="it crashed", is_undone=True)), None) == []
    assert "doctor" in suggest_next_commands(report_on(UpdateOutcome(("wiki",), failure="it did not finish")), None)[0]
