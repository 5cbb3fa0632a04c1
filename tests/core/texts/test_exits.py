"""A crash and an app's usage, wherever an owner looks."""

import json

import pytest

from picluster.agent.observation.snapshot_diff import SnapshotDiff
from picluster.core.conditions.cluster import list_cluster_problems
from picluster.core.frozen import replace
from picluster.core.model.events import Severity
from picluster.core.model.services import RECENT_CRASH_S, Exit
from picluster.core.texts.headlines import list_headlines
from picluster.monitoring.web.counters import MoveCounters
from picluster.monitoring.web.metrics import build_cluster_metrics, format_metrics
from picluster.monitoring.web.status_page import render_main_element
from picluster.services.commands.list_services import describe_overview, print_service_states
from tests.core.conditions.snapshots import SILENT, cluster, once

CRASH = Exit(3, ago_s=12, at_s=1.5, service="wiki-web", node="pi1")


def part(name, **usage):
    view = once(name=name, app="wiki", link="http://wiki.local/", **usage)
    return replace(view, nodes=(replace(view.nodes[0], **usage), *view.nodes[1:]))


def wiki(ending=CRASH, **nodes):
    web = part("wiki-web", cpu_percent=97.5, memory_mb=40, restarts=2, last_exit=ending)
    return cluster(web, part("wiki-db", cpu_percent=0.5, memory_mb=80), **nodes)


def test_an_app_that_runs_again_is_not_under_a_green_headline():
    first, second = list_headlines(wiki())
    assert (first.severity, first.word, first.text) == (Severity.WARNING, "CRASHED", "wiki exited with code 3.")
    assert second.word == "SAFE"
    assert list_headlines(wiki(pi3=SILENT))[0].text == "pi3 is down. wiki exited with code 3."


@pytest.mark.parametrize("ending", [None, replace(CRASH, ago_s=RECENT_CRASH_S), replace(CRASH, is_crash=False)])
def test_an_old_or_harmless_exit_is_no_warning(ending):
    snapshot = wiki(ending)
    assert ([headline.word for headline in list_headlines(snapshot)], list_cluster_problems(snapshot)) == (["SAFE"], ())
    assert [line[:6] for line in describe_overview(snapshot)] == ["  app ", "✓ wiki"]


def test_ps_leaves_usage_out_where_it_does_not_fit():
    assert list(describe_overview(wiki(None), 82)) == [
        "  app   on   if its Pi dies  copy       restarts   cpu  memory  link",
        "✓ wiki  pi1  pi2             no volume         2  98 %  120 MB  http://wiki.local/",
    ]
    assert (
        list(describe_overview(wiki(None), 81))[1] == "✓ wiki  pi1  pi2             no volume         2  http://wiki.local/"
    )


def test_ps_shows_the_crash_and_each_container_s_usage(capsys):
    assert print_service_states(wiki(), as_json=False, name="wiki", is_brief=True) == 0, "it runs"
    first, *lines = (line.strip() for line in capsys.readouterr().out.splitlines())
    crash = [
        "wiki-web exited with code 3 on pi1, 12 s ago (2 restarts)",
        "see its last lines: picluster logs wiki-web --previous",
    ]
    assert first.startswith("! wiki")
    assert lines[:4] == ["wiki-web uses 98 % CPU, 40 MB", *crash, "wiki-db uses 0.5 % CPU, 80 MB"]
    assert [line.strip() for line in describe_overview(wiki())][:3] == [first, *crash]


def test_json_has_typed_fields(capsys):
    print_service_states(wiki(), as_json=True)
    web, database = json.loads(capsys.readouterr().out)
    assert (web["cpu_percent"], web["memory_mb"], web["restarts"], web["last_exit"]["code"]) == (97.5, 40, 2, 3)
    assert (database["restarts"], database["last_exit"]) == (0, None)


def test_the_status_page_shows_them():
    page = render_main_element(wiki(), "pi1")
    for text in ("<h2>CRASHED</h2>", "wiki-web exited with code 3 on pi1, 12 s ago (2 restarts)", "98 % CPU, 120 MB"):
        assert text in page


def test_the_metrics_have_them():
    ending = replace(CRASH, code=137, signal=9, is_out_of_memory=True)
    lines = format_metrics(build_cluster_metrics(wiki(ending), MoveCounters())).splitlines()
    labels = '{cluster="home",app="wiki",service="wiki-web",node="pi1"} '
    assert dict(line.removeprefix("picluster_service_").split(labels) for line in lines if labels in line) == {
        "cpu_cores": "0.975",
        "memory_bytes": "40000000",
        "restarts_total": "2",
        "last_exit_code": "137",
        "last_exit_signal": "9",
        "last_exit_out_of_memory": "1",
        "last_exit_age_seconds": "12",
    }


def test_an_observer_tells_each_crash_once():
    diff = SnapshotDiff()
    endings = (None, CRASH, replace(CRASH, ago_s=14), replace(CRASH, at_s=40.0, code=139, signal=11))
    assert [[change.text for change in diff.compare(wiki(ending))] for ending in endings] == [
        [],
        ["wiki-web exited with code 3 on pi1"],
        [],
        ["wiki-web was killed by SIGSEGV (code 139) on pi1"],
    ]
